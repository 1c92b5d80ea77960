"""A large pack on SQLite sorts the keys that it removes by the place of their rows."""
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import pytest

from neo.cluster.placement import Placement
from neo.protocol.types import MAX_ID, Encoding, Pack
from neo.simulation.engine.memory import MemoryEngine
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from .samples import add, all_records, build_index, pack_all, record
from .test_packs import COLLECTED, HUGE, LARGE, tids, write

OIDS = range(16)


@pytest.mark.parametrize('seed, end', list(enumerate(['complete', 'merge', 'crash', 'scan'] * 3)))
@pytest.mark.long
def test_the_result_is_that_of_a_scan(tmp_path: Path, seed: int, end: str) -> None:
    rnd, part, path = Random(seed), (Placement(3), (0, 2)), str(tmp_path / 'data.sqlite')
    engine: Any = SqliteEngine(path)
    model, dropped = MemoryEngine(), rnd.randrange(80, 300)

    def commit(tid: int, oid: int, data: object) -> None:
        for one in engine, model:
            write(one, oid, (tid, data))
            if tid == dropped:
                one.truncate(tid, tid)

    def verify() -> None:
        for oid in OIDS:                # a gap would make a load return an older revision
            left = tids(engine, oid)
            assert left == tids(model, oid)[-len(left):]
            assert engine.load(oid, MAX_ID) == model.load(oid, MAX_ID)
        assert engine.unindexed((0, 0), (MAX_ID, 0), *part) is None

    for tid in range(1, 150):
        oid = rnd.choice(OIDS)
        unusual = [None, *tids(model, oid)[-3:]] if oid < 4 else []
        collected = [COLLECTED] * 3 if oid < 10 and tid > 90 else []
        commit(tid, oid, rnd.choice([b'%d' % tid, b'a', LARGE, HUGE, *unusual, *collected]))
    pack = Pack(rnd.randrange(60, 150), 150, rnd.randrange(90, 170))
    assert not engine.defer_index_for_pack(100) and engine.defer_index_for_pack(8)
    after, total = (rnd.choice([0, 5]), MAX_ID), 0
    for tid in range(200, 999 if end == 'complete' else rnd.randrange(205, 250)):
        if tid % 4 == 0:
            commit(tid, rnd.choice(OIDS), b'later')
            engine.commit()
        after, removed, *_ = engine.pack_superseded(after, pack, *part, rnd.choice([1, 5, 12]))
        total += removed
        verify()
        if after is None:
            assert total
            break
    if end == 'crash':
        engine.close()
        engine = SqliteEngine(path)
    with closing(engine):
        if end != 'scan':
            build_index(engine)
        verify()
        pack_all(engine, pack, *part)
        pack_all(model, pack, *part)
        build_index(engine)
        assert all_records(engine)[0] == all_records(model)[0]
        assert engine.measure()[0] == model.measure()[0]


def logged_per_removal(path: Path, transactions: int) -> float:
    """Pack an aged database with garbage, and count the bytes that go to the log."""
    rnd, last = Random(0), transactions + 1
    engine: Any = SqliteEngine('file:%s?synchronous=OFF' % path)
    with closing(engine):
        for tid in range(1, last):
            oids = {*range(tid * 25, tid * 25 + 25), *rnd.choices(range(tid * 25), k=75)}
            add(engine, tid, tid, records=[record(oid) for oid in oids])
        add(engine, last, last, records=[record(oid, None, encoding=int(Encoding.COLLECTED))
                                         for oid in range(0, last * 25, 10)])
        assert engine.defer_index_for_pack(transactions * 6)
        engine.commit()
        pack, after, total, logged = Pack(last - 1, last, last), (0, MAX_ID), 0, 0
        while after is not None:
            engine._cut_log()
            after, removed, *_ = engine.pack_superseded(after, pack, Placement(1), (0,), 2000)
            engine.commit()
            total += removed
            logged += Path('%s-wal' % path).stat().st_size
        build_index(engine, 10_000)
        assert pack_all(engine, pack) == 0
    return logged / total


@pytest.mark.long
def test_a_removal_writes_little_more_in_a_database_of_ten_times_the_size(tmp_path: Path) -> None:
    small, large = [logged_per_removal(tmp_path / str(size), size) for size in (100, 1000)]
    assert large < 2 * small
