"""Packs: what goes, what stays, and what others do meanwhile."""
import os
import re
import sqlite3
import tempfile
import time
from contextlib import closing, suppress
from itertools import count

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from persistent.wref import WeakRef
from ZODB.blob import Blob
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import POSKeyError
from ZODB.serialize import referencesf
from ZODB.utils import p64, u64

from neo.client.exception import NEOStorageError
from neo.client.packing import collector
from neo.client.packing.collector import Collector
from neo.client.packing.deletions import Change, deletion, return_of
from neo.client.packing.pack import Packer
from neo.protocol.types import Encoding

from ..advice import advised
from ..alarms import before_line
from ..daemons import Cluster, after_last_commit
from ..full_disk import SmallDisk
from .test_interrupts import lose


class Application:
    """One connection to the database of a cluster."""

    def __init__(self, cluster, **options):
        self.storage = cluster.client(**options)
        self.db = ZODB.DB(self.storage)
        self.manager = transaction.TransactionManager()
        self.connection = self.db.open(self.manager)
        self.root = self.connection.root()

    def add(self, name, count=1, parent=None):
        """A list of objects, the first of which is in the root: each has the next one."""
        made = [PersistentMapping(name=name, number=number) for number in range(count)]
        for one, other in zip(made, made[1:]):
            one['next'] = other
        (self.root if parent is None else parent)[name] = made[0]
        self.manager.commit()
        return [one._p_oid for one in made]

    def remove(self, name):
        del self.root[name]
        self.manager.commit()

    def pack(self, **options):
        return self.storage.pack(time.time() + 1, referencesf, **options)

    def has(self, oid):
        try:
            self.storage.load(oid)
            return True
        except POSKeyError:
            return False

    def count(self, oids):
        return sum(map(self.has, oids))


@pytest.fixture(params=[(2, 1), (3, 0)], ids='%d storages, %d replicas'.__mod__)
def cluster(request):
    with Cluster(*request.param) as cluster:
        yield cluster


@pytest.fixture
def application():
    with Cluster() as cluster:
        yield Application(cluster)


@pytest.fixture
def small_batches(monkeypatch):
    """Deleting 25 objects takes two transactions."""
    monkeypatch.setattr(Collector, 'deleted_at_once', 20)


def test_what_nothing_refers_to_goes(cluster):
    application = Application(cluster)
    kept, gone = application.add('kept', 50), application.add('gone', 2500)
    application.remove('gone')
    would_go = application.pack(dry_run=True)
    assert would_go.objects == 2500 and would_go.bytes > 2500 * 20
    assert len(would_go.oids) == 10 and set(would_go.oids) < set(map(u64, gone))
    assert application.count(gone) == 2500
    assert application.pack() == would_go
    assert application.count(gone) == 0 and application.count(kept) == 50
    assert application.pack().objects == 0


@pytest.mark.usefixtures('small_batches')
def test_nobody_is_offered_to_undo_it(application):
    """What others have written since can be undone; what it has deleted is in the history only."""
    application.add('gone', 25)
    application.remove('gone')
    before = application.storage.lastTransaction()
    assert application.pack().objects == 25
    assert application.storage.undoLog() == []
    made = list(application.storage.iterator(p64(u64(before) + 1)))
    assert len(made) > 1 and {txn.status for txn in made} == {'p'}
    application.add('later')
    entry, = application.storage.undoLog()
    application.db.undo(entry['id'], application.manager.get())
    application.manager.commit()
    assert 'later' not in application.root


def test_without_garbage_collection(application):
    gone = application.add('gone', 10)
    application.remove('gone')
    assert application.pack(gc=False) is None
    assert application.count(gone) == 10


def test_old_revisions_go_though_the_metadata_of_a_transaction_are_broken():
    with Cluster() as cluster:
        application = Application(cluster)
        old = application.root._p_serial
        application.add('some')
        cluster.stop()
        with closing(sqlite3.connect(cluster.databases[0])) as connection, connection:
            connection.execute("UPDATE trans SET description = 'other' WHERE tid = ?",
                               (u64(application.storage.lastTransaction()),))
        cluster.start()
        application.pack(gc=False)
        with pytest.raises(POSKeyError):
            application.storage.loadSerial(application.root._p_oid, old)


