"""What SQLite's deferred index costs and survives.  The conformance suite checks its answers."""
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import pytest

from neo.cluster.placement import UNPARTITIONED
from neo.protocol.types import MAX_ID, Encoding, Pack
from neo.storage.engine.interface import BrokenData
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from .samples import add, break_page, build_index, everything, record

ALL = UNPARTITIONED, (0,)
OBJECTS = 1_000_000


def opened(path: object) -> Any:
    return SqliteEngine('file:%s?synchronous=OFF' % path, shared=True)


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Any]:
    with closing(opened(tmp_path / 'data.sqlite')) as engine:
        yield engine


def defer(engine: Any, run_size: int) -> None:
    assert engine.defer_index(OBJECTS, run_size)
    engine.commit()


def write(engine: Any, count: int) -> None:
    """Commit so many random objects, and as many revisions of object 0."""
    first = engine.last_tid() + 1
    random, tids = Random(first), range(first, first + count)
    add(engine, first, tids[-1], records=[
        record(oid, tid=tid) for tid in tids for oid in (0, random.randrange(1, OBJECTS))])
    engine.commit()


def steps(engine: Any, call: Callable[[], object]) -> int:
    """Return about how many instructions SQLite executes."""
    hundreds: list[int] = []
    engine._connection.set_progress_handler(partial(hundreds.append, 100), 100)
    call()
    engine._connection.set_progress_handler(None, 0)
    return sum(hundreds)


def schema(engine: Any) -> Any:
    return engine._execute('SELECT * FROM sqlite_master').fetchall()


def test_the_same_objects_count_as_rewritten_in_each_batch(engine: Any) -> None:
    for tid in 1, 2, 3:
        add(engine, tid, tid, records=[record(oid, tid=tid) for oid in range(10)])
    assert engine.rewrites == 20


def test_a_commit_does_not_rewrite_the_index(engine: Any) -> None:
    def logged() -> int:
        engine._file.cut_log()
        write(engine, 200)
        return int(engine._file._log._size())
    write(engine, 30_000)
    ordinary = logged()
    defer(engine, 300)
    assert logged() < ordinary / 3


def test_no_call_scans_the_table(engine: Any) -> None:
    write(engine, 5000)
    defer(engine, 10_000)
    write(engine, 14_000)
    engine.current(0)                   # reads the recent rows, once
    pack = Pack(10, 10, 0)
    for name, *args in [
            ('load', 0, MAX_ID), ('load', 0, 7000), ('load', OBJECTS, MAX_ID), ('current', 0),
            ('currents', [0, 1]), ('small', [0, 1], 7000), ('outlines', [(0, 7000), (1, 7000)]),
            ('history', 0, MAX_ID, 5), ('revisions', (0, 7000), MAX_ID, 5), ('last_oid',),
            ('missing', [(0, 7000)]), ('serials', 1, MAX_ID, MAX_ID, *ALL, 5), ('measure',),
            ('objects', OBJECTS - 1000, MAX_ID, *ALL, 5, 1000), ('possible_blobs', 0, *ALL, 5),
            ('unindexed', (7000, 0), (7005, 0), *ALL), ('discard', [(0, 7000)]),
            ('pack', (0, 0), pack, *ALL, 5), ('pack_written', (0, 0), pack, *ALL, 5),
            ('pack_collected', (-1,), pack, *ALL, 5), ('remove_records', (9000, 0), *ALL, 5)]:
        assert steps(engine, partial(getattr(engine, str(name)), *args)) < 10_000, name
    engine.build_index(100)             # sorts the last run
    while engine.index_deferred:
        assert steps(engine, partial(engine.build_index, 100)) < 40_000
        assert steps(engine, engine.commit) < 10_000


def test_every_statement_has_an_index(engine: Any) -> None:
    """A new statement that needs the oid index must get a replacement in LOOKUPS."""
    def needing(plan: bytes) -> set[str]:
        return {name for name, text in vars(engine._sql).items() if text and any(
            row[3].startswith(plan) for row in _plan(engine, text))}
    del engine._sql.oid_index_end, engine._sql.oid_index_digest     # unused while it is deferred
    scans = needing(b'SCAN obj')
    defer(engine, 10)
    assert needing(b'SCAN obj') <= scans


