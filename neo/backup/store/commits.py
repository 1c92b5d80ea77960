"""Looking up single transactions of a branch.  Each function may raise Damaged."""
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol

from ...protocol.types import StoredMetadata
from .branches import Branch
from .entries import LOST, METADATA, STORED, Entry
from .file_format import IndexedBlob, Name, Summary


class Entries(Protocol):
    """What these functions need of a Directory."""

    def stored_entries(self, chain: Iterable[tuple[Summary, int]],
                       point: int) -> Iterator[Entry]: ...

    def tids_up_to(self, file: Summary, last: int) -> Sequence[int]: ...

    def blobs(self, name: Name) -> Iterator[IndexedBlob]: ...


def last_commit(directory: Entries, branch: Branch, point: int) -> StoredMetadata | None:
    """Return the last transaction up to this point."""
    for link in reversed(branch.chain):
        if found := deque(_commits(directory, link, point), 1):
            return found[0]
    return None


def last_tid(directory: Entries, branch: Branch, point: int) -> int:
    for link in reversed(branch.chain):
        if tids := tids_in(directory, link, point):
            return tids[-1]
    return 0


def next_tid(directory: Entries, branch: Branch, point: int) -> int:
    """Return the first transaction from this point on, or 0."""
    for file, last in branch.chain:
        if last >= point:
            tids = tids_in(directory, (file, last), last)
            if tids and tids[-1] >= point:
                return tids[bisect_left(tids, point)]
    return 0


def have_in_common(directory: Entries, own: Branch, other: Branch, point: int) -> bool:
    """Return whether a point of `other` is in the history of `own`.  Two branches that have the
    same transaction also have the same history before it."""
    if point > own.last:
        return False
    if point < own.absent:
        later = next_tid(directory, own, point)
        return 0 < later == last_tid(directory, other, later)
    return last_tid(directory, own, point) == last_tid(directory, other, point)


def has_any_record(directory: Entries, branch: Branch, records: set[tuple[int, int]]) -> bool:
    """Return whether one of these tids and oids has a record that is no usable blob."""
    tids = sorted({tid for tid, _ in records})
    for file, last in branch.chain:
        if bisect_right(tids, file.name.after) == bisect_right(tids, last):
            continue
        tid = 0
        for entry in directory.stored_entries([(file, last)], tids[-1]):
            if entry[0] == METADATA:
                tid = entry[1]
            elif entry[0] in (STORED, LOST) and (tid, entry[1]) in records:
                return True
    return False


def tids_in(directory: Entries, link: tuple[Summary, int], point: int) -> Sequence[int]:
    """Return the tids in one file of a chain, up to this point."""
    file, last = link
    return directory.tids_up_to(file, min(last, point))


def _commits(directory: Entries, link: tuple[Summary, int],
             point: int) -> Iterator[StoredMetadata]:
    for entry in directory.stored_entries([link], point):
        if entry[0] == METADATA:
            yield StoredMetadata(*entry[1:])
