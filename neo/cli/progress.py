"""The progress line of all programs: redrawn on a terminal, and written every 10 s to a log."""
import logging
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TextIO

from ..cluster.formatting import duration

ON_TERMINAL = 0.2       # seconds between two updates
IN_LOG = 10.0           # the same for a file or a pipe
MB = 1e6


def fitting(line: str, stream: TextIO) -> str:
    """Cut the line to the terminal's width: `\\r` returns only to the start of the last row."""
    try:
        columns = os.get_terminal_size(stream.fileno()).columns
    except (OSError, ValueError):
        return line
    if not columns or len(line) < columns:
        return line
    return line[:columns - 2] + '…'


class Line:
    """Shows any text, and decides how often."""
    first_status_after = IN_LOG         # so that a short wait leaves nothing in a log

    def __init__(self, stream: TextIO, clock: Callable[[], float] = time.monotonic,
                 terminal: bool | None = None) -> None:
        self._stream = stream
        self._clock = clock
        self._terminal = stream.isatty() if terminal is None else terminal
        self._shown = ''
        self._next_update: float | None = None
        self._status = ''
        self._next_status = clock() + self.first_status_after

    def is_due(self) -> bool:
        """Return whether it is time to `show` an update."""
        return self._is_due(self._clock())

    def _begin(self, now: float) -> float:
        """Schedule the first update, and return its time."""
        self._next_update = now if self._terminal else now + IN_LOG
        return self._next_update

    def _is_due(self, now: float) -> bool:
        due = self._next_update
        if due is None:
            due = self._begin(now)
        if now < due:
            return False
        self._next_update = now + (ON_TERMINAL if self._terminal else IN_LOG)
        return True

    def status(self, text: str) -> None:
        """Show the state of a wait.  A log gets it only if it has changed, and not too often."""
        now = self._clock()
        is_news = text != self._status and now >= self._next_status
        if self._terminal or is_news:
            self._status = text
            self._next_status = now + IN_LOG
            self.show(text)

    def show(self, text: str) -> None:
        if self._terminal:
            text = fitting(text, self._stream)
            width = len(self._shown)    # padding erases the rest of a longer line
            self._shown = text          # before the write, which Ctrl-C may interrupt
            self._stream.write('\r' + text.ljust(width))
        else:
            self._stream.write(text + '\n')
        self._stream.flush()

    def clear(self) -> None:
        """Erase the line, to make room for a message.  The next update appears below that."""
        if self._shown:
            self._stream.write('\r%*s\r' % (len(self._shown), ''))
            self._stream.flush()
            self._shown = ''

    def keep(self) -> None:
        """Leave the line on the screen, so that other output starts below it."""
        if self._shown:
            self._shown = ''
            self._stream.write('\n')
            self._stream.flush()


class Progress(Line):
    """Shows how far a copy is, in bytes or in transactions, with its speed and the time left."""
    first_status_after = 0.0

    def start(self, doing: str, position: int, size: int | None, in_bytes: bool) -> None:
        """Begin a step that goes from `position` to `size`, which is None if it is unknown."""
        self._doing = doing
        self._from = position
        self._size = size or 0
        self._in_bytes = in_bytes
        self._since = self._clock()
        self._begin(self._since)

    def update(self, position: int, transactions: int) -> None:
        now = self._clock()
        if self._is_due(now):
            self.show(self._text(position, transactions, now - self._since))

    def end(self, position: int, transactions: int) -> None:
        """Show where the step has ended, and keep that line."""
        self.show(self._text(position, transactions, self._clock() - self._since))
        self.keep()

    def _text(self, position: int, transactions: int, elapsed: float) -> str:
        speed = (position - self._from) / elapsed if elapsed else 0
        parts = [self._doing]
        if self._size:
            parts.append('%5.1f%%' % min(100, 100 * position / self._size))
        if self._in_bytes:
            parts.append('%.1f of %.1f MB' % (position / MB, self._size / MB))
            parts.append('%.1f MB/s' % (speed / MB))
            parts.append('%d transactions' % transactions)
        elif self._size:
            parts.append('%d of %d transactions' % (position, self._size))
            parts.append('%.0f/s' % speed)
        else:
            parts.append('%d transactions' % position)
            parts.append('%.0f/s' % speed)
        left = self._size - position
        if not self._size or left <= 0 or not speed:
            parts.append('in ' + duration(elapsed))
        elif elapsed >= 1:              # an earlier estimate would be a guess
            parts.append(duration(left / speed) + ' left')
        return '  '.join(parts)


@contextmanager
def progress_line() -> Iterator[Line]:
    """Yield a line on stderr that is erased for each of the client's warnings, and at the end."""
    line = Line(sys.stderr)

    def make_room(record: logging.LogRecord) -> bool:
        line.clear()
        return True
    handler = logging.StreamHandler(sys.stderr)
    handler.addFilter(make_room)
    logger = logging.getLogger('neo.client')
    logger.addHandler(handler)
    try:
        yield line
    finally:
        logger.removeHandler(handler)
        line.clear()
