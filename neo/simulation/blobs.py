"""The two sites with blobs in a bucket: `tools/simulate --blobs`.

Applications store the same few contents again and again, while the real workers delete.
Invariants: no revision at either site refers to a deleted object, and no object is deleted within
the grace period after its last use.  In the end, the bucket has only what is referenced.
"""
from collections.abc import Callable, Generator
from contextlib import closing, suppress
from hashlib import sha256
from random import Random
from typing import Any

from ..bucket.names import BLOBS, CONDEMNED, Reference
from ..bucket.prefix import BucketClient
from ..client.blobs.record import wrap_reference
from ..client.core.client import Client
from ..client.exception import NEOStorageError
from ..cluster.table.sites import SiteRole
from ..jobs.blob_upkeep import references
from ..jobs.bucket_deletion import ownership
from ..jobs.bucket_deletion.worker import Sweeper
from ..protocol.packets import ForgetBucket, SetBlobStore, SetDeletion, Sweep
from ..protocol.types import CHUNKS, NOT_SWEPT, Swept
from .application import Application
from .bucket import BUCKET, SimulatedClient, Store
from .collect_every import KILLED, WorkerMachine
from .collecting import Calls, SimulatedInternals
from .inventory import Thread, record_of
from .run import Result
from .simulation import CLUSTER
from .sites import Site
from .switchovers import role, table_of
from .turns import Wait, in_turns
from .two_sites import TwoSites

CONTENTS = 12
RESUME = SetDeletion(None, False, None)


class SimulatedSweeper(Sweeper):

    def __init__(self, calls: Calls, client: BucketClient, job: Sweep) -> None:
        super().__init__(SimulatedInternals(calls), job, lambda text, count: None)
        self._client, self._process = client, calls.application.process
        self._began = self._process.now()

    def _connect(self, bucket: Any) -> BucketClient:
        return self._client

    def time(self) -> float:
        return float(self._job.time + self._process.now() - self._began)

    def for_each(self, function: Callable[[Any], None], items: list[Any]) -> None:
        for item in items:
            function(item)


class Sweepers(WorkerMachine):
    """The workers of the admin node of one Simulation."""

    def __init__(self, sim: Any, site: str, store: Store) -> None:
        super().__init__(sim, 'W2' + site, 'blob deletion', NOT_SWEPT._replace(failure=KILLED))
        self._store = store
        self.results: list[Swept] = []
        self._admin = sim.world.machines['A1' + site].process
        self._admin.node.sweeper.is_available = True
        self._admin.on_sweeper = lambda job: sim.world.scheduler.after(0, self._replace, job)

    def _replace(self, job: Sweep | None) -> None:
        self._job = None
        self.sim.world.kill(self.name)
        if job is not None:
            self._job = job
            self._start()

    def _work(self, application: Application, job: Sweep) -> Generator[Any, Any]:
        def run(wait: Wait) -> Swept:
            calls = Calls(application, wait)
            calls.ready()
            return SimulatedSweeper(calls, SimulatedClient(self._store, wait), job).carry_out()
        try:
            result = yield from in_turns(run)
        except NEOStorageError as error:
            result = NOT_SWEPT._replace(failure=str(error))
        self.results.append(result)
        counts = self.sim.world.counts
        counts['rounds of deletion' + ' that failed' * bool(result.failure)] += 1
        counts['rounds blocked by a pin'] += bool(result.pin)
        counts['objects deleted'] += result.deleted
        self._report(result)


