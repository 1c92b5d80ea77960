"""Drills, and takeovers by a standby that is not ready."""
# ruff: noqa: F811
import pytest

from neo.cluster.ids import standby_key, tid_text
from neo.protocol.packets import Drill

from ..simulation.test_following import described, write
from . import advised
from .sites import Pair, apart, pair  # noqa: F401


@pytest.fixture
def drill(pair: Pair) -> Pair:
    pair.lyon('drill')
    write(pair.b)
    return pair


def test_a_drill_from_beginning_to_end(pair: Pair) -> None:
    a, b, paris, lyon = pair.a, pair.b, pair.paris, pair.lyon
    assert 'would accept' in lyon('drill', '-n') and lyon('print', 'cluster') == 'BACKINGUP'
    end, shared = advised(lyon('drill'), 'until `neoctl drill --end`'), a.tids[-1]
    write(a)
    write(b)
    assert 'already' in lyon('drill') and 'not a standby' in paris.refused('drill')
    assert 'not in a drill' in paris.refused(*end)
    assert end == advised(lyon.problems(), 'To end the drill, run `neoctl drill --end`')
    assert end == advised(paris.problems(), 'this one: run `neoctl drill --end`')
    assert end == advised(lyon.refused('standby'), 'was a drill, run `neoctl drill --end`')
    plan = lyon(*end, '-n')
    assert '%d transactions' % len(b.tids) in plan and tid_text(b.tids[-2]) in plan
    assert not pair.rescued(b) and described(b).last_tid == b.tids[-1]
    assert tid_text(b.tids[-2]) in lyon(*end)
    assert pair.rescued(b) == [(shared, b.tids[-1])] and 'already' in lyon(*end)
    pair.check(a, a.tids[-1])


@pytest.mark.parametrize('is_meant', [False, True])
def test_the_active_site_does_not_follow_a_drill(drill: Pair, is_meant: bool) -> None:
    paris, lyon = drill.paris, drill.lyon
    assert 'is in a drill' in paris.refused('standby', '-n')    # even if it would remove nothing
    write(drill.a, 1)
    here, there = lyon.refused('standby'), paris.refused('standby', '-y')
    assert 'run it there' not in here and not drill.rescued(drill.a)
    if is_meant:
        words = advised(there, 'to replace this one, first run `neoctl takeover`')
        assert words == advised(here, 'the active site instead, run `neoctl takeover`')
        lyon(*words)
        drill.run_for(3)
        paris('standby')
        drill.check(drill.b, drill.b.tids[-1])
    else:
        lyon(*advised(there, 'To end it, run `neoctl drill --end`'))
        drill.check(drill.a)


def test_the_end_of_a_drill_just_after_the_upstream_has_stopped(drill: Pair) -> None:
    drill.lose(drill.a)
    assert 'the drill continues, and nothing was removed' in drill.lyon.refused('drill', '--end')
    assert described(drill.b).last_tid == drill.b.tids[-1]


def test_warnings_outlast_restarts_without_a_link(drill: Pair) -> None:
    write(drill.a, 1)
    drill.cut_line()
    for site, neoctl in (drill.a, drill.paris), (drill.b, drill.lyon):
        drill.restart(site)
        status, said = neoctl.run('print', 'summary', '--check')
        assert status == 1 and 'in a drill' in said
    drill.paris('release', '%08x' % standby_key(described(drill.b).cluster_id))
    assert not drill.paris.problems()


def test_the_upstream_is_lost_while_the_commits_are_saved(drill: Pair) -> None:
    for host in drill.b.hosts:
        host.keeping = 4.0
    drill.b.send_command(Drill(True, False))
    drill.run_for(2)
    drill.lose(drill.a)
    drill.run_for(20)
    drill.heal()
    drill.run_for(10)
    assert drill.rescued(drill.b) and described(drill.b).last_tid == drill.b.tids[-1]


