"""Wrong names, ports, ids and arguments, and calls in the wrong order."""
import time

import pytest
import ZODB
from persistent.TimeStamp import TimeStamp
from transaction.interfaces import TransientError
from ZODB.BaseStorage import DataRecord
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import POSKeyError, StorageTransactionError
from ZODB.utils import load_current, p64, u64, z64

from ...client.exception import NEOStorageError
from ...cluster.ids import tid_at
from ...local.ports import Port
from .calls import begin, commit, count, soon


def test_the_wrong_cluster_name(cluster):
    with soon(20), pytest.raises((NEOStorageError, TransientError)) as caught:
        storage = cluster.client(name='another', wait_timeout=2)
        storage.new_oid()
    assert 'cluster' in str(caught.value)
    commit(cluster.client(), (z64, z64, b'data'))


def test_the_wrong_port(cluster):
    """The one of a storage, and one where nobody is."""
    cluster.client().sync()
    free = Port()
    for address in str(free), cluster.storages[0].address:
        with soon(20), pytest.raises((NEOStorageError, TransientError)) as caught:
            storage = cluster.client(master_nodes=address, wait_timeout=1)
            storage.new_oid()
        assert '\n' not in str(caught.value)
    free.close()
    commit(cluster.client(), (z64, z64, b'data'))


def test_use_after_close(cluster):
    storage = cluster.client()
    storage.close()
    storage.close()
    for call in storage.new_oid, lambda: storage.loadBefore(z64, p64(1)), storage.sync:
        with soon(), pytest.raises(NEOStorageError):
            call()


def test_a_deletion_needs_a_serial(cluster):
    storage = cluster.client()
    txn = begin(storage)
    with pytest.raises(NEOStorageError, match='is not a tid'):
        storage.deleteObject(p64(1), b'', txn)
    storage.tpc_abort(txn)


def test_transactions_of_the_wrong_thread_or_state(cluster):
    storage = cluster.client()
    txn = TransactionMetaData()
    with pytest.raises(StorageTransactionError):
        storage.store(z64, z64, b'', '', txn)
    with pytest.raises(StorageTransactionError):
        storage.tpc_vote(txn)
    with pytest.raises(StorageTransactionError):
        storage.tpc_finish(txn)
    storage.tpc_abort(txn)
    # Two at once, in one thread.
    one, two = begin(storage, (p64(1), z64, b'1')), begin(storage, (p64(2), z64, b'2'))
    for txn in two, one:
        storage.tpc_vote(txn)
        storage.tpc_finish(txn)
    assert load_current(storage, p64(1))[0] == b'1'


def test_objects_that_are_new_after_the_vote_are_refused(cluster):
    """The transaction may go on without them: nothing of them is kept for later."""
    storage = cluster.client()
    one, two = p64(1), p64(2)
    first = commit(storage, (one, z64, b'1'), (two, z64, b'1'))
    second = commit(storage, (one, first, b'2'), (two, first, b'2'))
    txn = begin(storage, (one, second, b'2'))
    storage.tpc_vote(txn)
    id = storage.undoLog()[0]['id']
    for call in lambda: storage.store(two, second, b'late', '', txn), lambda: storage.undo(id, txn):
        with pytest.raises(NEOStorageError, match='after the vote'):
            call()
    storage.tpc_vote(txn)
    tid = storage.tpc_finish(txn)
    assert load_current(storage, one) == (b'2', tid)
    assert load_current(storage, two) == (b'2', second)


ODD = b'\xff' * 8, p64((1 << 63) - 1), p64((1 << 63) - 5), b'', b'123', b'123456789'


def test_ids_that_can_not_be(cluster):
    """A plain error, which nobody tries again, and everything goes on."""
    storage = cluster.client()
    database = ZODB.DB(storage)
    count(database)
    for odd in ODD:
        for method, arguments in ((storage.load, (odd,)), (storage.getTid, (odd,)),
                                  (storage.loadSerial, (z64, odd)),
                                  (storage.loadSerial, (odd, z64)), (storage.history, (odd,))):
            with pytest.raises(POSKeyError):
                method(*arguments)
    for odd in ODD:
        with pytest.raises(Exception) as raised:
            commit(storage, (odd, z64, b'1'))
        assert not issubclass(raised.type, TransientError)
        with pytest.raises(Exception) as raised:
            commit(storage, (storage.new_oid(), z64, b'1'), tid=odd or b'\0')
        assert not issubclass(raised.type, TransientError)
    ahead = p64(tid_at(time.time() + 86400 * 800))
    with pytest.raises(Exception) as raised:
        commit(storage, (storage.new_oid(), z64, b'1'), tid=ahead)
    assert not issubclass(raised.type, TransientError)
    with database.transaction() as connection, pytest.raises(POSKeyError):
        connection.oldstate(connection.root(), b'\xff' * 8)
    with pytest.raises(POSKeyError):
        storage.history(p64(12345), 0)
    assert storage.history(z64, 0) == [] and count(database) == 2
    assert u64(storage.new_oid()) < 1 << 40
    database.close()


