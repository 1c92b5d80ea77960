"""Restored transactions, which come one by one, are gathered into batches to be imported
(docs/design/transactions.md)."""
from ....protocol.limits import RESTORE_BATCH
from ...exception import StoreAgain, TransactionFailed
from ..operation import Operation
from .import_batch import FOLLOWS_FAILED, Import
from .retry import TIMES

WINDOW = 4              # imports under way at once, so that storages always have one to write
LARGE = 4 << 20         # bytes: above that, two have to do


def are_enough(sizes):
    """Are imports of so many bytes enough to be under way at once?"""
    return len(sizes) >= WINDOW or len(sizes) > 1 and sum(sizes) > LARGE


class Gathered(Operation):
    """Some of them, and the import that they are, once that has begun.  Result: the last tid.  All
    that follow one another belong to one `past`, as Import has it."""

    __slots__ = 'batch', 'size', 'past', 'importing'

    def __init__(self, past):
        super().__init__()
        self.batch = []
        self.size = 0                   # bytes
        self.past = past
        self.importing = None

    @property
    def ttid(self):
        return self.importing and self.importing.ttid

    @property
    def is_full(self):
        return self.size >= RESTORE_BATCH

    def waits_for(self, client):
        return 'waiting for restored transactions to be committed'

    def counts(self, client):
        return False                    # the import has its own limits


class Batching:
    """What comes while an import is under way is the next one, at the end of that or once it is
    large: so nothing waits for long, and as many as come meanwhile share the costs of a commit.
    What is lost with a primary is imported again, before all that follows."""

    def __init__(self):
        self._waiting = []              # Gathered, in their order: more is added to the last one
        self._under_way = {}            # Import -> Gathered
        self._lost = 0                  # how often, since one was committed

    def add(self, client, transaction, size, after):
        """`after` is what this has given for the transaction before."""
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
        self._go_on(client)
        return gathered

    def _go_on(self, client):
        while self._waiting and (
                not client.imports.queue or self._waiting[0].is_full and not are_enough(
                    [gathered.size for gathered in self._under_way.values()])):
            gathered = self._waiting.pop(0)
            gathered.importing = importing = Import(gathered.batch, gathered.past)
            self._under_way[importing] = gathered
            client.imports.begin(client, importing)

    def imports_ended(self, client, ended):
        """All that end with the first one, in their order; some may not be of these."""
        error = ended[0].error
        gathered = [self._under_way.pop(importing) for importing in ended
                    if importing in self._under_way]
        if error is None:
            self._lost = 0
            for one in gathered:
                one.succeed(client, one.importing.result)
        elif isinstance(error, StoreAgain) and self._lost < TIMES:
            self._lost += len(gathered) > 0
            self._waiting[:0] = gathered
        elif gathered:
            gathered[0].fail(client, gathered[0].importing.error)
            following, self._waiting = gathered[1:] + self._waiting, []
            for other in following:
                other.fail(client, TransactionFailed(FOLLOWS_FAILED))
        self._go_on(client)
