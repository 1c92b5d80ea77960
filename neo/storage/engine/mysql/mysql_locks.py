"""Outlast a lock that another program holds on the tables, as a dump does, or a read-only server.

A statement gives up on such a lock after a second.  The transaction is then rolled back, since the
other program may be waiting for it, and is repeated once the tables are free.  Meanwhile, the
connection can read the last commit.
"""
import time
from collections.abc import Callable, Iterable
from contextlib import closing
from typing import Any

from ..interface import EngineError
from .mysql_server import IMPATIENT, ReadOnly, Server, TablesLocked, is_locked, is_read_only

PATIENT = 'SET SESSION lock_wait_timeout = DEFAULT'
# These fail at once if a write would wait.  MySQL's shortest lock timeout is a second.
TRY_LOCK = {'MariaDB': 'SET STATEMENT lock_wait_timeout = 0 FOR SELECT 1'
                       ' FROM %s WHERE 0 FOR UPDATE',
            'MySQL': 'SELECT /*+ MAX_EXECUTION_TIME(10) SET_VAR(lock_wait_timeout = 1) */ 1'
                     ' FROM %s WHERE 0 FOR UPDATE'}
FAILOVER_INTERVAL = 5.0         # seconds between two looks for a server that has taken over
FAILED_OVER = ('%s is read-only on this connection, but a new connection can write: another server'
               ' may have taken over')


def refuses_writes(server: Server, tables: Iterable[str]) -> bool:
    """Return whether the server is read-only for this account.  No transaction may be open."""
    on_locked = server.on_locked
    server.on_locked = None
    try:
        server.execute(TRY_LOCK[server.kind] % ', '.join(tables))
    except server.Error as error:
        if not is_locked(error):
            raise
        return is_read_only(error)
    finally:
        server.on_locked = on_locked
    return False


class Retry:
    """Rolls back the open transaction of `server`, to repeat it and then call `last`."""

    def __init__(self, server: Server, tables: Iterable[str], last: Callable[[], Any]) -> None:
        self._server, self._last = server, last
        self._tables = tables
        self._look_at = 0.0
        self._try_lock = TRY_LOCK[server.kind] % ', '.join(tables)
        self._writes = server.take_writes()
        self._result: Any = None
        self._error: Exception | None = None
        self._roll_back()

    def _roll_back(self) -> None:
        self._server.take_writes()
        self._server.execute('ROLLBACK')
        # A server that blocks reads too is of no use: they fail after the usual timeout.
        self._server.execute(PATIENT)

    def attempt(self) -> bool:
        """Return False if the tables are still locked."""
        server = self._server
        # This comes first: the server may become writable between the two questions.
        is_writable_elsewhere = server.is_read_only and self._new_connection_writes()
        try:
            server.execute(self._try_lock)
            server.execute(IMPATIENT)
            for text, values in self._writes:
                server.write(text, values)
            self._result = self._last()
        except (server.Error, EngineError) as error:
            if is_locked(error):
                server.is_read_only = is_read_only(error)
                if server.is_read_only and is_writable_elsewhere:
                    raise EngineError(FAILED_OVER % server.name) from error
                self._roll_back()
                return False
            if not isinstance(error, EngineError) or len(server.writes) < len(self._writes):
                raise
            self._error = error         # of another connection: the caller may survive it
        server.is_read_only = False
        return True

    def _new_connection_writes(self) -> bool:
        """A failover may leave the open connections on the old server, which stays read-only."""
        if time.monotonic() < self._look_at:
            return False
        try:
            with closing(Server(self._server.address)) as other:
                return not refuses_writes(other, self._tables)
        except (self._server.Error, EngineError):
            return False
        finally:
            self._look_at = time.monotonic() + FAILOVER_INTERVAL

    def result(self) -> Any:
        """Return or raise what `last` has."""
        if self._error is not None:
            raise self._error
        return self._result


def patiently(server: Server, function: Callable[..., Any], *args: Any) -> Any:
    """Call a function that writes on a connection of its own, beside the engine's `server`.

    Raise ReadOnly rather than wait for such a server, unless a transaction has to wait anyway.
    """
    deadline = time.monotonic() + server.timeout
    while True:
        try:
            return function(*args)
        except TablesLocked as error:
            if isinstance(error, ReadOnly) and not (server.writes and server.on_locked):
                raise
            if server.on_locked is not None:
                server.is_read_only = is_read_only(error)
                return server.on_locked(lambda: function(*args))
            if time.monotonic() >= deadline:
                raise
