"""Writes a daemon's log in a thread, so that a full pipe or a hanging disk cannot stop its loop.

The caller still waits briefly for each line.  A healthy log therefore has the line before the
daemon's next packet is sent, and loses nothing if the daemon is killed.  See "Logs" in
docs/design/operators.md.
"""
import logging
import os
import select
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from stat import S_ISFIFO
from typing import NamedTuple, TextIO

from ...protocol import limits
from .locks import reentrant_lock

BATCH_DELAY = 0.01              # seconds in which lines gather, while callers do not wait for them

# Returns the text of a message of the writer itself, from its level, its words and its time.
Describe = Callable[[int, str, float], str]


class Line(NamedTuple):
    data: bytes                 # one record, with its traceback and its last newline
    created: float


def _is_pipe(stream: TextIO) -> bool:
    try:
        return S_ISFIFO(os.fstat(stream.fileno()).st_mode)
    except (OSError, ValueError):
        return False


class WaitBudget:
    """A token bucket of the seconds for which callers may wait for the log."""

    def __init__(self) -> None:
        self._seconds = limits.LOG_WAIT_BURST
        self._refilled = time.monotonic()

    @property
    def is_used_up(self) -> bool:
        return self._seconds < limits.LOG_WAIT

    def wait(self, condition: threading.Condition, is_done: Callable[[], bool]) -> None:
        """Wait until `is_done()`, for LOG_WAIT at most, unless the budget is used up."""
        began = time.monotonic()
        earned = (began - self._refilled) * limits.LOG_WAIT_SHARE
        self._seconds = min(self._seconds + earned, limits.LOG_WAIT_BURST)
        self._refilled = began
        if not self.is_used_up:
            condition.wait_for(is_done, limits.LOG_WAIT)
            self._seconds -= time.monotonic() - began