class BlobSites(TwoSites):
    """Site `a` owns the bucket at first."""

    def __init__(self, seed: int, show: Any = None, grace: int = 1, **options: Any) -> None:
        super().__init__(seed, show, **options)
        self._random = Random('blobs %s' % seed)
        self.grace, self.store = grace, Store(self.a.world, self._random)
        self.sweepers = {site: Sweepers(site.sim, site.name, self.store)
                         for site in (self.a, self.b)}
        self.longest = 2.0              # seconds from an upload to its commit
        self._is_forgotten = False
        self._used: dict[str, float] = {}
        self._threads: list[Thread] = []
        ownership.claim(SimulatedClient(self.store), owner_of(self.a))
        self.a.order(SetBlobStore(BUCKET, 0, False))
        self.a.order(SetDeletion(grace, None, None))
        for site in self.a, self.b:
            site.with_blobs = self._with_blobs
            self._threads.append(self._watch(site))
            site.do(self._threads[-1])

    def close(self) -> None:
        super().close()
        for sweepers in self.sweepers.values():
            sweepers.close()
        for thread in [*self._threads]:
            thread.close()

    def keys(self) -> set[str]:
        return {key for key in self.store.objects if key.startswith(BLOBS) and CONDEMNED not in key}

    def upload(self, client: Client, transaction: Any, content: bytes) -> Thread:
        """Return the stored bytes of a blob record."""
        def store(wait: Wait) -> Reference:
            bucket = SimulatedClient(self.store, wait)
            return bucket.store(sha256(content).digest(), len(content), generation,
                                lambda reference: bucket.put(reference.key, content))
        transaction.keep_routing(client)
        generation = transaction.table.policies.blobs.generation
        self._threads.append(thread := in_turns(store))
        reference = yield from thread
        self._threads.remove(thread)
        return wrap_reference(record_of(1, 0, b'pickle'), len(content), reference).data

    def _with_blobs(self, site: Site, transaction: Any, changes: dict[int, Any]) -> Thread:
        rnd = self._random
        if not site.client.table.follows and site.client.table.policies.blobs.current:
            for oid in [oid for oid, data in changes.items() if data and oid < CHUNKS]:
                changes[oid] = yield from self.upload(site.client, transaction,
                                                      b'%d' % rnd.randrange(CONTENTS))
            yield self.longest * rnd.random() * (rnd.random() < .1)
            if rnd.random() < .2:
                raise NEOStorageError('the application aborts')

    # -- the oracle -------------------------------------------------------------------------------
    def referenced(self, site: Site) -> Thread:
        def scan(wait: Wait) -> set[str]:
            calls = Calls(site.application, wait)
            calls.ready()
            return {blob.reference.key for blob in references.scan(SimulatedInternals(calls))}
        return in_turns(scan)

    def _watch(self, site: Site) -> Thread:
        while True:
            yield 2 * self._random.random()
            began = site.world.now
            with suppress(NEOStorageError):
                for key in (yield from self.referenced(site)):
                    site.world.counts['references checked'] += 1
                    deleted = self.store.deleted.get(key, 0)
                    if key not in self.store.objects and deleted < began:
                        site.world.violation('site %s refers to the deleted %s' % (site.name, key))
                    elif not site.client.table.read_only:
                        self._used[key] = began
            for key, time in self.store.deleted.items():
                if time - self._used.get(key, -self.grace) < self.grace and key.startswith(BLOBS):
                    site.world.violation('%s was deleted within its grace period' % key)

    # -- a whole run ------------------------------------------------------------------------------
    def _pack(self) -> None:
        self.store.failures = self._random.choice([0, .02, .1])
        self.store.skew = self._random.choice([0, 0, 0, 1000, -1000])
        if self.serving.sim.primary():
            if self._is_forgotten:
                self.serving.ask(ForgetBucket(BUCKET, True, False))
                self._is_forgotten = self.serving.ask(SetBlobStore(BUCKET, 0, False))[0] is None
            self.serving.ask(RESUME)
        super()._pack()
        self.run_for(4 * self._random.random())
        if self._random.random() < .25 and self.serving.sim.primary():
            self._forget()

    def _forget(self) -> None:
        """Forget the bucket by mistake, until the next pack."""
        if (table := table_of(self.serving)) and table.policies.blobs.current:
            self._is_forgotten = True
            self.serving.ask(SetBlobStore(None, None, False))
            answer, _ = self.serving.ask(ForgetBucket(BUCKET, False, False))
            self.serving.world.counts['prefixes forgotten'] += answer is not None

    def _kill_node(self) -> None:
        if self._random.random() < .3:
            self.serving.world.kill(self.sweepers[self.serving].name)
        else:
            super()._kill_node()

    def judge(self) -> list[str]:
        violations = super().judge()
        if violations:
            return violations
        site = self.serving
        self.store.failures = self.store.skew = 0
        # A site may have been promoted by hand, even before it knew of the bucket.
        if role(site) is SiteRole.TRIAL or not table_of(site).policies.blobs.buckets:
            ownership.take_over(SimulatedClient(self.store), owner_of(site))
        site.order(SetDeletion(self.grace, None, None))
        site.order(SetBlobStore(BUCKET, 0, False))      # also if it is forgotten
        self.accept_data()
        site.order(RESUME)
        for _ in range(30):
            self.run_for(3)
            self._threads.append(self.referenced(site))
            outcome = site.do(self._threads[-1])
            site.sim.wait(outcome)
            if outcome.result == self.keys():
                return [*self.a.world.violations, *self.b.world.violations]
        return ['the bucket does not match the revisions: %s; %s' % (
            sorted(self.keys() ^ outcome.result), site.sim.primary().serving.deletion.status())]


def owner_of(site: Site) -> ownership.Owner:
    return ownership.Owner(BUCKET.id, CLUSTER, site.sim.primary().cluster.id,
                           table_of(site).site.epoch)


def run_blobs(seed: int, show: Any = None) -> Result:
    sites = BlobSites(seed, show, pruning=Random('pruning %s' % seed).choice([None, 0, 3600]))
    with closing(sites), closing(sites.a.sim), closing(sites.b.sim):
        violations = sites.run()
    return sites.result(violations)
