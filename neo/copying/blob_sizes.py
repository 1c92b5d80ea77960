"""The size of a source's blobs up to any transaction, without another pass over the source."""
from array import array
from bisect import bisect_right

from ..cli.progress import Blobs


class BlobSizes:
    """Sums by transaction, in 16 bytes for each blob."""

    def __init__(self) -> None:
        self._tids = array('Q', [0])
        self._sums = array('Q', [0])

    @property
    def total(self) -> int:
        return self._sums[-1]

    def add(self, tid: int, size: int) -> None:
        """Add a blob.  One that comes too late counts for the latest transaction so far."""
        self._tids.append(max(tid, self._tids[-1]))
        self._sums.append(self.total + size)

    def up_to(self, tid: int) -> int:
        return self._sums[bisect_right(self._tids, tid) - 1]

    def progress_at(self, tid: int) -> Blobs:
        return Blobs(self.up_to(tid), self.total)
