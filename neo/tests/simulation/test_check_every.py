"""`check-every` finds and repairs damage without a command, and never takes a copy away."""
from typing import Any

import pytest

from neo.cluster.monitoring import summary
from neo.cluster.notes.declared import RUNNING_CHECK
from neo.cluster.notes.layout import Content
from neo.cluster.placement import Placement
from neo.master.serving.checks.passes import Pass
from neo.protocol.checksum import checksum
from neo.protocol.limits import AMOUNTS
from neo.protocol.packets import DescribeCluster, SetPolicy
from neo.protocol.types import MAX_ID, CheckedRow, RecordPosition, StoredRecord
from neo.simulation.simulation import Simulation
from neo.storage.engine.interface import COPIED

from .clusters import FEW, PARTITIONS, Neoctl, broken, content, disk, letters, plant

DAY = 86400
TINY_PAGES = AMOUNTS._replace(fill_chunk=1)     # a pass sleeps after every range


def cluster(storages: int = 3, replicas: int = 2, commits: int = 6, **options: Any) -> Any:
    sim: Any = Simulation(storages=storages, replicas=replicas,
                          **{'partitions': PARTITIONS, 'amounts': FEW} | options)
    sim.start()
    sim.neoctl, sim.tids = Neoctl(sim), []
    for value in range(commits):
        done = sim.commit('C1', **{'o%d' % oid: value for oid in range(8)})
        sim.wait(done)
        sim.tids.append(done.tid)
    sim.run_for(2)
    sim.expected = content(sim, 'S1')
    return sim


def report(sim: Any) -> Any:
    return summary.policies(sim.neoctl.ask(DescribeCluster()))['check-every']


def part(sim: Any) -> Any:
    return next(it for it in sim.primary().serving.policies if hasattr(it, 'running'))


def one_pass(sim: Any, seconds: int = 20) -> Any:
    """Let the next pass finish, and return the policy's report."""
    before = part(sim).last
    sim.neoctl.ask(SetPolicy('check-every', seconds))
    assert sim.run_for(seconds + 90, lambda: part(sim).last is not before)
    return report(sim)


def another(oid: int, tid: int) -> StoredRecord:
    return StoredRecord(oid, tid, 0, checksum(b'else'), b'else', None)


def drop_metadata(sim: Any, name: str, tid: int) -> None:
    with disk(sim, name).unobserved() as engine:
        assert engine.promise(COPIED, 0, 0)
        engine.replace_transactions(tid, tid + 1, Placement(1), (0,), [])
        engine.commit()


def tids_on(sim: Any, name: str) -> list[int]:
    with disk(sim, name).unobserved() as engine:
        found, _ = engine.transactions(0, MAX_ID, Placement(1), (0,), 999, 1 << 30)
    return [it.tid for it in found]


def pack(sim: Any, tid: int) -> Any:
    def order() -> Any:
        yield client.when_ready()
        yield client.order_pack(tid, 0)
    client = sim.applications['C1'].client
    return sim.do('C1', order())


# -- repairs --------------------------------------------------------------------------------------
def test_what_most_copies_agree_on_is_repaired_in_place() -> None:
    """Every copy is damaged somewhere in partition 1, so none could be discarded."""
    sim = cluster()
    plant(sim, 'S1', 1, sim.tids[0])
    plant(sim, 'S2', 5, sim.tids[2], another(5, sim.tids[2]))
    broken(sim, 'S3', sim.tids[4], 5)
    drop_metadata(sim, 'S3', sim.tids[1])
    sim.world.intact = True             # no cell is CORRUPTED, and no copies are said to differ
    found = one_pass(sim)
    assert all(content(sim, name) == sim.expected for name in sim.storage_names)
    assert tids_on(sim, 'S3') == sim.tids
    assert 'records were repaired in partition' in found['status'] and not found['problem']
    assert found['figures']['check_repaired_partitions'] == len({1, sim.tids[1] % PARTITIONS})
    assert not sim.neoctl.conditions() and not sim.judge()


def test_more_lost_records_than_are_fetched_at_once() -> None:
    sim = cluster(commits=9, partitions=1, amounts=AMOUNTS)
    for record in sim.expected:
        plant(sim, 'S2', record.oid, record.tid, partitions=1)
    assert not one_pass(sim)['problem'] and content(sim, 'S2') == sim.expected


