"""The runs of the worker of `collect-every`, on real databases.  The tests play the primary."""
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from itertools import count
from typing import Any

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from zc.zlibstorage import ZlibStorage
from ZODB.blob import Blob
from ZODB.POSException import POSKeyError
from ZODB.serialize import referencesf
from ZODB.utils import u64, z64

from neo.client.exception import BrokenData
from neo.client.packing import candidates
from neo.client.packing.deletions import Change, deletion
from neo.jobs.collect_every.candidate_lists import Exchange
from neo.jobs.collect_every.job import Job
from neo.protocol.packets import Collect, FetchCandidates, KeepCandidates
from neo.protocol.types import Collected, Outcome

from ..advice import advised
from ..daemons import Cluster, wait_for
from ..process.copies import stop, wait_complete
from .test_unreadable_records import spoil


class Scrambling(ZlibStorage):      # type: ignore[misc]
    """A wrapper that the worker does not know."""

    def __init__(self, base: Any) -> None:
        super().__init__(base)
        self._transform = lambda data: b'.s' + data[::-1]
        self._untransform = lambda data: data[:1:-1] if data[:2] == b'.s' else data


class Site:

    def __init__(self, cluster: Any) -> None:
        self.cluster, self.worker = cluster, cluster.client()
        self.candidates, self._keys = 0, count(1)
        self.db: Any = None

    def open(self, wrapper: Any = lambda storage: storage) -> 'Site':
        self.db = ZODB.DB(wrapper(self.cluster.client()))
        return self

    @contextmanager
    def root(self) -> Iterator[Any]:
        with self.db.transaction() as connection:
            yield connection.root()

    def garbage(self, **children: Any) -> Any:
        """Commit an object, unlink it, and return its oid."""
        with self.root() as root:
            made = root['made'] = PersistentMapping(children, text='compressible ' * 50)
        with self.root() as root:
            del root['made']
        return made._p_oid

    def expire(self) -> None:
        """Remove all old revisions, and no chunks, as `keep-history 0` does."""
        self.worker.sync()
        self.worker._access.run(lambda core: core.order_pack(core.last_tid))

    def run(self, ripe: bool = True, objects: bool = True,
            report: Callable[[str, int], None] = lambda text, records: None) -> Collected:
        job = Collect(next(self._keys), objects, False, self.candidates, ripe)
        result = Job(self.worker.internals, job, report).carry_out()
        if objects and result.outcome == Outcome.DONE:
            self.candidates = result.candidates
        return result

    def counts(self, ripe: bool = True) -> tuple[int, int]:
        """Return how many objects a run on a history-free database removes, and spares."""
        self.expire()
        result = self.run(ripe)
        assert result.outcome == Outcome.DONE, result
        return result.objects, result.spared

    def interrupt(self, *oids: bytes) -> None:
        """Leave these objects deleted, as a pack does that is killed after one transaction."""
        self.worker.sync()
        records = [deletion(u64(oid), u64(self.worker.load(oid)[1])) for oid in oids]
        Change(self.worker._access, self.worker._access.core.past, records).end()

    def corrupt(self, oid: bytes) -> None:
        """Damage all copies of an object."""
        stop(self.cluster)
        for path in self.cluster.databases:
            with closing(sqlite3.connect(path)) as database, database:
                database.execute("UPDATE obj SET data = x'00' WHERE oid = ? AND data IS NOT NULL",
                                 [u64(oid)])
        self.cluster.start()
        wait_complete(self.cluster)
        self.worker = self.cluster.client()

    def has(self, oid: bytes) -> bool:
        self.worker.sync()
        try:
            return bool(self.worker.load(oid))
        except POSKeyError:
            return False


@pytest.fixture
def site() -> Iterator[Site]:
    with Cluster(storages=2, replicas=1, partitions=3) as cluster:
        site = Site(cluster)
        yield site
        if site.db is not None:
            site.db.close()


@pytest.fixture
def single() -> Iterator[Site]:
    with Cluster(admin=True, mysql=()) as cluster, closing((site := Site(cluster).open()).db):
        yield site


def test_only_ripe_candidates_go_also_behind_zlibstorage(site: Site) -> None:
    site.open(ZlibStorage)
    with site.root() as root:
        root['kept'] = PersistentMapping(child=PersistentMapping(), text='compressible ' * 50)
    old = site.garbage(child=PersistentMapping())
    assert site.worker.load(old)[0].startswith(b'.z')
    assert site.counts() == (0, 2)
    young = site.garbage()
    assert site.counts(ripe=False) == (0, 3)
    site.cluster.storages[0].kill()             # the other one has the list too
    assert site.counts() == (2, 1)
    assert site.has(young) and not site.has(old)
    assert site.counts() == (1, 0) and not site.candidates
    assert len(site.worker) == 3