def _plan(engine: Any, statement: str) -> Any:
    for count in range(30):
        try:
            return engine._execute('EXPLAIN QUERY PLAN ' + statement, [0] * count).fetchall()
        except engine._connection.ProgrammingError:     # the number of parameters
            pass
    raise AssertionError(statement)


def test_a_load_resumes_after_every_step_and_leaves_the_ordinary_schema(engine: Any) -> None:
    ordinary = schema(engine)
    write(engine, 3)
    defer(engine, 4)
    write(engine, 8)
    expected = everything(engine)
    while engine.index_deferred:
        engine.build_index(5)           # lost
        engine.close()
        engine = opened(engine.path)
        assert everything(engine) == expected
        assert engine._execute('PRAGMA integrity_check').fetchall() == [(b'ok',)]
        engine.build_index(5)
        engine.commit()
    with closing(engine):
        assert (everything(engine), schema(engine), engine.measure()[0]) == (expected, ordinary, 12)


def test_readers_find_nothing_until_the_index_is_complete(engine: Any) -> None:
    write(engine, 1)
    early = engine.snapshot_reads()
    assert early.one(0, MAX_ID)
    defer(engine, 4)
    write(engine, 8)
    readers = early, engine.snapshot_reads()
    assert not any(reads.one(0, MAX_ID) or reads.small([0], MAX_ID) for reads in readers)
    assert not early.ends([0], 2, MAX_ID)
    build_index(engine)
    assert [reads.one(0, MAX_ID)[0][1] for reads in readers] == [9, 9]


def test_a_corrupt_run_never_becomes_an_incomplete_index(engine: Any) -> None:
    defer(engine, 2000)
    write(engine, 3000)
    engine.close()
    break_page(engine.path, 'load_keys', 2)
    with closing(opened(engine.path)) as engine:
        for oid in OBJECTS, OBJECTS + 1:
            add(engine, oid, oid, records=[record(oid)])
            with pytest.raises(BrokenData):
                build_index(engine)
            engine.commit()
            assert engine.index_deferred and engine.current(oid) == oid


def test_a_small_burst_is_not_worth_passing_a_large_index(engine: Any) -> None:
    write(engine, 500)
    assert not engine.defer_index(5, 4)


def test_a_corrupt_page_of_unsorted_rows_harms_only_those_rows(engine: Any) -> None:
    defer(engine, 10_000)
    write(engine, 1000)
    engine.close()
    break_page(engine.path, 'obj', 0)
    with closing(opened(engine.path)) as engine:
        assert engine.load(0, MAX_ID)[0] == 1000
        while engine.index_deferred:
            engine.build_index(1000)
            engine.commit()
        assert len(engine.revisions((0, 0), MAX_ID, 5000)) == 2000
        with pytest.raises(BrokenData):
            engine.load(0, 2)


@pytest.mark.parametrize('stage', ['no load', 'loading', 'merging'])
def test_a_corrupt_last_page_does_not_prevent_the_start(engine: Any, stage: str) -> None:
    if stage != 'no load':
        defer(engine, 700)
    write(engine, 1000)
    if stage == 'merging':
        engine.build_index(100)
        engine.commit()
    (leaves,), = engine._execute(
        "SELECT COUNT(*) FROM dbstat WHERE name = 'obj' AND pagetype = 'leaf'")
    engine.close()
    break_page(engine.path, 'obj', leaves - 1)
    with closing(opened(engine.path)) as engine:
        assert engine.load(Random(1).randrange(1, OBJECTS), MAX_ID)[0] == 1
        assert len(engine.revisions((0, 0), MAX_ID, 5000)) == 2000


def test_a_database_without_the_index_of_blobs_defers_too(engine: Any) -> None:
    """As NEO 2.1 and 2.0 created them."""
    engine._change()
    engine._execute('DROP INDEX obj_blobs')
    engine.commit()
    engine.close()
    with closing(opened(engine.path)) as engine:
        for tid in range(1, 5):         # into the index, a run, and the recent rows
            add(engine, tid, tid, records=[
                record(tid)._replace(encoding=Encoding.BLOB), record(10 + tid)])
            engine.commit()
            if tid == 1:
                defer(engine, 6)
        assert engine.possible_blobs(0, *ALL, 9) == ([1, 2, 3, 4], None)
        assert engine.possible_blobs(2, *ALL, 2) == ([2, 3], 4)
