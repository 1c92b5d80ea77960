"""What is wrong on one disk does not come to others while rows are copied, checked and repaired."""
from typing import Any

import pytest

from neo.protocol.packets import (AddStorages, Check, ForceStart, SetReplicas, Tweak)
from neo.protocol.types import MAX_TID, CheckedRow

from .clusters import ALL, SLOWLY, begin, content, copying, cut_off, lose, plant, whole, write


@pytest.fixture
def away() -> Any:
    """S4 was away, and copies from S1, slowly, what that lacks."""
    sim = begin(4, replicas=3)
    sim.wait(sim.commit('C1', o0=0))
    sim.kill('S4')
    sim.run_for(1)
    write(sim)
    lose(sim, 'S1')
    for other in 'S2', 'S3':
        sim.world.network.cut('S4', other)
    sim.restart('S4')
    sim.world.node('S4').fill_rate = SLOWLY
    copying(sim, 'S4')
    sim.world.network.mend_all()
    return sim


def test_a_check_of_a_part_that_finds_a_wrong_copy_goes_on_with_the_rest(away: Any) -> None:
    """S4 has copied from S1 that a record is not there, which the part does not have."""
    away.world.node('S4').fill_rate = 0
    whole_table = away.primary().tables
    assert away.run_for(60, lambda: not whole_table.in_force.out_of_date)
    plant(away, 'S1', 2, away.tids[8], partitions=1)
    away.neoctl.ask(Check((CheckedRow(0, 'S2'),), away.tids[7], away.tids[9]))
    assert away.run_for(60, lambda: whole_table.in_force.letters('S1') != 'U')
    away.run_for(10)
    whole(away, 'S1', 'S2', 'S3', 'S4')


@pytest.mark.parametrize('then', ['', 'S4', 'M1'])
def test_what_was_copied_from_a_wrong_copy_is_copied_again(away: Any, then: Any) -> None:
    """Whatever dies once S1 is known to be wrong."""
    away.neoctl.ask(Check((ALL,), 0, MAX_TID))
    assert away.run_for(60, lambda: away.primary().tables.in_force.corrupted)
    if then:
        away.kill(then)
        away.run_for(1)
        away.restart(then)
        assert away.run_for(60, away.running)
    away.world.node('S4').fill_rate = 0
    whole(away, 'S1', 'S2', 'S3', 'S4')


def test_who_becomes_readable_during_a_check_is_compared(away: Any) -> None:
    away.neoctl.ask(Check((ALL,), 0, MAX_TID))
    away.world.node('S4').fill_rate = 0
    whole(away, 'S1', 'S2', 'S3', 'S4')


def test_who_becomes_readable_after_a_check_is_compared() -> None:
    """Nobody could ask S1 when the others were."""
    sim = begin(3, replicas=2)
    write(sim)
    sim.kill('S1')
    lose(sim, 'S1')
    sim.run_for(1)
    sim.neoctl.compare()
    sim.restart('S1')
    assert sim.run_for(60, lambda: content(sim, 'S1') == sim.expected)
    whole(sim, 'S1', 'S2', 'S3')


@pytest.mark.parametrize('early', [False, True])
def test_the_copy_that_is_right_stays_until_others_have_copied_it(early: bool) -> None:
    """S1 has lost a record, and rows move from S2 to S3, which copies from S1.  The operator says
    that S2 is right, before or after S1 can't reach it any more."""
    sim = begin(3, replicas=1, autostart=2)
    write(sim)
    lose(sim, 'S1')
    sim.neoctl.ask(AddStorages(()))
    sim.world.node('S3').fill_rate = SLOWLY
    for a, b in ('S3', 'S2'), ('S2', 'S3'):
        sim.world.network.cut(a, b)
    sim.neoctl.ask(Tweak(('S2',), False))
    copying(sim, 'S3')
    check = Check((CheckedRow(0, 'S2'),), 0, MAX_TID)
    if early:
        sim.neoctl.ask(check)
    sim.world.network.mend_all()
    for a, b in ('S1', 'S2'), ('S2', 'S1'):
        sim.world.network.cut(a, b)
    if not early:
        sim.neoctl.ask(check)
    sim.world.node('S3').fill_rate = 0
    assert sim.run_for(90, lambda: sim.primary().tables.in_force.letters('S3') == 'U')
    sim.world.heal()
    assert sim.run_for(60, lambda: 'S2' not in sim.primary().tables.in_force.storages())
    whole(sim, 'S1', 'S3')


def test_a_wrong_copy_and_one_that_was_made_from_it_do_not_outvote_the_right_one() -> None:
    sim = begin(3, replicas=1, autostart=2)
    write(sim)
    lose(sim, 'S1')
    for a, b in ('S3', 'S2'), ('S2', 'S3'):
        sim.world.network.cut(a, b)
    sim.neoctl.ask(AddStorages(()))
    sim.neoctl.ask(SetReplicas(2))
    sim.neoctl.ask(Tweak((), False))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.letters('S3') == 'U')
    sim.world.heal()
    sim.neoctl.compare()
    assert content(sim, 'S2') == sim.expected and 'copies differ' in sim.neoctl.conditions()['S2']
    sim.neoctl.check(CheckedRow(0, 'S2'))
    whole(sim, 'S1', 'S2', 'S3')