@pytest.mark.parametrize('storages, lacking', [(2, ['S2']), (3, ['S1', 'S3'])])
def test_what_is_not_certain_raises_an_alert(storages: int, lacking: list[str]) -> None:
    """Neither one of two copies, nor a majority that lacks a record, is believed."""
    sim = cluster(storages, storages - 1)
    for name in lacking:
        plant(sim, name, 5, sim.tids[2])
    before = [content(sim, name) for name in sim.storage_names]
    found = one_pass(sim)
    assert found['problem'].startswith('the copies of partition 1 differ')
    assert 'damage in partition 1 could not be repaired' in found['status']
    assert [content(sim, name) for name in sim.storage_names] == before and letters(sim) == {'U'}
    assert [it.row for it in sim.primary().tables.in_force.disputes] == [1]

    right, = set(sim.storage_names) - set(lacking)
    sim.neoctl.check(CheckedRow(1, right))
    found = one_pass(sim)
    assert not found['problem'] and 'no damage was found' in found['status'] and not sim.judge()


def test_an_absent_copy_is_reported_and_decides_when_it_is_back() -> None:
    sim = cluster()
    plant(sim, 'S1', 5, sim.tids[2])
    sim.kill('S3')
    sim.run_for(10)
    found = one_pass(sim)
    assert 'not all copies of partitions 0-3 could be read' in found['status']
    assert found['problem'] and found['figures']['check_incomplete_partitions'] == PARTITIONS
    sim.restart('S3')
    sim.neoctl.repaired()
    assert not one_pass(sim)['problem'] and content(sim, 'S1') == sim.expected
    assert not sim.primary().tables.in_force.disputes and not sim.neoctl.conditions()


def test_a_record_that_is_corrupt_everywhere_raises_an_alert() -> None:
    sim = cluster(2, 1)
    for name in sim.storage_names:
        broken(sim, name, sim.tids[1], 2)
    assert one_pass(sim)['problem'].startswith('corrupt records in partition 2 could not be')
    assert letters(sim) == {'U'} and not sim.primary().tables.in_force.disputes


# -- the schedule ---------------------------------------------------------------------------------
def test_a_small_cluster_is_compared_at_once_and_then_left_alone() -> None:
    sim = cluster(amounts=AMOUNTS)
    assert 'Next pass in ' in one_pass(sim, DAY)['status'] and part(sim).last.ended <= (
        part(sim).last.began + 1)
    sim.run_for(2)
    before = sim.world.counts['DigestRows']
    sim.kill()
    sim.restart()
    assert sim.run_for(60, sim.running)
    sim.run_for(60)
    assert sim.world.counts['DigestRows'] == before and 'Last pass' in report(sim)['status']


def test_a_pass_is_spread_over_the_period_and_resumes_after_a_restart() -> None:
    sim = cluster(3, 1, amounts=TINY_PAGES)
    sim.neoctl.ask(SetPolicy('check-every', 100))
    assert sim.run_for(100, lambda: part(sim).running and part(sim).running.position.tid
                       > sim.tids[1] and not part(sim).running.metadata)
    began, position = part(sim).running.began, part(sim).running.position
    assert sim.primary().now > began + 5
    assert 0 < report(sim)['figures']['check_progress_percent'] < 100
    sim.kill()
    sim.restart()
    assert sim.run_for(60, sim.running)
    running = part(sim).running
    assert running.began == began and not running.metadata and running.position <= position
    assert sim.run_for(100, lambda: part(sim).last) and part(sim).last.ended < began + 100


def test_a_pass_that_cannot_finish_is_overdue() -> None:
    sim = cluster(amounts=TINY_PAGES)
    sim.neoctl.ask(SetPolicy('check-every', 20))
    sim.run_for(3)
    sim.kill()
    sim.run_for(200)
    sim.restart()
    assert sim.run_for(60, sim.running)
    assert 'not all compared within 20 seconds' in part(sim).status().problem
    assert sim.run_for(30, lambda: part(sim).last) and not report(sim)['problem']


