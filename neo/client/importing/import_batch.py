"""Importing a batch of existing transactions, with their tids, in one commit."""
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Protocol

from ...cluster.ids import without_chunks
from ...cluster.table.partition_table import PartitionTable
from ...protocol.types import MAX_ID, MAX_OID, Imported, Record, StoredMetadata
from ..commit.retry import TIMES
from ..commit.states import VOTED
from ..commit.transactions import Committer, Importing, Transaction, Waiting
from ..core.operation import Operation, failed
from ..exception import NEOStorageError, StoreAgain, TransactionFailed
from .batcher import BATCH_BYTES, Batcher

# The tid, status, user, description and extension of a transaction, and its records.
Prepared = tuple[int, str, bytes, bytes, bytes, Sequence[Record]]
Described = tuple[StoredMetadata, Imported]
FOLLOWS_FAILED = 'an earlier import has failed'
BROUGHT_BACK = ('the cluster was reverted to an earlier state, or the client has moved to its other'
                ' site, and earlier imports may be lost: resume after the last transaction')


class Importer(Committer, Protocol):
    """The client, as imports need it."""

    @property
    def imports(self) -> 'ImportQueue': ...


class Giving(Operation):
    """Ends when the storages have accepted a portion of an import."""

    __slots__ = ()

    def waits_for(self, client: Importer) -> str:
        return 'waiting for storages to accept imported data'

    def counts(self, client: Importer) -> bool:
        return False                    # the import has its own limits


class Import(Operation):
    """Result: the last tid.  Concurrent imports finish in the order in which they began, and after
    one fails all later ones do.  So the last tid shows what has been imported.

    Its records arrive in portions, and its transactions are described last, so it can be of any
    size.  It fails with StoreAgain unless the table that routes it `is_suitable`.

    An import belongs to a client's `past` (None: the one in which it begins), since in another past
    its predecessors may be missing.  After a StoreAgain, the caller may import the batch again."""

    __slots__ = ('past', 'future', 'is_suitable', 'is_complete', 'described', 'giving', 'records',
                 'transaction')

    def __init__(self, past: object = None, future: bool = False,
                 is_suitable: Callable[[PartitionTable], bool] | None = None) -> None:
        super().__init__()
        self.past, self.is_suitable = past, is_suitable
        self.future = future            # see MayBeAhead
        self.is_complete = False        # the last portion has arrived
        self.giving: Giving | None = None       # for the latest portion
        self.records = deque[Record]()          # not stored yet
        self.described: Sequence[Described] = ()        # likewise
        self.transaction: Transaction | None = None

    @property
    def ttid(self) -> int | None:
        return None if self.transaction is None else self.transaction.ttid

    def resume(self, client: Importer) -> None:
        if self.transaction is not None:
            return                      # it was repeated together with its predecessor
        if client.can_begin():
            self.past = self.past or client.past
            if self.past != client.past:
                self.fail(client, NEOStorageError(BROUGHT_BACK))
                return
            transaction = self.transaction = client.new_transaction()
            transaction.waited, transaction.importing = self.waited, self
            if self.is_suitable is not None:
                transaction.keep_routing(client)
                if not self.is_suitable(transaction.table):
                    transaction.fail(client, StoreAgain(
                        'the blob settings changed during an upload', client.outcomes.era))
            self._store(client, transaction)
        else:
            client.stall_write(self)
            client.ttids.refill(client)

    def _describe(self, client: Committer, transaction: Transaction) -> None:
        described, self.described = self.described, ()
        for (tid, _, status, user, description, extension, oids), _ in described:
            transaction.set_metadata(client, (status, user, description, extension), tid, oids)
        transaction.imports = tuple([imported for _, imported in described])

    def _store(self, client: Committer, transaction: Transaction) -> None:
        """Store as fast as the storages accept, then vote."""
        records = self.records
        if self.described and transaction.error is None:
            self._describe(client, transaction)
        if transaction.error is not None:       # it failed while no operation was waiting
            self.fail(client, transaction.error)
            return
        while records:
            if not transaction.add(client, records.popleft(), internal=True).done:
                return
        if self.giving is not None:
            self.giving.succeed(client)
        if self.is_complete:
            transaction.vote(client, internal=True)
            if transaction.error is not None:   # a fenced site refuses it at once
                self.fail(client, transaction.error)

    def add(self, client: Importer, records: Iterable[Record],
            described: Sequence[Described] = ()) -> Operation:
        """Add a portion; only the last one has `described`.  Return an operation that ends when
        the records have been accepted; for the last portion, the import itself."""
        if self.error is not None:
            return failed(self.error)
        self.records.extend(records)
        self.described, self.is_complete = described, bool(described)
        waiting: Operation = self
        if not self.is_complete:
            waiting = self.giving = Giving()
            client.operations.wait_for(client, waiting)
        if self.transaction is not None and not self.transaction.does_wait():
            self._store(client, self.transaction)
        return waiting

    def vote_ended(self, client: Committer, operation: Waiting) -> None:
        """Continue after the transaction has room again, has voted and is next, or has failed."""
        transaction = operation.transaction
        if operation.error is not None:
            self.fail(client, operation.error)
        elif operation.result:
            self.fail(client, NEOStorageError('imported records conflict: %r' % operation.result))
        elif transaction.state == VOTED:
            client.finish(transaction)
        else:
            self._store(client, transaction)

    def finish_ended(self, client: Importer, operation: Operation) -> None:
        if operation.error is not None:
            self.fail(client, operation.error)
        else:
            self.succeed(client, operation.result)

    def finished(self, client: Importer) -> None:
        if self.giving is not None and self.error is not None:
            self.giving.fail(client, self.error)
        if self.error is not None and self.transaction is not None:
            client.abort(self.transaction)
        client.imports.ended(client, self)

    def waits_for(self, client: Importer) -> str:
        if self.transaction is None:
            return super().waits_for(client)
        return 'waiting for imported transactions to be committed'

    def counts(self, client: Importer) -> bool:
        return self.transaction is None     # its vote and its finish have their own limits


