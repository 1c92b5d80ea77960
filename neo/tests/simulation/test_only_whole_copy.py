"""A copy that may have the only whole record stays, whatever the operator wants."""
from typing import Any

import pytest

from neo.cluster.monitoring import summary
from neo.protocol.packets import (AddStorages, Check, DescribeCluster, DropStorage, Retire,
                                  SetReplicas, Tweak)
from neo.protocol.types import MAX_TID, CheckedRow

from .clusters import (SLOWLY, begin, broken, content, copying, cut_off, disk, lose, poll, whole,
                       write)


def only_whole(storages: int = 2) -> Any:
    """S1 and S2 have the row; S1 can't read a record that S2 has, and can't reach S2."""
    sim = begin(storages, replicas=1, autostart=2)
    write(sim)
    cut_off(sim, 'S1')
    broken(sim, 'S1', sim.tids[7], 2)
    sim.neoctl.compare()
    return sim


@pytest.mark.parametrize('order', [Tweak(('S2',), False), Retire(('S2',), False)])
def test_a_copy_that_is_not_wanted_stays_until_the_other_is_mended(order: Any) -> None:
    sim = only_whole()
    sim.neoctl.ask(SetReplicas(0))
    sim.neoctl.ask(order)
    sim.run_for(90)
    assert sim.primary().tables.in_force.letters('S2') == 'F'
    assert summary.summary(sim.neoctl.ask(DescribeCluster()))['kept'] == [
        {'id': 'S2', 'rows': [0], 'broken': ['S1']}]
    sim.world.heal()
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S1',))
    assert not summary.summary(sim.neoctl.ask(DescribeCluster()))['kept']
    assert content(sim, 'S1') == sim.expected


def without_s2() -> Any:
    """It was away when a record broke on S1, the only other copy."""
    sim = begin(3, replicas=1, autostart=2)
    write(sim)
    sim.kill('S2')
    sim.run_for(1)
    broken(sim, 'S1', sim.tids[7], 2)
    return sim


def comes_back_cut_off(sim: Any, order: Any) -> None:
    """S2 stays in spite of that order until S3, which is added, can reach it."""
    sim.neoctl.ask(AddStorages(()))
    cut_off(sim, 'S2')
    sim.restart('S2')
    assert sim.run_for(10, lambda: 'S2' in sim.primary().members.storages)
    sim.neoctl.ask(order)
    sim.run_for(60)
    assert 'S2' in sim.primary().tables.in_force.storages()
    sim.world.heal()


@pytest.mark.parametrize('order', [Tweak(('S2',), False), Retire(('S2',), False)])
def test_a_copy_that_catches_up_stays_until_others_are_mended(order: Any) -> None:
    """S3 is to take the place of S2."""
    sim = without_s2()
    sim.neoctl.compare()
    comes_back_cut_off(sim, order)
    assert poll(sim, 60, lambda: 'corrupt data' not in str(sim.neoctl.conditions()))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S1', 'S3'))
    assert content(sim, 'S1') == content(sim, 'S3') == sim.expected


def test_the_only_whole_copy_is_not_dropped() -> None:
    """Only if the operator says that it is lost."""
    sim = only_whole()
    assert 'S2 may have intact copies of records that are corrupt on S1 (partition 0)' in (
        sim.neoctl.refused(DropStorage('S2')))
    sim.kill('S2')
    sim.run_for(1)
    assert 'neoctl drop --now S2' in sim.neoctl.refused(Retire(('S2',), False))
    sim.neoctl.ask(DropStorage('S2'))
    assert sim.primary().tables.in_force.storages() == ('S1',)


def only_s2_is_right() -> Any:
    """Both others lack a record, and are being compared with it; one copy is not wanted."""
    sim = begin(3, replicas=2)
    write(sim)
    lose(sim, 'S1')
    lose(sim, 'S3')
    sim.neoctl.ask(SetReplicas(1))
    sim.neoctl.ask(Check((CheckedRow(0, 'S2'),), 0, MAX_TID))
    assert sim.primary().serving.checking.progress
    return sim


@pytest.mark.parametrize('order', [Tweak(('S2',), False), Retire(('S2',), False)])
def test_the_reference_stays_until_it_was_compared(order: Any) -> None:
    sim = only_s2_is_right()
    assert 'neoctl check compares partition 0 with S2' in sim.neoctl.refused(DropStorage('S2'))
    sim.neoctl.ask(order)
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.letters('S1') == 'U'
                       and sim.primary().tables.in_force.storages() == ('S1', 'S3'))
    assert content(sim, 'S1') == content(sim, 'S3') == sim.expected


