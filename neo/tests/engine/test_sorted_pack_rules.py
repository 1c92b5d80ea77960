"""What a sorted pack must leave alone, and how it meets bulk loads and full disks."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import pytest

from neo.cluster.placement import Placement
from neo.protocol.types import MAX_ID, Pack
from neo.simulation.disk import SqliteDisk
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from .samples import build_index, clean, pack_all
from .test_packs import COLLECTED, tids, write

PACK, START = Pack(50, 90, 70), (0, MAX_ID)
HISTORY = list(range(1, 21))
PLACEMENT, BOTH = Placement(2), (0, 1)


def fill(engine: Any) -> Any:
    for tid in HISTORY:
        write(engine, 0, (tid, b'a'))
    return engine


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Any]:
    with closing(SqliteEngine(str(tmp_path / 'data.sqlite'))) as engine:
        yield fill(engine)


def defer(engine: Any) -> None:
    assert engine.defer_index_for_pack(1)
    engine.commit()


def sort(engine: Any) -> None:
    defer(engine)
    assert engine.pack_superseded(START, PACK, PLACEMENT, BOTH, 1000)[:2] == (START, 0)


def run_pass(engine: Any, partitions: tuple[int, ...] = BOTH) -> None:
    after = START
    while after is not None:
        after, *_ = engine.pack_superseded(after, PACK, PLACEMENT, partitions, 1000)


@pytest.mark.parametrize('tid, data, is_truncated', [
    pytest.param(40, b'b', True, id='truncated revision'),
    pytest.param(60, COLLECTED, True, id='truncated collection'),
    pytest.param(71, COLLECTED, False, id='later collection'),
    pytest.param(60, None, False, id='later deletion')])
def test_the_revision_at_the_pack_stays(engine: Any, tid: int, data: object,
                                        is_truncated: bool) -> None:
    write(engine, 1, (30, b'a'), (tid, data))
    if is_truncated:
        engine.truncate(tid, tid)
    sort(engine)
    run_pass(engine)
    assert tids(engine, 0) == [20] and 30 in tids(engine, 1)


def test_revisions_after_the_pack_stay_readable_during_the_pass(engine: Any) -> None:
    write(engine, 1, (55, b'a'), (60, COLLECTED))
    before = engine.load(1, 56)
    sort(engine)
    assert before and engine.load(1, 56) == before


def test_the_pass_skips_a_partition_that_was_withdrawn_after_the_sort(engine: Any) -> None:
    sort(engine)
    run_pass(engine, (1,))
    build_index(engine)
    assert tids(engine, 0) == HISTORY


def test_an_object_that_becomes_removable_during_the_sort_gets_no_gap(engine: Any) -> None:
    write(engine, 0, (95, None))
    defer(engine)
    engine.pack_superseded(START, PACK, PLACEMENT, BOTH, 5)
    engine.truncate(95, 95)
    clean(engine)
    run_pass(engine)
    assert tids(engine, 0) == HISTORY


def test_loads_see_all_keys_again_once_the_scan_takes_over(engine: Any) -> None:
    before = engine.load(0, 10)
    sort(engine)
    pack_all(engine, PACK, PLACEMENT, (1,))
    assert before and engine.load(0, 10) == before


def test_the_runs_of_a_later_bulk_load_are_not_those_of_a_pack(engine: Any) -> None:
    sort(engine)
    build_index(engine)
    assert engine.defer_index(1000, 1)
    engine.commit()
    for oid in range(1, 5):
        write(engine, oid, (30 + oid, b'a'))
    engine.commit()
    assert engine._execute('SELECT 1 FROM load_keys').fetchall()
    run_pass(engine)
    assert [tids(engine, oid) for oid in range(1, 5)] == [[31], [32], [33], [34]]


def test_a_full_disk_leaves_the_work_to_the_scan(engine: Any) -> None:
    defer(engine)
    kept, engine._space.kept = engine._space.kept, 1 << 60
    run_pass(engine)
    assert tids(engine, 0) == HISTORY
    assert pack_all(engine, PACK) == 19
    engine._space.kept = kept
    build_index(engine)
    assert tids(engine, 0) == [20]


@pytest.mark.parametrize('is_full', [False, True])
def test_unknown_free_space_counts_as_enough(tmp_path: Path, is_full: bool) -> None:
    with closing(SqliteDisk(Random(0), str(tmp_path / 'data.sqlite'))) as disk:
        engine = fill(disk.engine)
        engine.full = is_full
        assert engine.free_space() == (0 if is_full else None)
        assert engine.defer_index_for_pack(1) != is_full