def test_candidates_that_were_used_since_are_spared(site: Site) -> None:
    site.open()
    written, referred, linked, unused = [
        site.garbage(child=PersistentMapping()) for _ in range(4)]
    assert site.counts() == (0, 8)
    with site.root() as root:
        root._p_jar[written]['text'] = 'changed'
        root['linked'] = root._p_jar[linked]
        root['young'] = PersistentMapping(child=root._p_jar[referred])
    with site.root() as root:
        del root['young']
    assert site.counts(ripe=False) == (0, 7)
    with site.root() as root:
        del root['linked']
    assert site.counts() == (2, 7)
    assert list(map(site.has, (written, referred, linked, unused))) == [True, True, True, False]
    assert site.counts() == (7, 0)


def test_the_kept_history_stays_complete(site: Site) -> None:
    site.open()
    site.garbage()
    with site.root() as root:
        root['folder'] = PersistentMapping(file=Blob(b'contents'))
    site.expire()
    packed = site.worker._history.table().packed
    with site.root() as root:
        del root['folder']
    assert [site.run().objects for _ in range(3)] == [0, 1, 0]
    assert site.worker._history.table().packed == packed
    site.db.undo(site.db.undoLog(0, 1)[0]['id'])
    transaction.commit()
    with site.root() as root, root['folder']['file'].open() as file:
        assert file.read() == b'contents'


def test_a_lost_list_only_delays(site: Site) -> None:
    site.open().garbage()
    assert site.counts() == (0, 1)
    site.candidates += 100
    assert [site.counts(), site.counts()] == [(0, 1), (1, 0)]


def test_a_list_does_not_outlast_a_truncation() -> None:
    with Cluster(admin=True) as cluster:
        site = Site(cluster).open()
        with closing(site.db):
            site.garbage()
            assert site.counts() == (0, 1)
            last = u64(site.worker.lastTransaction())
            site.garbage()
        past = site.worker._access.core.past
        assert cluster.ctl('truncate', '-y', hex(last))[1] == 0
        wait_for(lambda: site.worker._access.core.past != past, 'the worker reconnects')
        assert [site.counts(), site.counts()] == [(0, 1), (1, 0)]


def test_chunks_go_with_their_revision_and_objects_stay(site: Site) -> None:
    site.open(Scrambling)
    with site.root() as root:
        root['file'] = Blob(bytes(600_000))
    unlinked = site.garbage(file=Blob(b'unlinked'))
    site.expire()
    with site.root() as root, root['file'].open('w') as file:
        file.write(b'new')
    assert site.run(objects=False).chunks == 0
    site.expire()
    result = site.run(objects=False)
    assert (result.chunks, result.has_chunks) == (3, True) and site.has(unlinked)


def test_a_spared_blob_keeps_its_chunks(site: Site) -> None:
    site.open().garbage(file=Blob(bytes(600_000)))
    site.expire()
    assert [(it.objects, it.chunks) for it in (site.run(), site.run())] == [(0, 0), (2, 3)]


@pytest.mark.parametrize('everywhere', [True, False])
def test_an_unknown_wrapper_stops_the_run_before_it_removes_anything(
        site: Site, everywhere: bool) -> None:
    site.open().garbage()
    with site.root() as root:
        root['folder'] = PersistentMapping()
    assert site.counts() == (0, 1)
    site.db.close()
    with site.open(Scrambling).root() as root:
        (root if everywhere else root['folder'])['hidden'] = PersistentMapping()
    site.expire()
    result = site.run()
    assert result.outcome == Outcome.IMPOSSIBLE
    assert 'only the application can read references' in result.message
    assert len(site.worker) == 4


def test_behind_an_unknown_wrapper_the_application_collects() -> None:
    with Cluster(admin=True) as cluster, closing((site := Site(cluster).open(Scrambling)).db):
        garbage = site.garbage()
        site.expire()
        command = advised(site.run().message, 'instead, and run `neoctl set collect-every never`')
        site.db.pack()
        cluster.wait_running()
        assert cluster.ctl('set', 'collect-every', '1d')[1] == cluster.ctl(*command)[1] == 0
        assert cluster.describe().table.policies.collect_every is None
        assert site.has(z64) and not site.has(garbage)


def test_an_unreadable_record_stops_runs_only_until_it_is_unlinked(site: Site) -> None:
    site.open().garbage()
    assert site.counts() == (0, 1)
    with site.root() as root:
        folder = root['folder'] = PersistentMapping(bad=(bad := PersistentMapping()))
    spoil(site.db.storage, bad._p_oid)
    site.expire()
    assert site.run().message.startswith('object %#x cannot be read, and object %#x refers to it'
                                         % (u64(bad._p_oid), u64(folder._p_oid)))
    with site.root() as root:
        del root['folder']
    # It might refer to the ripe candidate, which therefore waits for it.
    assert [site.counts(), site.counts()] == [(0, 3), (3, 0)]


