"""A vote is a promise: what has voted is committed, whatever happens to the primary."""
from collections.abc import Callable, Generator
from typing import Any

import pytest

from neo.client.exception import TransactionFailed
from neo.protocol.limits import CLIENT_PATIENCE, LOCK_PATIENCE, REVOTE_PATIENCE, WAIT_TIMEOUT
from neo.simulation.application import GaveUp
from neo.simulation.simulation import Simulation

from .test_hand_over import cluster, leave, primary, wait_for_end


def crash(sim: Simulation) -> str:
    name = primary(sim)
    sim.kill(name)
    return name


def vote(sim: Simulation, client: str, pause: float) -> Any:
    """Change object 0, and wait between vote and finish, as for the vote of another database."""
    work = sim.work(client)
    work.pause_after_vote = pause

    def commit() -> Generator[Any, Any, Any]:
        yield from work.change(0, 1)
        return (yield from work.commit())
    outcome = sim.do(client, commit())
    sim.run_for(.5)
    return outcome


@pytest.mark.parametrize('end', [leave, crash])
@pytest.mark.parametrize('seed', range(2))
def test_no_finish_fails_on_an_object_that_all_want(seed: int,
                                                    end: Callable[[Simulation], str]) -> None:
    sim = cluster(seed=seed)
    sim.run_for(.1)

    def count(client: str, pause: float) -> Generator[Any, Any, Any]:
        while not sim.applications[client].stopping:
            work = sim.work(client, resolve=lambda old, current, new: current + new - old)
            work.pause_after_vote = pause
            work.write(0, (yield from work.read(0)) + 1)
            try:
                yield from work.commit()
            except GaveUp:              # too many conflicts in a row
                assert work.attempt.began is None, 'after its vote'
    threads = [sim.do(client, count(client, pause))
               for client, pause in (('C1', .2), ('C2', .01), ('C3', 0))]
    for _ in range(3):
        sim.run_for(1.03)
        former = end(sim)
        wait_for_end(sim, former)
        assert sim.run_for(5, sim.running)
        sim.restart(former)
    for application in sim.applications.values():
        application.stopping = True
    sim.wait(*threads, seconds=5)
    assert [thread.error for thread in threads] == [None] * 3
    assert sim.world.counts['transactions begun again'] and not sim.judge()


def test_a_slow_voter_outlasts_several_primaries() -> None:
    sim = cluster()
    slow = vote(sim, 'C1', 25)
    other = sim.commit('C2', o0=2)
    for end in leave, crash:
        former = end(sim)
        sim.run_for(CLIENT_PATIENCE + 2)
        sim.restart(former)
        sim.run_for(1)
    sim.wait(slow, other)
    assert slow.tid and isinstance(other.error, GaveUp) and not sim.judge()


def test_a_vote_outlasts_the_wait_timeout() -> None:
    sim = cluster(masters=1, stateful=())
    outcome = vote(sim, 'C1', 1)
    sim.kill('M1')
    sim.run_for(2 * WAIT_TIMEOUT)
    sim.restart('M1')
    sim.wait(outcome)
    assert outcome.tid and not sim.judge()


def test_the_vote_timeout_ends_a_reservation() -> None:
    sim = cluster()
    hanging = vote(sim, 'C1', 100)
    leave(sim)
    other = sim.commit('C2', o0=2)
    sim.run_for(LOCK_PATIENCE - 1)
    assert not other.done
    sim.wait(other, seconds=15)
    sim.wait(hanging)
    assert other.tid and 'vote-timeout' in str(hanging.error) and not sim.judge()


def test_an_abort_ends_a_reservation() -> None:
    sim = cluster()
    work = sim.work('C1')

    def abort() -> Generator[Any, Any, Any]:
        yield from work.change(0, 1)
        yield from work.vote()
        leave(sim)
        yield 2
        work.abort()
    sim.do('C1', abort())
    sim.run_for(1)
    other = sim.commit('C2', o0=2)
    sim.wait(other, seconds=2)
    assert other.tid and not sim.applications['C1'].client.promises.open


def test_a_vote_that_was_lost_does_not_wait_long_for_locks() -> None:
    """Their holder may be waiting for it in another database."""
    sim = cluster(masters=1, stateful=(), storages=1, replicas=0)
    first = vote(sim, 'C1', 8)
    sim.kill('S1')
    sim.restart('S1')
    sim.run_for(5)
    second = vote(sim, 'C2', 25)
    sim.wait(first, seconds=REVOTE_PATIENCE + 5)
    assert type(first.error) is TransactionFailed and 'vote was lost' in str(first.error)
    sim.wait(second)
    assert second.tid and not sim.judge()
