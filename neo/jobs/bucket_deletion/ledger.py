"""The working set of a round of deletion, in a temporary SQLite file so that memory stays flat."""
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from hashlib import blake2b
from itertools import groupby
from typing import Any

from .lists import Entry

SCHEMA = '''
    PRAGMA journal_mode = OFF;
    CREATE TABLE referenced (hash INTEGER);
    CREATE TABLE previous (key TEXT PRIMARY KEY, marker, sealed, age) WITHOUT ROWID;
    CREATE TABLE condemned (key TEXT PRIMARY KEY, marker, sealed, age, size, lacks_marker, is_ripe)
        WITHOUT ROWID;
    CREATE TABLE listed (blob TEXT, suffix TEXT, size, PRIMARY KEY (blob, suffix)) WITHOUT ROWID;
    CREATE TABLE obsolete (key TEXT);
'''


def _hash(key: str) -> int:
    """A collision only keeps an object."""
    return int.from_bytes(blake2b(key.encode(), digest_size=8).digest(), signed=True)


class Ledger:
    """Every method may raise sqlite3.Error."""

    def __init__(self) -> None:
        self._db = sqlite3.connect('')
        self._db.executescript(SCHEMA)

    def close(self) -> None:
        self._db.close()

    def _one(self, query: str, *values: Any) -> Any:
        return self._db.execute(query, values).fetchone()

    def set_referenced(self, keys: Iterable[str]) -> int:
        """Return the number of different keys."""
        self._db.executemany('INSERT INTO referenced VALUES (?)', ((_hash(key),) for key in keys))
        self._db.execute('CREATE INDEX by_hash ON referenced (hash)')
        return int(self._one('SELECT count(DISTINCT hash) FROM referenced')[0])

    def is_referenced(self, key: str) -> bool:
        return bool(self._one('SELECT 1 FROM referenced WHERE hash = ?', _hash(key)))

    def add_listed(self, blob: str, key: str, size: int) -> None:
        """Remember the object with the key `blob`, or one of its markers."""
        self._db.execute('INSERT OR REPLACE INTO listed VALUES (?, ?, ?)',
                         (blob, key.removeprefix(blob), size))

    def listed(self) -> Iterator[tuple[str, dict[str, int]]]:
        """Yield the key of each blob, with the sizes of all that was added for it, by key."""
        rows = self._db.execute('SELECT * FROM listed ORDER BY blob')
        for blob, group in groupby(rows, lambda row: row[0]):
            yield blob, {blob + suffix: size for _, suffix, size in group}

    def set_previous(self, entries: Iterable[Entry]) -> None:
        self._db.executemany('INSERT INTO previous VALUES (?, ?, ?, ?)', entries)

    def previous(self, key: str) -> Entry | None:
        found = self._one('SELECT * FROM previous WHERE key = ?', key)
        return Entry(*found) if found else None

    def condemn(self, entry: Entry, size: int, lacks_marker: bool) -> None:
        self._db.execute('INSERT OR REPLACE INTO condemned VALUES (?, ?, ?, ?, ?, ?, 0)',
                         (*entry, size, lacks_marker))

    def seal(self, number: int, age: float) -> None:
        """Seal the entries whose marker is from an earlier round."""
        self._db.execute('UPDATE condemned SET sealed = ?, age = ? WHERE NOT sealed AND NOT'
                         ' lacks_marker', (number, age))

    def ripen(self, age: float) -> int:
        """Choose the entries that were sealed at this age or before, and return their number."""
        return self._db.execute('UPDATE condemned SET is_ripe = 1 WHERE sealed AND age <= ?',
                                (age,)).rowcount

    def spare(self, confirmed: int, needs: Callable[[str], bool]) -> None:
        """Keep the entries that were sealed after the round `confirmed`, or that a pin needs."""
        self._db.create_function('needs', 1, needs)
        self._db.execute('UPDATE condemned SET is_ripe = 0 WHERE is_ripe AND (sealed > ? OR'
                         ' needs(key))', (confirmed,))

    def oldest_after(self, confirmed: int) -> float | None:
        """Return the lowest age of the entries that were sealed after this round."""
        age: float | None = self._one('SELECT min(age) FROM condemned WHERE sealed > ?',
                                      confirmed)[0]
        return age

    def entries(self, is_ripe: bool) -> Iterator[Entry]:
        return self._entries('is_ripe' if is_ripe else 'NOT is_ripe')

    def unmarked(self) -> Iterator[Entry]:
        return self._entries('lacks_marker')

    def _entries(self, condition: str) -> Iterator[Entry]:
        for fields in self._db.execute('SELECT key, marker, sealed, age FROM condemned WHERE '
                                       + condition):
            yield Entry(*fields)

    def total(self, is_ripe: bool) -> tuple[int, int]:
        """Return the number of these entries, and their bytes."""
        count, size = self._one('SELECT count(*), sum(size) FROM condemned WHERE is_ripe = ?',
                                is_ripe)
        return count, size or 0

    def discard(self, keys: Iterable[str]) -> None:
        """Remember objects other than blobs, to be deleted once the round is committed."""
        self._db.executemany('INSERT INTO obsolete VALUES (?)', ((key,) for key in keys))

    def obsolete(self) -> Iterator[str]:
        return (key for key, in self._db.execute('SELECT key FROM obsolete'))
