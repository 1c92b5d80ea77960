"""Runs applications side by side, for one turn on one side."""
import json
import os
import select
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

from ..peers import ROOT, ZEO, BenchError, end_with_parent
from .results import Request, Turn
from .settings import Settings
from .shapes import SHAPES
from .sides import Side, SqlDatabases

ANSWER_TIMEOUT = 180.0      # seconds; longer than a turn and the wait for its last requests
QUICK_SECONDS = 2.0


class Process:
    """An application's process, which answers each command with one line: see programs/main.py."""

    def __init__(self, name: str, settings: Settings) -> None:
        self.name = name
        self.settings = settings
        self._directory = tempfile.TemporaryDirectory(prefix='bench-')
        self._log = Path(self._directory.name, 'log')
        environment = os.environ | settings.as_environment()
        environment['PYTHONPATH'] = os.pathsep.join([settings.tree, str(ROOT / 'tools')])
        with open(self._log, 'wb') as log:
            self._process = subprocess.Popen(
                [sys.executable, '-m', __package__ + '.programs.main'],
                cwd=self._directory.name, env=environment, stdin=subprocess.PIPE,
                stdout=subprocess.PIPE, stderr=log, start_new_session=True,
                preexec_fn=end_with_parent)

    def send(self, command: str) -> None:
        assert self._process.stdin
        with suppress(BrokenPipeError):     # `receive` reports why
            os.write(self._process.stdin.fileno(), command.encode() + b'\n')

    def receive(self) -> Any:
        output = self._process.stdout
        assert output
        readable, _, _ = select.select([output], [], [], ANSWER_TIMEOUT)
        if readable and (line := output.readline()):
            return json.loads(line)
        log = self._log.read_text(errors='replace')
        raise BenchError('the application %s does not answer:\n%s' % (self.name, log[-3000:]))

    def close(self) -> None:
        # The group includes the application's own children, such as Celery's workers.
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.communicate()
        self._directory.cleanup()


def run_turn(names: list[str], side: Side, sql: SqlDatabases, seed: int,
             quick: bool) -> dict[str, dict[str, Turn]]:
    """Return the turns by application and kind of request."""
    with ExitStack() as stack:
        processes = []
        for name, settings in _settings(names, side, sql, seed, quick):
            processes.append(stack.enter_context(closing(Process(name, settings))))
        # An application with several processes is populated by one of them.
        populating = {process.name: process for process in processes}
        # Each step ends everywhere before the next begins, so that no start or check takes the
        # processor from a measurement.
        _ask_all(list(populating.values()), 'populate')
        _ask_all(processes, 'prepare')
        requests = _ask_all(processes, 'run')
        violations = _ask_all(processes, 'check')

    turns: dict[str, dict[str, Turn]] = {name: {} for name in names}
    for process, by_kind, violation in zip(processes, requests, violations):
        for kind, fields in by_kind.items():
            measured = [Request(*values) for values in fields]
            turns[process.name][kind] = Turn(process.settings.seconds, measured, violation[kind])
    return turns


def _ask_all(processes: list[Process], command: str) -> list[Any]:
    for process in processes:
        process.send(command)
    return [process.receive() for process in processes]


def _settings(names: list[str], side: Side, sql: SqlDatabases, seed: int,
              quick: bool) -> list[tuple[str, Settings]]:
    """Start the servers, and return the application's name and the settings for each process."""
    servers = side.servers()
    found = []
    for name in names:
        shape = SHAPES[name]
        if any(program.is_old_client for program in shape.programs):
            addresses = [side.server_for_old_clients.address]
        else:
            addresses = [next(servers).address for _ in range(shape.clusters)]
        sql_url = sql.create() if shape.needs_sql else ''
        seconds = QUICK_SECONDS if quick else shape.seconds
        for program in shape.programs:
            tree = side.old_tree if program.is_old_client else side.tree
            settings = Settings(program.application, program.arguments, str(tree),
                                side.kind is ZEO, addresses, sql_url, seconds, seed)
            found.append((name, settings))
    return found
