"""The transactions of another storage, as `Storage.import_transactions` takes them."""
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from ZODB.POSException import POSKeyError
from ZODB.utils import u64

from ...cluster.records.references import class_name
from ...protocol.types import Encoding
from ..blobs.detection import blob_files_of, is_blob
from ..blobs.imports import blobs_of
from ..commit.commits import described
from ..history.iteration import ClusterRecord


def transactions_of(storage: Any, *start: bytes | None) -> Iterator[Any]:
    """Yield the transactions of the storage's iterator, such that their blob files can be read."""
    transactions = storage.iterator(*start)
    try:
        # Not `yield from`: the StopIteration of RelStorage makes that crash the interpreter.
        for number, transaction in enumerate(transactions):
            if number == 0:     # an iterator may take its snapshot this late
                _renew_snapshot(storage)
            yield transaction
    finally:
        getattr(transactions, 'close', bool)()


def _renew_snapshot(storage: Any) -> None:
    """Let a RelStorage with history see all that its iterators see, each in a snapshot of its own.
    Without history, the iterators share the storage's snapshot, which must then stay."""
    if getattr(storage, 'keep_history', False):
        storage.sync()
    elif hasattr(storage, 'base'):      # a wrapper
        _renew_snapshot(storage.base)


def past(storage, transaction):
    """One of another storage, to be imported."""
    found = list(records_of(storage, transaction))
    files = blob_files_of(storage)
    return (u64(transaction.tid), transaction.status, *described(transaction, u64(transaction.tid)),
            [(u64(record.oid), record.data, _data_tid(storage, record)) for record in found],
            blobs_of(storage, [record for record in found if is_blob(record, files)]))


def records_of(storage: Any, transaction: Any) -> Iterator[Any]:
    """Yield the records, without trusting the iterator's deletions: zodb-pgjsonb reports one for
    each object that has no state."""
    can_load = hasattr(storage, 'loadSerial')       # a FileIterator cannot
    for record in transaction:
        if record.data is None and can_load and not isinstance(record, ClusterRecord):
            with suppress(POSKeyError):
                data = storage.loadSerial(record.oid, record.tid)
                if data and class_name(Encoding.PLAIN, data):
                    record.data = data
        yield record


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
