"""Snapshot reads from the MySQL or MariaDB database of a running storage.

Each statement is a transaction of its own: it sees the last commit, and takes no row locks.
"""
import time
from collections.abc import Sequence
from typing import Any

from ....protocol.limits import LARGEST_READ
from ....protocol.types import Encoding
from ..interface import EngineError
from ..snapshot_reads import End, Row, SnapshotReads, followed
from ..sql.sql_packs import OBJECTS
from .mysql_dialect import BY_OID
from .mysql_server import PART, RETRY, Address, Server

assert LARGEST_READ <= PART, 'ONE reads a single part'
_LAST = f'{BY_OID} WHERE oid = %s AND tid < %%s ORDER BY oid DESC, tid DESC LIMIT 1'
# Only the server with the storage's lock may answer: a proxy could choose one that lags.
_VALID = f'encoding <= {max(Encoding):d} AND LENGTH(checksum) = 16 AND IS_USED_LOCK(%s) = %s'
# The data is NULL for what is omitted: an outer query would need a temporary table on disk.
ONE = (f'SELECT oid, tid, encoding, checksum, IF({_VALID}, COALESCE(data, (SELECT large.data'
       ' FROM large WHERE id = obj.large AND part = 0'
       ' AND NOT EXISTS (SELECT 1 FROM large AS more WHERE more.id = obj.large AND more.part = 1)'
       f" AND LENGTH(large.data) <= {LARGEST_READ})), NULL), IF({_VALID}, data_tid, NULL)"
       f" FROM {_LAST % '%s'}")
SMALL = ('SELECT oid, tid, encoding, checksum, data, data_tid'
         f" FROM (SELECT o, (SELECT tid FROM {_LAST % 'o'}) AS last"
         " FROM JSON_TABLE(%s, '$[*]' COLUMNS (o BIGINT PATH '$')) AS wanted) AS found"
         f' STRAIGHT_JOIN {BY_OID} ON oid = o AND tid = last WHERE large IS NULL AND {_VALID}')
# Only a literal list makes a server skip the earlier history.  The row of NULLs confirms the lock.
ENDS = (f'SELECT oid, MIN(tid) FROM {BY_OID} WHERE oid IN %s AND tid >= %s AND tid < %s'
        ' GROUP BY oid UNION ALL SELECT NULL, NULL FROM DUAL WHERE IS_USED_LOCK(%s) = %s')


class MysqlSnapshots(SnapshotReads):
    """`lock` is the name of the storage's lock, and `holder` the id of its connection."""

    def __init__(self, address: Address, lock: str, holder: int) -> None:
        self._address, self._lock = address, (lock, holder)
        self._server: Server | None = Server(address)
        self._is_closed = False
        self._failure = ''              # of the last attempt to connect
        self._connect_at = 0.0

    def one(self, oid: int, before: int) -> list[Row]:
        rows = self._ask(ONE, (*self._lock, *self._lock, oid, before))
        return followed(rows, lambda *key: self._ask(ONE, (*self._lock, *self._lock, *key)))

    def small(self, oids: Sequence[int], before: int, is_scan: bool = False) -> list[Row]:
        rows = self._ask(SMALL, (before, str(list(oids)), *self._lock))
        return followed(rows, lambda oid, tid: self._ask(SMALL, (tid, str([oid]), *self._lock)))

    def ends(self, oids: Sequence[int], before: int, horizon: int) -> list[End]:
        ends: list[End] = []
        for start in range(0, len(oids), OBJECTS):
            some = tuple(oids[start:start + OBJECTS])
            found = dict(self._ask(ENDS, (some, before, horizon, *self._lock)))
            if None in found:
                ends += [(oid, found.get(oid)) for oid in some]
        return ends

    def _ask(self, statement: str, values: tuple[Any, ...]) -> list[Any]:
        """Connect again once if necessary: the server closes idle connections."""
        if self._is_closed:
            raise EngineError('the database is closed')
        while True:
            is_new = self._server is None
            server = self._server = self._server or self._connect()
            try:
                return list(server.execute(statement, values))
            except server.Error as error:
                server.close()
                self._server = None
                if is_new:
                    raise server.explain(error) from error

    def _connect(self) -> Server:
        """Pause after a failure: an attempt can take far longer than asking the storage."""
        if time.monotonic() < self._connect_at:
            raise EngineError(self._failure)
        try:
            return Server(self._address)
        except EngineError as error:
            self._failure = str(error)
            self._connect_at = time.monotonic() + RETRY
            raise

    def close(self) -> None:
        self._is_closed = True
        if self._server is not None:
            self._server.close()


def open_reads(address: Sequence[Any], lock: str, holder: int) -> SnapshotReads:
    *fields, settings = address
    return MysqlSnapshots(Address._make([*fields, dict(settings)]), lock, holder)
