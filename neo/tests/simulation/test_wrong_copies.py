"""What is known of copies that are broken or wrong is known in later terms too."""
from typing import Any

import pytest

from neo.protocol.packets import (AddStorages, Check, DropStorage, Retire, SetReplicas, Truncate,
                                  Tweak)
from neo.protocol.types import MAX_TID, CheckedRow

from .clusters import begin, broken, content, lose, whole, write


@pytest.mark.parametrize('later', [False, True])
def test_a_copy_that_lacks_the_same_does_not_stay(later: bool) -> None:
    """Storages say it when they learn it, and not again when another term begins."""
    sim = begin(2, replicas=1)
    write(sim)
    for name in 'S1', 'S2':
        broken(sim, name, sim.tids[7], 2)
    sim.neoctl.compare()
    if later:
        sim.neoctl.ask(Truncate(sim.tids[-2]))
        sim.run_for(60)
    sim.neoctl.ask(SetReplicas(0))
    sim.neoctl.ask(Tweak(('S2',), False))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S1',))


@pytest.mark.parametrize('lost', [(), ('M1',), ('S2',), ('M1', 'S1', 'S2')])
@pytest.mark.parametrize('order', [Tweak(('S2',), False), Retire(('S2',), False)])
def test_a_copy_that_may_be_right_stays_until_the_operator_has_named_one(
        order: Any, lost: tuple[str, ...]) -> None:
    """S3 is to copy from S1, which lacks a record."""
    sim = begin(3, replicas=1, autostart=2)
    write(sim)
    lose(sim, 'S1')
    sim.neoctl.compare()
    sim.run_for(1)
    again(sim, *lost)
    assert all('copies differ' in sim.neoctl.conditions()[id] for id in ('S1', 'S2'))
    sim.neoctl.ask(AddStorages(()))
    sim.world.network.cut('S3', 'S2')
    sim.world.network.cut('S2', 'S3')
    sim.neoctl.ask(order)
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.letters('S3') == 'U')
    sim.world.heal()
    sim.run_for(10)
    assert sim.primary().tables.in_force.letters('S2') == 'F'
    sim.neoctl.ask(Check((CheckedRow(0, 'S2'),), 0, MAX_TID))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S1', 'S3'))
    assert content(sim, 'S1') == content(sim, 'S3') == sim.expected
    assert not sim.neoctl.conditions()


@pytest.mark.parametrize('catches_up', [False, True])
@pytest.mark.parametrize('order', [Tweak(('S2',), False), Retire(('S2',), False)])
def test_a_move_finds_a_loss_that_no_check_has_seen(order: Any, catches_up: bool) -> None:
    """S3 copies from S1, which lacks a record.  S2 has it, and is to go."""
    sim = begin(3, replicas=1, autostart=2)
    write(sim)
    lose(sim, 'S1')
    sim.neoctl.ask(AddStorages(()))
    sim.world.network.cut('S3', 'S2')
    sim.world.network.cut('S2', 'S3')
    if catches_up:
        sim.kill('S2')
        sim.wait(sim.commit('C1', o9=1))
        sim.world.network.cut('S2', 'S1')
        sim.restart('S2')
        sim.run_for(1)
    sim.neoctl.ask(order)
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.letters('S3') == 'U')
    sim.run_for(1)
    sim.world.heal()
    assert sim.run_for(60, lambda: sim.primary().serving.checking.doubtful)
    assert 'copies differ' in sim.neoctl.conditions()['S2']
    expected = content(sim, 'S2')
    assert len(expected) == len(content(sim, 'S3')) + 1
    sim.neoctl.ask(Check((CheckedRow(0, 'S2'),), 0, MAX_TID))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S1', 'S3'))
    assert content(sim, 'S1') == content(sim, 'S3') == expected


# -- a copy is no witness for who it comes from ---------------------------------------------------
def copied_from_s1(sim: Any, name: str) -> None:
    """What S1 has lost is not in that copy either."""
    sim.world.network.cut(name, 'S2')
    sim.world.network.cut('S2', name)
    sim.neoctl.ask(Tweak((), False))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.letters(name) == 'U')
    sim.world.heal()
    assert len(content(sim, name)) == len(sim.expected) - 1


def again(sim: Any, *names: str) -> None:
    """These are started again."""
    sim.kill(*names)
    sim.run_for(1)
    sim.restart(*names)
    assert sim.run_for(60, lambda: sim.running() and not (
        sim.primary().tables.pending or sim.primary().tables.in_force.out_of_date))
    sim.run_for(5)                      # the admin is there too


def nobody_can_tell(sim: Any) -> None:
    """S2 is right, alone, and stays as it is until the operator says so."""
    sim.neoctl.compare()
    sim.run_for(5)
    assert content(sim, 'S2') == sim.expected and 'copies differ' in sim.neoctl.conditions()['S2']
    sim.neoctl.check(CheckedRow(0, 'S2'))


@pytest.mark.parametrize('names', [('M1',), ('S3',), ('M1', 'S1', 'S2', 'S3')])
def test_whoever_is_started_again_before_copies_are_compared(names: tuple[str, ...]) -> None:
    sim = begin(3, replicas=1, autostart=2)
    write(sim)
    lose(sim, 'S1')
    sim.neoctl.ask(AddStorages(()))
    sim.neoctl.ask(SetReplicas(2))
    copied_from_s1(sim, 'S3')
    again(sim, *names)
    nobody_can_tell(sim)
    whole(sim, 'S1', 'S2', 'S3')


