"""Makes an answer that trickles time out like a silent one.

A socket's timeout starts again with each byte.  Here, it does so only after real progress.  Uploads
need no such rule, because their timeout applies to a whole block."""
import io
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import cache
from time import monotonic
from typing import Any

from ..protocol.limits import KiB, MiB

MIN_RATE = KiB                  # bytes per second; low, because many connections share a link
JOIN_RATE = 8 * MiB             # bytes per second at which a slow store joins parts
TOLERANCE = .1                  # seconds of overrun, which save fast answers two system calls

_extra_seconds = ContextVar('extra_seconds', default=0.0)


@contextmanager
def joining(size: int) -> Iterator[None]:
    """Allow for the time to join parts of `size` bytes in all.  S3 sends spaces meanwhile."""
    token = _extra_seconds.set(size / JOIN_RATE)
    try:
        yield
    finally:
        _extra_seconds.reset(token)


class AnswerReader(io.RawIOBase):
    """Reads one answer, with its headers.  The caller's own pauses do not count."""

    def __init__(self, socket: Any) -> None:
        self._socket = socket
        self._file = socket.makefile('rb', 0)
        self._timeout = socket.gettimeout()
        self._restart_timeout()

    def _restart_timeout(self) -> None:
        self._seconds_left = self._timeout + _extra_seconds.get()
        self._bytes_due = self._timeout * MIN_RATE

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        began = monotonic()
        size: int = self._read_in_time(buffer)
        self._seconds_left -= monotonic() - began
        self._bytes_due -= size
        if self._bytes_due <= 0:
            self._restart_timeout()
        return size

    def _read_in_time(self, buffer: Any) -> Any:
        if self._seconds_left <= 0:
            raise TimeoutError('timed out')
        if self._seconds_left + TOLERANCE >= self._timeout:
            return self._file.readinto(buffer)
        self._socket.settimeout(self._seconds_left)
        try:
            return self._file.readinto(buffer)
        finally:
            self._socket.settimeout(self._timeout)

    def close(self) -> None:
        self._file.close()
        super().close()


class Socket:
    """Stands in for a connected socket.  The HTTP libraries read only through `makefile`."""

    def __init__(self, socket: Any) -> None:
        self._socket = socket

    def __getattr__(self, name: str) -> Any:
        return getattr(self._socket, name)

    def makefile(self, mode: str, buffering: int = -1) -> io.IOBase:
        reader = AnswerReader(self._socket)
        if buffering == 0:
            return reader
        return io.BufferedReader(reader)


def require_progress(client: Any) -> None:
    """Apply the rule to the connections of a new boto3 client."""
    with suppress(AttributeError):      # botocore does not promise these attributes
        pools = client._endpoint.http_session._pool_classes_by_scheme
        for scheme, pool in pools.items():
            pools[scheme] = _wrapping_sockets(pool)


@cache
def _wrapping_sockets(pool: Any) -> type:
    class Connection(pool.ConnectionCls):       # type: ignore[misc]
        sock: Any

        def connect(self) -> None:
            super().connect()
            self.sock = Socket(self.sock)

    class ConnectionPool(pool):                 # type: ignore[misc]
        ConnectionCls = Connection

    return ConnectionPool
