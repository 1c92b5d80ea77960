"""The parts of a rewrite, each between two small files."""
import os
import sqlite3
import sys
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.storage.engine.interface import BrokenData
from neo.storage.engine.sqlite.rewriting.new_file import SYNC_AFTER, SYNC_ROWS, NewFile, Obstacle
from neo.storage.engine.sqlite.rewriting.rowids import BLOCK, Rowids
from neo.storage.engine.sqlite.rewriting.table_copy import LARGEST_STEP, TableCopy
from neo.storage.engine.sqlite.sqlite_tables import Tables

SCHEMA = 'CREATE TABLE t (name TEXT UNIQUE, data BLOB)'
ALL = 'SELECT rowid, *, TYPEOF(name), TYPEOF(data) FROM t'


@pytest.fixture
def old(tmp_path: Path) -> Iterator[Any]:
    with closing(sqlite3.connect(tmp_path / 'old', isolation_level=None)) as old:
        old.text_factory = bytes
        old.execute('PRAGMA synchronous = OFF')
        old.execute(SCHEMA)
        old.executemany("INSERT INTO t (rowid, name, data) VALUES (?, ?, x'00')",
                        zip(range(10, 70, 10), 'abcdef'))
        yield old


@pytest.fixture
def new(tmp_path: Path, old: Any) -> Iterator[NewFile]:
    with closing(NewFile(str(tmp_path / 'old'), 0)) as new:
        new.create([SCHEMA], 0)
        yield new


@pytest.fixture
def copy(old: Any, new: NewFile) -> TableCopy:
    unused: Any = [None] * 4
    return TableCopy('t', Tables('old', unused[0], old.execute, *unused), new, Rowids())


def finish(copy: TableCopy, amount: int) -> None:
    assert any(copy.step(amount) for _ in range(30))


def is_synced_by_a_pause(new: NewFile) -> bool:
    before = Path(new.path).read_bytes()
    new.pause()
    return Path(new.path).read_bytes() != before


def test_rowids() -> None:
    rowids = Rowids()
    rowids.update([3, 9])
    assert rowids.between(2, 20) == [3, 9]
    assert [rowid in rowids for rowid in (3, 4, BLOCK + 3)] == [True, False, False]


# -- the new file -----------------------------------------------------------------------------
def test_it_is_synced_after_many_bytes(new: NewFile) -> None:
    new.wrote(SYNC_AFTER - new.size())
    assert not is_synced_by_a_pause(new)
    new.wrote(1)
    assert is_synced_by_a_pause(new)


def test_it_is_synced_after_many_rows(new: NewFile) -> None:
    new.insert('t', [(rowid, None, None) for rowid in range(SYNC_ROWS)])
    for rowid, is_due in (-1, False), (-2, True), (-3, False):
        assert is_synced_by_a_pause(new) == is_due
        new.insert('t', [(rowid, None, None)])


def test_rows_are_read_back_from_the_file(new: NewFile) -> None:
    new.insert('t', [(1, b'a', b'intact')])
    new.execute('COMMIT')
    new.execute('BEGIN')
    Path(new.path).write_bytes(Path(new.path).read_bytes().replace(b'intact', b'rotten'))
    with pytest.raises(Obstacle, match='does not contain'):
        new.sync()


def test_completion_bypasses_the_page_cache_and_syncs_the_owner(new: NewFile) -> None:
    calls: list[Any] = []
    sys.setprofile(lambda _, event, function: calls.append(event == 'c_call' and function))
    try:
        new.complete(False)
    finally:
        sys.setprofile(None)
    expected = [os.posix_fadvise, os.posix_fadvise, os.fchown, os.fsync]
    assert [call for call in calls if call in expected] == expected