@pytest.mark.parametrize('lost', [('M1',), ('S2',), ('M1', 'S2')])
def test_the_reference_stays_whoever_is_lost_before_it_was_compared(lost: Any) -> None:
    sim = only_s2_is_right()
    sim.neoctl.ask(Tweak(('S2',), False))
    assert sim.primary().serving.checking.progress
    sim.kill(*lost)
    for name in lost:
        sim.run_for(1)
        sim.restart(name)
        assert sim.run_for(60, sim.running)
    assert sim.run_for(60, lambda: content(sim, 'S1') == content(sim, 'S3') == sim.expected)
    whole(sim, 'S1', 'S3')
    assert sim.run_for(10, lambda: not sim.primary().tables.in_force.disputes)


@pytest.mark.parametrize('lost', [('S2',), ('S2', 'M1')])
def test_the_reference_is_not_right_in_what_it_has_copied_later(lost: Any) -> None:
    """S2 is away before it was compared, and copies what it has missed from S1, which has lost a
    record of that.  S3 has it."""
    sim = begin(3, replicas=2)
    write(sim)
    sim.neoctl.ask(Check((CheckedRow(0, 'S2'),), 0, MAX_TID))
    sim.kill(*lost)
    if 'M1' in lost:
        sim.restart('M1')
    assert sim.run_for(60, lambda: sim.running() and (
        sim.primary().tables.in_force.letters('S2') == 'O'))
    sim.tids.clear()
    write(sim)
    sim.expected = content(sim, 'S3')
    lose(sim, 'S1')
    for a, b in ('S3', 'S2'), ('S2', 'S3'):
        sim.world.network.cut(a, b)
    sim.restart('S2')
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.letters('S2') == 'U')
    sim.world.heal()
    sim.run_for(20)
    assert content(sim, 'S3') == sim.expected
    sim.neoctl.check(CheckedRow(0, 'S3'))
    whole(sim, 'S1', 'S2', 'S3')


@pytest.mark.parametrize('order', [Tweak(('S2',), False), Retire(('S2',), False)])
def test_a_copy_that_catches_up_stays_until_others_were_read(order: Any) -> None:
    """Nobody knows yet what is broken."""
    sim = without_s2()
    comes_back_cut_off(sim, order)
    assert sim.run_for(90, lambda: sim.primary().tables.in_force.storages() == ('S1', 'S3'))
    sim.run_for(2)
    assert content(sim, 'S1') == content(sim, 'S3') == sim.expected


@pytest.mark.parametrize('lost', [(), ('M1',)])
@pytest.mark.parametrize('order', [Tweak(('S2',), False), Retire(('S2',), False)])
def test_a_copy_that_is_not_wanted_stays_until_the_other_was_read(order: Any, lost: Any) -> None:
    """Nobody knows yet that a record is broken there."""
    sim = begin(2, replicas=1)
    write(sim)
    broken(sim, 'S1', sim.tids[7], 2)
    sim.neoctl.ask(SetReplicas(0))
    sim.neoctl.ask(order)
    sim.kill(*lost or ['C1'])
    sim.restart()
    assert sim.run_for(60, lambda: sim.running() and (
        sim.primary().tables.in_force.storages() == ('S1',)))
    assert content(sim, 'S1') == sim.expected


def test_who_has_read_the_others_is_not_wanted_either() -> None:
    """S4 copies from S1, and both are to go.  Nobody knows what is broken on S2 and S3."""
    sim = begin(4, replicas=2, autostart=3)
    write(sim)
    broken(sim, 'S2', sim.tids[7], 2)
    broken(sim, 'S3', sim.tids[7], 2)
    sim.kill('S3')
    sim.run_for(2)
    for a, b in ('S4', 'S2'), ('S2', 'S4'):
        sim.world.network.cut(a, b)
    sim.neoctl.ask(AddStorages(()))
    sim.world.node('S4').fill_rate = SLOWLY
    sim.neoctl.ask(Tweak((), False))
    sim.neoctl.ask(SetReplicas(1))
    cut_off(sim, 'S3')
    sim.restart('S3')
    sim.run_for(5)
    sim.neoctl.ask(Retire(('S1', 'S4'), False))
    sim.world.node('S4').fill_rate = 0
    assert sim.run_for(60, lambda: 'S4' not in sim.primary().tables.in_force.storages())
    sim.world.heal()
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S2', 'S3'))
    sim.neoctl.check()
    assert not sim.neoctl.conditions()


