"""Importing a batch of existing transactions, with their tids, in one commit."""
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Protocol

from ...cluster.ids import without_chunks
from ...cluster.table.partition_table import PartitionTable
from ...protocol.limits import RESTORE_BATCH
from ...protocol.types import MAX_ID, MAX_OID, Imported, Record, StoredMetadata
from ..commit.retry import TIMES
from ..commit.states import VOTED
from ..commit.transactions import Committer, Importing, Transaction, Waiting
from ..core.operation import Operation, failed
from ..exception import NEOStorageError, StoreAgain, TransactionFailed

# The tid, status, user, description and extension of a transaction, and its records.
Prepared = tuple[int, str, bytes, bytes, bytes, Sequence[Record]]
Batch = Sequence[Prepared]
Described = tuple[StoredMetadata, Imported]
FOLLOWS_FAILED = 'an earlier import has failed'
BROUGHT_BACK = ('the cluster was reverted to an earlier state, or the client has moved to its other'
                ' site, and earlier imports may be lost: resume after the last transaction')
WINDOW = 4              # concurrent imports, so that storages always have one to write
LARGE = 4 << 20         # bytes in flight above which two imports are enough


class Importer(Committer, Protocol):
    """The client, as imports need it."""

    restoring: 'Batching'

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


class ImportQueue:

    def __init__(self) -> None:
        self.queue: list[Import] = []

    def begin(self, client: Importer, importing: Import,
              after: Operation | None = None) -> Import:
        """Start an import; `after` is its predecessor, which may have ended meanwhile."""
        self.queue.append(importing)
        if after is not None and after.error is not None:
            importing.fail(client, following(after.error))
        else:
            client.attempt(importing)
        return importing

    def begin_whole(self, client: Importer, importing: Import, batch: Batch,
                    after: Operation | None = None) -> Import:
        """Start an import whose records are all in memory."""
        self.begin(client, importing, after)
        try:
            described = describe(batch, {})
        except NEOStorageError as error:
            importing.fail(client, error)
        else:
            importing.add(client, [record for *_, found in batch for record in found], described)
        return importing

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
        client.restoring.imports_ended(client, ended)


def following(error: Exception) -> Exception:
    """Return the error for an import whose predecessor failed with `error`."""
    return error if isinstance(error, StoreAgain) else TransactionFailed(FOLLOWS_FAILED)


def describe(batch: Batch, later: Mapping[int, tuple[int, ...]]) -> list[Described]:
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


def _fault(batch: Batch) -> str | None:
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


def are_enough(sizes: list[int]) -> bool:
    """Return whether imports of these sizes, in bytes, fill the window."""
    return len(sizes) >= WINDOW or len(sizes) > 1 and sum(sizes) > LARGE


class Gathered(Operation):
    """A batch of restored transactions, and its Import once that has begun.  Result: the last tid.
    Consecutive batches belong to the same `past` (see Import)."""

    __slots__ = 'batch', 'size', 'past', 'importing'

    def __init__(self, past: object) -> None:
        super().__init__()
        self.batch: list[Prepared] = []
        self.size = 0                   # bytes
        self.past = past
        self.importing: Import | None = None

    @property
    def ttid(self) -> int | None:
        return None if self.importing is None else self.importing.ttid

    @property
    def is_full(self) -> bool:
        return self.size >= RESTORE_BATCH

    def waits_for(self, client: Importer) -> str:
        return 'waiting for restored transactions to be committed'

    def counts(self, client: Importer) -> bool:
        return False                    # the import has its own limits


class Batching:
    """Transactions that arrive during an import form the next batch, which starts when that import
    ends or the batch is full.  So none waits long, and they share the cost of a commit.  A batch
    that is lost with the primary is imported again, ahead of all later ones."""

    def __init__(self) -> None:
        self._waiting: list[Gathered] = []      # in order; the last one still grows
        self._under_way: dict[Import, Gathered] = {}
        self._lost = 0                  # batches lost since the last commit

    def add(self, client: Importer, transaction: Prepared, size: int,
            after: Gathered | None) -> Gathered:
        """Add a transaction; `after` is what this method returned for the previous one."""
        if after is not None and after.error is not None:
            gathered = Gathered(None)
            gathered.fail(client, TransactionFailed(FOLLOWS_FAILED))
            return gathered
        if not self._waiting:
            self._waiting.append(Gathered(client.past if after is None else after.past))
            client.operations.wait_for(client, self._waiting[0])
        gathered = self._waiting[-1]
        gathered.batch.append(transaction)
        gathered.size += size
        self._start_imports(client)
        return gathered

    def _start_imports(self, client: Importer) -> None:
        while self._waiting:
            if client.imports.queue:
                may_overlap = self._waiting[0].is_full and not are_enough(
                    [gathered.size for gathered in self._under_way.values()])
                if not may_overlap:
                    break
            gathered = self._waiting.pop(0)
            gathered.importing = importing = Import(gathered.past)
            self._under_way[importing] = gathered
            client.imports.begin_whole(client, importing, gathered.batch)

    def imports_ended(self, client: Importer, ended: list[Import]) -> None:
        """Handle imports that have ended together, in order; some may be those of others."""
        error = ended[0].error
        own = [importing for importing in ended if importing in self._under_way]
        gathered = [self._under_way.pop(importing) for importing in own]
        if error is None:
            self._lost = 0
            for one, importing in zip(gathered, own):
                one.succeed(client, importing.result)
        elif isinstance(error, StoreAgain) and self._lost < TIMES:
            self._lost += len(gathered) > 0
            self._waiting[:0] = gathered
        elif gathered:
            gathered[0].fail(client, own[0].error)
            following, self._waiting = gathered[1:] + self._waiting, []
            for other in following:
                other.fail(client, TransactionFailed(FOLLOWS_FAILED))
        self._start_imports(client)
