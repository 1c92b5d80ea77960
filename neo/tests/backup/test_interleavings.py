"""Backups, expiries and readers that use one bucket at once, request by request.

The older of two full backups has expired.  The next backup reuses a blob that only that one has.

`make test-long` tries twice as many requests."""
import io
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from hashlib import sha256
from itertools import count
from random import Random
from traceback import format_stack

import pytest

from neo.backup.backup import Backup
from neo.backup.medium import leases
from neo.backup.medium.bucket import BucketMedium
from neo.backup.medium.coordination import LeaseLost
from neo.backup.retention.clock import ClockGuard
from neo.backup.retention.expiry import expire, state_of_backup
from neo.backup.source.source import BackupClient
from neo.backup.store.directory import Directory
from neo.bucket.prefix import BucketClient
from neo.cli.progress import Progress

from ..bucket_faults import Exchange, FaultyStore, error
from ..buckets import new_prefix
from ..daemons import DEADLINE, Cluster
from .handmade import entries_of
from .sites import STRIDE, Site

pytestmark = pytest.mark.sampled

KEEP = 1e-6                     # seconds
ALL = 10 ** 6                   # requests
JOBS = 'backup', 'expiry', 'reader'
Filter = Callable[[Exchange], bool]


def is_any(request: Exchange) -> bool:
    return True


def is_about_leases(request: Exchange) -> bool:
    return b'leases' in request.path.encode() + request.body


def is_change(request: Exchange) -> bool:
    return request.method not in ('GET', 'HEAD') and not is_about_leases(request)


def matters_to_readers(request: Exchange) -> bool:
    return is_change(request) or is_about_leases(request)


class Actor:
    """Runs a job in a thread.  A proxy holds each request back until `advance` allows it."""

    def __init__(self, world: 'World') -> None:
        self._world, self._changed = world, threading.Condition()
        self._proxy = world.stack.enter_context(FaultyStore(world.bucket.endpoint))
        self._proxy.inject(self._gate)
        self.count = self._proxy.count
        self._allowed = self._polls = 0
        self.held: list[Exchange] = []
        self.done = Future[None]()
        self.restart()

    def restart(self, term: int = 3000) -> None:
        self.is_killed = False
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(leases, 'TERM', term)
            self._medium = BucketMedium(self._world.bucket._replace(endpoint=self._proxy.endpoint))

    def start(self, job: str) -> None:
        self._allowed = self._polls = 0
        self.done = self._world.pool.submit(getattr(self, job))
        self.done.add_done_callback(self._wake)

    def _wake(self, _: object) -> None:
        with self._changed:
            self._changed.notify_all()

    def _gate(self, exchange: Exchange) -> None:
        with self._changed:
            self.held.append(exchange)
            self._changed.notify_all()
            self._changed.wait_for(lambda: self._allowed)
            self._allowed -= 1
            self.held.remove(exchange)
            self._changed.notify_all()
            is_poll = exchange.method == 'GET' and 'leases' in exchange.path
            self._polls = self._polls + 1 if is_poll else 0
        if self.is_killed:              # for the store, there is no difference
            error(400, 'Killed')(exchange)

    def allow(self, requests: int) -> None:
        with self._changed:
            self._allowed = requests
            self._changed.notify_all()

    def advance(self, requests: int) -> bool:
        """Return whether the job has more to do after so many requests."""
        with self._changed:
            self.allow(requests)
            assert self._changed.wait_for(
                lambda: self.done.done() or self.held and not self._allowed, DEADLINE), stacks()
        return not self.done.done()

    def advance_to(self, number: int, is_counted: Filter) -> bool:
        """Stop before that one of the counted requests.  Return False if the job ends first."""
        has_more = self.advance(0)
        while has_more:
            number -= is_counted(self.held[0])
            if number < 0:
                return True
            has_more = self.advance(1)
        return False

    def advance_until_waiting(self) -> None:
        while self.advance(1) and not self.is_waiting:
            pass

    @property
    def is_waiting(self) -> bool:
        return self._polls > 2

    def backup(self) -> None:
        def connect() -> BackupClient:
            storage = self._world.site.cluster.client(read_only=True, cache_size=0)
            return BackupClient('test', storage)
        with Directory(self._medium).writing() as directory, closing(Backup(
                directory, connect, Progress(io.StringIO()), self._world.warnings.append, bool,
                inform=print)) as backup:
            backup.run()
        self._world.has_backed_up = True

    def expiry(self) -> None:
        def between_steps() -> bool:
            if any(actor.is_waiting for actor in self._world.actors):
                self._medium.coordination.confirm()     # a renewal, which notices who is waiting
            return False
        with Directory(self._medium).expiring() as directory:
            expire(directory, state_of_backup(directory, KEEP), KEEP,
                   ClockGuard(directory, KEEP, True), print, between_steps)

    def reader(self) -> None:
        with Directory(self._medium).reading() as directory:
            read_all(directory)


