"""Importing a batch of existing transactions, with their tids, in one commit."""
from collections import deque
from collections.abc import Sequence
from typing import TYPE_CHECKING

from ....cluster.ids import without_chunks
from ....protocol.types import MAX_ID, MAX_OID, Imported, Record
from ...exception import NEOStorageError, StoreAgain, TransactionFailed
from ..operation import Operation
from .states import VOTED
from .transaction_waits import Waiting
from .transactions import Transaction

if TYPE_CHECKING:
    from ..client import Client

Batch = Sequence[tuple[int, str, bytes, bytes, bytes, Sequence[Record]]]
FOLLOWS_FAILED = 'an earlier import has failed'
BROUGHT_BACK = ('the cluster was reverted to an earlier state, and may have lost earlier imports:'
                ' resume after its last transaction')


class Giving(Operation):
    """Ends when the storages have accepted a blob chunk."""

    __slots__ = ()

    def waits_for(self, client: 'Client') -> str:
        return 'waiting for storages to accept a blob chunk'

    def counts(self, client: 'Client') -> bool:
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

    def resume(self, client: 'Client') -> None:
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
            client.operations.stall(self)
            client.ttids.refill(client)

    def _describe(self, client: 'Client', transaction: Transaction) -> None:
        imports = []
        for tid, status, user, description, extension, records in self.batch:
            oids = tuple(dict.fromkeys([record.oid for record in records]))
            later = self.chunks.get(tid, ())
            transaction.set_metadata(
                client, (status, user, description, extension), tid, oids + without_chunks(later))
            imports.append(Imported(tid, oids + later))
        transaction.imports = tuple(imports)

    def _store(self, client: 'Client', transaction: Transaction) -> None:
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

    def give(self, client: 'Client', record: Record) -> Operation:
        """Add the next chunk.  Return an operation that ends when it has been accepted."""
        self.missing -= 1
        self.records.append(record)
        self.giving = giving = Giving()
        client.operations.wait_for(client, giving)
        if self.transaction is not None and not self.transaction.does_wait():
            self._store(client, self.transaction)
        return giving

    def vote_ended(self, client: 'Client', operation: Waiting) -> None:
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

    def finish_ended(self, client: 'Client', operation: Operation) -> None:
        if operation.error is not None:
            self.fail(client, operation.error)
        else:
            self.succeed(client, operation.result)

    def finished(self, client: 'Client') -> None:
        if self.giving is not None and self.error is not None:
            self.giving.fail(client, self.error)
        if self.error is not None and self.transaction is not None:
            client.abort(self.transaction)
        client.imports.ended(client, self)

    def waits_for(self, client: 'Client') -> str:
        if self.transaction is None:
            return super().waits_for(client)
        return 'waiting for imported transactions to be committed'

    def counts(self, client: 'Client') -> bool:
        return self.transaction is None     # its vote and its finish have their own limits


class ImportQueue:

    def __init__(self) -> None:
        self.queue: list[Import] = []

    def begin(self, client: 'Client', importing: Import, after: Import | None = None) -> Import:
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

    def is_next(self, importing: Import) -> bool:
        return self.queue[0] is importing

    def ended(self, client: 'Client', importing: Import) -> None:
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