def test_an_unreadable_candidate_that_is_spared_again_keeps_its_children(site: Site) -> None:
    bad = site.open().garbage(child=(child := PersistentMapping()))
    with site.db.transaction() as connection:
        held = connection.get(bad)
        spoil(site.db.storage, bad)
        connection.transaction_manager.begin()
        assert site.counts() == (0, 2)
        connection.add(PersistentMapping(held=held))
    assert site.counts() == (0, 3) and site.has(child._p_oid)
    assert site.counts() == (3, 0)


@pytest.mark.parametrize('is_interrupted', [False, True])
def test_a_spared_unreadable_object_is_linked_during_the_run(
        single: Site, is_interrupted: bool) -> None:
    bad = single.garbage(child=(child := PersistentMapping()))
    with single.root() as root:
        held = root._p_jar[bad]
    spoil(single.db.storage, bad)
    if is_interrupted:
        single.interrupt(child._p_oid)
    else:                               # the list had room only for the child
        assert single.counts() == (0, 2)
        run = single.worker.internals.run
        listed = run(Exchange, FetchCandidates(single.candidates))
        oids, _ = candidates.encode([u64(child._p_oid)])
        run(Exchange, KeepCandidates(listed._replace(oids=oids)))

    def link(text: str, records: int) -> None:
        if 'are unreferenced' in text:
            with single.root() as root:
                root['back'] = held
    single.expire()
    single.run(report=link)
    assert single.has(child._p_oid)
    assert 'object 0x0 refers to it' in single.run().message


def test_a_run_for_chunks_names_the_corrupt_blob_that_keeps_them(single: Site) -> None:
    single.garbage(file=(blob := Blob(b'contents')))
    single.corrupt(blob._p_oid)
    single.expire()
    result = single.run(objects=False)
    assert result.outcome == Outcome.FAILED
    assert 'blob chunks are kept: object %#x' % u64(blob._p_oid) in result.message
    assert [single.counts(), single.counts()] == [(0, 2), (2, 0)]
    assert single.run(objects=False).outcome == Outcome.DONE


def test_a_deleted_corrupt_object_does_not_block_the_worker(single: Site) -> None:
    corrupt, bad = single.garbage(), single.garbage()
    assert single.counts() == (0, 2)
    single.interrupt(corrupt)
    spoil(single.db.storage, bad)
    single.corrupt(corrupt)
    completed = single.worker._history.table().last_pack.collected
    assert single.counts() == (0, 1)
    assert single.worker._history.table().last_pack.collected == completed     # it can be repaired
    assert single.counts() == (1, 0)
    assert single.worker._history.table().last_pack.collected > completed


def test_the_children_of_a_linked_object_that_cannot_come_back_do(single: Site) -> None:
    with single.root() as root:
        root['folder'] = folder = PersistentMapping(child=(child := PersistentMapping()))
    single.interrupt(folder._p_oid, child._p_oid)
    single.corrupt(folder._p_oid)
    with pytest.raises(BrokenData) as stopped:
        single.worker.pack(time.time() + 1, referencesf)
    assert single.has(child._p_oid) and 'Object 0x0 refers to it' in str(stopped.value)


@pytest.mark.parametrize('moment', ['expired', 'recent', 'during'])
def test_a_run_names_the_unreadable_garbage_that_keeps_all(single: Site, moment: str) -> None:
    bad, other = single.garbage(), single.garbage()
    with single.root() as root:
        root['file'] = Blob(b'old')
    assert single.counts() == (0, 2)
    with single.root() as root, root['file'].open('w') as file:
        file.write(b'new')

    def write(now: str) -> None:
        if now == moment:
            spoil(single.db.storage, bad)
    write('expired')
    single.expire()
    write('recent')
    result = single.run(report=lambda text, _: write('during' if 'are unref' in text else ''))
    assert (result.outcome, result.objects, result.chunks) == (Outcome.DONE, 0, 1)
    assert result.message.startswith('all objects are kept: object %#x' % u64(bad))
    assert single.has(other)
    assert single.counts()[0] + single.counts()[0] == 2 and not single.run().message


def test_nothing_is_collected_without_a_root(site: Site) -> None:
    site.open().garbage()
    assert site.counts() == (0, 1)
    storage, deleting = site.db.storage, transaction.TransactionManager().get()
    storage.tpc_begin(deleting)
    storage.deleteObject(z64, storage.load(z64)[1], deleting)
    storage.tpc_vote(deleting)
    storage.tpc_finish(deleting)
    site.expire()
    result = site.run()
    assert result.outcome == Outcome.IMPOSSIBLE and 'no root object' in result.message


def test_a_pack_of_the_application_does_not_wait_for_the_day(site: Site) -> None:
    oid = site.open().garbage()
    assert site.counts() == (0, 1)
    site.db.pack(time.time() + 1)
    assert not site.has(oid) and site.counts() == (0, 0)