def test_a_copy_in_the_making_stays_if_the_disk_fails_from_which_it_comes() -> None:
    """S2 has copied two records of S1 when they break there, and one of them is known to be."""
    sim = begin(2, replicas=0, autostart=1)
    write(sim)
    expected = content(sim, 'S1')
    sim.neoctl.ask(AddStorages(()))
    sim.world.node('S2').fill_rate = SLOWLY
    sim.neoctl.ask(Retire(('S1',), False))
    copying(sim, 'S2')
    for tid in sim.tids[1:3]:
        broken(sim, 'S1', tid, 2)
    sim.world.node('S1').damage.found((sim.tids[1], 2))
    sim.run_for(1)
    sim.neoctl.ask(Retire(('S1',), True))
    assert sim.primary().tables.newest.letters('S2') == 'O'
    sim.world.node('S2').fill_rate = 0
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S1',))
    assert content(sim, 'S1') == expected


def test_a_copy_in_the_making_goes_at_once_if_nothing_is_wrong() -> None:
    sim = begin(2, replicas=0, autostart=1)
    write(sim)
    sim.neoctl.ask(AddStorages(()))
    sim.world.node('S2').fill_rate = SLOWLY
    sim.neoctl.ask(Retire(('S1',), False))
    copying(sim, 'S2')
    sim.neoctl.ask(Retire(('S1',), True))
    assert sim.primary().tables.in_force.storages() == ('S1',)


@pytest.mark.parametrize('order', [Tweak(('S2',), False), Retire(('S2',), False)])
def test_a_wrong_copy_stays_until_what_is_broken_elsewhere_was_copied(order: Any) -> None:
    """S2 has lost one record, and has another one that is broken on S1."""
    sim = begin(3, replicas=1, autostart=2)
    write(sim)
    expected = content(sim, 'S1')
    lose(sim, 'S2')
    cut_off(sim, 'S2')
    sim.neoctl.ask(Check((CheckedRow(0, 'S1'),), 0, MAX_TID))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.letters('S2') == 'O')
    broken(sim, 'S1', sim.tids[7], 2)
    sim.neoctl.ask(AddStorages(()))
    sim.neoctl.ask(order)
    sim.run_for(60)
    assert sim.primary().tables.in_force.letters('S2') == 'O'
    sim.world.heal()
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S1', 'S3'))
    assert sim.run_for(60, lambda: content(sim, 'S1') == content(sim, 'S3') == expected)


@pytest.mark.parametrize('order', [Tweak(('S2',), False), Retire(('S2',), False)])
def test_a_copy_that_is_not_wanted_stays_while_it_may_be_the_right_one(order: Any) -> None:
    """S1 has lost a record without a trace."""
    sim = begin(2, replicas=1)
    write(sim)
    lose(sim, 'S1')
    sim.neoctl.ask(SetReplicas(0))
    sim.neoctl.ask(order)
    assert poll(sim, 60, lambda: 'copies differ' in sim.neoctl.conditions().get('S2', ''))
    sim.run_for(90)
    assert sim.primary().tables.in_force.letters('S2') == 'F'
    sim.neoctl.ask(Check((CheckedRow(0, 'S2'),), 0, MAX_TID))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S1',))
    assert content(sim, 'S1') == sim.expected


@pytest.mark.parametrize('restarts_primary', [False, True])
def test_a_storage_that_crashed_just_after_a_commit_keeps_the_only_whole_record(
        restarts_primary: bool) -> None:
    sim = begin(2, replicas=1, autostart=2)
    write(sim)
    done = sim.commit('C1', o2=99)
    assert sim.run_for(1, lambda: sim.primary().serving.transactions.last_told > sim.tids[-1])
    sim.expected = content(sim, 'S2')
    sim.kill('S2')
    assert disk(sim, 'S2').unfinished()
    sim.run_for(1)
    broken(sim, 'S1', done.tid, 2)
    if restarts_primary:
        sim.kill('M1')
        sim.restart('M1')
    sim.restart('S2')
    sim.run_for(10)
    sim.neoctl.compare()        # S2 need not replicate that record, so nothing else reads it
    sim.run_for(60)
    whole(sim, 'S1', 'S2')
