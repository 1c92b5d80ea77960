"""What a transaction that is begun again brings with it, and what it may not do any more."""
from collections.abc import Generator
from typing import Any

from neo.simulation.application import GaveUp

from .test_hand_over import cluster, primary


def test_an_upload_goes_on_under_the_next_primary() -> None:
    sim = cluster()
    work = sim.work('C1')

    def commit() -> Generator[Any, Any, Any]:
        yield from work.begin()
        chunks = yield from work.upload(4, b'x', .5)
        yield from work.change(5, chunks)
        return (yield from work.commit())
    outcome = sim.do('C1', commit())
    sim.run_for(1.2)
    sim.kill(primary(sim))
    sim.wait(outcome)
    assert outcome.tid and sim.world.counts['transactions begun again'] == 1
    assert not sim.judge()


def test_a_conflict_after_the_vote_is_not_resolved() -> None:
    """ZODB has been told by then what was."""
    sim = cluster()
    work = sim.work('C1', resolve=lambda old, committed, new: new)

    def commit() -> Generator[Any, Any, Any]:
        yield from work.change(0, 1)
        yield from work.begin()
        yield from work.vote()
        sim.kill(primary(sim), 'S1', 'S2')      # the vote is lost with the storages
        sim.restart('S1', 'S2')
        yield 3
        try:
            yield from work.finish()
        finally:
            work.abort()
    outcome = sim.do('C1', commit())
    sim.run_for(1)
    other = sim.commit('C2', o0=2)
    sim.wait(other, outcome)
    assert other.tid and isinstance(outcome.error, GaveUp)
    assert not sim.judge()
