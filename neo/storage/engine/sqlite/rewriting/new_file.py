"""The file that a rewrite fills.  It has its own connection, so no error in it harms a commit."""
import os
import shutil
import sqlite3
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import chain
from typing import Any

from .....cluster.formatting import size_text
from .....disk import open_as_owner
from .....protocol.limits import KiB, MiB
from ...sql.schema import VERSION
from ..large_files import mount_of
from ..sqlite_files import REWRITE, close_later
from ..sqlite_opening import APPLICATION_ID, PAGE_SIZE, uri_of
from ..sqlite_tables import TOGETHER, insert_together

Row = tuple[Any, ...]           # a rowid, and all columns
SYNC_AFTER = 4 * MiB            # a commit may have to wait for the disk to take this much …
SYNC_ROWS = 10_000              # … and for so many rows to be read back
BY_ROWID = 'SELECT it.rowid, it.* FROM JSON_EACH(?) j CROSS JOIN "%s" it ON it.rowid = j.value'
# No journal: a file that is not complete is never used.
PRAGMAS = ('locking_mode = EXCLUSIVE', 'journal_mode = OFF', 'page_size = %d' % PAGE_SIZE,
           'auto_vacuum = INCREMENTAL', 'synchronous = FULL', 'temp_store = MEMORY',
           'secure_delete = OFF', 'cache_size = %d' % (-16 * KiB))


class Obstacle(Exception):
    """The rewrite cannot continue.  The message completes "in place, because"."""


class NewFile:
    """The successor of the database at `old`.  It leaves `spare` bytes free on the disk."""

    def __init__(self, old: str, spare: int) -> None:
        self._old, self.path, self._spare = old, old + REWRITE, spare
        self._descriptor = -1
        self._connection: Any = None
        self._unverified: dict[str, dict[int, Row]] = defaultdict(dict)     # by table and rowid
        self._synced = 0                # the size of the file at the last sync
        self._unsynced = 0              # bytes that were changed below that
        self._seen: tuple[int, ...] | None = None

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, OSError) as error:
            raise Obstacle('%s cannot be written: %s' % (self.path, error)) from error

    def create(self, schema: list[str], expected: int) -> None:
        with self._errors():
            self._check_space(expected)
            self._descriptor = open_as_owner(self.path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
            self._inherit()
            self._connection = sqlite3.connect(uri_of(self.path), uri=True, isolation_level=None,
                                               timeout=0, check_same_thread=False)
        self._connection.text_factory = bytes
        for pragma in PRAGMAS:
            self.execute('PRAGMA ' + pragma)
        for statement in 'BEGIN EXCLUSIVE', *schema:
            self.execute(statement)

    def _inherit(self) -> None:
        old = os.stat(self._old)
        if old.st_nlink > 1:
            raise Obstacle('the file has other hard links, which would keep the old contents')
        if mount_of(self._old) != mount_of(self.path):
            raise Obstacle('the file is mounted without its directory')
        try:
            os.fchown(self._descriptor, old.st_uid, old.st_gid)
        except PermissionError:
            raise Obstacle('a new file cannot get the owner and group of the old one') from None
        shutil.copystat(self._old, '/proc/self/fd/%d' % self._descriptor)       # also its ACL

    def _check_space(self, wanted: int) -> None:
        free = shutil.disk_usage(os.path.dirname(self.path)).free
        if free < wanted + self._spare:
            raise Obstacle('a new file would leave less than %s of free space'
                           % size_text(self._spare))

    def _state(self) -> tuple[int, ...]:
        found = os.lstat(self.path)
        return found.st_ino, found.st_size, found.st_mtime_ns

    def resume(self) -> None:
        """Check what other programs may have changed since `pause`."""
        if self._seen is not None:
            with self._errors():
                self._check_space(0)
                if self._state() != self._seen:
                    raise Obstacle('another program has changed ' + self.path)

    def pause(self) -> None:
        if self._connection is not None:
            is_large = self.size() - self._synced + self._unsynced > SYNC_AFTER
            if is_large or sum(map(len, self._unverified.values())) > SYNC_ROWS:
                self.sync()
            with self._errors():
                self._seen = self._state()

    # -- rows ---------------------------------------------------------------------------------
    def execute(self, statement: str, values: Sequence[Any] = ()) -> Any:
        with self._errors():
            return self._connection.execute(statement, values)

    def fetch(self, statement: str, values: Sequence[Any] = ()) -> list[Row]:
        with self._errors():
            return list(self._connection.execute(statement, values))

    def size(self) -> int:
        return int(self.fetch('PRAGMA page_count')[0][0]) * PAGE_SIZE

    def wrote(self, size: int) -> None:
        self._unsynced += size

    def columns(self, table: str) -> dict[str, bytes]:
        """Return their types by their quoted names."""
        return {'"%s"' % name.decode(): kind
                for _, name, kind, *_ in self.fetch('PRAGMA table_info("%s")' % table)}

    def insert(self, table: str, rows: list[Row]) -> None:
        columns = self.columns(table)
        values = ['CAST(? AS TEXT)' if kind == b'TEXT' else '?' for kind in columns.values()]
        statement = 'INSERT INTO "%s" (rowid, %s) VALUES (?, %s)' % (
            table, ', '.join(columns), ', '.join(values))
        rest = len(rows) // TOGETHER * TOGETHER
        groups = [[*chain(*rows[start:start + TOGETHER])] for start in range(0, rest, TOGETHER)]
        with self._errors():
            self._connection.executemany(insert_together(statement), groups)
            self._connection.executemany(statement, rows[rest:])
        self._unverified[table].update({row[0]: row for row in rows})

    def delete(self, table: str, rowids: list[int]) -> None:
        self.execute('DELETE FROM "%s" WHERE rowid IN (SELECT value FROM JSON_EACH(?))' % table,
                     (str(rowids),))
        for rowid in rowids:
            self._unverified[table].pop(rowid, None)

    def sync(self) -> None:
        """Make the file durable, and read the new rows back from the disk."""
        self.execute('COMMIT')
        self.execute('PRAGMA shrink_memory')
        with self._errors():
            os.posix_fadvise(self._descriptor, self._synced, 0, os.POSIX_FADV_DONTNEED)
            os.posix_fadvise(self._descriptor, self._synced, 0, os.POSIX_FADV_WILLNEED)
        self.execute('BEGIN')
        for table, rows in self._unverified.items():
            if self.fetch(BY_ROWID % table, (str(list(rows)),)) != list(rows.values()):
                raise Obstacle('%s does not contain what was written to it' % self.path)
        self._unverified.clear()
        self._synced, self._unsynced = self.size(), 0

    # -- the end ------------------------------------------------------------------------------
    def complete(self, has_log: bool) -> None:
        """Only now does the file identify itself as a database of NEO."""
        self.sync()
        self.execute('PRAGMA application_id = %d' % APPLICATION_ID)
        self.execute('PRAGMA user_version = %d' % VERSION)
        self.execute('COMMIT')
        if has_log:
            self.fetch('PRAGMA journal_mode = WAL')
        with self._errors():
            self._inherit()
            os.fsync(self._descriptor)
            if not os.path.samestat(os.fstat(self._descriptor), os.lstat(self.path)):
                raise Obstacle('another program has replaced ' + self.path)

    def close(self, at_once: bool = True) -> None:
        """Release the file, and delete it unless it has been renamed."""
        descriptor, self._descriptor = self._descriptor, -1
        if self._connection is not None:
            self._connection.close()
        if descriptor >= 0:
            with suppress(OSError):
                os.unlink(self.path)
            if at_once:
                os.close(descriptor)
            else:
                close_later(descriptor)
