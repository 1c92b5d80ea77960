"""No work leaves garbage for the cycle collector, which a large process rarely runs.

NEO_TEST_ROUNDS=1000 repeats each kind of work that often."""
import gc
import os
import re
import sys
from contextlib import closing, contextmanager
from urllib.request import urlopen

import pytest
import transaction
import ZODB
from BTrees.Length import Length
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.POSException import ConflictError, POSKeyError, UndoError
from ZODB.utils import p64, z64

from ...client.exception import NEOStorageError
from ...client.Storage import Storage
from ...scripts import neoctl
from .. import cycles
from ..buckets import use_bucket
from ..daemons import Cluster, sync_with_primary, wait_for
from .copies import wait_complete

ROUNDS = int(os.environ.get('NEO_TEST_ROUNDS', 2))


class Site:
    """A cluster, and two connections of one application."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.storage = cluster.client(blob_dir=cluster.directory / 'blobs', cache_size=0)
        self.db = ZODB.DB(self.storage)
        self.manager = transaction.TransactionManager()
        self.other_manager = transaction.TransactionManager()
        self.root = self.db.open(self.manager).root()
        self.other_root = self.db.open(self.other_manager).root()
        with self.manager:
            self.root.update(counter=Length(), page=PersistentMapping(), file=Blob())
        self.data = self.storage.load(self.root['page']._p_oid)[0]

    def collect(self):
        sync_with_primary(self.storage)
        found = {daemon.name: cycles.collect_in(daemon, self.cluster.directory)
                 for daemon in self.cluster.daemons}
        found['client'] = cycles.collect()
        return {name: kinds for name, kinds in found.items() if kinds}

    def begin(self):
        metadata = TransactionMetaData()
        self.storage.tpc_begin(metadata)
        self.storage.store(self.storage.new_oid(), z64, self.data, '', metadata)
        return metadata


def commit(site):
    with site.manager:
        site.root['page']['text'] = os.urandom(100)


def abort(site):
    site.storage.tpc_abort(site.begin())
    metadata = site.begin()
    site.storage.tpc_vote(metadata)
    site.storage.tpc_abort(metadata)


def resolved_conflict(site):
    with site.manager, site.other_manager:
        site.root['counter'].change(1)
        site.other_root['counter'].change(1)


def conflict(site):
    page = site.root['page']
    commit(site)
    serial = page._p_serial
    commit(site)
    metadata = site.begin()
    site.storage.store(page._p_oid, serial, site.data, '', metadata)
    with pytest.raises(ConflictError):
        site.storage.tpc_vote(metadata)
    site.storage.tpc_abort(metadata)


def load(site):
    serial = site.storage.load(z64)[1]
    site.storage.loadSerial(z64, serial)
    site.storage.prefetch([z64], serial)
    with pytest.raises(POSKeyError):
        site.storage.load(p64(1 << 40))


def history(site):
    assert site.storage.history(z64)
    for described in site.storage.iterator(site.storage.lastTransaction()):
        assert list(described)
    with pytest.raises(POSKeyError):
        site.storage.history(p64(1 << 40))


def undo(site):
    commit(site)
    commit(site)
    with site.manager as current:
        site.db.undo(site.db.undoLog(0, 1)[0]['id'], current)


def refused_undo(site):
    commit(site)
    commit(site)
    metadata = site.begin()
    with pytest.raises(UndoError):
        site.storage.undo(site.db.undoLog(0, 2)[1]['id'], metadata)
    site.storage.tpc_abort(metadata)


def blob(site):
    with site.manager, site.root['file'].open('w') as file:
        file.write(os.urandom(300_000))
    os.unlink(site.root['file'].committed())
    with site.other_manager, site.other_root['file'].open() as file:
        assert len(file.read()) == 300_000


def restore(site):
    metadata = TransactionMetaData()
    tid = p64(int.from_bytes(site.storage.lastTransaction()) + 1)
    site.storage.tpc_begin(metadata, tid)
    site.storage.restore(site.storage.new_oid(), tid, site.data, '', None, metadata)
    site.storage.tpc_vote(metadata)
    site.storage.tpc_finish(metadata)
    commit(site)


def bulk_import(site):
    path = str(site.cluster.directory / 'source')
    with closing(FileStorage(path + '.fs', create=True, blob_dir=path)) as source:
        with open(path + '.blob', 'wb') as file:
            file.write(b'content')
        data = site.storage.load(site.root['file']._p_oid)[0]
        metadata = TransactionMetaData()
        source.tpc_begin(metadata)
        source.storeBlob(site.storage.new_oid(), z64, data, file.name, '', metadata)
        source.tpc_vote(metadata)
        source.tpc_finish(metadata)
        site.storage.copyTransactionsFrom(source)


def pack(site):
    commit(site)
    site.db.pack()


def new_client(site):
    """The cluster keeps the closed Storage, so this tests the daemons."""
    with closing(site.cluster.client()) as storage:
        storage.load(z64)
        metadata = TransactionMetaData()
        storage.tpc_begin(metadata)
        storage.store(storage.new_oid(), z64, site.data, '', metadata)
        storage.tpc_vote(metadata)


def monitor(site):
    assert site.cluster.ctl('print', 'cluster') == ('RUNNING', 0)
    assert site.storage.getSize()
    for daemon in site.cluster.daemons:
        url = re.findall(r'http://[\d.:]+/', daemon.log())[-1]
        with urlopen(url + 'metrics') as answer:
            assert answer.read()


def lose_primary(site):
    stored = site.begin()
    voted = site.begin()
    site.storage.tpc_vote(voted)
    site.cluster.master.kill()
    site.cluster.start()
    site.storage.tpc_finish(voted)
    site.storage.tpc_vote(stored)
    site.storage.tpc_finish(stored)


def lose_storage(site):
    site.cluster.storages[0].kill()
    load(site)
    commit(site)
    site.cluster.start()
    wait_complete(site.cluster)


def check_copies(site):
    cluster = site.cluster
    finished = 'the check of 12 partitions has finished'
    earlier = cluster.master.log().count(finished)
    output, status = cluster.ctl('check')
    assert status == 0, output
    cluster.wait_log(cluster.master, finished, times=earlier + 1)   # the next one would be refused


@pytest.fixture(scope='module')
def site():
    with Cluster(storages=2, replicas=1, admin=True, spawn=cycles.spawn, start=False) as cluster:
        for daemon in cluster.daemons:
            daemon.arguments += ['--http', '127.0.0.1:0']
        cluster.start()
        yield Site(cluster)


@pytest.mark.parametrize('work', [
    commit, abort, resolved_conflict, conflict, load, history, undo, refused_undo, blob, restore,
    bulk_import, pack, new_client, monitor, check_copies, lose_primary,
    pytest.param(lose_storage, marks=pytest.mark.release)])
def test_work_leaves_no_cycles(site, work):
    assert_no_cycles(site, work)


@pytest.mark.release
def test_blobs_in_a_bucket_leave_no_cycles():
    with Cluster(admin=True, spawn=cycles.spawn) as cluster:
        use_bucket(cluster)
        site = Site(cluster)
        assert_no_cycles(site, blob)
        assert_no_cycles(site, bulk_import)


@pytest.mark.release
def test_tls_leaves_no_cycles(tmp_path):
    for words in ['init'], ['node', 'node']:
        assert neoctl.main(['cert', *words, '--dir', str(tmp_path)]) == 0
    tls = {'ca': str(tmp_path / 'ca.crt'), 'cert': str(tmp_path / 'node.crt'),
           'key': str(tmp_path / 'node.key')}
    with Cluster(tls=tls, spawn=cycles.spawn) as cluster:
        cluster.options = tls
        assert_no_cycles(Site(cluster), new_client)


@contextmanager
def freed_afterwards(data):
    """Check that the block's references to `data` end without the collector."""
    before = sys.getrefcount(data)
    gc.disable()
    try:
        yield
        wait_for(lambda: sys.getrefcount(data) == before, 'the release of the data')
    finally:
        gc.enable()


