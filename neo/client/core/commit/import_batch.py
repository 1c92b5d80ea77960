"""A batch of transactions that exist already, with their tids, is committed as one."""
from collections import deque

from ....cluster.ids import without_chunks
from ....protocol.types import MAX_ID, MAX_OID, Imported
from ...exception import NEOStorageError, StoreAgain, TransactionFailed
from ..operation import Operation
from .states import VOTED

FOLLOWS_FAILED = 'an import before this one has failed'
BROUGHT_BACK = ('the cluster was brought back to an earlier state, and may lack what was imported'
                ' before: begin again after its last transaction')


class Giving(Operation):
    """Ends when a chunk was taken: as soon as storages keep up."""

    __slots__ = ()

    def waits_for(self, client):
        return 'waiting for storages to take a part of a blob'

    def counts(self, client):
        return False                    # the import has its own limits


class Import(Operation):
    """Result: the last tid.  Several may be under way: they are finished one after another, in
    the order in which they were begun; after one has failed, all that follow do.  So what is
    there can be told by the last tid.

    The data of `chunks`, the oids that each of these tids is to write beside its records, come
    later, one after another.  Objects may be among them.

    It belongs to a `past` of a client (None: that in which it begins): in another one, what has
    gone before it may be missing.  After a StoreAgain, whoever has the transactions may import
    them again."""

    __slots__ = ('batch', 'past', 'future', 'chunks', 'missing', 'giving', 'records',
                 'transaction')

    def __init__(self, batch, past=None, chunks=None, future=False):
        super().__init__()
        self.batch, self.past = batch, past
        self.future = future            # bool: see MayBeAhead
        self.chunks = chunks or {}      # {tid: oids}
        self.missing = sum(map(len, self.chunks.values()))      # how many have not come
        self.giving = None              # of the last one that has come
        # Those that have not been stored.
        self.records = deque([record for *_, records in batch for record in records])
        self.transaction = None

    @property
    def ttid(self):
        return self.transaction and self.transaction.ttid

    def resume(self, client):
        if client.can_begin():
            self.past = self.past or client.past
            if self.past != client.past:
                self.fail(client, NEOStorageError(BROUGHT_BACK))
                return
            transaction = self.transaction = client.new_transaction()
            transaction.waited, transaction.importing = self.waited, self
            self._describe(client, transaction)
            self.batch = None
            self._store(client)
        else:
            client.operations.stall(self)
            client.ttids.refill(client)

    def _describe(self, client, transaction):
        imports = []
        for tid, status, user, description, extension, records in self.batch:
            oids = tuple(dict.fromkeys([record.oid for record in records]))
            later = self.chunks.get(tid, ())
            transaction.set_metadata(
                client, (status, user, description, extension), tid, oids + without_chunks(later))
            imports.append(Imported(tid, oids + later))
        transaction.imports = tuple(imports)

    def _store(self, client):
        """As far as storages keep up, then vote."""
        transaction, records = self.transaction, self.records
        if transaction.error is not None:       # it has failed while nothing was waited for
            self.fail(client, transaction.error)
            return
        while records:
            if not transaction.add(client, records.popleft(), internal=True).done:
                return
        if self.giving is not None:
            self.giving.succeed(client)
        if not self.missing:
            transaction.vote(client, internal=True)

    def give(self, client, record):
        """The next chunk has come.  Returns what ends when it was taken."""
        self.missing -= 1
        self.records.append(record)
        self.giving = giving = Giving()
        client.operations.wait_for(client, giving)
        if self.transaction is not None and not self.transaction.does_wait():
            self._store(client)
        return giving

    def vote_ended(self, client, operation):
        """More can be stored, or all storages have voted and its turn has come; or neither will
        ever be."""
        transaction = self.transaction
        if operation.error is not None:
            self.fail(client, operation.error)
        elif operation.result:
            self.fail(client, NEOStorageError('imported records conflict: %r' % operation.result))
        elif transaction.state == VOTED:
            client.finish(transaction)
        else:
            self._store(client)

    def finish_ended(self, client, operation):
        if operation.error is not None:
            self.fail(client, operation.error)
        else:
            self.succeed(client, operation.result)

    def finished(self, client):
        if self.giving is not None and self.error is not None:
            self.giving.fail(client, self.error)
        if self.error is not None and self.transaction is not None:
            client.abort(self.transaction)
        client.imports.ended(client, self)

    def waits_for(self, client):
        if self.transaction is None:
            return super().waits_for(client)
        return 'waiting for imported transactions to be committed'

    def counts(self, client):
        return self.transaction is None     # its vote and its finish have their own limits


class ImportQueue:
    """Those that have not ended, in their order."""

    def __init__(self):
        self.queue = []

    def begin(self, client, importing, after=None):
        """`after` is the import that this one follows, which may have ended meanwhile."""
        self.queue.append(importing)
        fault = _fault(importing.batch)
        if after is not None and after.error is not None:
            importing.fail(client, following(after.error))
        elif fault:
            importing.fail(client, NEOStorageError(fault))
        else:
            client.attempt(importing)
        return importing

    def is_next(self, importing):
        return self.queue[0] is importing

    def ended(self, client, importing):
        if importing not in self.queue:
            return                      # it has failed with one before it
        i = self.queue.index(importing)
        ended = [importing] if importing.error is None else self.queue[i:]
        del self.queue[i:i + len(ended)]
        for other in ended[1:]:
            other.fail(client, following(importing.error))
        if importing.error is None and self.queue and self.queue[0].transaction is not None:
            self.queue[0].transaction.end_vote(client)
        client.restoring.imports_ended(client, ended)


def following(error):
    """Why an import fails that follows one with this error."""
    return error if isinstance(error, StoreAgain) else TransactionFailed(FOLLOWS_FAILED)


def _fault(batch):
    """Why it can't be imported, or None."""
    last = 0
    for tid, *_, records in batch:
        if not last < tid < MAX_ID:
            return 'transactions to import must have increasing tids: %#x follows %#x' % (tid, last)
        for oid, _, _, _, _, _, data_tid in records:
            if not 0 <= oid <= MAX_OID:
                return 'object %#x is above the limit of %#x' % (oid, MAX_OID)
            if data_tid is not None and not 0 <= data_tid < tid:
                return 'the data of object %#x can not be those of %#x, a later transaction' % (
                    oid, data_tid)
        last = tid