@pytest.mark.parametrize('copied', [0, 3])
def test_the_copy_that_was_right_is_lost_before_the_other_one_is_made_anew(copied: int) -> None:
    """Of that, one record was wrong: a forced start has all others."""
    sim = begin(2, replicas=1)
    write(sim)
    lose(sim, 'S1')
    node = sim.world.node('S1')
    node.fill_rate = SLOWLY if copied else 1
    sim.neoctl.ask(Check((CheckedRow(0, 'S2'),), 0, MAX_TID))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.readable[0] == ('S2',))
    if copied:
        assert sim.run_for(60, lambda: node.cells.complete.get(0, 0) >= sim.tids[copied])
    sim.kill('S2')
    sim.world.machines['S2'].permanent = False
    sim.run_for(10)
    sim.neoctl.ask(ForceStart())
    assert sim.run_for(30, sim.running)
    assert len(content(sim, 'S1')) >= len(sim.expected) - 1


@pytest.mark.parametrize('later', [0, 2])
def test_a_whole_copy_that_was_away_has_what_the_one_that_was_found_wrong_lacks(later: int) -> None:
    """The right one is lost, and some transactions may be only in the wrong one."""
    sim = begin(3, replicas=2)
    write(sim)
    lose(sim, 'S1')
    sim.kill('S3')
    sim.run_for(5)
    for value in range(later):
        sim.wait(sim.commit('C1', o0=100 + value))
    sim.run_for(2)
    sim.expected = content(sim, 'S2')
    sim.neoctl.ask(Check((CheckedRow(0, 'S2'),), 0, MAX_TID))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.readable[0] == ('S2',))
    sim.kill('S2')
    sim.world.machines['S2'].permanent = False
    sim.restart('S3')
    sim.run_for(10)
    sim.neoctl.ask(ForceStart())
    assert sim.run_for(60, lambda: sim.running() and (
        content(sim, 'S1') == content(sim, 'S3') == sim.expected))
    assert sim.run_for(60, lambda: len(sim.primary().tables.in_force.readable[0]) == 2)


def force_without(sim: Any, *lost: str, back: str = '') -> None:
    for name in lost:
        sim.kill(name)
        sim.world.machines[name].permanent = False
    for name in back.split():
        sim.restart(name)
    sim.run_for(10)
    sim.neoctl.ask(ForceStart())
    assert sim.run_for(30, sim.running)


def test_what_was_copied_from_a_wrong_copy_does_not_overrule_a_whole_one() -> None:
    """S3 has been away, and is whole.  S4 has copied from S1, and has not heard of the check."""
    sim = begin(5, replicas=4, masters=3)
    sim.wait(sim.commit('C1', o0=0))
    sim.kill('S4')
    sim.run_for(1)
    write(sim)
    lose(sim, 'S1')
    sim.kill('S3')
    sim.run_for(5)
    for value in range(12):
        done = sim.commit('C1', **{'o%d' % oid: 100 + value for oid in range(4)})
        sim.wait(done)
        sim.tids.append(done.tid)
    for other in 'S2', 'S5':
        sim.world.network.cut('S4', other)
    sim.restart('S4')
    node = sim.world.node('S4')
    node.fill_rate = 10 * SLOWLY
    assert sim.run_for(60, lambda: node.cells.complete.get(0, 0) >= sim.tids[15])
    sim.kill('S4')
    sim.world.network.mend_all()
    sim.run_for(5)
    sim.neoctl.ask(Check((CheckedRow(0, 'S2'),), 0, MAX_TID))
    assert sim.run_for(60, lambda: 'S4' in sim.primary().tables.in_force.corrupted)
    force_without(sim, 'S1', 'S2', 'S5', back='S3 S4')
    sim.run_for(20)
    for name in 'S3', 'S4':
        assert content(sim, name)[:len(sim.expected)] == sim.expected


def test_a_copy_that_was_catching_up_when_another_was_found_wrong_counts_for_what_it_has() -> None:
    """It is made anew as well, and then both others are lost."""
    sim = begin(3, replicas=2)
    write(sim)
    lose(sim, 'S1')
    sim.kill('S3')
    sim.run_for(5)
    sim.wait(sim.commit('C1', o0=100))
    cut_off(sim, 'S3')
    sim.restart('S3')
    sim.run_for(5)
    sim.neoctl.ask(Check((CheckedRow(0, 'S2'),), 0, MAX_TID))
    assert sim.run_for(60, lambda: 'S3' in sim.primary().tables.in_force.corrupted)
    sim.run_for(2)
    force_without(sim, 'S1', 'S2')
    assert content(sim, 'S3') == sim.expected


def test_two_wrong_copies_that_a_forced_start_reads_are_not_taken_for_equal() -> None:
    sim = begin(3, replicas=2)
    write(sim)
    lose(sim, 'S1')
    plant(sim, 'S3', 1, sim.tids[5], partitions=1)
    cut_off(sim, 'S2')
    sim.neoctl.ask(Check((CheckedRow(0, 'S2'),), 0, MAX_TID))
    assert sim.run_for(60, lambda: sim.primary().tables.in_force.readable[0] == ('S2',))
    sim.run_for(2)
    force_without(sim, 'S2')
    sim.run_for(2)
    assert 'copies differ' in sim.neoctl.conditions().get('S1', '')
    sim.neoctl.compare(CheckedRow(0, 'S3'))
    assert sim.run_for(60, lambda: content(sim, 'S1') == content(sim, 'S3'))