class Gathered(Import):
    """Restored transactions.  The batch grows until it is next or full, so none waits long.  Their
    caller may never call again, so the batch keeps them, and repeats itself after a StoreAgain."""

    __slots__ = 'batch', 'failures'

    def __init__(self, past: object) -> None:
        super().__init__(past)
        self.batch = Batcher()
        self.failures = 0

    def start(self, client: Importer) -> None:
        if not (self.is_complete or self.done):
            transactions = self.batch.transactions
            self.records = deque([record for *_, found in transactions for record in found])
            self.add(client, (), describe(transactions, {}))
            client.attempt(self)

    def fail(self, client: Any, error: Exception) -> None:
        if isinstance(error, StoreAgain) and self.failures < TIMES and self in client.imports.queue:
            self.failures += 1
            client.imports.repeat(client, self, error)
        else:
            super().fail(client, error)

    def reset(self, client: Importer) -> None:
        client.operations.stalled.pop(self, None)
        if self.transaction is not None:
            self.transaction.importing = None
            client.abort(self.transaction)
        self.transaction = None
        self.is_complete = False
        self.waited = 0.0

    def counts(self, client: Importer) -> bool:
        return self.is_complete and super().counts(client)


class ImportQueue:

    def __init__(self) -> None:
        self.queue: list[Import] = []

    def begin(self, client: Importer, importing: Import, after: Operation | None = None) -> None:
        """Queue an import; `after` is its predecessor, which may have ended meanwhile."""
        self._start(client, self.queue[-1:])
        self.queue.append(importing)
        if after is not None and after.error is not None:
            Operation.fail(importing, client, following(after.error))   # it must not be repeated
        elif isinstance(importing, Gathered):
            client.operations.wait_for(client, importing)
        else:
            client.attempt(importing)

    def restore(self, client: Importer, transaction: Prepared, last: Gathered | None,
                past: object) -> Gathered:
        size = sum([len(record.data) for record in transaction[-1] if record.data])
        gathered = last
        if (gathered is None or gathered.is_complete or gathered.done
                or not gathered.batch.add(transaction, size)):
            gathered = Gathered(past or client.past)
            gathered.batch.add(transaction, size)
            self.begin(client, gathered, last)
        if self.queue == [gathered] or gathered.batch.size >= BATCH_BYTES:
            gathered.start(client)
        return gathered

    def repeat(self, client: Importer, first: Gathered, error: StoreAgain) -> None:
        """Later imports begin again too: with older ttids, they would not yield their locks."""
        again = self.queue[self.queue.index(first):]
        for importing in again:
            if isinstance(importing, Gathered):
                importing.reset(client)
            else:
                importing.fail(client, error)
        self._start(client, again)

    def _start(self, client: Importer, imports: list[Import]) -> None:
        for importing in imports:
            if isinstance(importing, Gathered):
                importing.start(client)

    def is_next(self, importing: Importing) -> bool:
        return self.queue[0] is importing

    def ended(self, client: Importer, importing: Import) -> None:
        if importing not in self.queue:
            return                      # it failed together with a predecessor
        i = self.queue.index(importing)
        ended = [importing] if importing.error is None else self.queue[i:]
        del self.queue[i:i + len(ended)]
        for other in ended[1:]:
            other.fail(client, following(importing.error))
        if importing.error is None and self.queue and self.queue[0].transaction is not None:
            self.queue[0].transaction.end_vote(client)
        self._start(client, self.queue[:1])


def following(error: Exception) -> Exception:
    """Return the error for an import whose predecessor failed with `error`."""
    return error if isinstance(error, StoreAgain) else TransactionFailed(FOLLOWS_FAILED)


def describe(batch: Sequence[Prepared], later: Mapping[int, tuple[int, ...]]) -> list[Described]:
    """`later` has the oids that each tid writes besides its records in the batch.  Raises
    NEOStorageError if the batch is invalid."""
    if fault := _fault(batch):
        raise NEOStorageError(fault)
    described = []
    for tid, status, user, description, extension, records in batch:
        oids = tuple(dict.fromkeys([record.oid for record in records]))
        others = later.get(tid, ())
        metadata = StoredMetadata(tid, 0, status, user, description, extension,
                                  oids + without_chunks(others))
        described.append((metadata, Imported(tid, oids + others)))
    return described


def _fault(batch: Sequence[Prepared]) -> str | None:
    last = 0
    for tid, *_, records in batch:
        if not last < tid < MAX_ID:
            return 'transactions to import must have increasing tids: %#x follows %#x' % (tid, last)
        for oid, _, _, _, _, _, data_tid in records:
            if not 0 <= oid <= MAX_OID:
                return 'object %#x is above the limit of %#x' % (oid, MAX_OID)
            if data_tid is not None and not 0 <= data_tid < tid:
                return 'the data of object %#x cannot come from %#x, a later transaction' % (
                    oid, data_tid)
        last = tid
    return None
