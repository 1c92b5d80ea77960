"""Each event that should stop a round of deletion, before each of the worker's requests."""
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from functools import partial
from hashlib import sha256
from itertools import count
from random import Random
from typing import Any

import pytest

from neo.client.blobs.bucket.names import Reference
from neo.client.blobs.bucket.prefix import Listed
from neo.client.blobs.record import wrap_reference
from neo.client.core.primary_requests import Question
from neo.jobs.bucket_deletion import ownership, pins
from neo.protocol.packets import AdoptFacts, SetBlobStore, SetDeletion, Sweep
from neo.protocol.types import Swept
from neo.simulation.application import Application
from neo.simulation.blobs import SimulatedSweeper, Sweepers
from neo.simulation.bucket import BUCKET, SimulatedClient, Store
from neo.simulation.collecting import Calls
from neo.simulation.inventory import Thread, record_of
from neo.simulation.simulation import CLUSTER, Simulation
from neo.simulation.turns import Wait, in_turns

from .breakpoints import Breakpoint
from .clusters import Neoctl

GRACE = 1
MARKING, SEALING, DELETING = range(3)   # the rounds that an unreferenced object goes through
COMMIT, ANNOUNCE, DELETE = 'commit', 'put rounds', 'delete blobs'       # steps
CONTENT = b'left'
LEFT = Reference(BUCKET.id, sha256(CONTENT).digest(), 1)
OTHER = ownership.Owner(BUCKET.id, 'other', b'o' * 16)


class SteppedClient(SimulatedClient):
    """Calls `reach` before each request, with its kind and its directory."""

    reach: Callable[[str], None]

    def _before(self, kind: str, key: str) -> None:
        self.reach('%s %s' % (kind, key.partition('/')[0]))

    def put(self, key: str, data: bytes, is_patient: bool = True) -> None:
        self._before('put', key)
        super().put(key, data)

    def get(self, key: str) -> bytes:
        self._before('get', key)
        return super().get(key)

    def delete(self, keys: Iterable[str]) -> None:
        batch = [*keys]
        self._before('delete', batch[0])
        super().delete(batch)

    def list(self, start: str = '', *args: Any, **options: Any) -> Iterator[Listed]:
        self._before('list', start)
        return super().list(start, *args, **options)


class SteppedCalls(Calls):
    """Calls `reach` before each request to the cluster."""

    reach: Callable[[str], None]

    def run(self, method: Callable[..., Any], *args: Any) -> Any:
        self.reach(COMMIT if 'Question' in method.__code__.co_names else 'ask the cluster')
        return super().run(method, *args)


class RecordingSweeper(SimulatedSweeper):
    """Keeps every report of progress, whatever the real clock says."""

    reports: list[str]

    def report(self, text: str) -> None:
        self.reports.append(text)


class Scene(Sweepers):
    """A cluster whose bucket has the unreferenced object LEFT.  The worker of this `round` stops
    before this `step`, and no later round gets to work unless it is asked for."""

    def __init__(self, round: int = DELETING, step: int = -1) -> None:
        sim = self.sim = Simulation().start()
        self.store = Store(sim.world, Random(1))
        super().__init__(sim, '', self.store)
        self.bucket, self.operator = SimulatedClient(self.store), Neoctl(sim)
        self.breakpoint, self._round, self._last_round = Breakpoint(step), round, round
        self.jobs: list[Sweep] = []
        self.reports: list[str] = []
        self._ended = 0
        self.owner = ownership.Owner(BUCKET.id, CLUSTER, sim.primary().cluster.id)
        ownership.claim(self.bucket, self.owner)
        self.store.write(LEFT.key, CONTENT)
        self.operator.ask(SetDeletion(GRACE, None, None))
        self.operator.ask(SetBlobStore(BUCKET, 0, False))

    def _work(self, application: Application, job: Sweep) -> Thread:
        number = len(self.jobs)
        self.jobs.append(job)

        def run(wait: Wait) -> Swept:
            calls = SteppedCalls(application, wait, lambda wait: None)
            client = SteppedClient(self.store, wait)
            breakpoint = self.breakpoint if number == self._round else Breakpoint()
            calls.reach = client.reach = partial(breakpoint.reach, wait)
            wait(application.client.when_ready())
            sweeper = RecordingSweeper(calls, client, job)
            sweeper.reports = self.reports
            if number == DELETING:
                wait(GRACE)
            return sweeper.carry_out()
        try:
            while number > self._last_round:
                yield .05
            self.results.append((yield from in_turns(run)))
            self._report(self.results[-1])
        finally:
            self._ended += 1

    def run(self, more_rounds: int = 0) -> None:
        """Continue until the breakpoint, or until the worker has finished or was killed."""
        self.breakpoint.holds = False
        self._last_round += more_rounds
        assert self.sim.run_for(60, lambda: self.breakpoint.holds or self._ended > self._last_round)

    def do(self, thread: Thread) -> None:
        outcome = self.sim.do('C1', thread)
        self.sim.wait(outcome)
        assert outcome.error is None

    def has(self, reference: Reference) -> bool:
        return reference.key in self.store.objects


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


def test_another_cluster_takes_the_prefix_over() -> None:
    """The owner is the last thing that the worker reads before it commits or deletes."""
    for scene, done, step in at_each_step():
        ownership.take_over(scene.bucket, OTHER)
        scene.run()
        for decision in COMMIT, DELETE:
            assert (decision in scene.breakpoint.steps) == (decision in [*done, step]), done
        assert ownership.read(scene.bucket) == OTHER


def test_a_clone_announces_a_round() -> None:
    """Each looks for the other's announcement after making its own, so at most one deletes."""
    for scene, done, _ in at_each_step():
        timeline = scene.sim.primary().tables.history
        scene.bucket.put(pins.Round(5, 0, scene.owner.cluster_id, timeline).key, b'')
        scene.run()
        assert scene.has(LEFT) == (ANNOUNCE not in done[:-1]), done


def test_a_backup_begins_from_a_standby_that_then_confirms() -> None:
    """At every moment, one of the two pins protects the object."""
    def pin_standby(scene: Scene) -> None:
        pins.create(scene.bucket, 'standby', 'a standby')

    for scene, done, _ in at_each_step(prepare=pin_standby):
        pins.create(scene.bucket, 'backup', 'a backup')
        pins.confirm(scene.bucket, 'standby', 'a standby', scene.jobs[SEALING].key, ())
        scene.run()
        assert scene.has(LEFT) and scene.results[DELETING].pinned == 1, done


def store_the_content(scene: Scene, used: list[Reference]) -> Thread:
    """Choose the object at once, and commit a while after the running round."""
    client, bucket = scene.sim.applications['C1'].client, scene.bucket
    transaction = yield client.begin()
    transaction.keep_routing(client)
    generation = transaction.table.policies.blobs.generation
    used.append(bucket.store(LEFT.digest, len(CONTENT), generation,
                             lambda reference: bucket.put(reference.key, CONTENT)))
    yield 2 * GRACE
    data = wrap_reference(record_of(1, 0, b'pickle'), len(CONTENT), used[0]).data
    yield client.store(transaction, record_of(1, 0, data))
    yield client.vote(transaction, (' ', b'', b'', b''))
    yield client.finish(transaction)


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