def stacks() -> str:
    return '\n'.join(''.join(format_stack(frame)) for frame in sys._current_frames().values())


def read_all(directory: Directory) -> None:
    assert not directory.damaged
    for branch in directory.branches:
        assert not branch.problem
        list(entries_of(directory, branch.chain, branch.last))


class World:

    def __init__(self, site: Site, stack: ExitStack) -> None:
        self.site, self.stack, self.bucket = site, stack, new_prefix()
        site.commit({0: b'root 1 2'}, {1: b'reused', 2: b'unused'})
        site.back_up()
        site.commit({}, {1: b'current', 2: b'current'})
        site.pack()
        site.back_up('--full')
        site.commit({0: b'packed 1 2'})
        site.pack()
        site.back_up()
        site.commit({0: b'later 1 2'})
        site.back_up()
        self.last = site.commit({}, {1: b'reused'})
        self.client, self._observer = BucketClient(self.bucket), BucketMedium(self.bucket)
        self.pool = stack.enter_context(ThreadPoolExecutor(8))
        self.actors = [Actor(self) for _ in range(4)]
        self._running: list[Actor] = []
        self.warnings: list[str] = []
        self.has_backed_up = False

    def start(self, *jobs: str) -> list[Actor]:
        """Begin with a copy of the directory."""
        files = {str(path.relative_to(self.site.folder)): path.read_bytes()
                 for path in self.site.folder.rglob('*') if path.is_file()}
        sizes = {listed.key: listed.size for listed in self.client.list()}
        self.client.delete(sizes.keys() - files.keys())
        for name, data in files.items():
            if sizes.get(name) != len(data):
                self.client.put(name, data)
        self.has_backed_up, self._running = False, self.actors[:len(jobs)]
        self.warnings.clear()
        for actor, job in zip(self.actors, jobs):
            actor.start(job)
        return self._running

    def finish(self, victim: Actor | None = None) -> None:
        for actor in self._running:
            actor.allow(ALL)
        for actor in self._running:
            assert wait([actor.done], DEADLINE).done, stacks()
            failure = actor.done.exception()
            if actor is not victim and 'another neobackup' not in str(failure):
                actor.done.result()
        assert victim or not self.warnings
        directory = Directory(self._observer)
        directory.refresh()
        read_all(directory)
        assert directory.branches[-1].number == 2
        assert directory.branches[-1].last == self.last or not self.has_backed_up

    def kill_all(self) -> None:
        for actor in self._running:
            if not actor.done.done():
                actor.is_killed = True
                actor.advance(ALL)

    def has_expired(self) -> bool:
        directory = Directory(self._observer)
        directory.refresh()
        is_rewritten = any(name.rewrite for name in directory.intact)
        return is_rewritten and set(directory.contents.names()) == {
            sha256(data).hexdigest() for data in (b'current', b'reused')}


@pytest.fixture(scope='module')
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with Cluster(admin=True) as cluster, ExitStack() as stack:
        cluster.wait_running()
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(leases, 'POLL', .1)
        patch.setattr(leases, 'TURN', 0)
        patch.setattr('neo.backup.medium.bucket.TIMEOUT', 600)
        yield World(Site(cluster, tmp_path_factory.mktemp('interleavings')), stack)


