"""Waits for long-running neoctl commands, and shows their progress."""
import sys
import time
from collections.abc import Callable
from typing import TextIO

from ...ctl.awaited import Awaited, Abandoned
from ...migrate.progress import fitting
from ...protocol.packets import DescribeCluster
from ...runtime.ask import TIMEOUT, NoAnswer

FIRST, LAST = .05, 2.0          # seconds between two polls, increasing
IN_LOG = 10.0                   # seconds between two lines in a file or pipe


class Line:
    """A progress line: rewritten in place on a terminal, otherwise printed periodically."""

    def __init__(self, stream: TextIO, clock: Callable[[], float] = time.monotonic) -> None:
        self._stream, self._clock = stream, clock
        self._width, self._last, self._next = 0, '', clock() + IN_LOG

    def show(self, text: str) -> None:
        if self._stream.isatty():
            text = fitting(text, self._stream)
            before, self._width = self._width, len(text)    # first: an interrupt may come now
            self._stream.write('\r' + text.ljust(before))
        elif text != self._last and self._clock() >= self._next:
            self._stream.write(text + '\n')
            self._last, self._next = text, self._clock() + IN_LOG
        self._stream.flush()

    def end(self) -> None:
        """Finish the line, so that other output starts below it."""
        if self._width:
            self._stream.write('\n')
            self._width = 0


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
            line.show(text)
            time.sleep(min(pause, left))
            pause = min(LAST, 1.5 * pause)
    except KeyboardInterrupt:
        line.end()
        print('neoctl: ' + awaited.pending, file=sys.stderr)
        raise
    finally:
        line.end()
