"""Starts and kills the workers of an admin node (collector.py), and passes on their reports."""
import json
import logging
import os
import subprocess
import sys
from argparse import Namespace
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

import msgpack

from ...admin.node import Admin
from ...cluster.formatting import printable
from ...cluster.nodes import events
from ...cluster.table.collecting import nothing_removed
from ...protocol.packets import Collect, CollectProgress, Sweep
from ...protocol.types import NOT_SWEPT, Outcome, as_reason
from ...runtime.daemon.loop import Loop
from ...runtime.driver import IN
from .standby import files_for_clients

MODULE = __package__ + '.collector'
ANSWERS = {answer.code: answer for answer in (Collect.Answer, Sweep.Answer)}
LONGEST = 64 * 1024             # bytes of one line


def enable_workers(options: Namespace, node: Admin, loop: Loop,
                   log: Callable[[int, str], None]) -> None:
    for effect in events.RunWorker, events.RunSweeper:
        loop.on_effect(effect, Workers(options, node, loop, log).run)
    node.worker.is_available = node.sweeper.is_available = True


class Workers:
    """One worker process at a time."""

    def __init__(self, options: Namespace, node: Admin, loop: Loop,
                 log: Callable[[int, str], None]) -> None:
        self._node, self._loop, self._log = node, loop, log
        self._files = files_for_clients(options)
        self._child: Any = None
        self._unread, self._last_words = b'', ''

    def run(self, effect: Any) -> None:
        self._kill()
        job = effect.job
        if job is None:
            return
        self._unread, self._last_words = b'', ''
        try:
            # A script may have set the path itself, as those of buildout do.
            self._child = child = subprocess.Popen(
                [sys.executable, '-P', '-m', MODULE], bufsize=0, stdin=subprocess.PIPE,
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True,
                env={**os.environ, 'PYTHONPATH': os.pathsep.join(sys.path)})
        except OSError as error:
            self._loop.later(_failed(job, 'cannot start a worker: %s' % error))
            return
        assert child.stdin and child.stdout
        self._loop.watch(child.stdout, IN, partial(self._read, child, job))
        os.set_blocking(child.stdout.fileno(), False)
        with suppress(BrokenPipeError):         # its end is reported when its output ends
            child.stdin.write(json.dumps({
                'cluster': self._node.cluster, 'masters': self._node.seek.masters,
                'files': self._files, 'job': msgpack.packb(job.frame(1)).hex()}).encode() + b'\n')
        self._log(logging.DEBUG, 'started the worker, process %d' % child.pid)

    def _kill(self) -> int:
        """End the worker, and return its exit status."""
        child, self._child = self._child, None
        if child is None:
            return 0
        self._loop.unwatch(child.stdout)
        with child:
            child.kill()
        return int(child.returncode)

    def _read(self, child: Any, job: Any, mask: int, now: float) -> list[tuple[float, Any]]:
        data = child.stdout.read(LONGEST)
        if data is None:
            return []
        if not data:                    # ignored if the worker has sent its result
            with suppress(subprocess.TimeoutExpired):
                child.wait(.1)
            status = self._kill()
            return [(now, _failed(job, 'the worker %s%s' % (
                'was killed by signal %d' % -status if status < 0 else
                'exited with status %d' % status, self._last_words and ': ' + self._last_words)))]
        *lines, unread = (self._unread + data).split(b'\n')
        self._unread = unread[-LONGEST:]
        return [(now, events.WorkerReported(job.key, report))
                for report in map(self._parse, lines) if report is not None]

    def _parse(self, line: bytes) -> Any:
        """Return the packet in a line.  Anything else is a message for the log."""
        with suppress(ValueError, TypeError):
            code, *values = json.loads(line)
            kind: Any = ANSWERS.get(code, CollectProgress)
            report = kind.from_frame(
                (code, 0, *[tuple(value) if type(value) is list else value for value in values]))
            if report is not None:
                return report
        self._last_words = printable(line.decode(errors='replace').strip())
        self._log(logging.WARNING, 'worker: ' + self._last_words)
        return None


def _failed(job: Collect | Sweep, message: str) -> Any:
    return events.WorkerReported(
        job.key, Sweep.Answer(NOT_SWEPT._replace(failure=as_reason(message)))
        if isinstance(job, Sweep) else Collect.Answer(nothing_removed(Outcome.FAILED, message)))
