"""Outlast a lock that another program holds on the tables, as a dump does.

A statement gives up on such a lock after a second.  The transaction is then rolled back, since the
other program may be waiting for it, and is repeated once the tables are free.  Meanwhile, the
connection can read the last commit.
"""
import time
from collections.abc import Callable, Iterable
from typing import Any

from ..interface import EngineError
from .mysql_server import IMPATIENT, Server, TablesLocked, is_locked

PATIENT = 'SET SESSION lock_wait_timeout = DEFAULT'
# These fail at once if a write would wait.  MySQL's shortest lock timeout is a second.
TRY_LOCK = {'MariaDB': 'SET STATEMENT lock_wait_timeout = 0 FOR SELECT 1'
                       ' FROM %s WHERE 0 FOR UPDATE',
            'MySQL': 'SELECT /*+ MAX_EXECUTION_TIME(10) SET_VAR(lock_wait_timeout = 1) */ 1'
                     ' FROM %s WHERE 0 FOR UPDATE'}


class Retry:
    """Rolls back the open transaction of `server`, to repeat it and then call `last`."""

    def __init__(self, server: Server, tables: Iterable[str], last: Callable[[], Any]) -> None:
        self._server, self._last = server, last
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
        try:
            server.execute(self._try_lock)
            server.execute(IMPATIENT)
            for text, values in self._writes:
                server.write(text, values)
            self._result = self._last()
        except (server.Error, EngineError) as error:
            if is_locked(error):
                self._roll_back()
                return False
            if not isinstance(error, EngineError) or len(server.writes) < len(self._writes):
                raise
            self._error = error         # of another connection: the caller may survive it
        return True

    def result(self) -> Any:
        """Return or raise what `last` has."""
        if self._error is not None:
            raise self._error
        return self._result


def patiently(server: Server, function: Callable[..., Any], *args: Any) -> Any:
    """Call a function that writes on a connection of its own, beside the engine's `server`."""
    deadline = time.monotonic() + server.timeout
    while True:
        try:
            return function(*args)
        except TablesLocked:
            if server.on_locked is not None:
                return server.on_locked(lambda: function(*args))
            if time.monotonic() >= deadline:
                raise
