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
from ..exception import NEOStorageError, StoreAgain
from ..session.access import Access
from .batcher import BATCH_TRANSACTIONS, Batcher
from .bulk import BulkWriter
from .import_batch import describe
from .ledger import ImportLedger
from .preparation import Preparation, Uploaded, new_chunks

Transactions = Sequence[Any]    # a batch of `Storage.import_transactions`
Writer = BulkWriter[Transactions]


def batches(transactions: Iterable[Any], most: int = BATCH_TRANSACTIONS) -> Iterator[list[Any]]:
    """Group transactions into batches for `Storage.import_transactions`."""
    batch = Batcher(most)
    for transaction in transactions:
        revisions, *blobs = transaction[5:]
        size = sum([len(data) for _, data, _ in revisions if data is not None])
        size += sum([blob.size for found in blobs for blob in found.values()])
        while not batch.add(transaction, size):
            yield batch.transactions
            batch = Batcher(most)
    if batch.transactions:
        yield batch.transactions


class Imports:
    """All that imports and restores need of a Storage in order to write.

    Tids may be up to a year ahead of the clock, or more if `future` is set.  `compress` may be set
    too.  `uploads()` returns a new ImportUploads, which sends blobs to a bucket."""

    def __init__(self, access: Access, ledger: ImportLedger, compress: Compressor,
                 uploads: Callable[[], Any]) -> None:
        self._access = access
        self.uploads = uploads
        self._ledger = ledger
        self.compress = compress
        self.future = False

    def writer(self, past: object) -> BulkWriter[Any]:
        """Return a BulkWriter for records that another cluster has stored and accepted."""
        return BulkWriter(self._access.ready(), past, True, self._ledger)

    def new_chunks(self, size: int) -> tuple[int, ...]:
        """Return oids for the chunks of a blob."""
        return self._access.repeat(new_chunks, size)

    def forget_oids(self) -> None:
        """Drop the unused oids that the client has taken: imported objects may have them."""
        self._access.call(lambda core: core.oids.clear())

    def report_migration(self, finished: bool) -> None:
        self._access.run(lambda core: core.attempt(Question(ReportMigration(finished))))

    def run(self, batches: Iterable[Transactions]) -> Iterator[int]:
        """Yield the last tid of each batch; see `Storage.import_transactions`."""
        session = self._access.ready()
        writer = Writer(session, session.core.past, self.future, self._ledger)
        with closing(self.uploads()) as uploads:
            for transactions, uploaded in uploads.ahead(session.core, filter(None, batches)):
                self._write(writer, transactions, uploaded)
                while writer.must_wait() or writer.under_way and self._ledger.may_have_gap():
                    yield self._wait(writer)
        while writer.under_way:
            yield self._wait(writer)

    def _write(self, writer: Writer, transactions: Transactions, uploaded: Uploaded) -> None:
        """Send a batch.  `_wait` raises its error, so the caller first learns what is committed."""
        batch = writer.begin(transactions, uploaded.is_suitable)
        try:
            preparation = Preparation(writer.session, self.compress, uploaded)
            prepared = [preparation.add(*transaction) for transaction in transactions]
            self._ledger.settle()
            self._ledger.admit(prepared[0][0])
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
