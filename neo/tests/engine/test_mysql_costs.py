"""No read visits an object's earlier history.  Optimizers differ: see tools/mariadb-11.8."""
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from neo.cluster.placement import UNPARTITIONED
from neo.protocol.limits import MiB
from neo.protocol.types import MAX_ID, Encoding, Pack
from neo.storage.engine.mysql.mysql import MysqlEngine

from .samples import add, metadata, pack_all, record

HOT = 2000              # the object with a long history; the others have one revision
FIRST, MIDDLE, LAST = 4000, 6000, 8000          # tids of its revisions
SOME = UNPARTITIONED, (0,), 10
OIDS = [5, HOT, HOT + 1]
RECENT = LAST - 5, LAST + 1, MAX_ID     # a read of many objects steps back from their newest tids
TIDS = FIRST + 5, MIDDLE, *RECENT
FEW = 200               # rows


@pytest.fixture(scope='module', params=['no statistics', 'analyzed'])
def history(request: Any, mariadb: Any) -> Any:
    database = mariadb().new_database()
    with closing(MysqlEngine(database)) as engine:
        engine._server.execute('ALTER TABLE obj STATS_AUTO_RECALC=0')
        records = [record(tid, tid=tid) for tid in range(1, FIRST)]
        records += [record(HOT, tid=tid) for tid in range(FIRST, LAST + 1)]
        add(engine, 1, LAST, [metadata(it.oid, tid=it.tid) for it in records], records)
        engine.commit()
        if request.param == 'analyzed':
            engine._server.execute('ANALYZE TABLE obj, trans')
    return database


def rows_read(reader: Any, method: str, *arguments: Any) -> int:
    """Include the index entries that InnoDB itself rejects."""
    reader._server.execute('FLUSH STATUS')
    getattr(reader, method)(*arguments)
    counters = reader._server.execute(
        "SHOW SESSION STATUS WHERE Variable_name RLIKE '^Handler_(read|icp_attempts)'")
    return sum(int(count) for _, count in counters)


def calls() -> Iterator[tuple[Any, ...]]:
    for tid in TIDS:
        yield 'load', HOT, tid
        yield '_load_visible', HOT, tid
        yield 'history', HOT, tid, 10
        yield 'missing', [(HOT, tid)]
        yield 'revisions', (HOT, tid), MAX_ID, 10
        yield 'records', tid, 1, MAX_ID, *SOME, MiB
        yield 'transactions', tid, MAX_ID, *SOME, MiB
        yield 'recorded', [tid], UNPARTITIONED, (0,)
    for tid in RECENT:
        yield 'small', OIDS, tid
        yield 'small', [HOT], tid
        yield 'outlines', [(oid, tid) for oid in OIDS]
    yield 'current', HOT
    yield 'currents', OIDS
    yield '_missing', OIDS
    yield 'last_oid',
    yield 'last_tid',
    yield 'objects', 10, MAX_ID, *SOME, MiB
    yield 'serials', 10, 20, MAX_ID, *SOME
    yield 'possible_blobs', 0, *SOME
    yield 'pack', (HOT, MIDDLE), Pack(LAST, LAST, 0), *SOME
    yield 'pack_collected', (-1,), Pack(LAST, LAST, 0), *SOME
    yield 'prepare_lock', 2, LAST + 1, LAST + 1, 10


def reader_calls() -> Iterator[tuple[Any, ...]]:
    for tid in TIDS:
        yield 'one', HOT, tid
        yield 'ends', OIDS, tid - 9, tid
    for tid in RECENT:
        yield 'small', OIDS, tid


def test_calls_of_the_storage(history: str) -> None:
    costly = []
    with closing(MysqlEngine(history)) as engine:
        assert sorted(loaded[:3] for loaded in engine.small([5, HOT], MIDDLE)) == [
            (5, 5, None), (HOT, MIDDLE - 1, MIDDLE)]
        engine.pend(2, [record(oid) for oid in range(HOT - 5, HOT + 15)])
        for call in calls():
            engine._recent.clear()
            if (rows := rows_read(engine, *call)) > FEW:
                costly.append('%s: %d rows' % (call, rows))
    assert not costly, '\n'.join(costly)


def test_calls_of_a_reader(history: str) -> None:
    costly = []
    with closing(MysqlEngine(history)) as engine, closing(engine.snapshot_reads()) as reads:
        for call in reader_calls():
            if (rows := rows_read(reads, *call)) > FEW:
                costly.append('%s: %d rows' % (call, rows))
    assert not costly, '\n'.join(costly)


def test_blobs_are_found_without_a_scan_also_after_a_packed_undo(mariadb: Any) -> None:
    database = mariadb().new_database()
    with closing(MysqlEngine(database)) as engine:
        add(engine, 6, 6, records=[record(oid) for oid in range(1000)])
        add(engine, 7, 7, records=[record(oid, encoding=int(Encoding.BLOB)) for oid in (5, 900)])
        add(engine, 8, 8, records=[record(5, None, data_tid=7)])
        pack_all(engine, Pack(8, 8, 0))
        engine.commit()
    with closing(MysqlEngine(database)) as engine:
        assert engine.possible_blobs(0, *SOME) == ([5, 900], None)
        assert rows_read(engine, 'possible_blobs', 0, *SOME) < FEW
