"""Transactions that exist elsewhere, committed with their tids."""
from contextlib import closing, suppress
from itertools import starmap
from operator import index

from ZODB.POSException import POSKeyError
from ZODB.utils import u64

from ...protocol.packets import ReportMigration
from ...protocol.types import MAX_OID
from ..blobs.detection import blob_files_of, is_blob
from ..blobs.import_uploads import ImportUploads
from ..blobs.imports import Upload, blobs_of, new_chunks
from ..commit.commits import checked_status, described
from ..commit.part import pointer, size_of
from ..commit.retry import TIMES
from ..core.primary_requests import Question
from ..encoding.records import pack
from ..exception import NEOStorageError, RequestRefused, StoreAgain
from .bulk import BATCH_BYTES, BATCH_RECORDS, BATCH_TRANSACTIONS, BulkWriter
from .import_batch import describe

OVERHEAD = 64           # bytes of a record beside its data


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
    """All that imports and restores need of a Storage in order to write: see `imports_of`.

    `restoring` are transactions that go before (a Restoring).  Tids may be up to a year ahead of
    the clock; more, if somebody sets `future`.  `compress` may be set too.  `blobs` (a Blobs) is
    needed for those that go to a bucket."""

    def __init__(self, access, restoring, compress, blobs=None):
        self._access = access
        self._blobs = blobs
        self._restoring = restoring
        self.compress = compress
        self.future = False

    def writer(self, past):
        """Return a BulkWriter for records that another cluster has stored and accepted."""
        return BulkWriter(self._access.ready(), past, True, self._access)

    def uploads(self):
        return ImportUploads(self._blobs, verifies=True)

    def new_chunks(self, size):
        """Return oids for the chunks of a blob."""
        return self._access.repeat(new_chunks, size)

    def forget_oids(self):
        """Drop the unused oids that the client has taken: imported objects may have them."""
        self._access.call(lambda core: core.oids.clear())

    def report_migration(self, finished):
        with suppress(RequestRefused):          # by NEO 2.2
            self._access.run(lambda core: core.attempt(Question(ReportMigration(finished))))

    def run(self, batches):
        """Yields the last tid of each batch; see `Storage.import_transactions`."""
        session = self._access.ready()
        writer = BulkWriter(session, session.core.past, self.future, self._access)
        with closing(self.uploads()) as uploads:
            for transactions, placed in uploads.ahead(session.core, filter(None, batches)):
                self._write(writer, transactions, placed)
                while writer.must_wait():
                    yield self._wait(writer)
        while writer.under_way:
            yield self._wait(writer)

    def _write(self, writer, transactions, placed):
        """Its error is raised when its turn comes: the caller must know how far it has come."""
        batch = writer.begin(transactions, placed.is_suitable)
        try:
            upload, packed = Upload(writer.session, placed), placed.table.packed
            prepared = [self._prepared(upload, packed, *transaction)
                        for transaction in transactions]
            self._restoring.settle()
            self._restoring.begin(prepared[0][0])
            metadata = describe(prepared, upload.oids)
            records = [record for *_, found in prepared for record in found]
            batch.add(records, sum(map(size_of, records)))
            batch.stream(upload.records())
            batch.end(metadata)
        except Exception as error:
            batch.fail(error)
        except BaseException:
            batch.fail(NEOStorageError('the import was interrupted'))
            raise

    def _wait(self, writer):
        """The last tid of the first one, once that is committed.  Those that are lost with a
        primary are imported again under the next one."""
        for _ in range(TIMES):
            try:
                return index(writer.wait()[-1][0])
            except StoreAgain as error:
                lost = error
            writer.session.run(writer.session.core.when_ready)
            again = [batch.note for batch in writer.under_way]
            writer.under_way.clear()
            with closing(self.uploads()) as uploads:
                for transactions, placed in uploads.ahead(writer.session.core, again):
                    self._write(writer, transactions, placed)
        raise lost

    def _prepared(self, upload, packed, tid, status, user, description, extension, records,
                  blobs=None):
        tid, compress = index(tid), self.compress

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


def imports_of(storage) -> Imports:
    return storage._imports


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