@pytest.fixture
def world(shared: World) -> Iterator[World]:
    for actor in shared.actors:
        actor.restart()
    yield shared
    shared.kill_all()


def test_a_backup_reuses_a_blob_that_the_sweep_has_found_unused(world: World) -> None:
    expiry, backup = world.start('expiry', 'backup')
    reused = sha256(b'reused').hexdigest()
    changes = backup.count('PUT', reused), backup.count('DELETE', '/blobs/')
    removals, listings = expiry.count('DELETE', '.neobackup'), 0
    while listings < 2:                 # the sweep's first one only shows that there are blobs
        assert expiry.advance(1)
        if expiry.count('DELETE', '.neobackup') > removals:
            listings += 'blobs%2F&' in expiry.held[0].path and 'delim' not in expiry.held[0].path
    backup.advance_until_waiting()
    world.finish()
    assert world.has_expired()
    assert changes == (backup.count('PUT', reused), backup.count('DELETE', '/blobs/'))


@pytest.mark.release
@pytest.mark.timeout(1200)
@pytest.mark.parametrize('first, second, is_counted, start, stride', [
    ('reader', 'expiry', is_any, 0, 1),
    ('reader', 'backup', is_any, 0, 3),
    ('backup', 'reader', matters_to_readers, 0, 1),
    ('expiry', 'reader', matters_to_readers, 0, 1),
    # An expiry gives a backup its turn after any step, even one that only reads.
    ('expiry', 'backup', is_any, 0, 3),
    # These wait until the first job has released its lease, whatever it does meanwhile.
    ('backup', 'backup', is_about_leases, 0, 1),
    ('backup', 'expiry', is_about_leases, 0, 1),
    ('expiry', 'expiry', is_about_leases, 1, 5)])
def test_a_job_begins_at_each_request_of_another(
        world: World, first: str, second: str, is_counted: Filter, start: int, stride: int) -> None:
    for requests in count(start, stride * STRIDE):
        print('after', requests, 'requests')
        one, other = world.start(first, second)
        has_more = one.advance_to(requests, is_counted)
        other.advance_until_waiting()
        world.finish()
        if not has_more:
            break


@pytest.mark.release
@pytest.mark.parametrize('seed', [0, 1, 9, 11][::STRIDE])
def test_random_schedules(world: World, seed: int) -> None:
    random = Random(seed)
    actors = world.start(*JOBS, random.choice(JOBS))
    while running := [actor for actor in actors if not actor.done.done()]:
        actor = random.choice(running)
        actor.advance(1 if actor.is_waiting else random.choice([1, 1, 2, 5, 20]))
    world.finish()


@pytest.mark.release
@pytest.mark.parametrize('job', ['backup', 'expiry'])
def test_a_job_is_killed_before_each_change(world: World, job: str) -> None:
    for change in count(0, STRIDE):
        victim, = world.start(job)
        if not victim.advance_to(change, is_change):
            break
        world.kill_all()
        world.finish(victim)
        # That is what the end of the term amounts to; the next test waits for it.
        world.client.delete([listed.key for listed in world.client.list(leases.FOLDER)])
        world.warnings.clear()
        victim.restart()
        for following in 'backup', 'expiry':
            victim.start(following)
            world.finish()
        assert world.has_expired()


@pytest.mark.release
@pytest.mark.parametrize('first, second', [('expiry', 'backup'), ('backup', 'expiry')])
def test_a_job_is_suspended_beyond_its_lease_at_each_change(
        world: World, first: str, second: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leases, 'POLL', .5)
    for change in count(STRIDE - 1, STRIDE):     # first those that the previous test omits
        world.actors[0].restart(term=4)
        sleeper, other = world.start(first, second)
        has_more = sleeper.advance_to(change, is_change)
        other.advance(ALL)
        world.finish(sleeper)
        assert isinstance(sleeper.done.exception(), LeaseLost | None)
        if not has_more:
            break
