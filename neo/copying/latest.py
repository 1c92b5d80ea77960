"""An index of each object's latest revision, in a temporary file."""
import os
import sqlite3
from collections.abc import Iterable, Iterator

from ..history.errors import MigrationError

BUFFER = 50_000                 # objects that are sorted in memory before they are written


class Latest:
    """Maps oids to tids.  It also lists the *outdated* objects: those that the destination has in a
    revision that is not the latest.  They are deleted there unless a new revision is copied."""

    def __init__(self, spool: str) -> None:
        self._spool, self._database = spool, sqlite3.connect(os.path.join(spool, 'latest'))
        self._run = self._database.execute
        self._buffer: dict[int, int] = {}
        self._has_outdated = False
        self._run('PRAGMA journal_mode = OFF')
        self._run('PRAGMA synchronous = OFF')
        self._run('PRAGMA cache_size = -16000')         # KiB
        self._run('CREATE TABLE latest (oid INTEGER PRIMARY KEY, tid INTEGER)')
        self._run('CREATE TABLE outdated (oid INTEGER PRIMARY KEY)')

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._database.close()
        for cause in error, error and error.__context__:
            if isinstance(cause, sqlite3.OperationalError):
                raise MigrationError('%s: %s. Set TMPDIR to a directory with enough space'
                                     % (self._spool, cause))

    def clear(self) -> None:
        """Forget all revisions, but not the outdated objects."""
        self._buffer.clear()
        self._run('DROP INDEX IF EXISTS by_tid')
        self._run('DELETE FROM latest')

    def add(self, tid: int, oids: Iterable[int]) -> None:
        """Note the objects of the next transaction."""
        self._buffer.update(dict.fromkeys(oids, tid))
        if len(self._buffer) >= BUFFER:
            self._flush()

    def _flush(self) -> None:
        self._database.executemany('INSERT OR REPLACE INTO latest VALUES (?, ?)',
                                   sorted(self._buffer.items()))
        self._buffer.clear()

    def complete(self) -> tuple[int, int]:
        """Prepare for queries.  Return the number of objects, and the highest oid or -1."""
        self._flush()
        self._run('CREATE INDEX by_tid ON latest (tid)')
        count, highest = self._run('SELECT count(*), ifnull(max(oid), -1) FROM latest').fetchone()
        return count, highest

    def oids_of(self, tid: int) -> set[int]:
        return {oid for oid, in self._run('SELECT oid FROM latest WHERE tid = ?', (tid,))}

    def by_oid(self) -> Iterator[tuple[int, int]]:
        return self._database.cursor().execute('SELECT oid, tid FROM latest ORDER BY oid')

    def tid_of(self, oid: int) -> int | None:
        found = self._run('SELECT tid FROM latest WHERE oid = ?', (oid,)).fetchone()
        return found[0] if found else None

    def forget(self, oids: Iterable[int], after: int, before: int) -> None:
        """Forget these objects, and those whose latest revision lies between the tids."""
        self._database.executemany('DELETE FROM latest WHERE oid = ?', zip(oids))
        self._run('DELETE FROM latest WHERE tid > ? AND tid < ?', (after, before))

    def outdate(self, oids: Iterable[int]) -> None:
        self._has_outdated = True
        self._database.executemany('INSERT OR IGNORE INTO outdated VALUES (?)', zip(oids))

    def outdate_all(self) -> None:
        self._has_outdated = True
        self._run('INSERT OR IGNORE INTO outdated SELECT oid FROM latest')

    def renew(self, oids: Iterable[int]) -> None:
        """Note that these objects are not outdated."""
        if self._has_outdated:
            self._database.executemany('DELETE FROM outdated WHERE oid = ?', zip(oids))

    def take_outdated(self) -> list[int]:
        oids = [oid for oid, in self._run('SELECT oid FROM outdated')]
        self._run('DELETE FROM outdated')
        self._has_outdated = False
        return oids
