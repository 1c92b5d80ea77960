"""Forced starts at the floor when the records are incomplete, or the masters have restarted."""
from typing import Any

import pytest

from neo.master.floor import exposed_commits
from neo.protocol.packets import DropStorage, ForceStart, PlanForcedStart, SetPolicy
from neo.simulation.simulation import Simulation

from .clusters import Neoctl
from .test_whole_copies import PARTITIONS, at_the_floor, force, two_groups, values


def commit_to_both_groups(sim: Any, other: int) -> int:
    """Change object 0, and then the other one.  Return the tid of the first commit."""
    first = sim.commit('C1', o0=2)
    sim.wait(first)
    sim.wait(sim.commit('C1', **{'o%d' % other: 2}))
    sim.run_for(2)
    return int(first.tid)


def test_an_older_copy_is_not_whole_if_two_readable_ones_are_lost() -> None:
    sim, ids, other = two_groups()
    commit_to_both_groups(sim, other)
    sim.kill('M1', ids[1], ids[2])
    sim.restart('M1')
    force(sim, ids[:1])
    found = values(sim, range(other + 1))
    assert (found[0], found[other]) == (1, 1)


def test_the_plan_then_ends_before_the_lost_commit() -> None:
    sim, ids, other = two_groups()
    lost = commit_to_both_groups(sim, other)
    sim.kill('M1', ids[1], ids[2])
    sim.restart('M1', ids[0])
    sim.run_for(10)
    plan = Neoctl(sim).ask(PlanForcedStart())
    assert plan.last_kept < lost and 'are removed' in plan.message


def test_two_copies_that_know_the_same_table_are_not_both_whole() -> None:
    """The second crashes before it has recorded that the first is out of date."""
    sim: Any = Simulation(storages=3, replicas=2, clients=2, stateful=('M1',)).start()
    sim.wait(sim.commit('C1', o0=1))
    sim.run_for(2)
    outcome = sim.commit('C1', o0=2)
    assert sim.run_for(5, lambda: sim.primary().serving.transactions.finishing)
    sim.kill('S1')
    sim.wait(outcome)
    assert outcome.tid
    sim.kill('S2')
    sim.run_for(2)
    sim.kill('M1', 'S3')
    sim.restart('M1')
    force(sim, ['S1', 'S2'])
    assert values(sim, range(1)) == [2]


def test_a_second_recovery_does_not_move_the_truncation_back() -> None:
    sim, ids, other = two_groups()
    commit_to_both_groups(sim, other)
    term = sim.primary().term
    sim.commit('C1', **{'o%d' % oid: 3 for oid in range(2 * PARTITIONS)})
    assert sim.run_for(5, lambda: sim.primary().serving.transactions.finishing)
    sim.kill(ids[1])
    assert sim.run_for(10, lambda: sim.running() and sim.primary().term > term)
    sim.kill(ids[2])                    # it has not unlocked that commit yet
    sim.run_for(2)
    sim.restart(ids[2])
    assert sim.run_for(30, sim.running)
    sim.run_for(2)
    sim.kill(ids[2])
    force(sim, ids[:2])
    found = values(sim, range(other + 1))
    assert (found[0], found[other]) == (2, 2)


def test_an_acknowledged_commit_that_is_exposed_in_another_partition_is_kept() -> None:
    sim, _, _ = two_groups()
    table = sim.world.in_force
    assert list(table.readable[0]) == ['S2', 'S3']
    assert list(table.readable[3]) == ['S3', 'S5', 'S6']
    oid = next(oid for oid in range(2 * PARTITIONS) if table.placement.of_oid(oid) == 3)
    sim.kill('S3')
    sim.run_for(2)
    outcome = sim.commit('C1', **{'o%d' % oid: 2})
    sim.wait(outcome)
    assert outcome.tid
    sim.kill('M1', 'S5', 'S6')          # they have only locked that commit
    sim.restart('M1', 'S6')
    sim.run_for(20)
    assert sim.running()
    sim.kill('S2')
    force(sim, ['S1', 'S3', 'S5'])
    assert values(sim, range(oid + 1))[oid] == 2


def test_a_drop_is_noticed_if_a_power_failure_follows() -> None:
    """Two disks are lost, so commits may be lost.  But none may outlive an earlier one."""
    sim, ids, other = two_groups()
    commit_to_both_groups(sim, other)
    sim.kill(ids[1])
    sim.run_for(2)
    Neoctl(sim).ask(DropStorage(ids[1]))
    sim.kill('M1', *sim.storage_names)
    sim.restart('M1')
    force(sim, [id for id in sim.storage_names if id not in ids[1:]])
    found = values(sim, range(other + 1))
    assert (found[0], found[other]) in ((1, 1), (2, 2))


def test_dropping_the_older_copy_costs_no_commit() -> None:
    sim, ids, other = two_groups()
    commit_to_both_groups(sim, other)
    sim.kill(ids[1])
    sim.run_for(2)
    Neoctl(sim).ask(DropStorage(ids[0]))
    sim.kill(ids[2])
    force(sim, ids[1:2])
    found = values(sim, range(other + 1))
    assert (found[0], found[other]) == (2, 2)


@pytest.mark.parametrize('loses_power', [False, True])
def test_a_rebuild_that_has_just_begun_costs_no_commit(loses_power: bool) -> None:
    sim, ids, other = two_groups()
    commit_to_both_groups(sim, other)
    Neoctl(sim).ask(SetPolicy('rebuild-after', 3600))
    sim.kill(ids[1])
    tables = sim.primary().tables
    assert sim.run_for(5, lambda: len(tables.newest.rows[0]) > 3)
    if loses_power:
        assert sim.run_for(5, lambda: not tables.pending)
        sim.kill('M1', *sim.storage_names)
        sim.restart('M1')
    else:
        sim.kill(ids[2])
    force(sim, [id for id in sim.storage_names if id != ids[2]])
    found = values(sim, range(other + 1))
    assert (found[0], found[other]) == (2, 2)


def test_the_primary_is_lost_with_the_last_copy_before_its_note_has_arrived() -> None:
    sim, ids, other = two_groups()
    commit_to_both_groups(sim, other)
    primary = sim.primary()
    sim.commit('C1', o0=3, **{'o%d' % other: 3})
    assert sim.run_for(5, lambda: primary.serving.transactions.finishing)
    sim.kill(ids[1])
    assert sim.run_for(10, lambda: exposed_commits(primary.notes))
    engines = [sim.world.node(id).engine for id in sim.storage_names if id not in ids]
    assert sim.run_for(1, lambda: not all(engine.locked() for engine in engines))
    sim.kill(ids[2], 'M1')              # what it had sent after that Unlock is lost
    sim.restart('M1')
    force(sim, ids[:2])
    found = values(sim, range(other + 1))
    assert (found[0], found[other]) in ((2, 2), (3, 3))


def test_a_forced_start_that_is_interrupted_keeps_the_locked_commit() -> None:
    sim, ids = at_the_floor(3)
    sim.freeze(ids[2])                  # so nobody can say what became of the locked commit
    sim.restart(ids[1])
    sim.run_for(2)
    sim.kill(ids[2])
    sim.restart(ids[0])
    sim.run_for(10)
    neoctl = Neoctl(sim)
    neoctl.request = ForceStart()
    sim.world.start('O1')
    engine = sim.world.node(ids[1]).engine
    assert engine.locked() and sim.run_for(10, lambda: not engine.locked())
    sim.kill('M1', 'O1')
    sim.restart('M1')
    if not sim.run_for(10, sim.running):
        neoctl.ask(ForceStart())
    assert values(sim, range(2)) == [2, 1]