class LogWriter:
    """Buffers up to LOG_BUFFER bytes for `stream`, and then drops the oldest lines, so that the
    last ones before an exit are kept.  Any thread may call it.

    With `open_again`, the writer owns the stream, and closes it.
    """

    def __init__(self, stream: TextIO, describe: Describe | None = None,
                 open_again: Callable[[], TextIO] | None = None) -> None:
        self._stream = stream
        self.encoding = stream.encoding or 'utf-8'
        self._is_pipe = _is_pipe(stream)
        self._describe = describe
        self._open_again = open_again
        self._budget = WaitBudget()
        lock = reentrant_lock()         # a finalizer may log
        self._has_work = threading.Condition(lock)
        self._has_finished = threading.Condition(lock)
        self._lines: deque[Line] = deque()
        self._size = 0                  # of these lines
        self._dropped = 0               # lines that no notice in the log has counted yet
        self._dropped_at = 0.0          # when the last of them was created
        self._is_busy = False           # until the thread has done all that was asked
        self._must_reopen = False
        self._is_closed = False
        self._is_mid_line = False       # a failed write has left a part of a line
        # It starts with the first line, because a storage forks its launcher before that.
        self._thread: threading.Thread | None = None

    def write(self, text: str, created: float) -> None:
        """Queue a record, and wait briefly for it unless the log is already behind."""
        line = Line(self._encode(text), created)
        with self._has_work:
            if self._is_closed:
                return
            self._lines.append(line)
            self._size += len(line.data)
            self._drop_excess()
            self._submit()

    def _drop_excess(self) -> None:
        while self._size > limits.LOG_BUFFER and len(self._lines) > 1:
            oldest = self._lines.popleft()
            self._size -= len(oldest.data)
            self._count_dropped(oldest)

    def reopen(self) -> None:
        """Continue in a new file of the same name, if the stream is a file of this writer."""
        with self._has_work:
            if self._open_again is not None and not self._is_closed:
                self._must_reopen = True
                self._submit()

    def close(self) -> None:
        """Wait until everything is written, for LOG_EXIT_WAIT at most."""
        with self._has_work:
            if self._is_closed:
                return
            self._is_closed = True
            self._has_work.notify()
        if self._thread is None:
            self._run()
        else:
            self._thread.join(limits.LOG_EXIT_WAIT)

    # -- with the lock ----------------------------------------------------------------------
    def _submit(self) -> None:
        if self._is_busy:
            return
        if not self._start():
            self._work()                # a log that may block is better than none
            return
        self._is_busy = True
        self._has_work.notify()
        self._budget.wait(self._has_finished, lambda: not self._is_busy)

    def _start(self) -> bool:
        """Return whether the thread runs.  If the system has no room for it, the next line tries
        again."""
        if self._thread is None:
            thread = threading.Thread(target=self._run, name='NEO log writer', daemon=True)
            try:
                thread.start()
            except RuntimeError:
                return False
            self._thread = thread
        return True

    def _count_dropped(self, line: Line) -> None:
        self._dropped += 1
        self._dropped_at = max(self._dropped_at, line.created)

    # -- in the thread ----------------------------------------------------------------------
    def _run(self) -> None:
        while self._await_work():
            self._work()
            if self._budget.is_used_up:
                time.sleep(BATCH_DELAY)
        if self._open_again is not None:
            with suppress(OSError):
                self._stream.close()

    def _work(self) -> None:
        if self._must_reopen:
            self._must_reopen = False
            self._reopen()
        self._write_batch()

    def _await_work(self) -> bool:
        """Return False once the writer is closed and has nothing left to do."""
        with self._has_work:
            while not (self._lines or self._must_reopen):
                self._is_busy = False
                self._has_finished.notify_all()
                if self._is_closed:
                    return False
                self._has_work.wait()
            return True

    def _reopen(self) -> None:
        assert self._open_again is not None
        try:
            stream = self._open_again()
        except OSError as error:
            self._notify(logging.ERROR, 'cannot reopen the log file: %s' % error, time.time())
            return
        with suppress(OSError):
            self._stream.close()
        self._stream = stream

    def _write_batch(self) -> None:
        with self._has_work:
            batch = list(self._lines)
            self._lines.clear()
            self._size = 0
            dropped = self._dropped
            dropped_at = self._dropped_at
        notice = 'dropped %d lines of this log: its reader or its disk did not take them' % dropped
        if dropped and self._notify(logging.WARNING, notice, dropped_at):
            with self._has_work:
                self._dropped -= dropped
        written = self._send(b''.join([line.data for line in batch]))
        for line in batch:
            written -= len(line.data)
            if written < 0:
                with self._has_work:
                    self._count_dropped(line)

    def _notify(self, level: int, message: str, created: float) -> bool:
        """Write a message of the writer itself, and return whether that has succeeded."""
        if self._describe is not None:
            message = self._describe(level, message, created)
        data = self._encode(message)
        return self._send(data) == len(data)

    def _encode(self, text: str) -> bytes:
        return (text + '\n').encode(self.encoding, 'backslashreplace')

    def _send(self, data: bytes) -> int:
        """Return how many bytes were written: fewer if the disk is full or the pipe is broken."""
        written = 0
        with suppress(OSError, ValueError):
            if self._is_mid_line:
                self._send_some(b'\n')
                self._is_mid_line = False
            while written < len(data):
                written += self._send_some(self._next_piece(data, written))
                self._is_mid_line = not data.endswith(b'\n', 0, written)
        return written

    def _next_piece(self, data: bytes, start: int) -> bytes:
        """Return the bytes for one write.  Other daemons may share a pipe, so it gets as many whole
        lines as it takes atomically."""
        if not self._is_pipe:
            return data[start:]
        end = data.rfind(b'\n', start, start + select.PIPE_BUF) + 1
        if not end:                     # a long line
            end = data.index(b'\n', start) + 1
        return data[start:end]

    def _send_some(self, data: bytes) -> int:
        # Python's own buffer is bypassed: a thread that hangs with its lock would block the exit.
        try:
            descriptor = self._stream.fileno()
        except OSError:                 # a stream in memory
            self._stream.write(data.decode(self.encoding))
            return len(data)
        while True:
            try:
                return os.write(descriptor, data)
            except BlockingIOError:     # whoever shares the stream can make it non-blocking
                poll = select.poll()
                poll.register(descriptor, select.POLLOUT)
                poll.poll()
