"""The size of an SQLite database whose objects are rewritten and packed again and again."""
import random
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path

import pytest

from neo.protocol.types import MAX_ID, Pack
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from .samples import add, all_records, break_page, pack_changes, record

OBJECTS = 3000


class Site:

    def __init__(self, path: Path) -> None:
        self.path, self.tid = str(path), 0
        self.tids: dict[int, int] = {}
        self._rnd = random.Random(1)
        self.open()
        self._write(range(OBJECTS))

    def open(self) -> None:
        self.engine = SqliteEngine('file:%s?synchronous=OFF' % self.path)

    def close(self) -> None:
        self.engine.close()

    def _write(self, oids: Sequence[int]) -> None:
        self.tid += 1
        self.tids.update(dict.fromkeys(oids, self.tid))
        add(self.engine, self.tid, self.tid, records=[record(it, b'%500d' % it) for it in oids])
        self.engine.commit()

    def rewrite(self, oids: Sequence[int], packs: int) -> None:
        for _ in range(packs):
            self._write(self._rnd.choices(oids, k=OBJECTS // 10))
            pack_changes(self.engine, Pack(self.tid - 1, 0, 0), Pack(self.tid, self.tid, 0))
            self.engine.commit()

    def query(self, statement: str) -> object:
        self.close()
        with closing(sqlite3.connect(self.path)) as connection:
            return connection.execute(statement).fetchone()[0]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with closing(Site(tmp_path / 'data.sqlite')) as site:
        yield site


@pytest.mark.long
def test_random_rewrites_leave_the_file_small_and_the_records_unchanged(site: Site) -> None:
    live = site.engine.used()
    site.rewrite(range(OBJECTS), 30)
    assert site.engine.used() + site.engine.unused() < 1.4 * live
    assert sorted((it.oid, it.tid, it.data) for it in all_records(site.engine)[0]) == [
        (oid, tid, b'%500d' % oid) for oid, tid in site.tids.items()]
    assert site.query('PRAGMA integrity_check') == 'ok'


def test_nothing_is_moved_while_most_pages_are_full(site: Site) -> None:
    site.rewrite(range(0, OBJECTS, 10), 20)
    assert site.query('SELECT COUNT(*) FROM obj a JOIN obj b'
                      ' ON b.rowid = a.rowid + 1 WHERE b.tid < a.tid') == 0


def test_a_corrupt_page_elsewhere_does_not_fail_the_pack(
        site: Site, caplog: pytest.LogCaptureFixture) -> None:
    site.close()
    break_page(site.path, 'obj', 2)
    site.open()
    hot = range(OBJECTS // 2, OBJECTS)
    site.rewrite(hot, 3)
    assert caplog.text.count('not compacted') == 1
    assert all([it.tid for it in site.engine.history(oid, MAX_ID, 9)] == [site.tids[oid]]
               for oid in hot)
