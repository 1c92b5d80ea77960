"""Orders of neoctl that take a while: it waits for them, and shows how far they are."""
import sys
import time
from collections.abc import Callable
from typing import TextIO

from ...ctl.awaited import Awaited, Stays
from ...migrate.progress import fitting
from ...protocol.packets import DescribeCluster
from ...runtime.ask import TIMEOUT, NoAnswer

FIRST, LAST = .05, 2.0          # seconds between two questions: more and more
IN_LOG = 10.0                   # seconds between two lines where they are kept


class Line:
    """On a terminal one line that changes, else a line from time to time."""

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
        """Something else is printed below it."""
        if self._width:
            self._stream.write('\n')
            self._width = 0


def wait(ask: Callable[[DescribeCluster], DescribeCluster.Answer], awaited: Awaited,
         until: float | None = None) -> None:
    """Wait until that is done, or until this moment of the monotonic clock.  Raises NoAnswer if it
    is not done then or ever, and if there is no answer for too long."""
    line, pause, heard = Line(sys.stderr), FIRST, time.monotonic()
    if until is None and awaited.is_quick:
        until = heard + TIMEOUT
    try:
        while True:
            text: str | None
            try:
                text = awaited.state(ask(DescribeCluster()))
            except NoAnswer as error:
                if time.monotonic() - heard > TIMEOUT:
                    raise NoAnswer('%s. %s' % (error, awaited.goes_on)) from error
                text = str(error)       # the admin node may be back soon
            except Stays as error:
                raise NoAnswer(error) from error
            else:
                heard = time.monotonic()
            if text is None:
                return
            left = LAST if until is None else until - time.monotonic()
            if left <= 0:
                raise NoAnswer('timed out: %s. %s' % (text, awaited.goes_on))
            line.show(text)
            time.sleep(min(pause, left))
            pause = min(LAST, 1.5 * pause)
    except KeyboardInterrupt:
        line.end()
        print('neoctl: ' + awaited.goes_on, file=sys.stderr)
        raise
    finally:
        line.end()