def interrupt(storage):
    def interrupted(core):
        raise KeyboardInterrupt
    with pytest.raises(KeyboardInterrupt):
        storage._access.call(interrupted)
    storage.load(z64)


@pytest.mark.parametrize('end', [Storage.close, interrupt])
def test_ended_core_frees_its_cache(site, end):
    data = bytes(bytearray(site.data))
    with closing(site.cluster.client()) as storage, freed_afterwards(data):
        oid = storage.new_oid()
        metadata = TransactionMetaData()
        storage.tpc_begin(metadata)
        storage.store(oid, z64, data, '', metadata)
        storage.tpc_vote(metadata)
        tid = storage.tpc_finish(metadata)
        assert storage.loadSerial(oid, tid) is data
        end(storage)


def failed_upload(site, data):
    path = site.cluster.directory / 'upload'
    path.write_bytes(os.urandom(100))
    pickle = site.storage.load(site.root['file']._p_oid)[0]
    metadata = site.begin()
    site.storage.store(site.storage.new_oid(), z64, data, '', metadata)
    site.storage.storeBlob(site.storage.new_oid(), z64, pickle, str(path), '', metadata)
    with pytest.raises(NEOStorageError, match='s3://'):
        site.storage.tpc_vote(metadata)
    site.storage.tpc_abort(metadata)


def failed_download(site, data):
    """`data` stands for the local variables of the application."""
    with pytest.raises(NEOStorageError, match='s3://'):
        site.root['file'].open()


@pytest.mark.release
@pytest.mark.parametrize('work', [failed_upload, failed_download])
def test_failed_transfer_frees_the_data_of_its_caller(work, monkeypatch):
    with Cluster(admin=True) as cluster:
        use_bucket(cluster)
        site = Site(cluster)
        blob(site)
        os.unlink(site.root['file'].committed())
        monkeypatch.setenv('AWS_ACCESS_KEY_ID', 'unknown')
        monkeypatch.setenv('AWS_SECRET_ACCESS_KEY', 'wrong')
        for client in site.storage._blobs.buckets._clients.values():
            client.close()              # it reads the credentials again
            client.prepare()
        data = bytes(bytearray(site.data))
        with freed_afterwards(data):
            work(site, data)


def assert_no_cycles(site, work):
    work(site)                          # imports of modules leave garbage, once
    site.collect()
    gc.freeze()                         # the databases of earlier tests can be released later
    gc.disable()
    try:
        for _ in range(ROUNDS):
            work(site)
        assert site.collect() == {}
    finally:
        gc.enable()
