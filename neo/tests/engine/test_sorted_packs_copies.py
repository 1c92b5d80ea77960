"""Records that arrive after a large pack has sorted its keys."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.cluster.placement import Placement
from neo.protocol.types import MAX_ID, Pack
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from .samples import all_records, build_index, pack_all
from .test_packs import HUGE, LARGE, tids, write

PACK, PART, START = Pack(20, 20, 20), (Placement(1), (0,)), (0, MAX_ID)


@pytest.fixture(params=[b'small', LARGE, HUGE], ids=['small', 'large', 'huge'])
def packing(tmp_path: Path, request: Any) -> Iterator[Any]:
    engine: Any = SqliteEngine(str(tmp_path / 'data.sqlite'))
    with closing(engine):
        write(engine, 1, *[(tid, request.param + b'%d' % tid) for tid in range(1, 21)])
        assert engine.defer_index_for_pack(1)
        engine.commit()
        assert engine.pack_superseded(START, PACK, *PART, 100)[:2] == (START, 0)
        yield engine


def finish_pass(engine: Any) -> None:
    after = START
    while after:
        after = engine.pack_superseded(after, PACK, *PART, 5).next
    build_index(engine)


@pytest.mark.parametrize('way', ['replicated', 'committed'])
def test_an_undo_keeps_the_data_of_a_sorted_revision(packing: Any, way: str) -> None:
    undo = all_records(packing)[0][18]._replace(tid=30, data_tid=19)
    if way == 'replicated':
        packing.replace_records((20, MAX_ID), (30, MAX_ID), *PART, [undo])
    else:
        write(packing, 1, (30, 19))
    finish_pass(packing)
    pack_all(packing, PACK)
    assert tids(packing, 1) == [20, 30] and packing.load(1, MAX_ID)[4] == undo.data


def test_a_replaced_revision_does_not_hide_later_ones(packing: Any) -> None:
    other = all_records(packing)[0][0]._replace(tid=5)
    packing.replace_records((4, MAX_ID), (5, MAX_ID), *PART, [other])
    assert packing.load(1, 11)[0] == 10
    finish_pass(packing)
    assert packing.load(1, 11)[0] == 10


def test_an_added_revision_does_not_hide_later_ones(packing: Any) -> None:
    first = all_records(packing)[0][0]
    assert packing.pack_superseded(START, PACK, *PART, 1).removed == 1
    packing.replace_records(START, (1, MAX_ID), *PART, [first])
    assert packing.load(1, 11)[0] == 10


def test_a_sorted_revision_stays_if_a_copy_removes_its_successor(packing: Any) -> None:
    packing.replace_records((19, MAX_ID), (20, MAX_ID), *PART, [])
    finish_pass(packing)
    pack_all(packing, PACK)
    assert tids(packing, 1) == [19]
