"""Garbage collections that are cut off, and what others put back meanwhile."""
from collections.abc import Callable, Generator, Iterator
from random import Random
from typing import Any

import pytest
from neo.client.core.primary_requests import KeepGarbage

from neo.protocol.types import MAX_ID
from neo.simulation.collecting import Trees, collect, cut_off_after, lacking
from neo.simulation.packs import put_back
from neo.simulation.simulation import Simulation
from neo.simulation.turns import CutOff, Wait

LENGTH = 6


class Scene:
    """A list of objects that was in the root, and that C2 still has in memory."""

    def __init__(self) -> None:
        self.sim = Simulation(clients=2).start()
        self.trees = Trees(Random(1))
        self.orders: list[int] = []
        made = self.sim.do('C1', self._make())
        self.sim.wait(made)
        self.sim.run_for(1)                     # C2 has heard of it
        removed = self.set_root([])
        self.sim.wait(removed)
        assert made.error is removed.error is None

    def _make(self) -> Generator[Any, Any, Any]:
        work = self.sim.work('C1')
        following: list[int] = []
        yield from self.trees.setup(work)
        for _ in range(LENGTH):
            following = [(yield from work.new(following))]
            self.trees.nodes.update(following)
        self.first = following
        work.write(self.trees.oids[0], following)
        yield from work.commit()

    def set_root(self, value: list[int]) -> Any:
        def change() -> Generator[Any, Any, Any]:
            work = self.sim.work('C2')
            yield from work.change(self.trees.oids[0], value)
            yield from work.commit()
        return self.sim.do('C2', change())

    def collect(self, at_call: Callable[[Wait], None] = lambda wait: None) -> None:
        def run() -> Generator[Any, Any, Any]:
            try:
                yield from collect(self.sim.applications['C1'], self.trees, self.orders, 0, at_call)
            except CutOff:
                pass
        outcome = self.sim.do('C1', run())
        self.sim.wait(outcome)
        assert outcome.error is None

    def left(self) -> int:
        """How many objects of the list are there."""
        engine = self.sim.world.machines['S1'].disk.engine
        loads = [engine.load(oid, MAX_ID) for oid in self.trees.nodes - set(self.trees.oids)]
        return sum(found is not None and found[4] is not None for found in loads)

    def judge(self) -> list[str]:
        self.sim.run_for(1)
        assert self.sim.judge() == []
        past = self.sim.past()
        put_back(self.sim.history, past)
        return list(lacking(past, self.trees, self.orders))


def test_a_collection() -> None:
    scene = Scene()
    scene.collect()
    assert scene.left() == 0 and scene.judge() == []


def cut_off_in_the_middle() -> int:
    for calls in range(1, 100):
        scene = Scene()
        scene.collect(cut_off_after(calls))
        if 0 < scene.left() < LENGTH:
            return calls
    pytest.fail('it was never cut off between two deletions')


def test_what_is_put_back_at_any_moment_of_the_next_one() -> None:
    """It is there with all it refers to, or was gone as a whole before."""
    calls, moment, came_back, over = cut_off_in_the_middle(), 0, 0, False
    while not over:
        scene, moment = Scene(), moment + 1
        scene.collect(cut_off_after(calls))
        over = True
        waiting = iter(range(moment))

        def put_it_back(wait: Wait, scene: Scene = scene,
                        waiting: Iterator[int] = waiting) -> None:
            nonlocal over
            if next(waiting, None) is None and over:
                over = False
                outcome = scene.set_root(scene.first)
                while not outcome.done:
                    wait(.001)
        scene.collect(put_it_back)
        scene.collect()
        assert scene.judge() == [] and scene.left() in (0, LENGTH), moment
        came_back += scene.left() == LENGTH
    assert came_back > 5


@pytest.mark.release
def test_the_cluster_is_told_to_keep_garbage_at_any_moment() -> None:
    """Nothing is gone, unless all that had to go was ordered by then."""
    kept, over = 0, False
    while not over:
        scene, over = Scene(), True
        ordered: list[int] = []
        waiting = iter(range(kept))

        def keep(wait: Wait, scene: Scene = scene, ordered: list[int] = ordered,
                 waiting: Iterator[int] = waiting) -> None:
            nonlocal over
            if next(waiting, None) is None and over:
                over = False
                told = scene.sim.do('C2', keep_garbage(scene))
                while not told.done:
                    wait(.001)
                ordered.extend(scene.orders)
        scene.collect(keep)
        over = over or bool(ordered)
        assert scene.left() == (0 if over else LENGTH), kept
        assert scene.judge() == []
        kept += 1
    assert kept > 5


def keep_garbage(scene: Scene) -> Generator[Any, Any, Any]:
    yield scene.sim.applications['C2'].client.attempt(KeepGarbage(True))
