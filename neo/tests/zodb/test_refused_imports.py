"""An import that can never succeed fails with an error that nobody retries."""
import pytest
from transaction.interfaces import TransientError
from ZODB.Connection import TransactionMetaData
from ZODB.MappingStorage import MappingStorage
from ZODB.utils import p64, z64

from ...client.exception import NEOStorageError
from ...protocol.limits import MAX_METADATA
from ..daemons import Cluster


def imported(tid, metadata=(b'', b'', b'')):
    return tid, ' ', *metadata, [(1, b'data', None)]


@pytest.mark.parametrize('field', range(3))
def test_a_batch_with_too_much_metadata(field):
    metadata = [b''] * 3
    metadata[field] = bytes(MAX_METADATA + 1)
    batches = [imported(1)], [imported(2), imported(3, metadata)], [imported(4)]
    with Cluster() as cluster:
        storage = cluster.client()
        committed = []
        with pytest.raises(NEOStorageError, match='0x0000000000000003 .* the limit') as refusal:
            committed.extend(storage.import_transactions(batches))
        assert not isinstance(refusal.value, TransientError)
        assert committed == [1] and storage.lastTransaction() == p64(1)
        assert list(storage.import_transactions([[imported(2)]])) == [2]


def test_a_copy_names_the_transaction():
    source = MappingStorage()
    transaction = TransactionMetaData(description=bytes(MAX_METADATA + 1))
    source.tpc_begin(transaction, p64(7))
    source.store(z64, z64, b'data', '', transaction)
    source.tpc_vote(transaction)
    source.tpc_finish(transaction)
    with Cluster() as cluster:
        with pytest.raises(NEOStorageError, match='0x0000000000000007 .* the limit') as refusal:
            cluster.client().copyTransactionsFrom(source)
        assert not isinstance(refusal.value, TransientError)
