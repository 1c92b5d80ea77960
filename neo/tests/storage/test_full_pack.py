"""A storage packs on a file system that is really full."""
import random
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.cluster.nodes import events
from neo.protocol.limits import SLICE_MOST, SPACE_INTERVAL, MiB
from neo.protocol.types import Pack
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from ..engine.samples import add, record
from ..full_disk import SmallDisk
from .test_moved_rows import beginning
from .test_packing import packed, put_in_force, told


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[SmallDisk]:
    with closing(SmallDisk(tmp_path / 'disk', 150 * MiB)) as disk:
        yield disk


@pytest.fixture
def script(disk: SmallDisk) -> Iterator[Any]:
    with closing(SqliteEngine(disk.folder + '/data.sqlite', 8 * MiB, shared=True)) as engine:
        yield beginning(engine=engine)


def fill_and_pack(script: Any, disk: SmallDisk, tid: int) -> None:
    script.engine.commit()
    script.engine.shrink(0)             # no space is left in the log either
    disk.fill()
    put_in_force(script, packed(1, 2, Pack(tid, 300, 300)))
    while script.node.background:
        script.step(events.Slice(SLICE_MOST))


def test_revisions_that_are_spread_over_all_pages(script: Any, disk: SmallDisk) -> None:
    oids = random.Random(1).sample(range(100, 20_100), 20_000)
    add(script.engine, 200, 200, [], [record(oid, bytes(2000)) for oid in oids])
    add(script.engine, 201, 201, [], [record(oid) for oid in range(100, 6100)])
    fill_and_pack(script, disk, 201)
    report = told(script)[-1]
    assert report.done == 1000 and report.removed >= 6000
    assert script.node.slice_limit < 1000


def test_it_waits_for_the_space_that_undos_need(script: Any, disk: SmallDisk) -> None:
    data = bytes(6 * MiB)
    undos = range(202, 207)
    add(script.engine, 200, 200, [], [record(100, data)])
    add(script.engine, 201, 201, [], [record(100)])
    for tid in undos:
        add(script.engine, tid, tid, [], [record(100, None, data_tid=200)])
    fill_and_pack(script, disk, 201)
    assert all(report.done < 1000 for report in told(script))
    disk.relieve()
    script.wait(SPACE_INTERVAL)
    script.slices()
    assert told(script)[-1].done == 1000 and script.engine.load(100, 201) is None
    assert all(script.engine.load(100, tid + 1)[4] == data for tid in undos)