def test_weak_references_keep_nothing(application):
    gone = application.add('gone')
    application.root['weakly'] = WeakRef(application.root['gone'])
    application.remove('gone')
    assert application.pack().objects == 1 and application.count(gone) == 0


def test_what_is_newer_is_kept_with_all_it_refers_to(application):
    """Of what was removed after the time of the pack, the history is still there."""
    gone = application.add('gone', 10)
    time_of_pack = after_last_commit(application.storage)
    application.remove('gone')
    younger = application.add('younger', 10)
    application.remove('younger')
    assert application.storage.pack(time_of_pack, referencesf).objects == 0
    assert application.count(gone + younger) == 20
    assert application.pack().objects == 20


def test_what_was_deleted_later_can_come_back_with_all_it_refers_to(application):
    """By another collector of garbage, which was wrong."""
    oids, storage = application.add('gone', 10), application.storage
    application.remove('gone')
    time_of_pack, txn = after_last_commit(storage), TransactionMetaData()
    storage.tpc_begin(txn)
    storage.deleteObject(oids[0], storage.getTid(oids[0]), txn)
    storage.tpc_vote(txn)
    storage.tpc_finish(txn)
    assert storage.pack(time_of_pack, referencesf).objects == 0
    application.db.undo(storage.undoLog()[0]['id'], application.manager.get())
    application.manager.commit()
    assert application.count(oids) == 10


# -- references that can't be read --------------------------------------------------------------
def refuse(data):
    raise KeyError('no such key')


@pytest.mark.parametrize('function, reason', [
    (refuse, "KeyError: 'no such key'"), (lambda data: [b'x'], 'not oids'),
    (lambda data: 7, 'TypeError')])
def test_a_function_that_fails(application, function, reason):
    gone = application.add('gone', 10)
    application.remove('gone')
    with pytest.raises(NEOStorageError, match='the references of object 0x0 in .*%s' % reason):
        application.storage.pack(time.time(), function)
    assert application.count(gone) == 10


def test_a_record_that_is_no_pickle(application):
    gone = application.add('gone', 10)
    application.remove('gone')
    oid, metadata = application.storage.new_oid(), TransactionMetaData()
    application.storage.tpc_begin(metadata)
    application.storage.store(oid, None, b'no pickle', '', metadata)
    application.storage.tpc_vote(metadata)
    application.storage.tpc_finish(metadata)
    application.pack()
    assert not application.count([oid, *gone])


def test_no_space_for_references(application, tmp_path, monkeypatch):
    disk, gone = SmallDisk(tmp_path, 20 << 10), application.add('gone', 1000)
    application.remove('gone')
    try:
        with monkeypatch.context() as patch:
            patch.setattr(tempfile, 'tempdir', disk.folder)
            with pytest.raises(NEOStorageError, match='No space left on device.*TMPDIR'):
                application.pack()
        assert application.count(gone) == 1000 and disk.free() == 20 << 10
    finally:
        disk.close()
    application.pack()
    assert not application.count(gone)


def test_one_pack_at_a_time(application):
    def pack_again(data):
        with pytest.raises(NEOStorageError, match='is already being packed'):
            application.pack()
        return referencesf(data)
    application.add('kept')
    assert application.storage.pack(time.time(), pack_again).objects == 0


def test_without_a_root_nothing_goes():
    with Cluster(admin=True) as cluster:
        storage, metadata = cluster.client(), TransactionMetaData()
        storage.pack(time.time(), referencesf)
        storage.tpc_begin(metadata)
        storage.store(p64(7), None, b'', '', metadata)
        storage.tpc_vote(metadata)
        storage.tpc_finish(metadata)
        with pytest.raises(NEOStorageError, match='without a root object') as stop:
            storage.pack(time.time(), lambda data: [])
        cluster.wait_running()
        assert cluster.ctl(*advised(str(stop.value), 'all objects. `neoctl pack --no-gc`'))[1] == 0
        assert cluster.describe().table.last_pack.tid
        assert storage.load(p64(7))[0] == b''


