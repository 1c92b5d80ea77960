"""How many existing transactions are committed together, and how many batches are in flight."""
from typing import Any

from ..commit.part import RECORD_OVERHEAD

# A batch is large enough to hide the cost of its commit, and small enough that several fit into
# memory and that a command can stop between two.
BATCH_BYTES = 1 << 20
BATCH_TRANSACTIONS = 1000
BATCH_RECORDS = 5000
WINDOW = 4              # concurrent imports, so that storages always have one to write
LARGE = 4 << 20         # bytes in flight above which two imports are enough


def is_full(size: int, records: int, transactions: int = 0,
            most: int = BATCH_TRANSACTIONS) -> bool:
    """Return whether a batch, or a portion of its records, takes no more."""
    return size >= BATCH_BYTES or records >= BATCH_RECORDS or transactions >= most


def are_enough(sizes: list[int]) -> bool:
    """Return whether imports of these sizes, in bytes, fill the window."""
    return len(sizes) >= WINDOW or len(sizes) > 1 and sum(sizes) > LARGE


class Batcher:
    """Fills one batch up to the limits.  A transaction that exceeds them stays alone."""

    def __init__(self, most: int = BATCH_TRANSACTIONS) -> None:
        self.transactions: list[Any] = []
        self.size = self.records = 0
        self._most = most

    def add(self, transaction: Any, data_size: int) -> bool:
        """Add a transaction whose records and blobs have `data_size` bytes, or return False."""
        user, description, extension, records = transaction[2:6]
        metadata_size = len(user) + len(description) + len(extension)
        size = self.size + data_size + metadata_size + RECORD_OVERHEAD * len(records)
        if self.transactions and (size > BATCH_BYTES or len(self.transactions) == self._most
                                  or self.records + len(records) > BATCH_RECORDS):
            return False
        self.transactions.append(transaction)
        self.size = size
        self.records += len(records)
        return True
