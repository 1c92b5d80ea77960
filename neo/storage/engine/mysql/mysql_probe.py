"""Measure the free space of a server that does not report it, by filling and emptying a table.

InnoDB may crash the server on a full disk, so the table has another engine.  MyISAM waits for space
until its statement is killed, for which only MariaDB has a time limit.  CSV fails at once, and is
slower: five times on MySQL, and twelve times on MariaDB.
"""
from collections.abc import Callable

from ....protocol.limits import MiB
from ..interface import EngineError
from .mysql_dialect import COMMENT
from .mysql_server import FULL, IMPATIENT, Address, Server, is_full

TABLE = 'probe'
ENGINES = {'MariaDB': 'MyISAM', 'MySQL': 'CSV'}
CREATE = ("CREATE TABLE IF NOT EXISTS %s (data MEDIUMBLOB NOT NULL) ENGINE=%%s COMMENT='%s'"
          % (TABLE, COMMENT))
EMPTY = 'TRUNCATE TABLE ' + TABLE
NEEDS_KEY = 'SELECT @@sql_require_primary_key'
STEP = 2 * MiB          # bytes of one statement: the precision of the result
FILL = "INSERT INTO %s VALUES (REPEAT('%s', %d))" % (TABLE, 'x' * 256, STEP // 256)
# Seconds for a statement that takes 2 ms.  Nothing is free for others while it waits for space.
LIMIT = 0.02
TOO_SLOW = 1969         # the error if it did not wait for space


class NotConnected(EngineError):
    """Nothing was probed: the server may have reached its connection limit."""


def probe(address: Address, answered: Callable[[], None], size: int) -> int:
    """Return the free bytes, counted up to `size`.  Raises EngineError."""
    try:
        server = Server(address, 0, answered)
    except EngineError as error:
        raise NotConnected(str(error)) from error
    try:
        server.execute(IMPATIENT)
        # Otherwise a server without that engine uses InnoDB.
        server.execute("SET SESSION sql_mode = 'NO_ENGINE_SUBSTITUTION'")
        if server.execute('SELECT @@log_bin').fetchone()[0]:
            # A server that cannot write its binary log hangs, and never empties the table.
            _turn_off(server, 'sql_log_bin', 'has a binary log')
        if server.kind == 'MySQL' and server.execute(NEEDS_KEY).fetchone()[0]:
            _turn_off(server, 'sql_require_primary_key', 'requires primary keys')   # CSV has none
        return _measure(server, size)
    except server.Error as error:
        raise server.explain(error) from error
    finally:
        server.close()


def _turn_off(server: Server, variable: str, obstacle: str) -> None:
    try:
        server.execute('SET SESSION %s = 0' % variable)
    except server.Error as error:
        raise EngineError('%s: the server %s, and this user may not set %s'
                          % (server.name, obstacle, variable)) from error


def _measure(server: Server, size: int) -> int:
    if not _fits(server, CREATE % ENGINES[server.kind]):
        return 0
    if not _is_empty(server):           # a process was killed meanwhile
        server.execute(EMPTY)
    found = 0
    try:
        while found < size and _grows(server):
            found += STEP
    finally:
        server.execute(EMPTY)
    return found


def _is_empty(server: Server) -> bool:
    try:
        return not server.execute('SELECT 1 FROM %s LIMIT 1' % TABLE)
    except server.Error:                # it is marked as crashed
        return False


def _grows(server: Server, limit: float = LIMIT) -> bool:
    if server.kind != 'MariaDB':
        return _fits(server, FILL)
    try:
        return _fits(server, 'SET STATEMENT max_statement_time = %f FOR %s' % (limit, FILL))
    except server.Error as error:
        if error.args[0] != TOO_SLOW or limit > server.timeout:
            raise
        return _grows(server, 4 * limit)


def _fits(server: Server, statement: str) -> bool:
    try:
        server.execute(statement)
    except server.Error as error:
        # MyISAM first says that the table is corrupt.
        if not is_full(error) and FULL.isdisjoint(
                [code for _, code, _ in server.execute('SHOW WARNINGS')]):
            raise
        return False
    return True