# -- what others do meanwhile -------------------------------------------------------------------
class Steps:
    """A pack that has found what it will delete.  `meanwhile` is called once, in the middle of what
    follows, if anything has been written by then."""

    def __init__(self, storage):
        self.meanwhile = None
        self.collector = Collector(storage._access, storage._history, self.references, str)
        self.collector.find(u64(storage.lastTransaction()))

    def references(self, data):
        meanwhile, self.meanwhile = self.meanwhile, None
        if meanwhile is not None:
            meanwhile()
        return referencesf(data)

    def delete(self):
        try:
            return self.collector.delete()
        finally:
            self.collector.close()


@pytest.mark.essential
@pytest.mark.usefixtures('small_batches')
def test_what_is_referred_to_again_stays_or_comes_back(cluster):
    """Somebody has it still in memory, and puts it elsewhere after the pack has looked."""
    application = Application(cluster)
    names = 'before', 'while', 'never'
    oids = [application.add(*it) for it in zip(names, (30, 40, 25))]
    objects = {name: application.root[name] for name in names}
    for name in names:
        application.remove(name)

    def put_back(name):
        application.root[name] = objects[name]
        application.manager.commit()
    steps = Steps(cluster.client())
    put_back('before')
    steps.meanwhile = lambda: put_back('while')
    assert steps.delete() == 25
    assert list(map(application.count, oids)) == [30, 40, 0]
    one = Application(cluster).root['while']
    for number in range(40):
        assert one['number'] == number
        one = one.get('next')


def test_what_is_referred_to_by_the_last_transaction_comes_back(application):
    gone, objects = application.add('gone', 3), application.root['gone']
    application.remove('gone')
    steps = Steps(application.storage)
    assert steps.collector.delete() == 3 and application.count(gone) == 0
    application.root['again'] = objects
    application.manager.commit()
    steps.collector.bring_back()
    steps.collector.close()
    assert application.count(gone) == 3


def test_what_is_written_again_is_kept(application):
    gone = application.add('gone', 30)
    third = application.root['gone']['next']['next']
    application.remove('gone')
    steps = Steps(application.storage)
    third['more'] = 1                   # it is not there for anybody, and still is written
    application.manager.commit()
    assert steps.delete() == 2
    assert application.count(gone[:2]) == 0 and application.count(gone) == 28


@pytest.mark.parametrize('error', [KeyError, KeyboardInterrupt])
@pytest.mark.usefixtures('small_batches')
def test_a_pack_that_fails_locks_nothing(application, error):
    """… of what it was about to delete."""
    application.add('gone', 45)
    application.remove('gone')
    steps = Steps(application.storage)
    transactions = application.storage._access.core.transactions

    def fail():
        if transactions:
            raise error
        steps.meanwhile = fail          # it has not begun to delete

    def write():
        application.add('while it deletes')
        steps.meanwhile = fail
    application.add('before it deletes')
    steps.meanwhile = write
    with pytest.raises((NEOStorageError, KeyboardInterrupt)):
        steps.delete()
    assert not transactions
    # An unreadable record may refer to what was deleted, which therefore has come back.
    assert application.pack().objects == (45 if error is KeyError else 25)


def test_interrupts(application):
    """At any line of who lets nobody else pack meanwhile."""
    def interrupt():
        raise KeyboardInterrupt
    for number in count(1):
        with before_line(number, Packer.run.__code__.__eq__, interrupt) as struck:
            with suppress(KeyboardInterrupt):
                application.pack(dry_run=True)
        assert application.pack(dry_run=True).objects == 0, struck
        if not struck:
            break


def test_another_thread_is_interrupted_meanwhile(application, monkeypatch):
    """The client that goes on has not met the cluster yet."""
    monkeypatch.setattr(collector, 'SAID', 0)
    monkeypatch.setattr(Collector, 'deleted_at_once', 5)
    gone, storage, said = application.add('gone', 12), application.storage, []
    application.remove('gone')

    def log(level, message):
        if 'objects were deleted' in message and not said:
            said.append(message)
            lose(storage)
    packing = Packer(storage._access, storage._history, log)
    packing.run(time.time() + 1, referencesf, True, False)
    assert said and application.count(gone) == 0


