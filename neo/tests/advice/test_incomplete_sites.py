"""Two sites of which one has only a part of the data."""
# ruff: noqa: F811
from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from neo.client.core.primary_requests import Question
from neo.protocol.packets import AdoptFacts
from neo.simulation.simulation import Simulation
from neo.simulation.sites import SimulatedHost, Site
from neo.standby.follower import Follower

from ..simulation.test_following import described, write
from . import advised
from .following import Simulated
from .sites import Pair, apart, pair  # noqa: F401


def mark_restore(site: Site, restoring: bool) -> None:
    def mark() -> Any:
        yield site.application.client.attempt(Question(AdoptFacts(0, 0, 0, restoring)))
    site.sim.run_for(2)                 # the client reconnects after a truncation
    site.do(mark())


@pytest.fixture
def half_restored(pair: Pair) -> Pair:
    pair.paris('truncate', '0x0')
    mark_restore(pair.a, True)
    write(pair.a)
    pair.run_for(3)
    assert described(pair.b).last_tid == described(pair.a).last_tid > 0
    return pair


def test_a_standby_is_incomplete_for_as_long_as_its_upstream(half_restored: Pair) -> None:
    pair = half_restored
    assert 'upstream cluster has only a part' in pair.lyon.problems()
    assert 'has not finished' in pair.paris.refused('switchover')
    assert 'read-only' in pair.lyon.refused('resume', '--accept-data')
    assert 'stays marked as incomplete' in pair.lyon('drill')
    assert 'promoted without all' in pair.lyon.problems()
    pair.lyon('drill', '--end')
    assert 'the data is incomplete' in pair.lyon.refused('takeover')
    mark_restore(pair.a, False)
    pair.run_for(2)
    assert not pair.lyon.problems()
    assert 'incomplete' not in pair.lyon('takeover')


def test_a_forced_takeover_stays_marked_until_the_data_is_accepted(half_restored: Pair) -> None:
    pair = half_restored
    pair.lose(pair.a)
    pair.restart(pair.b)
    assert 'upstream cluster has only a part' in pair.lyon.refused('takeover')
    pair.lyon('takeover', '--force')
    write(pair.b)
    pair.lyon('truncate', hex(pair.b.tids[0]))
    pair.restart(pair.b)
    assert 'promoted without all' in pair.lyon.refused('resume')
    pair.lyon('resume', '--accept-data', '-n')
    assert 'promoted without all' in pair.lyon.problems()
    assert 'a restore has not' not in pair.lyon.problems()
    pair.lyon('resume', '--accept-data')
    assert not pair.lyon.problems()


def test_an_emptied_site_does_not_displace_the_one_with_the_data(pair: Pair) -> None:
    pair.cut_line()
    pair.lyon('takeover')
    write(pair.a)
    write(pair.b)
    pair.heal()
    pair.run_for(6)
    pair.cut_line()
    pair.paris('truncate', '0x0')
    assert 'was emptied' in pair.paris.refused('takeover')
    pair.paris(*advised(pair.paris.problems(), 'site is lost, run `neoctl takeover --force`'))
    pair.heal()
    pair.run_for(8)
    warning = pair.lyon.problems()
    assert 'truncate' not in warning
    pair.lyon(*advised(warning, 'data of this cluster, run `neoctl takeover`'))
    pair.run_for(8)
    pair.check(pair.b, pair.b.tids[-1])


def test_a_standby_that_was_restored_in_a_drill_can_take_over(pair: Pair) -> None:
    pair.lyon('drill')
    pair.lyon('truncate', '0x0')
    pair.lose(pair.a)
    mark_restore(pair.b, True)
    write(pair.b)
    mark_restore(pair.b, False)
    assert '--force' in pair.lyon.refused('takeover')
    pair.lyon('takeover', '--force')
    assert not pair.lyon.problems()


def test_a_standby_learns_of_a_restore_before_it_copies_any_of_it(pair: Pair) -> None:
    pair.cut_line()
    write(pair.a)
    kept = described(pair.b).last_tid
    pair.paris('truncate', hex(kept))
    mark_restore(pair.a, True)
    write(pair.a)
    for host in pair.b.hosts[1:]:
        host.kill()
    pair.a.world.heal()
    transactions = pair.b.sim.primary().serving.transactions
    assert pair.run_for(30, lambda: transactions.last_told > kept)
    pair.lose(pair.a)
    assert 'upstream cluster has only a part' in pair.lyon.refused('takeover')


@pytest.fixture
def chained(pair: Pair) -> Iterator[Site]:
    """A standby of the standby."""
    sim = Simulation('1c', storages=1, replicas=0, masters=1, beside=pair.a.sim, site='c')
    site = Site(sim.start(), 'c', Random(1))
    host = SimulatedHost('1c', sim, pair.b.sim, Follower)
    host.start()
    Simulated(sim)('standby')
    pair.run_for(3)
    yield site
    host.kill()


@pytest.mark.release
def test_a_chained_standby_learns_of_a_restore_first_too(pair: Pair, chained: Site) -> None:
    kept = described(chained).last_tid
    pair.cut_line()
    mark_restore(pair.a, True)
    write(pair.a)
    pair.heal()
    transactions = chained.sim.primary().serving.transactions
    assert pair.run_for(30, lambda: transactions.last_told > kept)
    pair.lose(pair.b)
    neoctl = Simulated(chained.sim)
    assert 'upstream cluster has only a part' in neoctl.refused('takeover')
    pair.restart(pair.b)
    mark_restore(pair.a, False)
    pair.run_for(6)
    assert not neoctl.problems()