def test_small_transactions_of_another_storage_are_copied_as_one(cluster, capsys):
    class Past:
        def iterator(self):
            return (OneObject(p64(tid), b'data %d' % tid) for tid in range(100, 200))
    storage = cluster.client()
    storage.copyTransactionsFrom(Past(), verbose=1)
    assert capsys.readouterr().out == '%s UTC\n' % TimeStamp(p64(199))
    found = [(u64(txn.tid), [record.data for record in txn]) for txn in storage.iterator()]
    assert found[-100:] == [(tid, [b'data %d' % tid]) for tid in range(100, 200)]


def test_blobs_without_files_are_refused_before_anything_is_stored(cluster):
    class Past:
        """Of a storage with a blob in its second transaction."""

        def iterator(self):
            blob = b'cZODB.blob\nBlob\n.' + b'N.'
            for tid, data in (100, b'data'), (101, blob):
                yield OneObject(p64(tid), data)
    storage = cluster.client()
    with pytest.raises(NEOStorageError, match='blob'):
        storage.copyTransactionsFrom(Past())
    assert 101 not in [u64(txn.tid) for txn in storage.iterator()]
    assert commit(storage, (storage.new_oid(), z64, b'1'))


class OneObject(TransactionMetaData):
    """A transaction record: one object of its own."""

    status = ' '

    def __init__(self, tid, data):
        super().__init__('user', 'text')
        self.tid, self._data = tid, data

    def __iter__(self):
        yield DataRecord(p64(u64(self.tid)), self.tid, self._data, None)


def test_a_transaction_that_can_not_be_served_ends_in_time(cluster):
    cluster.client()            # the start may take longer than the next client waits
    storage = cluster.client(wait_timeout=2)
    oid = storage.new_oid()
    serial = commit(storage, (oid, z64, b'1'))
    cluster.storages[0].kill()
    began = time.monotonic()
    with pytest.raises(TransientError):
        commit(storage, (oid, serial, b'2'))
    assert time.monotonic() - began < 5


def test_arguments_of_other_types_harm_nobody(cluster):
    """They are refused before anything is sent: other transactions go on."""
    storage = cluster.client()
    tid = commit(storage, (p64(1), z64, b'one'))
    txn = begin(storage, (p64(2), z64, b'two'))
    session, later = storage._access.session, u64(tid) + 10

    def metadata(**attributes):
        metadata = TransactionMetaData()
        metadata.__dict__.update(attributes)
        return metadata

    def importing(tid=later, status=' ', oid=7, data=b'x', data_tid=None):
        return list(storage.import_transactions(
            [[(tid, status, b'', b'', b'', [(oid, data, data_tid)])]]))
    for function, arguments in [
            (storage.tpc_begin, (TransactionMetaData(), None, None)),
            (storage.tpc_begin, (TransactionMetaData(), None, b'p')),
            (storage.tpc_begin, (metadata(extension_bytes='text'),)),
            (storage.store, (p64(3), z64, 'text', '', txn)),
            (storage.history, (p64(1), 1.5)),
            (importing, (p64(later),)), (importing, (later, None)), (importing, (later, ' ', '7')),
            (importing, (later, ' ', 7, None, 1 << 70))]:
        with pytest.raises((NEOStorageError, TypeError)):
            function(*arguments)
    storage.tpc_vote(txn)
    storage.tpc_finish(txn)
    assert storage._access.session is session


class Slots:
    """ZODB asks for no more of a transaction."""

    __slots__ = 'user', 'description', 'extension'

    def __init__(self):
        self.user, self.description, self.extension = '', '', {}


def test_a_transaction_that_can_not_be_referred_to_weakly(cluster):
    storage, txn = cluster.client(), Slots()
    storage.tpc_begin(txn)
    storage.store(p64(1), z64, b'one', '', txn)
    storage.tpc_vote(txn)
    tid = storage.tpc_finish(txn)
    assert storage.load(p64(1)) == (b'one', tid)


def test_data_belong_to_the_storage_once_they_are_stored(cluster):
    storage, other = cluster.client(), cluster.client()
    buffer = bytearray(b'one')
    txn = begin(storage, (p64(1), z64, buffer), (p64(2), z64, memoryview(buffer)))
    buffer[:] = b'two'
    storage.tpc_vote(txn)
    storage.tpc_finish(txn)
    for reader in storage, other:
        reader.sync()
        for oid in p64(1), p64(2):
            data, tid = reader.load(oid)
            assert (type(data), data) == (bytes, b'one')
            assert type(reader.loadSerial(oid, tid)) is bytes
