"""Transactions that exist elsewhere, committed with their tids."""
from collections import deque, namedtuple
from contextlib import closing
from itertools import starmap
from operator import index

from ZODB.POSException import POSKeyError
from ZODB.utils import u64

from ...protocol.types import MAX_OID
from ..blobs.import_uploads import ImportUploads
from ..blobs.imports import Upload, blobs_of
from ..core.client import Client
from ..core.commit.import_batch import are_enough
from ..core.commit.part import pointer
from ..core.commit.retry import TIMES
from ..core.operation import failed
from ..encoding.records import pack
from ..exception import ClientReplaced, StoreAgain
from .commits import checked_status, described

# Transactions travel in batches: large enough for the cost of a commit not to show, small enough to
# be held in memory a few times, and to be stopped between two.
BATCH_BYTES = 1 << 20
BATCH_TRANSACTIONS = 1000
BATCH_RECORDS = 5000
OVERHEAD = 64           # bytes of a record beside its data

Batch = namedtuple('Batch', 'transactions size operation')
Batch.__doc__ = """Transactions that are imported as one, their bytes, and what waits for that."""


def batches(transactions, most=BATCH_TRANSACTIONS):
    """Lists of transactions of about BATCH_BYTES; one that is larger comes alone.  Each is what
    `Storage.import_transactions` wants it to be."""
    batch, size, count = [], 0, 0
    for transaction in transactions:
        weight, length = _weight(transaction), len(transaction[5])
        if batch and (size + weight > BATCH_BYTES or len(batch) == most
                      or count + length > BATCH_RECORDS):
            yield batch
            batch, size, count = [], 0, 0
        batch.append(transaction)
        size += weight
        count += length
    if batch:
        yield batch


def _weight(transaction):
    _, _, user, description, extension, records, *blobs = transaction
    return (len(user) + len(description) + len(extension) + OVERHEAD * len(records)
            + sum([len(data) for _, data, _ in records if data is not None])
            + sum([blob.size for found in blobs for blob in found.values()]))


class Imports:
    """`restoring` are transactions that go before (a Restoring).  Tids may be up to a year ahead of
    the clock; more, if somebody sets `future`.  `blobs` (a Blobs) is needed for those that go to a
    bucket."""

    def __init__(self, access, restoring, compress, blobs=None):
        self._access = access
        self._blobs = blobs
        self._restoring = restoring
        self._compress = compress
        self.future = False

    def run(self, batches):
        """Yields the last tid of each batch; see `Storage.import_transactions`."""
        session, under_way = self._access.ready(), deque()
        past = session.core.past
        with self._uploads() as uploads:
            for transactions, placed in uploads.ahead(session.core, filter(None, batches)):
                under_way.append(self._begin(session, past, transactions, under_way, placed))
                while under_way and (under_way[-1].operation.error is not None
                                     or are_enough([batch.size for batch in under_way])):
                    yield self._wait(session, past, under_way)
        while under_way:
            yield self._wait(session, past, under_way)

    def _uploads(self):
        return closing(ImportUploads(self._blobs, verifies=True))

    def _begin(self, session, past, transactions, under_way, placed):
        """The Batch that follows those that are `under_way`.  One that can not begin has failed:
        who goes on after this has to know how far it came."""
        after = under_way[-1].operation if under_way else None
        try:
            upload, packed = Upload(session, past, self.future, placed), placed.table.packed
            prepared = [self._prepared(upload, packed, *transaction)
                        for transaction in transactions]
            self._restoring.settle()
            self._restoring.begin(prepared[0][0])
            operation = upload.run(prepared, after)
        except Exception as error:
            operation = failed(error)
        return Batch(transactions, sum(map(_weight, transactions)), operation)

    def _wait(self, session, past, under_way):
        """The last tid of the first one, once that is committed.  Those that are lost with a
        primary are imported again under the next one."""
        for _ in range(TIMES):
            try:
                tid = self._imported(session, under_way[0].operation)
                under_way.popleft()
                return tid
            except StoreAgain as error:
                lost = error
            session.run(Client.when_ready)
            again = list(under_way)
            under_way.clear()
            with self._uploads() as uploads:
                for transactions, placed in uploads.ahead(
                        session.core, [batch.transactions for batch in again]):
                    under_way.append(self._begin(session, past, transactions, under_way, placed))
        raise lost

    def _imported(self, session, operation):
        try:
            tid = session.run(lambda core: operation)
        except ClientReplaced:
            tid = self._access.repeat(lambda successor: successor.run(Client.find_out, operation))
        self._access.delivery.deliver()
        return tid

    def _prepared(self, upload, packed, tid, status, user, description, extension, records,
                  blobs=None):
        tid, compress = index(tid), self._compress

        def prepared(oid, data, data_tid):
            record = pack(compress, index(oid), None, tid, data,
                          None if data_tid is None else index(data_tid))
            if blobs and record.oid in blobs and record.data is not None:
                return _blob(upload, packed, record, blobs[record.oid])
            return record

        if _are_mapped(records):
            # The chunks of blobs have to be known from the beginning.
            ready = {record[0]: prepared(*record) for record in records
                     if blobs and record[0] in blobs}
            upload.later(tid, tuple([oid for oid, _, _ in records]),
                         (ready.get(record[0]) or prepared(*record) for record in records))
            found = []
        else:
            found = list(starmap(prepared, records))
        return (tid, checked_status(status), bytes(user), bytes(description), bytes(extension),
                found)


def _are_mapped(records):
    """Are their data outside of memory, so that each is to be read only when storages take it?
    Oids that the core has to refuse or sort out come at once."""
    if not any([type(data) is memoryview for _, data, _ in records]):
        return False
    oids = {oid for oid, _, _ in records}
    return len(oids) == len(records) and 0 <= min(oids) and max(oids) <= MAX_OID


def _blob(upload, packed, record, blob):
    """The Record of a blob, from that of its pickle.  Chunks that were there up to `packed` may be
    gone: they come again."""
    if record.data_tid is not None and record.data_tid > packed:
        return pointer(record)
    return upload.wrap(record._replace(data_tid=None), blob)


def past(storage, transaction):
    """One of another storage, to be imported."""
    found = list(transaction)
    return (u64(transaction.tid), transaction.status, *described(transaction),
            [(u64(record.oid), record.data, _data_tid(storage, record)) for record in found],
            blobs_of(storage, found))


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
