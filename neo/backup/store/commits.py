"""Looking up single transactions of a branch.  Each function may raise Damaged."""
from collections import deque
from collections.abc import Iterator

from ...protocol.types import StoredMetadata
from .branches import Branch
from .directory import Directory
from .entries import METADATA
from .file_format import Summary


def last_commit(directory: Directory, branch: Branch, point: int) -> StoredMetadata | None:
    """Return the last transaction up to this point."""
    for link in reversed(branch.chain):
        if found := deque(_commits(directory, link, point), 1):
            return found[0]
    return None


def last_tid(directory: Directory, branch: Branch, point: int) -> int:
    commit = last_commit(directory, branch, point)
    return commit.tid if commit else 0


def next_tid(directory: Directory, branch: Branch, point: int) -> int:
    """Return the first transaction from this point on, or 0."""
    for file, last in branch.chain:
        if last >= point:
            for commit in _commits(directory, (file, last), last):
                if commit.tid >= point:
                    return commit.tid
    return 0


def have_in_common(directory: Directory, own: Branch, other: Branch, point: int) -> bool:
    """Return whether a point of `other` is in the history of `own`.  Two branches that have the
    same transaction also have the same history before it."""
    if point > own.last:
        return False
    if point < own.absent:
        later = next_tid(directory, own, point)
        return 0 < later == last_tid(directory, other, later)
    return last_tid(directory, own, point) == last_tid(directory, other, point)


def _commits(directory: Directory, link: tuple[Summary, int],
             point: int) -> Iterator[StoredMetadata]:
    for entry in directory.stored_entries([link], point):
        if entry[0] == METADATA:
            yield StoredMetadata(*entry[1:])
