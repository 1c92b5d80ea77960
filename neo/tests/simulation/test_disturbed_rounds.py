"""Each event that should stop a round of deletion, before each of the worker's requests."""
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import count
from typing import Any

import pytest

from neo.bucket.names import Reference
from neo.client.core.primary_requests import Question
from neo.jobs.bucket_deletion import ownership, pins
from neo.protocol.packets import AdoptFacts, SetDeletion
from neo.simulation.inventory import Thread

from .deletion_scene import (ANNOUNCE, COMMIT, DELETE, DELETING, LEFT, MARKING, OTHER, SEALING,
                             Scene, store_the_content)


def at_each_step(round: int = DELETING, prepare: Callable[[Scene], Any] = lambda scene: None
                 ) -> Iterator[tuple[Scene, list[str], str]]:
    """Yield a new scene for each step, with the steps that are done, and the next one."""
    for number in count():
        with closing(Scene(round, number)) as scene, closing(scene.sim):
            prepare(scene)
            scene.run()
            if not scene.breakpoint.holds:
                assert COMMIT in scene.breakpoint.steps
                return
            *done, step = scene.breakpoint.steps
            yield scene, done, step
            assert not scene.sim.world.violations


def suspend(scene: Scene) -> None:
    scene.operator.ask(SetDeletion(None, True, None))


def extend_the_grace_period(scene: Scene) -> None:
    scene.operator.ask(SetDeletion(1000, None, None))


def restore_while_the_admin_node_hangs(scene: Scene) -> None:
    """Nothing kills the worker, so only the refusal of its commit stops it."""
    def begin() -> Thread:
        yield scene.sim.applications['C1'].client.attempt(Question(AdoptFacts(0, 0, 0, True)))
    scene.sim.freeze('A1')
    scene.do(begin())


def change_the_primary_while_the_admin_node_hangs(scene: Scene) -> None:
    scene.sim.freeze('A1')
    scene.sim.kill('M1')
    scene.sim.restart('M1')
    assert scene.sim.run_for(10, scene.sim.running)


@pytest.mark.parametrize('event, too_late_after', [
    (suspend, DELETE), (extend_the_grace_period, COMMIT),
    (restore_while_the_admin_node_hangs, COMMIT),
    (change_the_primary_while_the_admin_node_hangs, COMMIT)])
def test_the_cluster_stops_the_round(event: Callable[[Scene], None], too_late_after: str) -> None:
    for scene, done, _ in at_each_step():
        event(scene)
        scene.sim.run_for(.1)
        scene.run()
        assert scene.has(LEFT) == (too_late_after not in done), done


@pytest.mark.release
def test_another_cluster_takes_the_prefix_over() -> None:
    """The owner is the last thing that the worker reads before it commits or deletes."""
    for scene, done, step in at_each_step():
        ownership.take_over(scene.bucket, OTHER)
        scene.run()
        for decision in COMMIT, DELETE:
            assert (decision in scene.breakpoint.steps) == (decision in [*done, step]), done
        assert ownership.read(scene.bucket) == OTHER


@pytest.mark.release
def test_a_clone_announces_a_round() -> None:
    """Each looks for the other's announcement after making its own, so at most one deletes."""
    for scene, done, _ in at_each_step():
        timeline = scene.sim.primary().tables.history
        scene.bucket.put(pins.Round(5, 0, scene.owner.cluster_id, timeline).key, b'')
        scene.run()
        assert scene.has(LEFT) == (ANNOUNCE not in done[:-1]), done


@pytest.mark.release
def test_a_backup_begins_from_a_standby_that_then_confirms() -> None:
    """At every moment, one of the two pins protects the object."""
    def pin_standby(scene: Scene) -> None:
        pins.create(scene.bucket, 'standby', 'a standby')

    for scene, done, _ in at_each_step(prepare=pin_standby):
        pins.create(scene.bucket, 'backup', 'a backup')
        pins.confirm(scene.bucket, 'standby', 'a standby', scene.jobs[SEALING].key, ())
        scene.run()
        assert scene.has(LEFT) and scene.results[DELETING].pinned == 1, done


def test_an_application_stores_the_same_content() -> None:
    for scene, done, _ in at_each_step(MARKING):
        used: list[Reference] = []
        outcome = scene.sim.do('C1', store_the_content(scene, used))
        scene.sim.run_for(.1)
        scene.run(more_rounds=2)
        scene.sim.wait(outcome)
        is_marked = 'put blobs' in done
        assert outcome.error is None and scene.has(used[0]), done
        assert scene.has(LEFT) == (used == [LEFT]) == (not is_marked), done


@pytest.mark.release
def test_the_store_refuses_a_request() -> None:
    """The round ends there, and the next one does not take its remains for those of a clone."""
    for scene, done, _ in at_each_step():
        scene.store.refuses = True
        scene.run()
        assert scene.results[DELETING].is_refusal, done
        scene.store.refuses = False
        scene.run(more_rounds=1)
        assert not scene.results[-1].failure and len(pins.rounds(scene.bucket)) == 1, done
        assert not scene.sim.primary().tables.in_force.policies.blobs.suspended, done
        assert not scene.has(LEFT) or scene.results[-1].condemned == 1, done
