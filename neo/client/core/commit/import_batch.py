"""Importing a batch of existing transactions, with their tids, in one commit."""
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Protocol

from ....cluster.ids import without_chunks
from ....cluster.table.partition_table import PartitionTable
from ....protocol.limits import RESTORE_BATCH
from ....protocol.types import MAX_ID, MAX_OID, Imported, Record, StoredMetadata
from ...exception import NEOStorageError, StoreAgain, TransactionFailed
from ..operation import Operation, failed
from .retry import TIMES
from .states import VOTED
from .transactions import Committer, Importing, Transaction, Waiting

Batch = Sequence[tuple[int, str, bytes, bytes, bytes, Sequence[Record]]]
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
    """Ends when the storages have accepted a blob chunk."""

    __slots__ = ()

    def waits_for(self, client: Importer) -> str:
        return 'waiting for storages to accept a blob chunk'

    def counts(self, client: Importer) -> bool:
        return False                    # the import has its own limits


class Import(Operation):
    """Result: the last tid.  Concurrent imports finish in the order in which they began, and after
    one fails all later ones do.  So the last tid shows what has been imported.

    `chunks` lists the oids that each tid writes besides its records; they may include objects.
    Their data arrives later, one record at a time.

    An import belongs to a client's `past` (None: the one in which it begins), since in another past
    its predecessors may be missing.  After a StoreAgain, the caller may import the batch again."""

    __slots__ = ('batch', 'past', 'future', 'chunks', 'missing', 'giving', 'records',
                 'transaction')

    def __init__(self, batch: Batch, past: object = None,
                 chunks: dict[int, tuple[int, ...]] | None = None, future: bool = False) -> None:
        super().__init__()
        self.batch, self.past = batch, past
        self.future = future            # see MayBeAhead
        self.chunks = chunks or {}      # {tid: oids}
        self.missing = sum(map(len, self.chunks.values()))      # chunks still to arrive
        self.giving: Giving | None = None       # for the last chunk that arrived
        # The records that are not stored yet.
        self.records = deque([record for *_, records in batch for record in records])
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
            self._describe(client, transaction)
            self.batch = ()
            self._store(client, transaction)
        else:
            client.stall_write(self)
            client.ttids.refill(client)

    def _describe(self, client: Importer, transaction: Transaction) -> None:
        imports = []
        for tid, status, user, description, extension, records in self.batch:
            oids = tuple(dict.fromkeys([record.oid for record in records]))
            later = self.chunks.get(tid, ())
            transaction.set_metadata(
                client, (status, user, description, extension), tid, oids + without_chunks(later))
            imports.append(Imported(tid, oids + later))
        transaction.imports = tuple(imports)

    def _store(self, client: Committer, transaction: Transaction) -> None:
        """Store as fast as the storages accept, then vote."""
        records = self.records
        if transaction.error is not None:       # it failed while no operation was waiting
            self.fail(client, transaction.error)
            return
        while records:
            if not transaction.add(client, records.popleft(), internal=True).done:
                return
        if self.giving is not None:
            self.giving.succeed(client)
        if not self.missing:
            transaction.vote(client, internal=True)
            if transaction.error is not None:   # a fenced site refuses it at once
                self.fail(client, transaction.error)

    def give(self, client: Importer, record: Record) -> Operation:
        """Add the next chunk.  Return an operation that ends when it has been accepted."""
        self.missing -= 1
        self.records.append(record)
        return self._pass_on(client)

    def _pass_on(self, client: Importer) -> Operation:
        self.giving = giving = Giving()
        client.operations.wait_for(client, giving)
        if self.transaction is not None and not self.transaction.does_wait():
            self._store(client, self.transaction)
        return giving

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


class StreamedImport(Import):
    """An import of records as another cluster has stored them, blob chunks included.  They arrive
    in portions, and the transactions are described last, so it can be of any size.  It fails with
    StoreAgain unless the table that routes it `is_suitable`."""

    __slots__ = 'described', 'is_suitable'

    def __init__(self, past: object, is_suitable: Callable[[PartitionTable], bool]) -> None:
        super().__init__((), past, future=True)
        self.is_suitable = is_suitable
        self.missing = 1                # the last portion
        self.described: Sequence[tuple[StoredMetadata, Imported]] = ()

    def add(self, client: Importer, records: Sequence[Record],
            described: Sequence[tuple[StoredMetadata, Imported]]) -> Operation:
        """Add a portion; only the last one has `described`.  Return an operation that ends when
        the records have been accepted."""
        if self.error is not None:
            return failed(self.error)
        self.records.extend(records)
        self.described, self.missing = described, int(not described)
        return self._pass_on(client)

    def _describe(self, client: Importer, transaction: Transaction) -> None:
        transaction.keep_routing(client)
        if not self.is_suitable(transaction.table):
            transaction.fail(client, StoreAgain('the blob settings changed during an upload',
                                                client.outcomes.era))

    def _store(self, client: Committer, transaction: Transaction) -> None:
        if self.described and transaction.error is None:
            for (tid, _, status, user, description, extension, oids), _ in self.described:
                transaction.set_metadata(client, (status, user, description, extension), tid, oids)
            transaction.imports = tuple([imported for _, imported in self.described])
            self.described = ()
        super()._store(client, transaction)


class ImportQueue:

    def __init__(self) -> None:
        self.queue: list[Import] = []

    def begin(self, client: Importer, importing: Import, after: Import | None = None) -> Import:
        """Start an import; `after` is its predecessor, which may have ended meanwhile."""
        self.queue.append(importing)
        fault = _fault(importing.batch)
        if after is not None and after.error is not None:
            importing.fail(client, following(after.error))
        elif fault:
            importing.fail(client, NEOStorageError(fault))
        else:
            client.attempt(importing)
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
        self.batch: list[Any] = []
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

    def add(self, client: Importer, transaction: Any, size: int,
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
            gathered.importing = importing = Import(gathered.batch, gathered.past)
            self._under_way[importing] = gathered
            client.imports.begin(client, importing)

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
