"""The advice about standbys, switchovers and takeovers."""
# ruff: noqa: F811
from itertools import count

import pytest
from ZODB.POSException import ReadOnlyError

from neo.commands.base.waiting import Abandoned
from neo.commands.switchover import STUCK, Switched
from neo.protocol.packets import Switchover
from neo.scripts import neoadmin
from neo.simulation.switchovers import SWITCHOVER
from neo.simulation.two_sites import START

from ..simulation import test_roaming as roaming
from ..simulation.test_following import described, write
from ..simulation.test_switchover import run, until_granted, vote
from . import advised
from .sites import Pair, apart, pair  # noqa: F401
from .test_holds import Terminal


def copy_disk(pair: Pair) -> None:
    pair.a.world.machines['S1a'].disk.wants_copy = True
    write(pair.a, 1)


def restore_disk(pair: Pair) -> None:
    """Start Paris from the old copy, with clients that remember nothing."""
    a = pair.a
    pair.lose(a)
    for host in a.hosts + pair.b.hosts:
        host.kill()
    a.world.machines['S1a'].disk.put_back()
    a.world.promises.clear()
    a.world.in_force = None
    a.application.replace()
    a.do(a.work())
    pair.heal()
    pair.run_for(8)
    a.world.violations.clear()


def test_a_lost_site(pair: Pair) -> None:
    application = roaming.start(pair)
    roaming.commit(pair, application)
    pair.run_for(1)
    pair.lose(pair.a)
    pair.run_for(2)
    assert 'was last heard 2 s ago' in pair.lyon('takeover', '-n')
    pair.run_for(13)
    assert 'was last heard 15 s ago' in pair.lyon('takeover', '-n')
    words = advised(pair.lyon.advice(), 'it is permanently lost, run `neoctl takeover`')
    assert words == advised(pair.lyon.run('print', 'summary', '--check')[1],
                            'that cluster is permanently lost, run `neoctl takeover`')
    pair.lyon(*words)
    pair.check(pair.b, roaming.commit(pair, application))


