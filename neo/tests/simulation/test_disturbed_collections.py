"""Each event that should stop the worker of `collect-every`, at each of its waits."""
from collections.abc import Iterator
from contextlib import closing
from itertools import count
from random import Random
from typing import Any

from neo.client.core.primary_requests import KeepGarbage
from neo.protocol.packets import SetPolicy
from neo.protocol.types import Outcome
from neo.simulation.collect_every import Workers
from neo.simulation.collecting import Trees
from neo.simulation.inventory import Thread
from neo.simulation.retention import keep_history
from neo.simulation.simulation import Simulation

from .breakpoints import Breakpoint
from .clusters import Neoctl
from .test_collect_every import LENGTH, Scene

EVERY = 3                       # longer than the grace period, so the second collection deletes


class Disturbed(Scene):
    """The second collection has stopped at this wait, unless it has fewer."""

    def __init__(self, step: int) -> None:
        sim = self.sim = Simulation()
        keep_history(sim, Random(1))
        sim.policies = sim.policies._replace(keep_history=0)
        self.trees = Trees(Random(1))
        self.workers = Workers(sim, self.trees, [])
        self.operator = Neoctl(sim.start())
        self.client = sim.applications['C1'].client
        self.do(self._unlink())
        assert sim.run_for(10, lambda: self.client.table.packed >= self.client.last_tid)
        self.operator.ask(SetPolicy('collect-every', EVERY))
        assert sim.run_for(10, self.runs)
        self.breakpoint = Breakpoint(step)
        self.workers.at_call = self.breakpoint.reach
        self.workers.orders.clear()
        assert sim.run_for(10, lambda: self.breakpoint.holds or self.runs() == 2)
        sim.run_for(.1)                 # the request that it waits for is on its way
        self.is_decided = bool(self.workers.orders)

    def request(self, method: Any, *args: Any) -> None:
        def ask() -> Thread:
            yield method(*args)
        self.do(ask())

    def resume(self, seconds: float = 1) -> None:
        self.sim.run_for(.1)
        self.breakpoint.holds = False
        self.sim.run_for(seconds)


def at_each_step() -> Iterator[Disturbed]:
    for step in count():
        scene = Disturbed(step)
        with closing(scene.sim):
            if not scene.breakpoint.holds:
                assert not scene.left()
                return
            print('step', step)
            yield scene
            assert not scene.sim.world.violations


def test_collection_is_turned_off() -> None:
    for scene in at_each_step():
        scene.operator.ask(SetPolicy('collect-every', None))
        scene.resume()
        assert scene.left() == (0 if scene.is_decided else LENGTH)


def test_pack_gc_is_turned_off_while_the_admin_node_hangs() -> None:
    """Nothing kills the worker, so it has to notice, and restore the objects itself."""
    for scene in at_each_step():
        scene.sim.freeze('A1')
        scene.request(scene.client.attempt, KeepGarbage(True))
        scene.resume()
        _, result = scene.workers.results[-1]
        expected = (0, Outcome.DONE) if scene.is_decided else (LENGTH, Outcome.FAILED)
        assert (scene.left(), result.outcome) == expected


def import_transaction(client: Any) -> Thread:
    transaction = yield client.begin(client.last_tid + 1)
    yield client.vote(transaction, (' ', b'', b'', b''))
    yield client.finish(transaction)


def test_a_client_imports_a_transaction() -> None:
    for scene in at_each_step():
        left = scene.left()
        scene.do(import_transaction(scene.client))
        scene.resume(.5)
        assert (scene.left(), scene.runs()) == (left, 1)


def link(scene: Disturbed) -> Thread:
    work = scene.sim.work('C1')
    yield from work.change(scene.trees.oids[0], scene.oids[-1:])
    yield from work.commit()


def test_the_objects_are_linked_again() -> None:
    """That is too late only once the worker has read the last tid for the last time."""
    restored = 0
    for scene in at_each_step():
        were_deleted = not scene.left()
        scene.do(link(scene))
        linked = scene.client.last_tid
        scene.resume()
        assert scene.runs() == 2
        if scene.left() == LENGTH:
            restored += were_deleted
        else:
            assert were_deleted and not scene.left() and scene.workers.orders[0] < linked
    assert restored                     # it does that after its last deletion
