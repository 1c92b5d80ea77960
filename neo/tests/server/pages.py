"""The pages of an SQLite file, by what they hold, and damage to one of them."""
import sqlite3
from contextlib import closing
from pathlib import Path

from ...storage.engine.sqlite.sqlite_opening import PAGE_SIZE

FIRST_FREE = slice(32, 36)      # of the file's header: the first page of the free list
POINTER_MAP = 2


def pages_of(database: Path) -> dict[str, list[int]]:
    """Return their numbers by kind, such as 'obj leaf'.  The storage has stopped."""
    pages = {'header': [1], 'pointer map': [POINTER_MAP]}
    with closing(sqlite3.connect('file:%s?immutable=1' % database, uri=True)) as connection:
        for name, kind, number in connection.execute('SELECT name, pagetype, pageno FROM dbstat'):
            pages.setdefault('%s %s' % (name, kind), []).append(number)
    if free := int.from_bytes(database.read_bytes()[FIRST_FREE]):
        pages['free list'] = [free]
    return pages


def overwrite(database: Path, kind: str, byte: bytes = b'\0') -> None:
    """Destroy the middle one of the pages of this kind."""
    numbers = pages_of(database)[kind]
    with open(database, 'r+b') as file:
        file.seek((numbers[len(numbers) // 2] - 1) * PAGE_SIZE)
        file.write(byte * PAGE_SIZE)