def test_the_operator_checks_during_a_pass() -> None:
    sim = cluster(amounts=TINY_PAGES)
    sim.neoctl.ask(SetPolicy('check-every', DAY))
    sim.run_for(3)
    sim.neoctl.check()
    status = report(sim)['status']
    assert '`neoctl check` of 4 partitions finished' in status and 'Pass in progress' in status


@pytest.mark.parametrize('numbers', [(), (1,) * 10, (0, 5, 0, 0, 9, 0, 0, 0, 0, 0, 0)])
def test_a_note_that_makes_no_sense_is_ignored(numbers: tuple[int, ...]) -> None:
    noted = RUNNING_CHECK.decode(Content(numbers))
    assert Pass.of(noted[0] if noted else None, 4) is None
    known = Pass(1, 9, 0, False, RecordPosition(3, 0), 4, 5, {0, 61}, {62}, {199})
    assert Pass.of(known.record(200), 200) == known


# -- packs ----------------------------------------------------------------------------------------
@pytest.mark.parametrize('manual', [False, True])
def test_checks_and_packs_do_not_starve_each_other(manual: bool) -> None:
    sim = cluster(3, 1)
    sim.wait(sim.commit('C1', **{'o%d' % oid: 0 for oid in range(8, 100)}))
    sim.world.intact = True
    packs: list[int] = []

    def rewrite_and_pack() -> Any:
        while True:
            work = sim.work('C1')
            yield from work.change(len(packs) % 8, len(packs))
            packs.append((yield from work.commit()))
            yield sim.applications['C1'].client.order_pack(packs[-1], 0)
    busy = sim.do('C1', rewrite_and_pack())
    sim.run_for(.2)
    before = len(packs)
    if manual:
        sim.neoctl.compare()
    found = report(sim) if manual else one_pass(sim)
    assert ('all copies are equal' if manual else 'no damage was found') in found['status']
    assert len(packs) > before + 2 and not busy.done and not sim.world.violations


@pytest.mark.parametrize('manual', [False, True])
def test_only_the_metadata_of_emptied_transactions_may_be_missing(manual: bool) -> None:
    sim = cluster()
    sim.wait(pack(sim, sim.tids[-1]))
    tables = sim.primary().tables
    tables.write(tables.newest.with_pruned(sim.tids[-1]))
    for name, tids in ('S1', sim.tids[:5]), ('S2', sim.tids[1:4]):
        for tid in tids:
            drop_metadata(sim, name, tid)
    sim.world.intact = True
    sim.neoctl.check() if manual else one_pass(sim)
    assert letters(sim) == {'U'} and not sim.neoctl.conditions() and not sim.world.violations
    assert 'repaired' not in report(sim)['status']

    sim.world.intact = False
    drop_metadata(sim, 'S1', sim.tids[-1])
    sim.neoctl.check() if manual else one_pass(sim)
    assert sim.tids[-1] in tids_on(sim, 'S1') and not sim.neoctl.conditions()


# -- the cost of a check --------------------------------------------------------------------------
def test_the_number_of_requests_does_not_depend_on_the_partitions() -> None:
    counts = []
    for partitions in 6, 120:
        sim = cluster(3, 1, partitions=partitions, amounts=AMOUNTS)
        sim.neoctl.compare()
        counts.append((sim.world.counts['DigestRows'], sim.world.counts['Digest']))
    assert counts == [(6, 0), (6, 0)]


def test_only_the_partition_that_differs_is_narrowed_down() -> None:
    sim = cluster(amounts=AMOUNTS)
    plant(sim, 'S2', 5, sim.tids[2])
    sim.neoctl.compare()
    assert sim.world.counts['Digest'] == 3


def test_the_log_says_how_two_copies_differ() -> None:
    lines: list[str] = []
    sim = cluster(storages=2, replicas=1, show=lines.append)
    plant(sim, 'S2', 5, sim.tids[2])
    plant(sim, 'S1', 6, sim.tids[3], another(6, sim.tids[3]))
    one_pass(sim)
    logged = '\n'.join([line for line in lines if 'logs: ' in line and 'first difference' in line])
    assert 'S2 lacks object 0x5 of transaction 0x%016x' % sim.tids[2] in logged
    assert 'the contents of object 0x6 of transaction' in logged
