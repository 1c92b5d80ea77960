"""Waits for long-running neoctl commands, and shows their progress."""
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Any, TextIO

from ..cluster.formatting import printable
from ..copying import progress
from ..ctl.awaited import Awaited, Abandoned
from ..protocol.limits import SITE_FRESH
from ..protocol.packets import DescribeCluster
from ..runtime.ask import TIMEOUT, NoAnswer, NotReady
from .admin_connection import Admins

FIRST, LAST = .05, 2.0          # seconds between two polls, increasing
REPEAT = .1                     # seconds before a request that came too early is repeated


class Line(progress.Line):
    """A status line that a log gets only once the wait has lasted for a while."""

    def __init__(self, stream: TextIO, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__(stream, clock)
        self._status_at = clock()

    def end(self) -> None:
        """Finish the line, so that other output starts below it."""
        if self._shown:
            self._stream.write('\n')
            self._shown = ''


def wait(ask: Callable[[DescribeCluster], DescribeCluster.Answer], awaited: Awaited,
         until: float | None = None) -> None:
    """Wait for `awaited`, at most `until` this time of the monotonic clock.  Raise NoAnswer on
    timeout, if it is abandoned, or if no admin node responds for too long."""
    line, pause, answered = Line(sys.stderr), FIRST, time.monotonic()
    if until is None and awaited.is_quick:
        until = answered + TIMEOUT
    try:
        while True:
            text: str | None
            try:
                text = awaited.state(ask(DescribeCluster()))
            except NoAnswer as error:
                if time.monotonic() - answered > TIMEOUT:
                    raise NoAnswer('%s. %s' % (error, awaited.pending)) from error
                text = str(error)       # the admin node may be back soon
            except Abandoned as error:
                raise NoAnswer(error) from error
            else:
                answered = time.monotonic()
            if text is None:
                return
            left = LAST if until is None else until - time.monotonic()
            if left <= 0:
                raise NoAnswer('timed out: %s. %s' % (text, awaited.pending))
            line.status(printable(text))
            time.sleep(min(pause, left))
            pause = min(LAST, 1.5 * pause)
    except KeyboardInterrupt:
        line.end()
        print('neoctl: ' + awaited.pending, file=sys.stderr)
        raise
    finally:
        line.end()


def answer_when_ready(answers: Admins, request: Any) -> Any:
    """Return the answer to a request that can safely be repeated.  Just after a change, a primary
    has outdated reports of the other site, or lacks some clients: outwait that."""
    until = min(time.monotonic() + SITE_FRESH, answers.until or inf)
    while time.monotonic() + REPEAT < until:
        with suppress(NotReady):
            return answers(request)
        time.sleep(REPEAT)
    return answers(request)
