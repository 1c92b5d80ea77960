"""A simulated cluster whose rounds of deletion run one at a time."""
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from hashlib import sha256
from random import Random
from typing import Any


from neo.bucket.names import Reference
from neo.bucket.prefix import Listed
from neo.client.blobs.record import wrap_reference
from neo.jobs.bucket_deletion import ownership
from neo.protocol.packets import SetBlobStore, SetDeletion, Sweep
from neo.protocol.types import BlobSettings, Swept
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

    def __init__(self, round: int = DELETING, step: int = -1, **options: Any) -> None:
        sim = self.sim = Simulation(**options).start()
        self.store = Store(sim.world, Random(1))
        super().__init__(sim, '', self.store)
        self.bucket, self.operator = SimulatedClient(self.store), Neoctl(sim)
        self.breakpoint, self._round, self._last_round = Breakpoint(step), round, round
        self.jobs: list[Sweep] = []
        self.reports: list[str] = []
        self.before: dict[str, Callable[[], Any]] = {}      # called once, before this step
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
            calls.reach = client.reach = partial(self._reach, breakpoint, wait)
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

    def _reach(self, breakpoint: Breakpoint, wait: Wait, step: str) -> None:
        breakpoint.reach(wait, step)
        if step in self.before:
            self.before.pop(step)()

    def run(self, more_rounds: int = 0) -> None:
        """Continue until the breakpoint, or until the worker has finished or was killed."""
        self.breakpoint.holds = False
        self._last_round += more_rounds
        assert self.sim.run_for(60, lambda: self.breakpoint.holds or self._ended > self._last_round)

    def sweep(self) -> Swept:
        """Return the result of the next round that the primary does not stop."""
        self.sim.run_for(.01)
        known = len(self.results)
        self.run()
        while len(self.results) == known:
            self.run(more_rounds=1)
        return self.results[-1]

    def do(self, thread: Thread) -> None:
        outcome = self.sim.do('C1', thread)
        self.sim.wait(outcome)
        assert outcome.error is None, outcome.error

    @property
    def settings(self) -> BlobSettings:
        return self.sim.primary().tables.in_force.policies.blobs

    def keys(self, start: str) -> list[str]:
        return [listed.key for listed in self.bucket.list(start)]

    def has(self, reference: Reference) -> bool:
        return reference.key in self.store.objects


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
