"""A first pack of a long history on SQLite: by rewriting the file, or else in place."""
import os
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from neo.cluster.nodes import events
from neo.protocol.limits import AMOUNTS, LAZY_COMMIT, PROGRESS_INTERVAL, SLICE_MOST
from neo.protocol.packets import PackProgress
from neo.protocol.types import MAX_ID, Pack
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from ..engine import samples
from .script import Script
from .test_moved_rows import beginning
from .test_packing import packed, put_in_force, told

OIDS, TIDS = range(100, 400), range(200, 300)
PACK = Pack(299, 299, 299)


@pytest.fixture
def rewrites() -> bool:
    return False


@pytest.fixture
def script(tmp_path: Any, rewrites: bool) -> Iterator[Script]:
    """The pack has just begun a new file, or removed revisions of the first object."""
    script = beginning(engine=SqliteEngine(str(tmp_path / 'data.sqlite')),
                       amounts=AMOUNTS._replace(rewrite_least=1 << (20 if rewrites else 40)))
    records = [samples.record(oid) for oid in OIDS]
    for tid in TIDS:
        samples.add(script.engine, tid, tid, [samples.metadata()], records)
    put_in_force(script, packed(1, 2, PACK))
    script.step(events.Slice(1000))
    while rewrites and script.node.background and not is_rewriting(script):
        script.step(events.Slice(1000))
    assert is_rewriting(script) == rewrites
    yield script
    script.engine.close()


def revisions(script: Script, oid: int) -> int:
    return len(script.engine.history(oid, MAX_ID, len(TIDS)))


def is_rewriting(script: Any) -> bool:
    return os.path.exists(script.engine.path + '-rewrite')


def stop(script: Script) -> None:
    script.wait(LAZY_COMMIT)
    script.engine.close()


def restart(script: Any) -> None:
    script.engine = SqliteEngine(script.engine.path)
    script.begin()
    script.m = script.join(term=2)
    script.recover(script.m, 2, cells=packed(2, 3, PACK))


def test_a_pack_in_place_continues_after_a_restart(script: Script) -> None:
    stop(script)
    restart(script)
    while script.node.background:
        script.wait(PROGRESS_INTERVAL)
        script.step(events.Slice(1000))
    reports = told(script)
    shares = [report.done for report in reports]
    assert shares == sorted(shares) and len(set(shares)) > 5
    assert reports[-1] == PackProgress(PACK, 1000, 5 * 9 + 300 * 99)
    assert {revisions(script, oid) for oid in OIDS} == {1}


@pytest.mark.long
@pytest.mark.parametrize('rewrites', [True])
@pytest.mark.parametrize('event', ['none', 'restart', 'another pack', 'removal'])
def test_an_interrupted_rewrite_begins_again(script: Any, event: str) -> None:
    path = script.engine.path
    if event == 'restart':
        stop(script)
        restart(script)
    elif event == 'another pack':
        put_in_force(script, packed(1, 3, Pack(300, 300, 300)))
    elif event == 'removal':
        os.unlink(path + '-rewrite')
    while script.node.background:
        script.wait(PROGRESS_INTERVAL)
        script.step(events.Slice(1000))
    last = told(script)[-1]
    assert last.done == 1000 and (event == 'another pack' or last.removed == 5 * 9 + 300 * 99)
    assert {revisions(script, oid) for oid in OIDS} == {1}
    assert script.engine.measure()[1] < 300_000 and not is_rewriting(script)


@pytest.mark.release
@pytest.mark.parametrize('rewrites', [False, True])
def test_the_scan_takes_over_at_a_corrupt_page(script: Any) -> None:
    stop(script)
    samples.break_page(script.engine.path, 'obj', 30)
    restart(script)
    while script.node.background:
        script.step(events.Slice(1000))
    assert told(script)[-1].done == 1000 and script.node.state.passed


@pytest.mark.parametrize('rewrites', [True])
def test_a_storage_that_loses_the_primary_deletes_the_new_file(script: Any) -> None:
    script.m.leave()
    assert not is_rewriting(script)


def test_the_log_ends_with_the_obstacle_although_a_retry_has_found_little(tmp_path: Any) -> None:
    script: Any = beginning(engine=SqliteEngine(str(tmp_path / 'data.sqlite')),
                            amounts=AMOUNTS._replace(rewrite_least=80_000))
    with closing(script.engine):
        os.link(script.engine.path, tmp_path / 'link')
        for tid in TIDS[:5]:
            samples.add(script.engine, tid, tid, records=[samples.record(oid) for oid in OIDS])
        put_in_force(script, packed(1, 2, PACK))
        while script.node.background:
            script.wait(LAZY_COMMIT)
            script.step(events.Slice(100))
        assert 'removed in place, because the file has other hard links' in script.logged[-1]


def test_a_slice_stays_short_after_many_quick_ones(tmp_path: Any) -> None:
    script = beginning(engine=SqliteEngine(str(tmp_path / 'data.sqlite')))
    with closing(script.engine):
        records = [samples.record(oid) for oid in OIDS]
        for tid in TIDS:
            samples.add(script.engine, tid, tid, [samples.metadata()], records)
        put_in_force(script, packed(1, 2, PACK))
        script.step(events.Slice(SLICE_MOST))
        removed = sum([len(TIDS) - revisions(script, oid) for oid in OIDS])
        assert 0 < removed <= 5000
