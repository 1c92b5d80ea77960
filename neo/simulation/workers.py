"""The threads of all clients: each does one transaction after another, of any workload."""
from random import Random

from ..client.exception import NEOStorageError, NoObject, NoRevision
from .application import GaveUp, Work, record_of
from .retries import Overtakers, WatchedRetry
from .workloads import WORKLOADS

LONGEST = 5.0                   # seconds between two transactions of a thread


class Workers:
    """`give` is called with each application as its process starts."""

    def __init__(self, sim, calm, rnd):
        self.sim = sim
        self.calm = calm
        self.rnd = rnd
        self.threads = rnd.randint(1, 3)        # per client
        self.think = rnd.choice([.01, .1, .3])  # seconds between transactions, on average
        self.clumsy = rnd.choice([1, 1, .95])   # patience of transactions
        self.workloads = [kind(Random(rnd.random())) for kind in rnd.sample(
            WORKLOADS, rnd.randint(1, len(WORKLOADS)))]
        self.waiting_for_setup = list(self.workloads)
        self.ready_tid = 0
        self.stopping = False
        self.hang = rnd.random() < .3           # does one more thread of each client …
        self.hang_voted = False                 # … when it has written something, and voted?
        self.lasting = []                       # workloads for which each client has one more
        self.retries = 0                        # of a transaction after ConflictErrors, at most
        self.overtaking = 0.0                   # chance that a transaction's vote ends leases
        self._overtakers = Overtakers(sim.world)
        self.saved_caches = None                # SavedCaches, if there are any

    def add(self, workload):
        """One more."""
        self.workloads.append(workload)
        self.waiting_for_setup.append(workload)

    def add_lasting(self, workload):
        """One whose transactions take long."""
        self.lasting.append(workload)
        self.waiting_for_setup.append(workload)

    def give(self, application):
        application.readers.calm = self.calm
        application.spawn(self._setup(application))
        for _ in range(self.threads):
            application.spawn(self._worker(application, Random(self.rnd.random()), self.workloads))
        for workload in self.lasting:
            application.spawn(self._worker(application, workload.rnd, [workload]))
        if self.hang:
            application.spawn(self._hang(application))
        if self.saved_caches is not None:
            application.spawn(self.saved_caches.keep(application))

    def _hang(self, application):
        """The application does nothing with a transaction that it has begun."""
        while self._hangs:
            yield .1
            client = application.client
            try:
                transaction = yield client.begin()
            except NEOStorageError:
                continue                # the primary was lost
            try:
                if self.hang_voted:
                    # Nobody else wants that object.
                    oid = yield client.new_oid()
                    self.sim.history.given(oid, application.label)
                    yield client.store(transaction, record_of(oid, 0, b'', None))
                    yield client.vote(transaction, (' ', b'', b'hangs', b''))
                while transaction.error is None and self._hangs:
                    yield .5
            except NEOStorageError:
                pass
            client.abort(transaction)

    @property
    def _hangs(self):
        return self.hang and not self.stopping

    def _setup(self, application):
        """The first client makes the objects of all workloads; another goes on if it dies."""
        if application.process.name != 'C1':
            return
        while self.waiting_for_setup:
            yield .01
            workload = self.waiting_for_setup[0]
            done = yield from self._attempt(application, self._prepare(workload, application))
            if done:
                self.waiting_for_setup.pop(0)

    def _prepare(self, workload, application):
        yield application.client.when_ready()
        work = Work(application, workload.kind + ' setup')
        yield from workload.setup(work)
        self.ready_tid = yield from work.commit()

    def _worker(self, application, rnd, workloads):
        while not self.stopping:
            yield min(rnd.expovariate(1 / self.think), LONGEST)
            if self.waiting_for_setup or application.client.last_tid < self.ready_tid:
                yield .1            # the objects are not there yet, or not seen by this client
            elif not self.stopping:
                yield from self._attempt(application, self._transact(
                    application, rnd, workloads))

    def _transact(self, application, rnd, workloads):
        if rnd.random() < .1:
            yield from self._synchronize(application)
        workload = rnd.choice(workloads)
        work = Work(application, workload.kind, workload.resolve, self.clumsy)
        work.ends_leases = bool(self.overtaking) and rnd.random() < self.overtaking
        choices = rnd.getstate()

        def repeat(retried):
            same = Random(0)
            same.setstate(choices)
            return self._perform(workload, retried, same)
        try:
            yield from self._perform(workload, work, rnd)
        except GaveUp:
            if work.loss is None:
                raise
            yield from self._retry(work, repeat)

    def _retry(self, work, repeat):
        for _ in range(self.retries):
            if self.stopping:
                break
            retry = WatchedRetry(work.application, work.loss, self.calm, self._overtakers)
            work = yield from retry.run(work, repeat)
            if work.loss is None:
                return
        raise GaveUp

    def _perform(self, workload, work, rnd):
        application = work.application
        if self.calm.began is None and work.attempt.number % 10 == 0:
            work.pause_after_vote = self.think
        if work.pause_after_vote or work.retry is not None:     # others wait for its locks
            work.after_pause = self.calm.excuse_waits
        try:
            yield from self._told(work.attempt, self._timed(work, workload.transact(work, rnd)))
        except (NoObject, NoRevision) as error:
            work.missed('%s: %r' % (application.label, error))      # only what is there is read
            raise GaveUp from None

    def _timed(self, work, generator):
        began = self.sim.world.now
        try:
            yield from generator
        except Exception:
            self.calm.ended(began, work.paused, False)
            raise
        self.calm.ended(began, work.paused, True)

    def _synchronize(self, application):
        asked = self.sim.world.now

        def sync():
            return (yield application.client.sync())
        last_tid = yield from self._told(None, sync())
        self.sim.history.syncs.append((application.label, asked, last_tid))

    def _told(self, attempt, generator):
        began = self.sim.world.now
        try:
            return (yield from generator)
        except (NoObject, NoRevision):
            raise
        except NEOStorageError as error:
            self.calm.failed(attempt, began, error)
            raise

    def _attempt(self, application, generator):
        """Run one transaction; gives whether it was committed."""
        world = self.sim.world
        application.busy += 1
        try:
            yield from generator
            return True
        except GaveUp:
            pass
        except NEOStorageError as error:
            world.trace.note('%s: %r' % (application.label, error))
            yield .05
        finally:
            application.busy -= 1
        return False

    def way(self):
        """Seconds that a message takes on average, until who waits for it goes on."""
        world = self.sim.world
        slow = [application.slow / 2 for application in self.sim.applications.values()]
        return 1.3 * world.network.mean_delay + world.TURN / 2 + sum(slow) / len(slow)