def test_a_process_is_forked_while_another_thread_packs(application):
    """It may pack too, sooner or later."""
    statuses = []

    def fork(data):
        if not statuses:
            child = os.fork()
            if child == 0:
                try:
                    application.pack(dry_run=True)
                    os._exit(0)
                finally:
                    os._exit(1)
            statuses.append(os.waitpid(child, 0)[1])
        return referencesf(data)
    application.storage.pack(time.time(), fork)
    assert statuses == [0]


@pytest.mark.parametrize('between', [
    None, pytest.param('pack', id='a pack without garbage collection'),
    pytest.param('blobs', id='the same where there are blobs')])
def test_a_pack_that_was_cut_off_is_made_up_for(application, between):
    """It had deleted what somebody has referred to meanwhile, and was not there any more to see."""
    if between == 'blobs':
        application.root['blob'] = Blob(b'some')
    gone = application.add('gone', 30)
    objects = application.root['gone']
    application.remove('gone')
    storage = application.storage
    tids = [(u64(oid), u64(storage.getTid(oid))) for oid in gone[:20]]
    Change(storage._access, storage._access.core.past, [deletion(*it) for it in tids]).end()
    assert application.count(gone) == 10
    application.root['again'] = objects
    application.manager.commit()
    if between:
        application.pack(gc=False)
        assert application.count(gone) == 30
    assert application.pack().objects == (0 if between else 10)     # it knew no better then
    assert application.count(gone) == 30


@pytest.mark.parametrize('left', [10, 30], ids='%d are left'.__mod__)
def test_what_is_put_back_during_the_pack_after_one_that_was_cut_off(application, left):
    """Old revisions are gone by then, and garbage is about to be deleted.  A part of it was deleted
    already, and the rest, which comes back, refers to that."""
    gone, said = application.add('gone', 30), []
    objects = application.root['gone']
    application.remove('gone')
    storage = application.storage
    if left < 30:
        tids = [(u64(oid), u64(storage.getTid(oid))) for oid in gone[left:]]
        Change(storage._access, storage._access.core.past, [deletion(*it) for it in tids]).end()

    def log(level, message):
        if 'storages have removed' in message and not said:
            said.append(message)
            application.root['again'] = objects
            application.manager.commit()
    Packer(storage._access, storage._history, log).run(time.time(), referencesf, True, False)
    assert said and application.count(gone) == 30
    application.pack()
    assert application.count(gone) == 30


@pytest.mark.parametrize('victim', ['storage', 'primary'])
@pytest.mark.usefixtures('small_batches')
def test_somebody_dies_in_the_middle(victim):
    with Cluster(2, 1, masters=3, admin=True) as cluster:
        cluster.wait_running()
        application = Application(cluster)
        kept, gone = application.add('kept', 50), application.add('gone', 25)
        application.remove('gone')
        killed = []

        def references(data):
            if len(killed) == 0:
                killed.append(find(cluster, victim))
                killed[0].kill()
            return referencesf(data)
        assert application.storage.pack(time.time(), references).objects == 25
        assert application.count(gone) == 0 and application.count(kept) == 50


@pytest.mark.usefixtures('small_batches')
def test_somebody_dies_while_it_deletes():
    with Cluster(2, 1, masters=3, admin=True) as cluster:
        cluster.wait_running()
        application = Application(cluster)
        kept, gone = application.add('kept', 50), application.add('gone', 25)
        application.remove('gone')
        steps = Steps(application.storage)
        find(cluster, 'primary').kill()
        find(cluster, 'storage').kill()
        assert steps.delete() == 25
        assert application.count(gone) == 0 and application.count(kept) == 50


def find(cluster, victim):
    if victim == 'storage':
        return cluster.storages[0]
    found = cluster.describe()
    name, = [info.name for info in found.nodes if info.id == found.primary]
    return next(daemon for daemon in cluster.master_daemons if daemon.name == name)


