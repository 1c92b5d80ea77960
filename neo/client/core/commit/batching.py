"""Importing restored transactions in batches (docs/design/transactions.md)."""
from typing import TYPE_CHECKING, Any

from ....protocol.limits import RESTORE_BATCH
from ...exception import StoreAgain, TransactionFailed
from ..operation import Operation
from .import_batch import FOLLOWS_FAILED, Import
from .retry import TIMES

if TYPE_CHECKING:
    from ..client import Client

WINDOW = 4              # concurrent imports, so that storages always have one to write
LARGE = 4 << 20         # bytes in flight above which two imports are enough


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

    def waits_for(self, client: 'Client') -> str:
        return 'waiting for restored transactions to be committed'

    def counts(self, client: 'Client') -> bool:
        return False                    # the import has its own limits


class Batching:
    """Transactions that arrive during an import form the next batch, which starts when that import
    ends or the batch is full.  So none waits long, and they share the cost of a commit.  A batch
    that is lost with the primary is imported again, ahead of all later ones."""

    def __init__(self) -> None:
        self._waiting: list[Gathered] = []      # in order; the last one still grows
        self._under_way: dict[Import, Gathered] = {}
        self._lost = 0                  # batches lost since the last commit

    def add(self, client: 'Client', transaction: Any, size: int,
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

    def _start_imports(self, client: 'Client') -> None:
        while self._waiting and (
                not client.imports.queue or self._waiting[0].is_full and not are_enough(
                    [gathered.size for gathered in self._under_way.values()])):
            gathered = self._waiting.pop(0)
            gathered.importing = importing = Import(gathered.batch, gathered.past)
            self._under_way[importing] = gathered
            client.imports.begin(client, importing)

    def imports_ended(self, client: 'Client', ended: list[Import]) -> None:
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
