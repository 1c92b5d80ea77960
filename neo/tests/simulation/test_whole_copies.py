"""The last readable copy is lost at the floor.  A forced start keeps every acknowledged commit."""
from typing import Any

import pytest

from neo.protocol.packets import DropStorage, ForceStart, PlanForcedStart, Tweak
from neo.simulation.simulation import Simulation

from .clusters import Neoctl, cut_off
from .test_truncation import read

PARTITIONS = 6


def values(sim: Any, oids: range) -> list[int]:
    return [read(sim, 'C2', oid) for oid in oids]


def at_the_floor(storages: int) -> tuple[Any, list[str]]:
    """Return the cluster and the storages of partition 0, in the order in which they fail.  The
    second has only locked its last commit, and the first has missed it."""
    sim: Any = Simulation(storages=storages, partitions=PARTITIONS, replicas=2, clients=2,
                          stateful=('M1',)).start()
    sim.wait(sim.commit('C1', **{'o%d' % oid: 1 for oid in range(PARTITIONS)}))
    sim.run_for(2)
    ids = list(sim.world.in_force.readable[0])
    sim.kill(ids[0])
    sim.run_for(2)
    sim.wait(sim.commit('C1', o0=2))
    sim.kill(ids[1])
    sim.run_for(2)
    assert 0 in sim.primary().floor.below
    return sim, ids


def force(sim: Any, ids: list[str]) -> None:
    sim.restart(*[id for id in ids if sim.world.node(id) is None])
    sim.run_for(10)
    assert not sim.running()
    Neoctl(sim).ask(ForceStart())
    assert sim.run_for(30, sim.running)


def test_a_commit_that_the_second_copy_has_only_locked_is_kept() -> None:
    sim, ids = at_the_floor(3)
    sim.kill(ids[2])
    force(sim, ids[:2])
    assert values(sim, range(2)) == [2, 1]
    sim.wait(sim.commit('C1', o0=3))


def test_the_plan_counts_that_commit() -> None:
    sim, ids = at_the_floor(3)
    last = sim.primary().serving.transactions.last_told
    sim.kill(ids[2])
    sim.restart(*ids[:2])
    sim.run_for(10)
    assert Neoctl(sim).ask(PlanForcedStart()).last_kept == last


def test_it_is_kept_if_that_copy_has_returned_but_not_replicated_yet() -> None:
    sim, ids = at_the_floor(3)
    sim.restart(ids[1])
    assert sim.run_for(10, lambda: sim.world.node(ids[1]).cells.orders)
    sim.kill(ids[2])
    force(sim, ids[:2])
    assert values(sim, range(2)) == [2, 1]


@pytest.mark.parametrize('crashes', [False, True])
def test_it_is_kept_if_that_copy_has_only_heard_that_it_is_out_of_date(crashes: bool) -> None:
    sim, ids = at_the_floor(3)
    sim.freeze(ids[2])                  # so nobody can say what became of the locked commit
    sim.restart(ids[1])
    sim.run_for(2)
    assert sim.world.node(ids[1]).cells.complete
    sim.kill(ids[2], *[ids[1]] * crashes)
    force(sim, ids[:2])
    assert values(sim, range(2)) == [2, 1]


def test_a_pack_waits_for_the_second_copy_and_so_leaves_it_whole() -> None:
    sim, ids = at_the_floor(3)
    client = sim.applications['C1'].client

    def pack() -> Any:
        yield client.order_pack(client.heard)
    outcome = sim.do('C1', pack())
    sim.run_for(5)
    sim.restart(ids[1])
    assert sim.run_for(10, lambda: sim.world.node(ids[1]).cells.orders) and not outcome.done
    sim.kill(ids[2])
    force(sim, ids[:2])
    assert values(sim, range(2)) == [2, 1]
    assert sim.run_for(40, lambda: sim.world.in_force.last_pack.tid)


def test_a_transaction_that_a_recovery_has_dropped_does_not_come_back() -> None:
    sim: Any = Simulation(storages=3, replicas=2, clients=2, stateful=('M1',)).start()
    sim.wait(sim.commit('C1', o0=1))
    sim.run_for(2)
    finishes = sim.world.counts['Finish']
    sim.commit('C1', o0=2)
    sim.run_for(1, lambda: sim.world.counts['Finish'] > finishes)
    sim.freeze('S2')
    sim.freeze('S3')
    sim.run_for(.1)
    assert sim.engines()['S1'].locked()
    sim.kill('M1', 'S1', 'S2', 'S3', 'C1')
    sim.restart('M1', 'S2', 'S3')
    assert values(sim, range(1)) == [1]
    sim.kill('S2')
    sim.run_for(2)
    sim.kill('S3')
    force(sim, ['S1', 'S2'])
    sim.restart('C1')
    assert read(sim, 'C1', 0) == 1