# -- for people ---------------------------------------------------------------------------------
@pytest.mark.essential
def test_the_command():
    with Cluster(admin=True) as cluster:
        cluster.wait_running()
        said, status = cluster.ctl('pack')
        assert status == 0 and 'there is no transaction yet' in said
        application = Application(cluster)
        gone = application.add('gone', 20)
        application.remove('gone')
        said, status = cluster.ctl('pack', '--days', '1')
        assert status == 0 and 'packed: 0 unreferenced objects' in said
        said, status = cluster.ctl('pack', '--dry-run')
        assert status == 0
        assert re.search('20 objects are unreferenced, [0-9]+ bytes, such as 0x', said)
        assert 'pack-gc' not in said
        assert application.count(gone) == 20
        assert cluster.ctl('pack', '--no-gc')[1] == 0 and application.count(gone) == 20
        said, status = cluster.ctl('pack')
        assert status == 0 and 'packed: 20 unreferenced objects' in said
        assert 'the bytes exclude the contents of blobs' in said
        assert application.count(gone) == 0
        assert cluster.ctl('pack', '--days', '-1')[1] == 2
        for size in 2 << 20, 0:
            application.root['large'] = os.urandom(size)
            application.manager.commit()
        said, _ = cluster.ctl('pack', '--no-gc')
        if os.environ.get('NEO_TEST_DATABASE') == 'mysql':
            assert 'freed' not in said
        else:
            assert re.search(r'about 2\.. MiB freed per copy: 2\.. MiB for the file system', said)


def test_the_command_says_why_it_fails():
    with Cluster(admin=True) as cluster:
        cluster.wait_running()
        storage, metadata = cluster.client(), TransactionMetaData()
        storage.tpc_begin(metadata)
        storage.store(p64(0), None, b'.zcompressed', '', metadata)
        storage.tpc_vote(metadata)
        storage.tpc_finish(metadata)
        said, status = cluster.ctl('pack')
        assert status == 1 and 'references of object 0x0' in said


# -- the cluster is brought back meanwhile --------------------------------------------------------
def test_what_a_truncation_has_brought_back_is_no_garbage():
    """Somebody has removed it by mistake, and a pack had begun by then."""
    with Cluster(admin=True) as cluster:
        cluster.wait_running()
        application = Application(cluster)
        application.add('other')
        kept = application.add('kept', 20)
        before = u64(application.storage.lastTransaction())
        application.remove('kept')
        steps = Steps(cluster.client())
        said, status = cluster.ctl('truncate', 'tid:%d' % before)
        assert status == 0, said
        application = Application(cluster)
        application.add('later', parent=application.root['other'])
        with pytest.raises(NEOStorageError, match='was reverted'):
            steps.delete()
        assert application.count(kept) == 20


# -- blobs that somebody puts back ----------------------------------------------------------------
def read_blob(cluster, name):
    with Application(cluster).root[name].open() as file:
        return file.read()


def test_a_blob_comes_back_with_its_data():
    with Cluster() as cluster:
        application = Application(cluster)
        application.root['blob'] = blob = Blob(b'some')
        application.manager.commit()
        application.remove('blob')

        def put_back():
            application.root['again'] = blob
            application.manager.commit()
        steps = Steps(cluster.client())
        application.add('other')
        steps.meanwhile = put_back
        assert steps.delete() == 0
        assert read_blob(cluster, 'again') == b'some'


@pytest.mark.parametrize('gc', [True, False])
def test_a_blob_comes_back_with_its_data_after_a_pack_that_was_cut_off(gc):
    """The next one is up to a time before that had deleted both."""
    with Cluster() as cluster:
        application = Application(cluster)
        application.root['blob'] = blob = Blob(b'some')
        application.manager.commit()
        application.remove('blob')
        steps, time_of_pack = Steps(application.storage), after_last_commit(application.storage)
        assert steps.delete() == 2
        application.root['again'] = blob
        application.manager.commit()
        application.storage.pack(time_of_pack, referencesf, gc=gc)
        assert read_blob(cluster, 'again') == b'some'


# -- two that pack at once ------------------------------------------------------------------------
def test_what_one_brings_back_while_the_other_removes_it(application):
    """Another one has seen no reference to it by then."""
    oid, = map(u64, application.add('gone'))
    application.remove('gone')
    storage = application.storage
    data, _ = storage.load(p64(oid))
    assert Steps(storage).delete() == 1
    deleted, access = u64(storage.lastTransaction()), storage._access
    change = Change(access, access.core.past, [return_of(oid, deleted, Encoding.PLAIN, data)])
    access.run(lambda core: core.order_pack(access.core.table.packed, deleted))
    change.end()
    assert storage.load(p64(oid))[0] == data
