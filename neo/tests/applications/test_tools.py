"""Tools that others have written for any storage, run as commands with our storage in their
configuration."""
import logging

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.serialize import referencesf
from ZODB.utils import load_current, p64, z64
from zodbverify.verify import verify_zodb

from ..daemons import Cluster
from ..needs import need_package

SECTION = '''
    <NEOStorage%s>
        master_nodes %s
        name %s
    </NEOStorage>
'''


@pytest.fixture
def cluster():
    with Cluster(storages=2, replicas=1) as cluster:
        yield cluster


def section(cluster, name=''):
    return SECTION % (name and ' ' + name, cluster.masters, cluster.name)


def run(cluster, module, config, *options):
    """`module.main()` with a configuration file; what it says."""
    need_package(module.partition('.')[0])
    path = cluster.directory / (module + '.conf')
    path.write_text('%import neo.client\n' + config)
    process = cluster.process(module, module, *options, path)
    assert process.wait(120) == 0, process.log()
    return process.log()


def fill(db, transactions=20):
    """Each of them changes what there is, and adds an object."""
    for number in range(transactions):
        with db.transaction(note='number %d' % number) as connection:
            root = connection.root()
            root['count'] = number
            root['item%d' % number] = PersistentMapping(text='text %d' % number)


def everything(storage):
    return [(txn.tid, txn.user, txn.description, [(r.oid, r.tid, r.data) for r in txn])
            for txn in storage.iterator()]


def test_zodbverify(cluster, caplog):
    """Its command opens a FileStorage only: this is what it calls, and what Plone's one does."""
    db = ZODB.DB(cluster.client())
    fill(db)
    caplog.set_level(logging.INFO, 'zodbverify')
    verify_zodb(db.storage)
    assert 'Scanned 21 records' in caplog.text and 'Found 0 records' in caplog.text
    txn = TransactionMetaData()
    db.storage.tpc_begin(txn)
    db.storage.store(db.storage.new_oid(), z64, b'cno.such.module\nThing\n.}.', '', txn)
    db.storage.tpc_vote(txn)
    db.storage.tpc_finish(txn)
    verify_zodb(db.storage)
    assert 'Scanned 22 records' in caplog.text and 'Found 1 records' in caplog.text


def test_references(cluster):
    """As ZODB's fsrefs does it for a FileStorage: whatever is referred to is there."""
    db = ZODB.DB(cluster.client())
    fill(db)
    refers, next = {}, None
    while not refers or next is not None:
        oid, tid, data, next = db.storage.record_iternext(next)
        refers[oid] = referencesf(data)
    assert len(refers) == 21 and set(refers) == {z64}.union(*refers.values())


OLD = b'cpersistent.dict\nPersistentDict\n'
NEW = b'cpersistent.mapping\nPersistentMapping\n'


def test_zodbupdate(cluster):
    """A class that has moved is called by its new name, in all objects that have the old one."""
    db = ZODB.DB(cluster.client())
    fill(db)
    storage, txn = db.storage, TransactionMetaData()
    storage.tpc_begin(txn)
    for number in range(1, 6):
        data, tid = load_current(storage, p64(number))
        assert NEW in data
        storage.store(p64(number), tid, data.replace(NEW, OLD), '', txn)
    storage.tpc_vote(txn)
    storage.tpc_finish(txn)
    said = run(cluster, 'zodbupdate.main', section(cluster), '--config')
    assert 'persistent.dict PersistentDict' in said
    reader = cluster.client()
    for number in range(1, 21):
        data = load_current(reader, p64(number))[0]
        assert NEW in data and OLD not in data


def test_zodbconvert_both_ways(cluster, tmp_path):
    """It calls copyTransactionsFrom of the destination; what has come since is added later."""
    def file(name):
        return '<filestorage %s>\npath %s\n</filestorage>\n' % (name, tmp_path / name)

    def convert(*sections):
        run(cluster, 'relstorage.zodbconvert', '\n'.join(sections), '--incremental')

    def fill_source():
        source = FileStorage(str(tmp_path / 'source'))
        db = ZODB.DB(source)
        fill(db)
        expected.extend(everything(source)[len(expected):])
        db.close()
    expected = []
    for _ in range(2):
        fill_source()
        convert(file('source'), section(cluster, 'destination'))
        assert everything(cluster.client()) == expected
    convert(section(cluster, 'source'), file('destination'))
    copy = FileStorage(str(tmp_path / 'destination'), read_only=True)
    assert everything(copy) == expected
    copy.close()


def test_zodbpack(cluster):
    db = ZODB.DB(cluster.client())
    fill(db)
    with db.transaction() as connection:
        del connection.root()['item3']
    assert len(db.storage) == 21
    run(cluster, 'relstorage.zodbpack', section(cluster), '--days', 0)
    reader = cluster.client()
    assert len(reader) == 20 and len(list(reader.iterator())) > 0
    assert len(reader.history(z64, 100)) == 1
