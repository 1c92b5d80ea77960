"""The transactions of another storage, as `Storage.import_transactions` takes them."""
from ZODB.POSException import POSKeyError
from ZODB.utils import u64

from ..blobs.detection import blob_files_of, is_blob
from ..blobs.imports import blobs_of
from ..commit.commits import described


def past(storage, transaction):
    """One of another storage, to be imported."""
    found = list(transaction)
    files = blob_files_of(storage)
    return (u64(transaction.tid), transaction.status, *described(transaction),
            [(u64(record.oid), record.data, _data_tid(storage, record)) for record in found],
            blobs_of(storage, [record for record in found if is_blob(record, files)]))


def _data_tid(storage, record):
    """Where else its data are, or None.  What a storage says of that is a hint: they may have been
    packed away."""
    if record.data is None or record.data_txn is None:
        return None
    try:
        same = storage.loadSerial(record.oid, record.data_txn) == record.data
    except POSKeyError:
        same = False
    return u64(record.data_txn) if same else None
