"""Rebuilds and imports that defer the oid index, on real SQLite files."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.client.core.primary_requests import Adopt
from neo.cluster.table.facts import Facts
from neo.protocol.cluster_versions import FINALIZED
from neo.protocol.limits import AMOUNTS
from neo.simulation.copying import Copy
from neo.simulation.disk import SqliteDisk
from neo.simulation.simulation import Simulation
from neo.simulation.two_sites import START, TwoSites

from .clusters import Neoctl, disk, letters

OBJECTS = 12


@pytest.fixture
def sim(tmp_path: Path) -> Iterator[Any]:
    sim = Simulation(storages=3, replicas=1, partitions=6, clients=2,
                     amounts=AMOUNTS._replace(fill_rows=5, bulk_run=16),
                     disk=lambda rnd, name: SqliteDisk(rnd, str(tmp_path / name)))
    sim.cluster_version, sim.world.slice_rows = FINALIZED, 5
    yield sim.use_readers(sim.storage_names)
    for name in sim.storage_names:
        disk(sim, name).close()


def commit(sim: Any) -> Any:
    return sim.commit('C1', **{'o%d' % oid: 1 for oid in range(OBJECTS)})


def rebuild(sim: Any) -> None:
    """S3 is empty, and begins to replicate from both other storages."""
    sim.start().kill('S3')
    for _ in range(12):
        sim.wait(commit(sim))
    sim.run_for(2)
    sim.restart('S3')


def is_deferred(sim: Any) -> bool:
    return bool(disk(sim, 'S3').engine.index_deferred)


def ends_well(sim: Any) -> None:
    assert sim.run_for(60, lambda: sim.running() and letters(sim) <= set('U.'))
    sim.run_for(5)
    assert not is_deferred(sim) and not sim.judge()
    assert disk(sim, 'S3').engine._execute('PRAGMA integrity_check').fetchall() == [(b'ok',)]


def test_commits_continue_and_no_copy_is_reported_before_its_index(sim: Any) -> None:
    rebuild(sim)
    assert sim.run_for(10, lambda: is_deferred(sim))
    commits = [commit(sim)]
    assert sim.run_for(10, lambda: sim.world.node('S3').bulk.is_building)
    commits.append(sim.commit('C1', o20=1, o21=1, o22=1))
    assert sim.run_for(10, lambda: not is_deferred(sim))
    assert not sim.world.counts['Filled']
    ends_well(sim)
    assert all(done.tid for done in commits)


@pytest.mark.parametrize('kind', ['commit', 'committed'])
@pytest.mark.parametrize('number', [1, 2, 3, 4])
def test_the_storage_dies(sim: Any, kind: str, number: int) -> None:
    rebuild(sim)
    assert sim.run_for(10, lambda: is_deferred(sim))
    sim.world.machines['S3'].process.doom = kind, number
    while sim.world.node('S3') is not None:
        sim.wait(commit(sim))
    sim.restart('S3')
    ends_well(sim)


def test_a_full_disk_delays_the_index(sim: Any) -> None:
    rebuild(sim)
    neoctl = Neoctl(sim)
    assert sim.run_for(10, lambda: sim.world.node('S3').bulk.is_building)
    disk(sim, 'S3').full = True
    sim.run_for(10)
    assert is_deferred(sim) and 'the oid index cannot be built' in neoctl.conditions()['S3']
    disk(sim, 'S3').full = False
    ends_well(sim)
    assert not neoctl.conditions()


def test_a_load_whose_sources_are_gone_builds_its_index(sim: Any) -> None:
    rebuild(sim)
    assert sim.run_for(10, lambda: is_deferred(sim))
    sim.kill('S1', 'S2')
    assert sim.run_for(10, lambda: not is_deferred(sim))
    sim.restart()
    ends_well(sim)


def import_batch(sim: Any) -> None:
    def run() -> Any:
        work = sim.work('C1')
        for oid in range(OBJECTS):
            work.write(OBJECTS * (1000 - len(sim.history.imported)) + oid, 1)
        yield from Copy([work], work.soon()).commit()
    done = sim.do('C1', run())
    sim.wait(done)
    assert done.error is None


@pytest.mark.parametrize('is_read', [False, True])
def test_an_import_defers_until_it_pauses_or_is_read(sim: Any, is_read: bool) -> None:
    sim.start().run_for(1)
    for _ in range(20):
        import_batch(sim)
        sim.run_for(.3)
    assert is_deferred(sim)
    if is_read:
        sim.commit('C1', **{'o%d' % oid: 1 for oid in range(100)})
    assert bool(sim.run_for(2, lambda: not is_deferred(sim))) == is_read
    ends_well(sim)


def test_the_end_of_a_restore_starts_the_merge_at_once(sim: Any) -> None:
    def mark(restoring: bool) -> Any:
        yield sim.work('C1').client.attempt(Adopt(Facts(), restoring))
    sim.start().run_for(1)
    sim.wait(sim.do('C1', mark(True)))
    for _ in range(20):
        import_batch(sim)
        sim.run_for(.3)
    assert is_deferred(sim)
    sim.wait(sim.do('C1', mark(False)))
    assert sim.run_for(2, lambda: not is_deferred(sim))
    ends_well(sim)


def stays_deferred_after_reading_back(sim: Any, reader: str) -> bool:
    """C1 imports, and `reader` lists the records."""
    def read() -> Any:
        client = sim.work(reader).client
        for partition in range(6):
            yield client.list_records((partition,), 0, None, client.last_tid + 1)
    for _ in range(20):
        import_batch(sim)
        sim.run_for(.3)
    loading = [disk(sim, name).engine for name in sim.storage_names]
    assert all(engine.index_deferred for engine in loading)
    sim.wait(sim.do(reader, read()))
    sim.run_for(1)
    return all(engine.index_deferred for engine in loading)


@pytest.mark.parametrize('reader', ['C1', 'C2'])
def test_only_the_importer_starts_the_merge_by_reading_back(sim: Any, reader: str) -> None:
    sim.start().run_for(1)
    assert stays_deferred_after_reading_back(sim, reader) == (reader == 'C2')
    ends_well(sim)


def test_an_importer_that_checks_each_portion_starts_only_one_merge(sim: Any) -> None:
    sim.start().run_for(1)
    assert not stays_deferred_after_reading_back(sim, 'C1')
    assert stays_deferred_after_reading_back(sim, 'C1')
    ends_well(sim)


def test_an_import_does_not_keep_replicated_partitions_unreadable(sim: Any) -> None:
    """They wait for a long transaction at first, and another load begins meanwhile."""
    def long_transaction() -> Any:
        work = sim.work('C1')
        for oid in range(100, 100 + OBJECTS):
            work.write(oid, 1)
        yield from work.vote()
    rebuild(sim)
    sim.world.node('S3').fill_rate = 3000
    assert sim.run_for(10, lambda: is_deferred(sim))
    sim.wait(sim.do('C1', long_transaction()))
    assert sim.run_for(30, lambda: not is_deferred(sim))
    assert 'O' in letters(sim)
    for _ in range(30):
        reports = sim.world.counts['Filled']
        import_batch(sim)
        sim.run_for(.2)
        assert sim.world.counts['Filled'] == reports or not is_deferred(sim)
    assert 'O' not in letters(sim)


class FinalizedSites(TwoSites):

    def _configure(self, sim: Any, name: str) -> None:
        sim.cluster_version = FINALIZED


def test_a_standby_that_keeps_up_rebuilds_a_storage_in_one_load(tmp_path: Path) -> None:
    with closing(FinalizedSites(
            1, storages=2, replicas=1, masters=1, stateful=(),
            amounts=AMOUNTS._replace(fill_rows=5, bulk_run=16),
            disk=lambda rnd, name: SqliteDisk(rnd, str(tmp_path / name)))) as sites:
        sim: Any = sites.b.sim
        name = sim.storage_names[1]
        sites.b.order(START)
        sim.kill(name)
        sites.a.writes = True
        assert not sim.run_for(8, lambda: disk(sim, sim.storage_names[0]).engine.index_deferred)
        sim.restart(name)
        node = sim.world.node(name)
        node.fill_rate = 3000
        assert sim.run_for(10, lambda: node.bulk.is_building)
        assert not node.filling.jobs
    for sim in sites.a.sim, sites.b.sim:
        for name in sim.storage_names:
            disk(sim, name).close()
