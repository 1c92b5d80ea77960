"""The import procedure: it commits transactions that exist elsewhere, with their tids."""
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, suppress
from operator import index
from typing import Any

from ...protocol.packets import ReportMigration
from ..commit.part import size_of
from ..commit.retry import TIMES
from ..core.primary_requests import Question
from ..encoding.compression import Compressor
from ..exception import NEOStorageError, RequestRefused, StoreAgain
from ..session.access import Access
from .bulk import BATCH_BYTES, BATCH_RECORDS, BATCH_TRANSACTIONS, BulkWriter
from .import_batch import describe
from .preparation import Preparation, Uploaded, new_chunks
from .restoring import Restoring

Transactions = Sequence[Any]    # a batch of `Storage.import_transactions`
Writer = BulkWriter[Transactions]

OVERHEAD = 64           # bytes of a record beside its data


def batches(transactions: Iterable[Any], most: int = BATCH_TRANSACTIONS) -> Iterator[list[Any]]:
    """Lists of transactions of about BATCH_BYTES; one that is larger comes alone.  Each is what
    `Storage.import_transactions` wants it to be."""
    batch: list[Any] = []
    size = count = 0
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


def _weight(transaction: Any) -> int:
    _, _, user, description, extension, records, *blobs = transaction
    return (len(user) + len(description) + len(extension) + OVERHEAD * len(records)
            + sum([len(data) for _, data, _ in records if data is not None])
            + sum([blob.size for found in blobs for blob in found.values()]))


class Imports:
    """All that imports and restores need of a Storage in order to write.

    `restoring` are transactions that go before (a Restoring).  Tids may be up to a year ahead of
    the clock; more, if somebody sets `future`.  `compress` may be set too.  `uploads()` returns a
    new ImportUploads, which does the I/O for blobs that go to a bucket."""

    def __init__(self, access: Access, restoring: Restoring, compress: Compressor,
                 uploads: Callable[[], Any]) -> None:
        self._access = access
        self.uploads = uploads
        self._restoring = restoring
        self.compress = compress
        self.future = False

    def writer(self, past: object) -> BulkWriter[Any]:
        """Return a BulkWriter for records that another cluster has stored and accepted."""
        return BulkWriter(self._access.ready(), past, True, self._access)

    def new_chunks(self, size: int) -> tuple[int, ...]:
        """Return oids for the chunks of a blob."""
        return self._access.repeat(new_chunks, size)

    def forget_oids(self) -> None:
        """Drop the unused oids that the client has taken: imported objects may have them."""
        self._access.call(lambda core: core.oids.clear())

    def report_migration(self, finished: bool) -> None:
        with suppress(RequestRefused):          # by NEO 2.2
            self._access.run(lambda core: core.attempt(Question(ReportMigration(finished))))

    def run(self, batches: Iterable[Transactions]) -> Iterator[int]:
        """Yield the last tid of each batch; see `Storage.import_transactions`."""
        session = self._access.ready()
        writer = Writer(session, session.core.past, self.future, self._access)
        with closing(self.uploads()) as uploads:
            for transactions, uploaded in uploads.ahead(session.core, filter(None, batches)):
                self._write(writer, transactions, uploaded)
                while writer.must_wait():
                    yield self._wait(writer)
        while writer.under_way:
            yield self._wait(writer)

    def _write(self, writer: Writer, transactions: Transactions, uploaded: Uploaded) -> None:
        """Send a batch.  `_wait` raises its error, so the caller first learns what is committed."""
        batch = writer.begin(transactions, uploaded.is_suitable)
        try:
            preparation = Preparation(writer.session, self.compress, uploaded)
            prepared = [preparation.add(*transaction) for transaction in transactions]
            self._restoring.settle()
            self._restoring.begin(prepared[0][0])
            metadata = describe(prepared, preparation.streamed_oids)
            records = [record for *_, found in prepared for record in found]
            batch.add(records, sum(map(size_of, records)))
            for stream in preparation.streams:
                batch.stream(stream)
            batch.end(metadata)
        except Exception as error:
            batch.fail(error)
        except BaseException:
            batch.fail(NEOStorageError('the import was interrupted'))
            raise

    def _wait(self, writer: Writer) -> int:
        """Return the last tid of the oldest batch, once that is committed.  Batches that are lost
        with a primary are imported again under the next one."""
        for _ in range(TIMES):
            with suppress(StoreAgain):
                return self._wait_once(writer)
            writer.session.run(writer.session.core.when_ready)
            again = [batch.note for batch in writer.under_way]
            writer.under_way.clear()
            with closing(self.uploads()) as uploads:
                for transactions, uploaded in uploads.ahead(writer.session.core, again):
                    self._write(writer, transactions, uploaded)
        return self._wait_once(writer)

    def _wait_once(self, writer: Writer) -> int:
        tid, *_ = writer.wait()[-1]
        return index(tid)