def test_a_copy_of_a_copy() -> None:
    """S3 has copied from S1, and S4 from S3, which is gone."""
    sim = begin(4, replicas=1, autostart=2)
    write(sim)
    lose(sim, 'S1')
    sim.kill('S4')
    sim.run_for(1)
    sim.neoctl.ask(AddStorages(('S3',)))
    sim.neoctl.ask(SetReplicas(2))
    copied_from_s1(sim, 'S3')
    sim.restart('S4')
    assert sim.run_for(10, lambda: 'S4' in sim.primary().members.storages)
    sim.neoctl.ask(AddStorages(('S4',)))
    for other in 'S1', 'S2':
        sim.world.network.cut('S4', other)
        sim.world.network.cut(other, 'S4')
    sim.neoctl.ask(SetReplicas(3))
    sim.neoctl.ask(Tweak((), False))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.letters('S4') == 'U')
    sim.neoctl.ask(DropStorage('S3'))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S1', 'S2', 'S4'))
    sim.world.heal()
    nobody_can_tell(sim)
    assert content(sim, 'S1') == content(sim, 'S4') == sim.expected


def without_s2(sim: Any) -> None:
    """The copies that are there are compared, and equal, while the right one is away."""
    sim.kill('S2')
    sim.run_for(1)
    sim.neoctl.compare()
    sim.restart('S2')
    assert sim.run_for(60, lambda: not sim.primary().tables.in_force.out_of_date)
    sim.run_for(10)
    assert content(sim, 'S2') == sim.expected


def test_a_copy_that_was_compared_alone_is_not_right_for_that() -> None:
    sim = begin(2, replicas=1)
    write(sim)
    lose(sim, 'S1')
    without_s2(sim)
    nobody_can_tell(sim)
    whole(sim, 'S1', 'S2')


def test_copies_of_one_that_are_equal_are_not_right_for_that() -> None:
    sim = begin(3, replicas=1, autostart=2)
    write(sim)
    lose(sim, 'S1')
    sim.neoctl.ask(AddStorages(()))
    sim.neoctl.ask(SetReplicas(2))
    copied_from_s1(sim, 'S3')
    without_s2(sim)
    nobody_can_tell(sim)
    whole(sim, 'S1', 'S2', 'S3')


def test_what_the_operator_says_last_counts() -> None:
    """S1 was right when S2 was away, and has lost something since."""
    sim = begin(2, replicas=1)
    write(sim)
    sim.kill('S2')
    sim.run_for(1)
    sim.neoctl.ask(Check((CheckedRow(0, 'S1'),), 0, MAX_TID))
    assert sim.run_for(60, lambda: not sim.primary().serving.checking.progress)
    lose(sim, 'S1')
    sim.restart('S2')
    table = sim.primary().tables
    assert sim.run_for(60, lambda: table.in_force.letters('S2') == 'U')
    sim.neoctl.check(CheckedRow(0, 'S2'))
    whole(sim, 'S1', 'S2')


def test_a_copy_is_a_witness_once_all_were_equal() -> None:
    sim = begin(3, replicas=1, autostart=2)
    write(sim)
    sim.neoctl.ask(AddStorages(()))
    sim.neoctl.ask(SetReplicas(2))
    sim.neoctl.ask(Tweak((), False))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.letters('S3') == 'U')
    sim.neoctl.check()
    sim.run_for(5)                      # S3 forgets its source with its next, lazy commit
    again(sim, 'M1', 'S3')
    for name in 'S1', 'S2':
        lose(sim, name)
        sim.neoctl.check()
        whole(sim, 'S1', 'S2', 'S3')


def test_who_was_away_for_a_moment_is_a_witness_for_what_was_before() -> None:
    sim = begin(3, replicas=2)
    write(sim)
    for number, name in enumerate(('S1', 'S2', 'S3')):
        sim.kill(name)
        sim.wait(sim.commit('C1', o9=number))
        again(sim, name)
    sim.expected = content(sim, 'S1')
    lose(sim, 'S2')
    sim.neoctl.check()
    whole(sim, 'S1', 'S2', 'S3')


# -- metadata -------------------------------------------------------------------------------------
def test_metadata_that_are_broken_in_the_only_copy_do_not_keep_others_from_being_made() -> None:
    sim = begin(2, replicas=0, autostart=1)
    write_alone(sim)
    sim.world.machines['S1'].disk.engine.broken.add((sim.tids[3], None))
    sim.neoctl.ask(AddStorages(()))
    sim.neoctl.ask(Tweak(('S1',), False))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.storages() == ('S2',))
    assert content(sim, 'S2') == sim.expected
    assert 'the metadata of transaction' in sim.neoctl.conditions()['S2']


def write_alone(sim: Any) -> None:
    for value in range(6):
        done = sim.commit('C1', **{'o%d' % oid: value for oid in range(4)})
        sim.wait(done)
        sim.tids.append(done.tid)
    sim.expected = content(sim, 'S1')
