"""The bookkeeping of a pack in an SQL database."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.protocol.checksum import NO_DATA
from neo.protocol.limits import KiB
from neo.protocol.types import MAX_ID, NO_PACK, Encoding, Pack
from neo.storage.engine.interface import UNDONE
from neo.storage.engine.sql.schema import INLINE
from neo.storage.engine.sql.sql_packs import OBJECTS, Special
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from .samples import UNPARTITIONED, add, pack_all, pack_changes, record
from .test_packs import COLLECTED, HUGE, tids, write

PACK = Pack(30, 9000, 9000)


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Any]:
    with closing(SqliteEngine(str(tmp_path / 'data.sqlite'))) as engine:
        yield engine


@pytest.mark.parametrize('size, large_rows', [(INLINE, 0), (INLINE + 1, 1)])
def test_an_undo_takes_over_the_data(engine: Any, size: int, large_rows: int) -> None:
    write(engine, 1, (10, bytes(size)), (20, b'undone'), (30, 10))
    engine.commit()
    assert set(engine.pack((0, 0), PACK, UNPARTITIONED, (0,), 100).tids) == {10, 20}
    assert engine._execute('SELECT count(*) FROM large', ()).fetchone() == (large_rows,)
    assert engine._space.turn == (0 if large_rows else 2 * size) + 2 * KiB


@pytest.mark.parametrize('revisions, last, removed', [
    ([], None, 0),
    ([2, 2, 2], (2, 21), 2),            # half of the amount is enough
    ([1, 1, 1, 1, 9], (5, 53), 4),      # it looks further, and finds more than it may remove
])
def test_where_a_slice_ends(engine: Any, revisions: list[int], last: Any, removed: int) -> None:
    for oid, count in enumerate(revisions, 1):
        write(engine, oid, *[(10 * oid + number, b'data') for number in range(count)])
    packed = engine.pack((0, 0), Pack(100, 100, 0), UNPARTITIONED, (0,), 4)
    assert (packed.next, packed.removed) == (last, removed)


def test_pruning_needs_space_for_the_log(engine: Any) -> None:
    engine.commit()
    engine.prune(list(range(1, 101)))
    assert engine._space.turn >= 100 * KiB


def test_many_revisions_that_stay_do_not_hide_the_next_object(engine: Any) -> None:
    write(engine, 1, (10, b'a'), (40, COLLECTED))
    write(engine, 2, (11, b'a'), (41, COLLECTED))
    later = range(50, 60 + 2 * OBJECTS)
    add(engine, 9999, later[-1], records=[record(1, tid=tid) for tid in later])
    pack_changes(engine, PACK, PACK, amount=3)
    assert tids(engine, 2) == [41]


def test_a_deletion_lets_a_pack_remove_the_current_revision() -> None:
    special = Special([(1, 10, Encoding.PLAIN, NO_DATA, None, None)], PACK)
    assert special.touches_current(1) and not special.touches_current(2)


def test_a_truncated_revision_beyond_the_slice_supersedes_nothing(engine: Any) -> None:
    write(engine, 1, (10, b'a'), (20, b'b'))
    engine.truncate(20, 20)
    assert engine.pack((0, 0), PACK, UNPARTITIONED, (0,), 1).removed == 0


def test_a_truncated_collection_removes_nothing(engine: Any) -> None:
    write(engine, 1, (10, b'a'), (40, COLLECTED))
    engine.truncate(40, 40)
    pack_changes(engine, NO_PACK, PACK)
    pack_all(engine, PACK)
    assert tids(engine, 1) == [10]


def test_a_large_value_costs_as_much_as_many_rows(engine: Any) -> None:
    write(engine, 1, (10, HUGE), (20, HUGE), (30, b'a'))
    assert engine.pack((0, 0), PACK, UNPARTITIONED, (0,), 3).removed == 1


@pytest.mark.parametrize('size', [4, INLINE + 1])
def test_only_a_second_undo_needs_space_for_a_copy(engine: Any, size: int) -> None:
    write(engine, 1, (10, bytes(size)), (20, b'undone'), (40, 10))
    write(engine, 2, (11, bytes(size)), (21, b'undone'), (41, 11), (51, 11))
    engine._space.change_promise(1, 1 << 60)
    assert engine.pack((0, 0), PACK, UNPARTITIONED, (0,), 100).removed == 1
    packed = engine.pack((1, 10), PACK, UNPARTITIONED, (0,), 100)
    assert (packed.next, packed.removed, engine.pack_lacks) == ((1, 10), 0, size)
    engine._space.release(1)
    assert pack_all(engine, PACK) == 1 and engine.load(2, MAX_ID)[4] == bytes(size)
    assert not engine._space.release(UNDONE)
    assert count_large(engine) == (3 if size > INLINE else 0)


def count_large(engine: Any) -> int:
    return int(engine._execute('SELECT count(*) FROM large', ()).fetchone()[0])


def test_a_large_value_is_removed_with_its_revision_and_its_undos(engine: Any) -> None:
    write(engine, 1, (10, bytes(INLINE + 1)), (20, 10), (30, b'a'))
    assert pack_all(engine, PACK) == 2 and not count_large(engine)


@pytest.mark.parametrize('size', [4, INLINE + 1])
def test_a_revision_with_a_pointer_keeps_its_own_data(engine: Any, size: int) -> None:
    write(engine, 1, (10, b'other'), (30, bytes(size)))
    engine._write('UPDATE obj SET data_tid = 10 WHERE tid = 30', ())
    assert pack_all(engine, PACK) == 1 and engine.load(1, MAX_ID)[4] == bytes(size)


def test_corrupt_rows_are_neither_deletions_nor_undos() -> None:
    special = Special([(1, 10, Encoding.PLAIN, b'c' * 16, None, None),
                       (2, 10, Encoding.PLAIN, NO_DATA, None, 7),
                       (3, 10, Encoding.PLAIN, NO_DATA, 20, 8)], PACK)
    assert not special.deletions and not special.left_by([(3, 20)])
    assert special.larges == {(2, 10): 7, (3, 10): 8}
    assert special.touches_current(3) and not special.touches_current(2)