def test_a_sole_master_recovers_if_its_last_voter_is_lost_with_a_pending_table() -> None:
    sim: Any = Simulation(storages=3, replicas=2, clients=2).start()
    sim.wait(sim.commit('C1', o0=1))
    for name in 'S3', 'S2':
        sim.run_for(2)
        sim.kill(name)
    sim.run_for(2)
    tables = sim.primary().tables
    assert tables.in_force.voters() == ('S1',)
    sim.restart('S2')
    assert sim.run_for(10, lambda: 'S2' in tables.newest.readers())
    sim.kill('S1')
    force(sim, ['S2', 'S3'])
    assert values(sim, range(1)) == [1]


def test_later_commits_to_other_partitions_are_kept() -> None:
    sim, ids = at_the_floor(6)
    other = min(set(range(PARTITIONS)) - sim.primary().floor.below)
    for _ in range(PARTITIONS):         # the partition of its metadata must not wait either
        outcome = sim.commit('C1', **{'o%d' % other: 5})
        sim.run_for(40)
        if outcome.error is None:
            break
    sim.kill(ids[2])
    force(sim, ids[:2])
    found = values(sim, range(PARTITIONS))
    assert (found[0], found[other]) == (2, 5)


@pytest.mark.parametrize('storages', [3, 6])
def test_an_older_copy_alone_is_not_taken_for_whole(storages: int) -> None:
    sim, ids = at_the_floor(storages)
    sim.kill(ids[2])
    force(sim, ids[:1])
    assert values(sim, range(PARTITIONS)) == [1] * PARTITIONS
    assert sim.world.in_force.cuts[-1].last


def test_the_second_copy_returns_while_the_last_one_hangs() -> None:
    """It learns that it is out of date, but not that its locked transaction was committed."""
    sim, ids = at_the_floor(3)
    sim.freeze(ids[2])
    sim.restart(ids[1])
    sim.run_for(5)
    sim.kill(ids[2])
    force(sim, ids[:2])
    assert values(sim, range(2)) == [2, 1]


def two_groups() -> tuple[Any, list[str], int]:
    """Return a cluster, the storages of object 0, and an object that none of them has.  The first
    of these storages is down."""
    sim: Any = Simulation(storages=6, partitions=PARTITIONS, replicas=2, clients=2,
                          stateful=('M1',), run=2).start()
    sim.wait(sim.commit('C1', **{'o%d' % oid: 1 for oid in range(2 * PARTITIONS)}))
    sim.run_for(2)
    table = sim.world.in_force
    ids = list(table.readable[0])
    other = next(oid for oid in range(2 * PARTITIONS)
                 if set(ids).isdisjoint(table.readable[table.placement.of_oid(oid)]))
    sim.kill(ids[0])
    sim.run_for(2)
    return sim, ids, other


def test_a_commit_that_was_being_locked_costs_no_acknowledged_one() -> None:
    sim, ids, other = two_groups()
    sim.wait(sim.commit('C1', o0=2))
    sim.wait(sim.commit('C1', **{'o%d' % other: 2}))
    unanswered = sim.commit('C1', o0=3)
    assert sim.run_for(5, lambda: sim.primary().serving.transactions.finishing)
    sim.kill(ids[1])
    sim.run_for(10)
    assert not unanswered.done
    sim.kill(ids[2])
    force(sim, ids[:2])
    found = values(sim, range(other + 1))
    assert found[0] >= 2 and found[other] == 2


def test_a_new_copy_does_not_make_an_older_one_whole() -> None:
    """Two disks are lost, so commits may be lost.  But none may outlive an earlier one."""
    sim, ids, other = two_groups()
    sim.wait(sim.commit('C1', o0=2))
    sim.wait(sim.commit('C1', **{'o%d' % other: 2}))
    sim.run_for(2)
    sim.kill(ids[1])
    cut_off(sim, ids[2])                # the new copy is not made in time
    sim.run_for(2)
    neoctl = Neoctl(sim)
    neoctl.ask(DropStorage(ids[1]))
    neoctl.ask(Tweak((), False))
    sim.run_for(2)
    sim.kill(ids[2], 'M1')
    sim.restart(ids[0], 'M1')
    sim.run_for(10)
    neoctl.ask(ForceStart())
    assert sim.run_for(30, sim.running)
    found = values(sim, range(other + 1))
    assert (found[0], found[other]) in ((1, 1), (2, 2))
