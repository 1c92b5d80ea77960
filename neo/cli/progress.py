"""The progress line of all programs: redrawn on a terminal, and written every 10 s to a log."""
import logging
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple, TextIO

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


class Blobs(NamedTuple):
    """Bytes of blobs, which the position of a step does not count."""
    done: int = 0
    total: int | None = 0       # None if it is unknown


NO_BLOBS = Blobs()
UNKNOWN_BLOBS = Blobs(total=None)


class Amount(NamedTuple):
    """A step has gone from `start` to `done`."""
    start: int
    done: int
    total: int | None

    def share(self) -> float | None:
        """Return the part that is done, or None if the total is unknown or was too low."""
        if not self.total or self.done > self.total:
            return None
        return self.done / self.total

    def speed(self, elapsed: float) -> float:
        return max(0, self.done - self.start) / elapsed if elapsed else 0

    def in_megabytes(self) -> str:
        if self.total and self.share() is not None:
            return '%.1f of %.1f MB' % (self.done / MB, self.total / MB)
        return '%.1f MB' % (self.done / MB)

    def in_transactions(self) -> str:
        if self.total and self.share() is not None:
            return '%d of %d transactions' % (self.done, self.total)
        return '%d transactions' % self.done

    def plus(self, other: 'Amount') -> 'Amount':
        total = None
        if self.total is not None and other.total is not None and other.done <= other.total:
            total = self.total + other.total
        return Amount(self.start + other.start, self.done + other.done, total)


class Progress(Line):
    """Shows how far a copy is, in bytes or in transactions, with its speed and the time left."""
    first_status_after = 0.0
    _blob_bytes = 0
    _doing = ''
    _position = 0

    def start(self, doing: str, position: int, size: int | None, in_bytes: bool,
              blobs: Blobs = NO_BLOBS) -> None:
        """Begin a step that goes from `position` to `size`, which is None if it is unknown."""
        self._doing = doing
        self._from = self._position = position
        self._size = size
        self._in_bytes = in_bytes
        self._blobs = blobs
        self._blob_bytes = blobs.done
        self._since = self._clock()
        self._begin(self._since)

    def shorten(self, size: int | None) -> None:
        """Correct a size that has turned out to be too high."""
        if size is not None and self._size is not None:
            self._size = min(self._size, size)

    def add_blobs(self, size: int) -> None:
        """Count these bytes as done in the next update."""
        self._blob_bytes += size

    @property
    def reached(self) -> tuple[str, int]:
        """The present step, and the position in it."""
        return self._doing, self._position

    def update(self, position: int, transactions: int) -> None:
        self._position = position
        now = self._clock()
        if self._is_due(now):
            self.show(self._text(position, transactions, now - self._since))

    def end(self, position: int, transactions: int) -> None:
        """Show where the step has ended, and keep that line."""
        is_complete = self._size is not None and position >= self._size
        if is_complete and self._blobs.total:       # it may have counted files that no record needs
            self._blobs = self._blobs._replace(total=min(self._blobs.total, self._blob_bytes))
        self.show(self._text(position, transactions, self._clock() - self._since))
        self.keep()

    def _text(self, position: int, transactions: int, elapsed: float) -> str:
        records = Amount(self._from, position, self._size)
        blobs = Amount(self._blobs.done, self._blob_bytes, self._blobs.total)
        # Without their total, the blobs are assumed to be spread evenly.
        amounts = [records] if blobs.share() is None else [records, blobs]
        if self._in_bytes:
            both = records.plus(blobs)
            if both.share() is not None:
                amounts = [both]
            parts = [both.in_megabytes(), '%.1f MB/s' % (both.speed(elapsed) / MB),
                     '%d transactions' % transactions]
        elif blobs.done or blobs.total:
            parts = [records.in_transactions(), blobs.in_megabytes() + ' of blobs']
            if records.share() is None:     # otherwise the time left needs the room
                parts.append('%.1f MB/s' % (blobs.speed(elapsed) / MB))
        else:
            parts = [records.in_transactions(), '%.0f/s' % records.speed(elapsed)]
        shares = [share for amount in amounts if (share := amount.share()) is not None]
        if len(shares) < len(amounts):
            return '  '.join([self._doing, *parts, 'in ' + duration(elapsed)])
        slowest = amounts[shares.index(min(shares))]
        return '  '.join([self._doing, '%5.1f%%' % (100 * min(shares)), *parts,
                          *_time_text(slowest, elapsed)])


def _time_text(amount: Amount, elapsed: float) -> list[str]:
    left = (amount.total or 0) - amount.done
    speed = amount.speed(elapsed)
    if not left or not speed:
        return ['in ' + duration(elapsed)]
    if elapsed < 1:                     # an earlier estimate would be a guess
        return []
    return [duration(left / speed) + ' left']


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