@pytest.mark.parametrize('has_log, mode', [(True, 'wal'), (False, 'delete')])
def test_it_gets_the_journal_mode(new: NewFile, tmp_path: Path, has_log: bool, mode: str) -> None:
    new.complete(has_log)
    os.rename(new.path, tmp_path / 'done')
    new.close()
    with closing(sqlite3.connect(tmp_path / 'done')) as done:
        assert done.execute('PRAGMA journal_mode').fetchone() == (mode,)


def test_a_replaced_file_is_not_completed(new: NewFile) -> None:
    os.unlink(new.path)
    Path(new.path).touch()
    with pytest.raises(Obstacle, match='has replaced'):
        new.complete(False)


def test_it_deletes_only_its_own_file(new: NewFile, tmp_path: Path) -> None:
    with closing(NewFile(str(tmp_path / 'old'), 0)) as other, pytest.raises(Obstacle):
        other.create([SCHEMA], 0)
    assert os.path.exists(new.path)


@pytest.mark.parametrize('at_once', [True, False])
def test_its_space_is_freed_at_once_or_in_steps(new: NewFile, at_once: bool) -> None:
    size = 20 << 20
    os.truncate(new.path, size)
    path = os.open(new.path, os.O_PATH)
    link = '/proc/self/fd/%d' % new._descriptor
    threads = set(threading.enumerate())
    new.close(at_once)
    for thread in set(threading.enumerate()) - threads:
        thread.join()
    left = os.fstat(path).st_size
    os.close(path)
    assert not os.path.lexists(link) and (left == size) == at_once


# -- the copy of a table ----------------------------------------------------------------------
@pytest.mark.parametrize('amount', [1, 2, 6])
@pytest.mark.parametrize('steps', [1, 6])
def test_a_table_follows_changes(old: Any, new: NewFile, copy: TableCopy, amount: int,
                                 steps: int) -> None:
    for _ in range(steps):
        copy.step(amount)
    old.execute('DELETE FROM t')
    rowids = 60, 50, 40, 19, 10, 70
    old.executemany("INSERT INTO t (rowid, name, data) VALUES (?, ?, x'01')", zip(rowids, 'abcdef'))
    for rowid in *rowids, 20, 30:
        copy.changed(rowid)
    finish(copy, amount)
    new.sync()
    assert new.fetch(ALL) == old.execute(ALL).fetchall()


def test_one_step_copies_a_table_of_its_size(copy: TableCopy) -> None:
    assert copy.step(6)
    copy.changed(10)
    assert copy.step(1)


def test_large_rows_are_copied_in_short_steps(old: Any, new: NewFile, copy: TableCopy) -> None:
    old.execute('UPDATE t SET data = ZEROBLOB(?) WHERE rowid < 30', (LARGEST_STEP // 2 - 1,))
    assert not copy.step(6)
    assert new.fetch('SELECT COUNT(*) FROM t') == [(3,)] and is_synced_by_a_pause(new)
    old.execute('DELETE FROM t WHERE rowid = 50')       # it was listed, and vanishes unreported
    with pytest.raises(BrokenData):
        copy.step(6)


def test_a_listing_that_skips_a_row_is_noticed(old: Any, copy: TableCopy) -> None:
    copy.step(1)
    copy.changed(50)
    old.execute('DELETE FROM t WHERE rowid = 20')
    with pytest.raises(BrokenData):
        copy.step(1)


def test_rowids_out_of_order_are_noticed(old: Any, copy: TableCopy, tmp_path: Path) -> None:
    path = tmp_path / 'old'
    path.write_bytes(path.read_bytes().replace(bytes([30, 3, 15, 14]), bytes([20, 3, 15, 14])))
    old.execute('PRAGMA shrink_memory')
    with pytest.raises(BrokenData):
        copy.step(6)


def test_a_row_may_appear_between_two_listings(old: Any, new: NewFile, copy: TableCopy) -> None:
    copy.step(1)
    old.execute('INSERT INTO t (rowid) VALUES (15)')
    copy.changed(15)
    finish(copy, 1)
    assert new.fetch(ALL) == old.execute(ALL).fetchall()
