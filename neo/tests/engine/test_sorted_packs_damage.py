"""A large pack must not leave the oid index deferred because of a page that it never changed."""
import shutil
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.cluster.placement import Placement
from neo.protocol.types import MAX_ID, Pack
from neo.storage.engine.interface import BrokenData
from neo.storage.engine.sqlite.sqlite import SqliteEngine
from neo.storage.engine.sqlite.sqlite_opening import OID_INDEX

from .samples import add, break_page, record
from .test_packs import tids

LAST = 10_000


@pytest.fixture(scope='module')
def many_objects(tmp_path_factory: pytest.TempPathFactory) -> str:
    path = str(tmp_path_factory.mktemp('objects') / 'data.sqlite')
    with closing(SqliteEngine(path)) as engine:
        for tid in 1, 2, 3:
            add(engine, tid, tid, records=[record(oid) for oid in range(6000)])
        engine.commit()
    return path


@pytest.fixture(scope='module')
def long_history(tmp_path_factory: pytest.TempPathFactory) -> str:
    path = str(tmp_path_factory.mktemp('history') / 'data.sqlite')
    with closing(SqliteEngine(path)) as engine:
        add(engine, 1, 1, records=[record(1)])
        add(engine, 2, LAST, records=[record(1)._replace(tid=tid) for tid in range(2, LAST)])
        add(engine, 3, LAST + 1, records=[record(oid) for oid in range(2, 4000)])
        engine.commit()
    return path


@pytest.mark.parametrize('page', range(10, 18))
def test_the_index_is_restored_after_the_sort_met_a_corrupt_page(
        many_objects: str, tmp_path: Path, page: int) -> None:
    path = shutil.copy(many_objects, str(tmp_path))
    engine: Any
    break_page(path, OID_INDEX, page)
    with closing(SqliteEngine(path)) as engine:
        assert engine.defer_index_for_pack(1000)
        with pytest.raises(BrokenData):
            for _ in range(99):
                engine.commit()
                engine.pack_superseded((0, MAX_ID), Pack(3, 3, 3), Placement(1), (0,), 1000)
        while engine.build_index(1000):
            engine.commit()
        engine.commit()
        assert not engine.index_deferred and engine.measure()[0] == 6000
        assert tids(engine, 0) == tids(engine, 5999) == [1, 2, 3]


@pytest.mark.parametrize('page', range(13, 17))
def test_the_corrupt_page_may_be_in_the_history_of_a_sorted_object(
        long_history: str, tmp_path: Path, page: int) -> None:
    path = shutil.copy(long_history, str(tmp_path))
    engine: Any
    break_page(path, OID_INDEX, page)
    with closing(SqliteEngine(path)) as engine:
        assert engine.defer_index_for_pack(800)
        with pytest.raises(BrokenData):
            for _ in range(99):
                engine.commit()
                engine.pack_superseded((0, MAX_ID), Pack(LAST, LAST, LAST), Placement(1), (0,), 500)
        while engine.build_index(1000):
            engine.commit()
        engine.commit()
        assert not engine.index_deferred and engine.measure()[0] == 3999
        assert engine.revisions((0, 0), 1, 6000) == [(1, tid) for tid in range(1, 6001)]
