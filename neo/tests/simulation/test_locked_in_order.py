"""A storage dies while it locks a large transaction, and a later, small one has arrived."""
from collections.abc import Generator
from typing import Any

from neo.protocol.limits import AMOUNTS, SLICE_FIRST
from neo.simulation.simulation import Simulation

from .clusters import content, letters


def test_it_replicates_the_large_transaction() -> None:
    sim: Any = Simulation(storages=3, replicas=2, clients=2,
                          amounts=AMOUNTS._replace(pending_in_memory=2000)).start()
    sim.wait(sim.commit('C1', o0=1))
    sim.run_for(2)

    def commit(client: str, objects: int, pause: float) -> Generator[Any, Any, Any]:
        work = sim.work(client)
        for _ in range(objects):
            yield from work.new(0)
        yield from work.vote()
        yield began + pause - sim.world.now
        return (yield from sim.applications[client].run(
            work.procedure.finish, work.procedure.finish_attempt))

    began = sim.world.now
    large = sim.do('C1', commit('C1', 4 * SLICE_FIRST, 10))
    small = sim.do('C2', commit('C2', 1, 10.1))
    sim.run_for(9.9)
    sim.freeze('S3')                    # so that both requests arrive in one turn
    sim.run_for(.5)
    sim.thaw('S3')
    storage = sim.world.node('S3')
    assert sim.run_for(1, lambda: len(storage.transactions.locked) == 2)
    assert sim.run_for(1, lambda: storage.engine.locked() and not storage.engine.changed)
    sim.kill('S3')
    sim.wait(large, small)
    assert large.tid < small.tid
    sim.restart('S3')
    assert sim.run_for(60, lambda: letters(sim) == {'U'})
    assert sim.world.node('S3').engine.find(large.tid, large.tid)
    assert content(sim, 'S3') == content(sim, 'S1')
