"""A small history for tests of rewrites.  Each transaction adds an object and changes object 0."""
from contextlib import closing
from pathlib import Path
from typing import Any

from neo.cluster.placement import UNPARTITIONED
from neo.protocol.types import Pack
from neo.storage.engine.interface import RewriteOrder
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from .samples import all_records, all_transactions, lock, metadata, record

NAME = 'data.sqlite'
PACKED = 10
ORDER = RewriteOrder(Pack(PACKED, PACKED, 0), UNPARTITIONED, (0,), least=0, spare=0, run_size=8)


def value(tid: int, oid: int) -> bytes:
    return b'value %03d of %03d' % (tid, oid) * (1 if oid else 300)


def commit_next(engine: Any) -> int:
    """Return the tid of a new transaction, which stays locked until the next one."""
    for locked in engine.locked():
        engine.unlock(locked.ttid)
    tid = engine.last_tid() + 1
    lock(engine, tid, tid, [metadata(0, tid)], [record(oid, value(tid, oid)) for oid in (0, tid)])
    engine.commit()
    return tid


def create(path: Path) -> str:
    with closing(SqliteEngine('file:%s?synchronous=OFF' % path, 0)) as engine:
        for _ in range(PACKED + 1):
            commit_next(engine)
    return str(path)


def prepare(engine: Any, order: RewriteOrder = ORDER) -> Any:
    """Do all but the swap."""
    rewrite = engine.begin_rewrite(order)
    while not (rewrite.is_ready or rewrite.obstacle):
        engine.rewrite(1000)
    return rewrite


def check(path: Path | str, acknowledged: int) -> bool:
    """Assert that the database is complete, and return whether it is the rewritten one."""
    with closing(SqliteEngine('file:%s?synchronous=OFF' % path, 0)) as engine:
        assert engine._execute('PRAGMA integrity_check').fetchall() == [(b'ok',)]
        locked, = engine.locked()
        assert locked.tid >= acknowledged
        engine.unlock(locked.ttid)
        tids = range(1, locked.tid + 1)
        is_packed = engine.load(0, 2) is None
        assert [it.data for it in all_records(engine)[0]] == [
            value(tid, oid) for tid in tids for oid in (0, tid)
            if oid or tid >= PACKED or not is_packed]
        assert [it.tid for it in all_transactions(engine)[0]] == list(tids)
        assert engine.measure()[0] == len(tids) + 1
    assert not list(Path(path).parent.glob('*-rewrite*'))
    return is_packed
