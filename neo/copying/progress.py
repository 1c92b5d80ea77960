"""How far a long job is: on a terminal one line that changes, else a line every ten seconds."""
import os
import time

from ..cluster.formatting import duration

ON_TERMINAL = 0.2       # seconds between two looks of the line
IN_LOG = 10.0           # … and between two lines where they are kept
MB = 1e6


def fitting(line, stream):
    """What a terminal shows of it in one row: in a line of several, `\\r` goes back to the last."""
    try:
        columns = os.get_terminal_size(stream.fileno()).columns
    except (OSError, ValueError):
        columns = 0                     # not known
    return line if len(line) < columns or not columns else line[:columns - 2] + '…'


class Line:
    """Where progress is shown, and how often."""

    def __init__(self, stream, clock=time.monotonic, terminal=None):
        self._stream = stream
        self._clock = clock
        self._terminal = stream.isatty() if terminal is None else terminal
        self._shown = ''
        self._next = None
        self._status, self._status_at = '', -IN_LOG

    def is_due(self):
        """Is it time to `show` another one?"""
        now = self._clock()
        if self._next is None:
            self._begin(now)
        return self._is_due(now)

    def _begin(self, now):
        self._next = now + (0 if self._terminal else IN_LOG)

    def _is_due(self, now):
        if now < self._next:
            return False
        self._next = now + (ON_TERMINAL if self._terminal else IN_LOG)
        return True

    def status(self, line):
        """How a job is that has no end.  A log has it when it is new, and not too often."""
        now = self._clock()
        if self._terminal or line != self._status and now - self._status_at >= IN_LOG:
            self._status, self._status_at = line, now
            self.show(line)

    def clear(self):
        """Make room for a message: the line that changes is shown again below it."""
        if self._shown:
            self._stream.write('\r%*s\r' % (len(self._shown), ''))
            self._stream.flush()
            self._shown = ''

    def show(self, line, last=False):
        if self._terminal:
            line = fitting(line, self._stream)
            # The rest of a longer line is wiped.  It is noted first: an interrupt may come now.
            before, self._shown = self._shown, '' if last else line
            self._stream.write('\r' + line.ljust(len(before)) + ('\n' if last else ''))
        else:
            self._stream.write(line + '\n')
        self._stream.flush()


class Progress(Line):
    """Shows a position that goes from `start` to `size`, in bytes or in transactions."""

    def start(self, doing, position, size, in_bytes):
        """What is done from now on; a `size` of None is not known."""
        self._doing = doing
        self._from = position
        self._size = size
        self._in_bytes = in_bytes
        self._since = self._clock()
        self._begin(self._since)

    def update(self, position, transactions):
        now = self._clock()
        if self._is_due(now):
            self.show(self._line(position, transactions, now - self._since))

    def end(self, position, transactions):
        """Show where it ended, and leave that line alone."""
        self.show(self._line(position, transactions, self._clock() - self._since), last=True)

    def _line(self, position, transactions, elapsed):
        speed = (position - self._from) / elapsed if elapsed else 0
        parts = [self._doing]
        if self._size:
            parts.append('%5.1f%%' % min(100, 100 * position / self._size))
        if self._in_bytes:
            parts.append('%.1f of %.1f MB' % (position / MB, self._size / MB))
            parts.append('%.1f MB/s' % (speed / MB))
            parts.append('%d transactions' % transactions)
        else:
            parts.append('%d of %d transactions' % (position, self._size) if self._size
                         else '%d transactions' % position)
            parts.append('%.0f/s' % speed)
        left = self._size and self._size - position
        if left and left > 0 and speed:
            # At the very beginning that would be a guess.
            parts += [duration(left / speed) + ' left'] if elapsed >= 1 else []
        else:
            parts.append('in ' + duration(elapsed))
        return '  '.join(parts)
