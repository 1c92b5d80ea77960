"""The transactions of a branch up to a point, as the cluster had stored them.  Only the files that
a range touches are opened."""
from bisect import bisect_right
from collections.abc import Callable, Iterator
from functools import cached_property
from itertools import accumulate, pairwise

from ...backup.store.branches import Branch
from ...backup.store.directory import Directory
from ...backup.store.entries import Entry, by_transaction
from ...protocol.types import StoredMetadata
from ..blob_sizes import BlobSizes
from .blob_search import blobs_in_file


class StoredHistory:
    """The entries pass through `available`, which replaces or refuses those of lost blobs."""

    def __init__(self, directory: Directory, branch: Branch, point: int,
                 available: Callable[[Iterator[Entry]], Iterator[Entry]]) -> None:
        self._directory = directory
        self._point = point
        self._available = available
        self._chain = [(file, last) for file, last in branch.chain if file.name.after < point]
        self.transactions = sum(file.transactions for file, _ in self._chain)       # at most
        self.has_blobs = any(file.blobs for file, _ in self._chain)
        self.lost_records = branch.lost_records()
        self.read_bytes = 0             # an estimate, of `by_transaction`
        self.holes = [hole for hole in branch.packed_holes() if hole.start <= point]
        self._starts = [hole.start for hole in self.holes]
        self._stops = list(accumulate([hole.stop for hole in self.holes], max))

    def entries(self) -> Iterator[Entry]:
        return self._available(self._directory.stored_entries(self._chain, self._point))

    def by_transaction(self, after: int,
                       last: int) -> Iterator[tuple[StoredMetadata, Iterator[Entry]]]:
        """Yield the transactions above `after`, up to `last`, with their entries."""
        for (file, end), (start, stop) in zip(self._chain, pairwise(self._offsets)):
            if min(end, last) <= max(after, file.name.after):
                continue
            entries = self._available(self._directory.stored_entries([(file, end)], last))
            for number, (metadata, own) in enumerate(by_transaction(entries), 1):
                if metadata.tid > after:
                    yield metadata, own
                    in_files = start + (stop - start) * number // file.transactions
                    self.read_bytes = in_files + self.blob_sizes.up_to(metadata.tid)

    def is_packed(self, tid: int) -> bool:
        """Return whether a pack may have removed records of this transaction before its backup."""
        index = bisect_right(self._starts, tid)
        return bool(index) and tid <= self._stops[index - 1]

    # -- progress ---------------------------------------------------------------------------------
    def bytes_up_to(self, tid: int) -> int:
        """Estimate the size of the transactions up to this one, with their blobs."""
        return self._file_bytes_up_to(tid) + self.blob_sizes.up_to(tid)

    def _file_bytes_up_to(self, tid: int) -> int:
        for (file, end), (start, stop) in zip(self._chain, pairwise(self._offsets)):
            if tid < end:
                first = max(file.name.after, file.first - 1)
                return start + (stop - start) * max(0, tid - first) // (file.name.last - first)
        return self._offsets[-1]

    @cached_property
    def _offsets(self) -> list[int]:
        return [0, *accumulate([self._directory.size([file.name]) for file, _ in self._chain])]

    @cached_property
    def blob_sizes(self) -> BlobSizes:
        sizes = BlobSizes()
        for file, last in self._chain:
            for blob in blobs_in_file(self._directory, file, min(last, self._point)):
                sizes.add(blob.tid, blob.size)
        return sizes
