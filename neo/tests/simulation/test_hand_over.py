"""Short stories about transactions that are open while the primary leaves, or dies."""
from collections.abc import Callable, Generator, Sequence
from typing import Any

import pytest

from neo.client.commit.retry import BeginAgain
from neo.client.exception import TransactionFailed
from neo.protocol.packets import SetPrimary
from neo.simulation.simulation import Simulation

from .clusters import Neoctl

ALL = 'M1', 'M2', 'M3'


def cluster(masters: int = 3, stateful: tuple[str, ...] = ALL, **options: Any) -> Simulation:
    options = dict(storages=2, replicas=1, partitions=2, clients=3) | options
    sim = Simulation(masters=masters, stateful=stateful, **options).start()
    sim.wait(sim.commit('C1', o0=0, o1=0))
    return sim


def primary(sim: Simulation) -> str:
    return next(name for name in sim.master_names if sim.world.node(name) is sim.primary())


def leave(sim: Simulation) -> str:
    """An orderly stop of the primary; its name."""
    name = primary(sim)
    sim.world.machines[name].process.stop()
    return name


def counting(sim: Simulation, client: str, oid: int, outcomes: list[int]) -> Any:
    """One transaction after the other, each of which changes an object of its own."""
    application = sim.applications[client]

    def count() -> Generator[Any, Any, Any]:
        while not application.stopping:
            work = sim.work(client)
            yield from work.change(oid, 0)
            outcomes.append((yield from work.commit()))
            yield .001
    return sim.do(client, count())


def wait_for_end(sim: Simulation, name: str) -> None:
    assert sim.run_for(2, lambda: sim.world.node(name) is None)


def get_on(sim: Simulation, tids: Sequence[list[int]]) -> None:
    """Everybody commits something."""
    counts = list(map(len, tids))
    assert sim.run_for(1, lambda: all(len(it) > n for it, n in zip(tids, counts)))


@pytest.mark.parametrize('seed, stateful', [(0, ()), (1, ALL)])
def test_an_orderly_stop_of_the_primary_fails_no_commit(seed: int,
                                                        stateful: tuple[str, ...]) -> None:
    sim = cluster(seed=seed, stateful=stateful)
    tids: list[list[int]] = [[], [], []]
    threads = [counting(sim, 'C%d' % (i + 1), 10 + i, tids[i]) for i in range(3)]
    for _ in range(3):
        sim.run_for(1)
        term, began = sim.primary().term, sim.world.now
        former = leave(sim)
        wait_for_end(sim, former)
        assert sim.run_for(.5, sim.running) and primary(sim) != former
        assert sim.primary().term == term + 1           # nobody stood against it
        get_on(sim, tids)
        assert sim.world.now - began < 1
        sim.restart(former)
    for application in sim.applications.values():
        application.stopping = True
    sim.wait(*threads)
    assert [thread.error for thread in threads] == [None] * 3
    assert not sim.judge()


@pytest.mark.release
def test_an_operator_chooses_the_primary_and_no_commit_fails() -> None:
    sim = cluster()
    neoctl = Neoctl(sim)
    tids: list[list[int]] = [[], [], []]
    threads = [counting(sim, 'C%d' % (i + 1), 10 + i, tids[i]) for i in range(3)]
    for id in 'M3', 'M1':
        sim.run_for(1)
        former = primary(sim)
        assert neoctl.ask(SetPrimary(former, True)).message == former + ' is already the primary'
        assert neoctl.ask(SetPrimary(id, True)).message == id + ' takes over as primary'
        assert sim.run_for(.5, sim.running) and primary(sim) == id
        get_on(sim, tids)
    sim.run_for(1)
    neoctl.ask(SetPrimary('M1', False))
    assert sim.run_for(.5, sim.running) and primary(sim) != 'M1'
    sim.run_for(1)
    assert neoctl.ask(SetPrimary('M1', False)).message == 'M1 is not the primary'
    for application in sim.applications.values():
        application.stopping = True
    sim.wait(*threads)
    assert [thread.error for thread in threads] == [None] * 3
    assert not sim.judge()


@pytest.mark.parametrize('end', [leave, lambda sim: sim.kill(primary(sim))])
@pytest.mark.parametrize('voted', [False, True])
def test_an_open_transaction_goes_on_under_the_next_primary(end: Callable[[Simulation], Any],
                                                            voted: bool) -> None:
    sim = cluster()
    work = sim.work('C1')

    def commit() -> Generator[Any, Any, Any]:
        yield from work.change(5, 1)
        yield from work.begin()
        yield from work.vote()
        if not voted:
            work.client.abort(work.transaction)
            yield from work.begin()
        end(sim)
        yield 1
        return (yield from work.commit())
    outcome = sim.do('C1', commit())
    sim.wait(outcome, seconds=5)
    assert outcome.error is None and not sim.judge()


def test_one_that_somebody_else_has_overtaken_conflicts() -> None:
    sim = cluster()
    work = sim.work('C1')

    def commit() -> Generator[Any, Any, Any]:
        yield from work.change(0, 1)
        yield from work.begin()
        yield from work.vote()
        sim.kill(primary(sim), 'S1', 'S2')      # the vote is lost with the storages
        sim.restart('S1', 'S2')
        yield 3
        return (yield from work.commit())
    outcome = sim.do('C1', commit())
    sim.run_for(1)
    other = sim.commit('C2', o0=2)
    sim.wait(other, outcome)
    assert other.tid and outcome.error is not None
    assert [(oid, serial) for _, oid, _, serial in sim.history.conflicts] == [(0, other.tid)]
    assert not sim.judge()


def test_the_only_master_leaves_at_once() -> None:
    sim = cluster(masters=1, stateful=())
    sim.run_for(1)
    name = leave(sim)
    sim.run_for(.1)
    assert sim.world.node(name) is None
    sim.restart(name)
    sim.wait(sim.commit('C2', o0=1))
    assert not sim.judge()


def test_a_client_that_stands_still_delays_it_by_a_second() -> None:
    sim = cluster()
    sim.freeze('C3')
    wait_for_end(sim, leave(sim))
    sim.wait(sim.commit('C2', o0=1), seconds=2)


def test_what_was_read_of_another_history_is_not_begun_again() -> None:
    sim = cluster()
    client = sim.applications['C1'].client

    def commit() -> Generator[Any, Any, Any]:
        work = sim.work('C1')
        yield from work.change(0, 1)
        yield from work.begin()
        former = work.transaction
        sim.kill(primary(sim))
        yield .1
        client.outcomes.era += 1
        yield client.attempt(BeginAgain(former))
    outcome = sim.do('C1', commit())
    sim.wait(outcome)
    assert type(outcome.error) is TransactionFailed and 'earlier state' in str(outcome.error)