def test_a_late_answer_does_not_switch_back(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    def meanwhile() -> None:
        pair.lyon.ask(Switchover(False, None))
        pair.run_for(10)
    status, said = pair.paris.run('switchover', terminal=Terminal(monkeypatch, meanwhile))
    assert status == 1 and 'changed roles meanwhile' in said
    pair.check(pair.b)


def test_an_application_that_finds_only_a_drill(pair: Pair) -> None:
    pair.lose(pair.a)
    pair.lyon('drill')
    application = roaming.start(pair)
    error = roaming.call(pair, application, 'sync')
    pair.lyon(*advised(str(error), 'without `neoctl takeover`'))
    pair.check(pair.b, roaming.commit(pair, application))


def test_a_new_pair(apart: Pair, capsys: pytest.CaptureFixture[str]) -> None:
    words = advised(str(apart.a.ask(SWITCHOVER)[1]), 'cluster %s: run `neoctl standby`')
    assert words == advised(apart.paris.refused(*words), 'future standby runs `neoctl standby`')
    with pytest.raises(SystemExit):
        neoadmin.main(['--help'])
    assert words == advised(' '.join(capsys.readouterr().out.split()), 'cluster; `neoctl standby`')
    apart.lyon(*words)
    apart.check(apart.a)


@pytest.mark.parametrize('is_lost', [False, True])
def test_a_write_to_a_standby(pair: Pair, is_lost: bool) -> None:
    with pytest.raises(ReadOnlyError) as raised:
        run(pair.b, pair.b.commit())
    words = advised(str(raised.value), 'To promote it: neoctl switchover')
    assert words == advised(pair.paris.refused('standby'), 'the roles, run `neoctl switchover`')
    assert words == advised(pair.lyon('takeover', '-n'), 'still runs, `neoctl switchover`')
    if is_lost:
        pair.lose(pair.a)
        words = advised(str(raised.value), 'neoctl switchover, or neoctl takeover')
    pair.lyon(*words)
    pair.check(pair.b)
    refusal = str(pair.a.ask(Switchover(False, 0))[1])
    assert 'standby, in epoch 1' in pair.paris(*advised(
        refusal, 'roles meanwhile: see `neoctl print summary`'))


@pytest.mark.parametrize('survivor', 'ab')
def test_a_switchover_that_is_stuck(pair: Pair, survivor: str) -> None:
    until_granted(pair)
    pair.cut_line()
    pair.run_for(6)
    with pytest.raises(Abandoned) as abandoned:
        Switched(0, False, count(0, 2 * STUCK).__next__).state(described(pair.a))
    with pytest.raises(ReadOnlyError) as refused:
        run(pair.a, vote(pair.a))
    words = advised(str(abandoned.value), 'not completed: %s. Check `neoctl print summary`')
    assert words == advised(Switched.pending, 'still complete. Check `neoctl print summary`')
    assert words == advised(str(refused.value), 'read-only: %s. See `neoctl print summary`')
    words = advised(pair.paris(*words), 'one of them is lost, run `neoctl takeover`')
    (pair.paris if survivor == 'a' else pair.lyon)(*words)
    pair.check(getattr(pair, survivor))


def test_a_switchover_is_awaited_while_the_cluster_recovers(apart: Pair) -> None:
    apart.a.sim.kill(*apart.a.sim.storage_names)
    apart.run_for(1)
    assert Switched(0, False, float).state(described(apart.a)) == 'the cluster is RECOVERING'


def test_a_switchover_that_meets_a_drill(pair: Pair) -> None:
    until_granted(pair)
    pair.cut_line()
    assert 'switchover is in progress' in pair.lyon.refused('drill')
    pair.run_for(6)
    pair.lyon('drill')
    pair.heal()
    pair.run_for(8)
    pair.paris(*advised(pair.paris.problems(), 'not active either: run `neoctl takeover`'))
    pair.check(pair.a)


def fence_paris(pair: Pair) -> None:
    """Leave Paris with commits of its own."""
    pair.cut_line()
    write(pair.a, 1)
    pair.lyon('takeover')
    pair.heal()
    pair.run_for(5)


def test_the_site_that_took_over_is_lost(pair: Pair) -> None:
    fence_paris(pair)
    pair.lose(pair.b)
    pair.run_for(6)
    words = advised(pair.paris.problems(), 'If that site is lost: neoctl takeover')
    assert words == advised(pair.paris.refused('set', 'cluster', 'STOPPING_BACKUP'),
                            'but fenced: only `neoctl takeover`')
    pair.paris(*words)
    pair.check(pair.a)


def test_a_takeover_is_taken_back(pair: Pair) -> None:
    fence_paris(pair)
    pair.paris(*advised(pair.lyon.refused('standby'), '%s. %s run `neoctl takeover`'))
    pair.check(pair.a)


def test_a_standby_of_a_fenced_site(pair: Pair) -> None:
    fence_paris(pair)
    pair.lyon('truncate', '0x0')
    pair.lyon('standby')
    pair.run_for(4)
    words = advised(str(pair.b.ask(SWITCHOVER)[1]), 'is fenced: see `neoctl print summary`')
    pair.paris(*advised(pair.paris(*words), 'not active either: run `neoctl takeover`'))
    pair.check(pair.a)


def test_two_standbys_of_each_other(pair: Pair) -> None:
    pair.b.application.replace()        # after a commit in the drill, Lyon would refuse to follow
    pair.lyon('drill')
    for site in pair.a, pair.b:
        for host in site.hosts:
            host.kill()
        site.send_command(START)
    pair.run_for(1)
    pair.heal()
    pair.run_for(5)
    pair.b.do(pair.b.work())
    pair.paris(*advised(pair.paris.problems(), 'the active site with `neoctl takeover`'))
    pair.check(pair.a)


def test_the_other_site_becomes_a_standby_during_the_rescue(pair: Pair) -> None:
    pair.lyon('drill')
    write(pair.a, 1)
    for host in pair.a.hosts:
        host.keeping = 4.0
    pair.a.send_command(START)
    pair.run_for(1.5)
    pair.lyon('drill', '--end')
    pair.check(pair.a)


@pytest.mark.release
def test_a_site_that_is_not_finalized(pair: Pair) -> None:
    pair.run_for(5)
    pair.lyon('finalize')
    pair.run_for(3)
    pair.paris(*advised(pair.paris.refused('switchover'), 'is finalized: run `neoctl finalize`',
                        'switchover.py'))
    pair.run_for(2)
    pair.paris('switchover')
    pair.check(pair.b)


def test_a_new_standby_that_is_not_finalized(apart: Pair) -> None:
    apart.run_for(8)
    apart.paris('finalize')
    apart.lyon(*advised(apart.lyon.refused('standby'), 'this one is not: run `neoctl finalize`'))
    apart.lyon('standby')
    apart.check(apart.a)


@pytest.mark.parametrize('keeps', [True, False])
def test_an_upstream_that_has_lost_transactions(pair: Pair, keeps: bool) -> None:
    copy_disk(pair)
    restore_disk(pair)
    lyon, problem = pair.lyon, pair.lyon.problems()
    if keeps:
        lyon(*advised(problem, 'what it has lost, run `neoctl takeover`'))
        pair.check(pair.b)
    else:
        lyon(*advised(problem, 'then run `neoctl drill`'))
        lyon(*advised(problem, 'if it is a standby, `neoctl truncate 0x0`'))
        lyon(*advised(problem, '0x0` and `neoctl standby`'))
        pair.check(pair.a, described(pair.a).last_tid)


def test_an_upstream_that_has_lost_its_epoch(pair: Pair) -> None:
    pair.a.world.machines['S1a'].disk.wants_copy = True
    pair.paris('set', 'pack-gc', 'false')
    pair.cut_line()
    pair.run_for(6)
    pair.paris('takeover')
    pair.heal()
    pair.run_for(5)
    restore_disk(pair)
    pair.paris(*advised(pair.lyon.refused('switchover'), 'site epoch: run `neoctl takeover`'))
    pair.run_for(2)
    pair.lyon('switchover')
    pair.check(pair.b)


def test_both_sites_accept_writes(pair: Pair) -> None:
    application = roaming.start(pair)
    copy_disk(pair)
    pair.lyon('drill')
    pair.paris('set', 'cluster', 'STARTING_BACKUP')
    pair.run_for(2)                     # Lyon learns that this was a failover
    last = roaming.commit(pair, application)
    restore_disk(pair)
    error = roaming.call(pair, application, 'sync')
    pair.paris(*advised(str(error), 'of the other (`neoctl standby`'))
    pair.run_for(3)
    assert described(pair.a).last_tid == last < roaming.commit(pair, application)