@pytest.mark.release
def test_a_takeover_cancels_the_end_of_a_drill(drill: Pair) -> None:
    for host in drill.b.hosts:
        host.keeping = 20.0
    drill.b.send_command(Drill(True, False))
    drill.run_for(2)
    drill.lose(drill.a)
    drill.run_for(6)
    assert 'would become' in drill.lyon('takeover', '-n')
    assert 'keeps the commits' in drill.lyon('takeover')
    drill.heal()                        # the upstream is back before the rescue ends
    drill.run_for(20)
    drill.check(drill.b)


@pytest.mark.parametrize('discards', [False, True])
def test_a_takeover_during_a_drill(drill: Pair, discards: bool) -> None:
    lyon = drill.lyon
    drill.lose(drill.a)
    drill.run_for(6)
    refusal = str(drill.b.ask(Drill(True, False))[1])
    words = advised(refusal, 'continues. If that cluster is lost, run `neoctl takeover`')
    assert words == advised(lyon.problems(), 'lost or retired, run `neoctl takeover`')
    if discards:
        lyon(*advised(lyon(*words, '-n'), 'discard those, first run `neoctl truncate %#018x`'))
    assert ('keeps the commits of the drill' in lyon(*words)) != discards
    assert 'not in a drill' in lyon.refused('drill', '--end')
    drill.check(drill.b, (drill.a if discards else drill.b).tids[-1])


@pytest.mark.release
def test_a_manual_failover_is_not_a_drill(drill: Pair) -> None:
    paris, lyon = drill.paris, drill.lyon
    paris('set', 'cluster', 'STARTING_BACKUP')
    write(drill.b)
    assert paris.problems() == lyon.problems() == ''
    paris('set', 'cluster', 'STOPPING_BACKUP')
    write(drill.a)
    drill.restart(drill.b)
    assert '--end` there' in lyon.problems() and 'not in a drill' in lyon.refused('drill', '--end')
    assert 'is in a drill' in lyon.refused('standby')
    paris('drill', '--end')
    drill.swap()
    assert drill.judge() == []


def test_a_manual_failback_removes_what_only_the_old_site_has(drill: Pair) -> None:
    write(drill.a, 1)
    assert 'removed, and saved' in drill.paris('set', 'cluster', 'STARTING_BACKUP')


def test_a_drill_right_after_a_switchover_or_another_drill(pair: Pair) -> None:
    pair.paris('switchover')
    for _ in range(2):
        pair.paris('drill')
        write(pair.a)
        assert 'in a drill' in pair.paris.problems() and 'in a drill' in pair.lyon.problems()
        pair.paris('drill', '--end')
    pair.check(pair.b, pair.rescued(pair.a)[0][0])


def test_a_standby_of_nothing(apart: Pair) -> None:
    apart.paris('truncate', '0x0')
    apart.lyon('standby')
    assert 'it has nothing' in apart.lyon.refused('takeover')
    apart.lyon('drill')
    write(apart.b)
    apart.lyon.refused('takeover')
    apart.lyon(*advised(apart.lyon.refused('standby'), 'was a drill, run `neoctl drill --end`'))
    assert apart.rescued(apart.b) == [(0, apart.b.tids[-1])]
    apart.check(apart.a, 0)


@pytest.mark.release
@pytest.mark.parametrize('drills', [False, True])
def test_the_first_copy_takes_over_only_by_force(apart: Pair, drills: bool) -> None:
    a, b, lyon = apart.a, apart.b, apart.lyon
    write(a, 4)
    lyon('standby')
    assert apart.run_for(5, lambda: b.sim.primary().serving.standby.last_shown)
    apart.lose(a)
    apart.restart(b)
    if drills:
        lyon('drill')
        write(b)
    last, refusal = described(b).last_tid, lyon.refused('takeover', '-y')
    assert 'only the transactions up to' in refusal
    lyon(*advised(refusal, 'anyway, run `neoctl takeover --force`'))
    apart.heal()
    apart.run_for(8)
    assert 'the data is incomplete' in apart.paris.refused('standby', '-y')
    lyon(*advised(lyon.problems(), 'as it is, run `neoctl resume --accept-data`'))
    apart.run_for(5)
    apart.paris(*advised(apart.paris.problems(), 'follow cluster %s: neoctl standby'))
    assert apart.rescued(a)[0][1] == a.tids[-1]
    apart.check(b, last)
