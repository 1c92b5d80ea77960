"""Snapshot reads from the SQLite database of a running storage."""
import os
import sqlite3
from collections.abc import Sequence
from typing import Any
from urllib.parse import quote

from ....protocol.limits import LARGEST_READ
from ....protocol.types import Encoding
from ..interface import EngineError
from ..snapshot_reads import End, Row, SnapshotReads, followed
from .large_files import FIRST_KEY, LargeDirectory
from .sqlite_large import EXTENT, size_in
from .sqlite_opening import OID_INDEX
from .sqlite_sharing import admitted

SUFFIXES = '', '-wal', '-shm'
# A reader cannot repair what it sees of the log's index in the middle of a commit.
RACES = sqlite3.SQLITE_READONLY_RECOVERY, sqlite3.SQLITE_READONLY_CANTINIT
ATTEMPTS = 5
SCAN_CACHE = 256        # pages

# The inner query descends the index once, however long the history is.  The outer one does so
# again, and takes the key from there: the row's copy has no checksum, and no check reads it.
# While a bulk load defers the index, INDEXED BY fails instead of scanning the table.
_LAST = ('oid = {0} AND tid = (SELECT tid FROM obj INDEXED BY %s WHERE oid = {0} AND tid < ?2'
         ' ORDER BY tid DESC LIMIT 1)' % OID_INDEX)
# TYPEOF and LENGTH do not read the data.
_VALID = ("TYPEOF(oid) = 'integer' AND TYPEOF(tid) = 'integer' AND tid >= 0"
          " AND TYPEOF(encoding) = 'integer' AND encoding BETWEEN 0 AND %d"
          " AND TYPEOF(checksum) = 'blob' AND LENGTH(checksum) = 16" % max(Encoding))
_UNDO = 'obj.data IS NULL AND large IS NULL'
# For a value in a file, its key takes the place of the data.
ONE = ('SELECT oid, tid, encoding, checksum, COALESCE(obj.data, large.data, large), data_tid'
       f" FROM obj LEFT JOIN large ON id = large WHERE {_LAST.format('?1')} AND {_VALID}"
       " AND (TYPEOF(obj.data) = 'blob' OR obj.data IS NULL AND TYPEOF(large.data) = 'blob'"
       f' AND LENGTH(large.data) <= {LARGEST_READ} OR obj.data IS NULL AND large.data IS NULL'
       f" AND TYPEOF(large) = 'integer' AND large >= {FIRST_KEY} OR {_UNDO})")
SMALL = ('SELECT oid, tid, encoding, checksum, data, data_tid FROM JSON_EACH(?1) AS wanted'
         f" CROSS JOIN obj ON {_LAST.format('wanted.value')}"
         f" WHERE {_VALID} AND (TYPEOF(data) = 'blob' OR {_UNDO})")
ENDS = (f'SELECT value, (SELECT tid FROM obj INDEXED BY {OID_INDEX} WHERE oid = wanted.value'
        ' AND tid >= ?2 AND tid < ?3 ORDER BY tid LIMIT 1) FROM JSON_EACH(?1) AS wanted')


class SqliteSnapshots(SnapshotReads):
    """The file and the index of the log are opened read-only, so this connection can neither
    write, checkpoint nor recover."""

    def __init__(self, path: str, cache_size: int) -> None:
        self._path, self._large = path, LargeDirectory(path)
        self._cache_size = cache_size
        self.open()

    def open(self) -> None:
        self._connection = sqlite3.connect(
            'file:%s?mode=ro&readonly_shm=1' % quote(self._path), uri=True, timeout=0,
            isolation_level=None, check_same_thread=False)
        self._execute: Any = self._connection.cursor().execute
        try:
            self._retry('SELECT 1 FROM obj WHERE 0', ())
            self._retry('PRAGMA cache_size = %d' % self._cache_size, ())
        except BaseException:
            self.close()
            raise

    def one(self, oid: int, before: int) -> list[Row]:
        try:
            rows: list[Any] = self._execute(ONE, (oid, before)).fetchall()
        except sqlite3.Error:
            rows = self._retry(ONE, (oid, before))
        if rows and type(rows[0][4]) is bytes:
            return [rows[0][:5]]
        rows = followed(rows, lambda *key: self._retry(ONE, key))
        if rows and type(rows[0][4]) is int:
            return self._from_file(*rows[0])
        return rows

    def _from_file(self, oid: int, tid: int, encoding: int, checksum: bytes, key: int) -> list[Row]:
        extent = self._retry(EXTENT, (key,))
        size = size_in(extent[0]) if extent else None
        if size is None or size > LARGEST_READ:
            return []
        try:
            data = self._large.read(key, size)
        except OSError:
            return []                   # the storage is asked next, and reports any damage
        # Space is released only after the row is gone: if it is still there, so was the value.
        return [(oid, tid, encoding, checksum, data)] if self._retry(EXTENT, (key,)) else []

    def small(self, oids: Sequence[int], before: int, is_scan: bool = False) -> list[Row]:
        if is_scan:                     # it would fill the cache with pages that it reads once
            self._retry('PRAGMA cache_size = %d' % SCAN_CACHE, ())
        try:
            rows = self._retry(SMALL, (str(list(oids)), before))
        finally:
            if is_scan:
                self._retry('PRAGMA cache_size = %d' % self._cache_size, ())
        return followed(rows, lambda oid, tid: self._retry(SMALL, (str([oid]), tid)))

    def ends(self, oids: Sequence[int], before: int, horizon: int) -> list[End]:
        return self._retry(ENDS, (str(list(oids)), before, horizon))

    def _retry(self, statement: str, values: tuple[Any, ...]) -> list[Any]:
        attempts = ATTEMPTS
        while True:
            try:
                return self._execute(statement, values).fetchall()
            except sqlite3.Error as error:
                if str(error) == 'no such index: ' + OID_INDEX:
                    return []
                attempts -= 1
                if not attempts or getattr(error, 'sqlite_errorcode', None) not in RACES:
                    raise EngineError('%s: %s' % (self._path, error)) from error

    def close(self) -> None:
        # Drop the cursor: it keeps a statement that has failed, and with it the file's locks.
        self._execute = self._connection.execute
        self._connection.close()


def open_reads(path: str, cache_size: int, gate: str, inodes: Sequence[int]) -> SnapshotReads:
    """Open the files that the storage has open, and no others of the same names."""
    try:
        with admitted(gate):
            for suffix, inode in zip(SUFFIXES, inodes):
                if not os.path.exists(path + suffix) or os.stat(path + suffix).st_ino != inode:
                    raise EngineError('%s was removed or replaced while in use: restart the'
                                      ' storage' % (path + suffix))
            return SqliteSnapshots(path, cache_size)
    except (sqlite3.Error, OSError) as error:
        raise EngineError('%s cannot be opened for reading: %s' % (path, error)) from error
