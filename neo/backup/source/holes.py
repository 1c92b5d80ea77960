"""Which points in time cannot be restored from what was read (docs/design/backups.md)."""
from collections.abc import Iterable

from ...client.packing.deletions import is_packed_elsewhere
from ...history.all_copies import is_loss
from ...history.records import PACKED
from ...protocol.types import StoredMetadata
from ..store.errors import ACCEPT_LOSS, BackupError, lost_record_advice
from ..store.file_format import Hole
from .source import State


class Holes:
    """Finds the holes of one file, which follows transaction `previous`.  `ends` are the last tids
    of all branches: the cluster may have lost some without knowing."""

    def __init__(self, state: State, previous: StoredMetadata | None,
                 ends: Iterable[int] = ()) -> None:
        self._found: list[Hole] = []
        self._last = previous.tid if previous else 0
        # The highest tid that each truncation has removed, for those still ahead.
        highest = {*ends, *[cut.last for cut in state.cuts if cut.tid < cut.last]}
        self._cuts = sorted([tid for tid in highest if tid > self._last], reverse=True)
        self._packed_elsewhere = previous is not None and is_packed_elsewhere(previous)
        self._first_removed = 0
        self._last_removed = 0, 0       # tid, oid

    def see(self, metadata: StoredMetadata) -> None:
        tid = metadata.tid
        while self._cuts and self._cuts[-1] <= tid:
            if self._cuts.pop() < tid:
                self._add(self._last + 1, tid, False)
        goes_on = self._packed_elsewhere and metadata.status == PACKED
        if goes_on:
            self._add(self._last, tid, True)
        self._packed_elsewhere = goes_on or is_packed_elsewhere(metadata)
        self._last = tid

    def removed(self, oid: int) -> None:
        """Note that the current transaction lacks a record."""
        self._first_removed = self._first_removed or self._last
        self._last_removed = self._last, oid

    def left_out(self, state: State) -> None:
        """Note that the file may lack emptied transactions.  The hole starts at 0, which marks the
        branch as lacking them (`Branch.absent`).  `state` dates from after the read: a pack may
        have emptied some meanwhile."""
        self._found.append(Hole(0, state.whole_from, True))

    def end(self, state: State, at_end: bool) -> tuple[Hole, ...]:
        """Return the holes.  `state` dates from after the read; `at_end` means that no later
        transaction was known."""
        tid, oid = self._last_removed
        if is_loss(tid, state.packed):
            raise BackupError('the cluster is missing object %#x of transaction %#018x, which no'
                              ' pack has removed: %s. %s'
                              % (oid, tid, lost_record_advice(tid), ACCEPT_LOSS))
        if self._packed_elsewhere and not at_end:
            self._add(self._last, self._last + 1, True)
        if tid:
            self._found.append(Hole(self._first_removed, state.whole_from, True))
        return tuple(self._found)

    def _add(self, start: int, stop: int, packed: bool) -> None:
        if self._found and self._found[-1][1:] == (start, packed):
            start = self._found.pop().start
        self._found.append(Hole(start, stop, packed))
