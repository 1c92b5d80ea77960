"""A first pack removes most of a long history in tid order, in which SQLite has stored it."""
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from neo.cluster.nodes import events
from neo.protocol.limits import AMOUNTS, LAZY_COMMIT, PROGRESS_INTERVAL, SLICE_MOST
from neo.protocol.packets import PackProgress
from neo.protocol.types import MAX_ID, Pack
from neo.protocol.versions import FINALIZED, OLDEST
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from ..engine import samples
from .script import Script
from .test_moved_rows import beginning
from .test_packing import packed, put_in_force, told

OIDS, TIDS = range(100, 400), range(200, 300)
PACK = Pack(299, 299, 299)


@pytest.fixture
def version() -> int:
    return OLDEST


@pytest.fixture
def script(tmp_path: Any, version: int) -> Iterator[Script]:
    """The pack has just removed the first revision of the last object."""
    script = beginning(engine=SqliteEngine(str(tmp_path / 'data.sqlite')),
                       amounts=AMOUNTS._replace(bulk_run=1000))
    records = [samples.record(oid) for oid in OIDS]
    for tid in TIDS:
        samples.add(script.engine, tid, tid, [samples.metadata()], records)
    put_in_force(script, packed(1, 2, PACK)._replace(version=version))
    while revisions(script, OIDS[-1]) == len(TIDS):
        script.step(events.Slice(1000))
    assert script.engine.index_deferred == (version == FINALIZED)
    yield script
    script.engine.close()


def revisions(script: Script, oid: int) -> int:
    return len(script.engine.history(oid, MAX_ID, len(TIDS)))


def stop(script: Script) -> None:
    script.wait(LAZY_COMMIT)
    script.engine.close()


def restart(script: Any, version: int = OLDEST) -> None:
    script.engine = SqliteEngine(script.engine.path)
    script.begin()
    script.m = script.join(term=2)
    script.recover(script.m, 2, cells=packed(2, 3, PACK)._replace(version=version))


def test_the_oldest_transactions_go_first_even_after_a_restart(script: Script) -> None:
    left = revisions(script, OIDS[-1])
    stop(script)
    restart(script)
    script.step(events.Slice(1000))
    assert 50 < revisions(script, OIDS[-1]) <= revisions(script, OIDS[-50]) + 1 < left
    while script.node.background:
        script.wait(PROGRESS_INTERVAL)
        script.step(events.Slice(1000))
    reports = told(script)
    shares = [report.done for report in reports]
    assert shares == sorted(shares) and len(set(shares)) > 5
    assert reports[-1] == PackProgress(PACK, 1000, 5 * 9 + 300 * 99)
    assert {revisions(script, oid) for oid in OIDS} == {1}


@pytest.mark.parametrize('version', [FINALIZED])
@pytest.mark.parametrize('event', ['none', 'restart', 'another pack', 'replication'])
def test_a_pack_restores_the_index_that_it_deferred(script: Any, event: str) -> None:
    if event == 'restart':
        stop(script)
        restart(script, FINALIZED)
    elif event == 'another pack':
        put_in_force(script, packed(1, 3, Pack(300, 300, 300))._replace(version=FINALIZED))
        assert script.node.bulk.is_building
    elif event == 'replication':
        script.node.bulk.finish()
    script.slices()
    assert told(script)[-1].done == 1000 and not script.engine.index_deferred
    assert {revisions(script, oid) for oid in OIDS} == {1}
    assert script.engine._execute('PRAGMA integrity_check').fetchall() == [(b'ok',)]


@pytest.mark.parametrize('version', [OLDEST, FINALIZED])
def test_the_scan_takes_over_at_a_corrupt_page(script: Any, version: int) -> None:
    stop(script)
    samples.break_page(script.engine.path, 'obj', 30)
    restart(script, version)
    script.slices()
    assert not script.engine.index_deferred
    assert told(script)[-1].done == 1000 and script.node.state.passed


@pytest.mark.parametrize('version', [FINALIZED])
def test_a_storage_that_loses_the_primary_restores_the_index(script: Any) -> None:
    script.m.leave()
    script.slices()
    assert not script.engine.index_deferred and revisions(script, OIDS[-1]) > 1


def test_a_storage_without_objects_reports_its_progress(
        tmp_path: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr('neo.storage.engine.sqlite.sqlite_packs.MANY', 0)
    script: Any = Script(engine=SqliteEngine(str(tmp_path / 'data.sqlite')))
    with closing(script.engine):
        script.m = script.join()
        script.recover(script.m, cells=packed(1, 1, PACK))
        script.wait(PROGRESS_INTERVAL)
        script.slices()
        first, *_, last = told(script)
        assert first.done < 1000 and last == PackProgress(PACK, 1000, 0)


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
