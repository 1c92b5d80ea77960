"""An SQLite database that a storage shares with its readers, and with nobody else
(docs/design/databases.md)."""
import fcntl
import logging
import os
import secrets
import signal
import socket
import sqlite3
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from ....protocol.limits import MiB

LOGGER = logging.getLogger(__name__)
# From SQLite's file formats.
PENDING_BYTE = 0x40000000   # of the database: a connection locks it briefly at its first access
# In the index of the log:
STAMP = 12                  # the length of its version and its count of commits
FRAMES_AT = 16              # how many frames are valid
HEADERS = 96                # the length of both copies of the header

# Seconds.
OPEN_TIMEOUT = 5.0          # for a reader to open the database
SHORT_WAIT = 0.02           # of a checkpoint, for reads in progress
LONG_WAIT = 1.0             # the same once the log is too long; slower readers are stopped
LONGEST_WAIT = 60.0         # for what cannot be put off
GATE_RETRY = 0.001
CREDENTIALS = struct.Struct('iII')      # pid, uid, gid


class Gate:
    """Keeps other processes from opening the database, except for a reader that asks.

    Close it after the connection: closing any descriptor of a file releases SQLite's locks on it.
    """

    def __init__(self, path: str) -> None:
        self._descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        self._name = 'neo-database-' + secrets.token_hex(16)
        self._listener: socket.socket | None = None
        self._keeper = threading.Thread(target=self._admit_readers, name='gate', daemon=True)
        self._is_closing = False

    def lock(self) -> bool:
        """Return False if another process is opening the database."""
        try:
            fcntl.lockf(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, PENDING_BYTE)
        except (BlockingIOError, PermissionError):
            return False
        return True

    def address(self) -> str:
        """Return what readers pass to `admitted`."""
        if self._listener is None:
            self._listener = socket.socket(socket.AF_UNIX)
            self._listener.bind('\0' + self._name)
            self._listener.listen()
            self._keeper.start()
        return self._name

    def _admit_readers(self) -> None:
        assert self._listener is not None
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        while not self._is_closing:
            try:
                reader, _ = self._listener.accept()
            except OSError:             # closing, or out of descriptors
                time.sleep(0 if self._is_closing else SHORT_WAIT)
                continue
            with reader, suppress(OSError):
                self._admit(reader)

    def _admit(self, reader: socket.socket) -> None:
        _, user, _ = CREDENTIALS.unpack(
            reader.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size))
        if user != os.geteuid():
            return
        reader.settimeout(OPEN_TIMEOUT)
        fcntl.lockf(self._descriptor, fcntl.LOCK_UN, 1, PENDING_BYTE)
        try:
            reader.send(b'.')
            reader.recv(1)
        finally:
            while not self._is_closing and not self.lock():
                time.sleep(GATE_RETRY)

    def stop_admitting(self) -> None:
        self._is_closing = True
        if self._listener is not None:
            with self._listener, suppress(OSError):
                self._listener.shutdown(socket.SHUT_RDWR)
                if self._keeper.is_alive():
                    self._keeper.join()
            self._listener = None

    def close(self) -> None:
        self.stop_admitting()
        os.close(self._descriptor)


@contextmanager
def admitted(address: str) -> Iterator[None]:
    """Have the storage's Gate open meanwhile; raise OSError if the storage is gone."""
    with socket.socket(socket.AF_UNIX) as gate:
        gate.settimeout(LONGEST_WAIT)
        gate.connect('\0' + address)
        if not gate.recv(1):
            raise ConnectionResetError('the storage has closed it')
        yield
        with suppress(OSError):
            gate.shutdown(socket.SHUT_WR)
            gate.recv(1)                # the end of the stream: the gate is locked again


class SharedLog:
    """The write-ahead log of `connection`, which readers use too.

    The connection stays in a write transaction from one commit to the next, so that its own reads
    take no locks.  Checkpoints are due after `interval` bytes; `stop_readers()` is called if
    readers keep the log above `limit` bytes.  Close it after the connection, like the Gate.
    """

    def __init__(self, path: str, connection: sqlite3.Connection, interval: int, limit: int,
                 stop_readers: Callable[[], None]) -> None:
        self._path, self._connection, self._stop_readers = path, connection, stop_readers
        self._page_size, = connection.execute('PRAGMA page_size').fetchone()
        self._interval = self._due = interval
        self._limit = limit
        self._wait_for(SHORT_WAIT)
        self._index = os.open(path + '-shm', os.O_RDWR | os.O_CLOEXEC)
        self._stamp: bytes | None = os.pread(self._index, STAMP, 0)     # after the last commit

    def close(self) -> None:
        os.close(self._index)

    def index_status(self) -> os.stat_result:
        return os.fstat(self._index)

    def discard_foreign_index(self) -> bool:
        """If the index was overwritten, roll back, have SQLite rebuild it from the log, and return
        True.  With that index, a commit or a checkpoint would corrupt the database."""
        if self._stamp is None or self._stamp == os.pread(self._index, STAMP, 0):
            return False
        with suppress(sqlite3.Error):
            self._connection.rollback()
        os.pwrite(self._index, bytes(HEADERS), 0)
        self._stamp = None
        return True

    def _size(self) -> int:
        """Return the bytes of the log that are in use; its file may be longer."""
        return int.from_bytes(os.pread(self._index, 4, FRAMES_AT), sys.byteorder) * self._page_size

    def _wait_for(self, seconds: float) -> None:
        self._connection.execute('PRAGMA busy_timeout = %d' % (seconds * 1000))

    def begin(self) -> None:
        """Start a write transaction.  A reader that has seen half of a commit's header locks the
        writer out for an instant, or for as long as that reader is suspended."""
        waited = 0.0
        while True:
            try:
                self._connection.execute('BEGIN IMMEDIATE')
                return
            except sqlite3.OperationalError as error:
                waited += SHORT_WAIT
                if error.sqlite_errorcode & 0xff != sqlite3.SQLITE_BUSY or waited > LONGEST_WAIT:
                    raise
                if waited > LONG_WAIT:
                    self._stop_readers()

    def commit(self) -> bool:
        """Return whether a checkpoint is due."""
        self._connection.execute('COMMIT')
        header = os.pread(self._index, FRAMES_AT + 4, 0)
        self._stamp = header[:STAMP]
        frames = int.from_bytes(header[FRAMES_AT:], sys.byteorder)
        return bool(frames * self._page_size >= self._due)

    def checkpoint(self) -> None:
        """Copy the log into the file so that it can be reused, unless readers take too long."""
        size = self._size()
        is_urgent = size > self._limit
        if self._copy('RESTART', LONG_WAIT if is_urgent else SHORT_WAIT):
            self._due = self._interval
            return
        self._due = size + self._interval
        if is_urgent:
            LOGGER.warning('%s-wal has grown to %d MiB, because a reader process has not finished'
                           ' its read', self._path, size // MiB)
            self._stop_readers()

    def empty(self) -> bool:
        """Move all commits into the file; return False if readers are in the way."""
        return self._copy('TRUNCATE', LONG_WAIT)

    def _copy(self, mode: str, timeout: float) -> bool:
        execute = self._connection.execute
        if self._connection.in_transaction:
            execute('ROLLBACK')
        # Readers cannot write read marks, and use the writer's.  This read sets one at the end of
        # the log: new reads take it, so only those in progress have to be waited for.
        execute('PRAGMA user_version').fetchall()
        self._wait_for(timeout)
        try:
            is_busy, _, _ = execute('PRAGMA wal_checkpoint(%s)' % mode).fetchone()
        finally:
            self._wait_for(SHORT_WAIT)
        return not is_busy
