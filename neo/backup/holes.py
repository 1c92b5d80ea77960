"""Which moments can't be restored from what is read (docs/design/backups.md, "Packs")."""
from collections.abc import Iterable

from ..client.packing.deletions import is_of_pack
from ..protocol.types import StoredMetadata
from .errors import BackupError
from .files import Hole
from .source import State

PACKED = 'p'                    # the status of a transaction


class Holes:
    """Of one file, which follows the transaction `previous` of the cluster in this `state`.
    `ends` are the last transactions of all branches: the cluster may have lost some unawares."""

    def __init__(self, state: State, previous: StoredMetadata | None,
                 ends: Iterable[int] = ()) -> None:
        self._found: list[Hole] = []
        self._last = previous.tid if previous else 0
        # The highest tids that truncations have removed, of those that were not passed yet.
        highest = {*ends, *[cut.last for cut in state.cuts if cut.tid < cut.last]}
        self._cuts = sorted([tid for tid in highest if tid > self._last], reverse=True)
        self._packed_elsewhere = previous is not None and _is_packed_elsewhere(previous)
        self._first_removed = 0
        self._last_removed = 0, 0       # tid, oid

    def see(self, metadata: StoredMetadata) -> None:
        """The next transaction."""
        tid = metadata.tid
        while self._cuts and self._cuts[-1] <= tid:
            if self._cuts.pop() < tid:
                self._add(self._last + 1, tid, False)
        goes_on = self._packed_elsewhere and metadata.status == PACKED
        if goes_on:
            self._add(self._last, tid, True)
        self._packed_elsewhere = goes_on or _is_packed_elsewhere(metadata)
        self._last = tid

    def removed(self, oid: int) -> None:
        """That transaction lacks a record."""
        self._first_removed = self._first_removed or self._last
        self._last_removed = self._last, oid

    def end(self, state: State, at_end: bool) -> tuple[Hole, ...]:
        """`state` is of after all was read; `at_end`: no transaction was known to follow."""
        tid, oid = self._last_removed
        if tid > state.packed:
            raise BackupError('the cluster is missing object %#x of transaction %#018x, which no'
                              ' pack has removed: run `neoctl check`' % (oid, tid))
        if self._packed_elsewhere and not at_end:
            self._add(self._last, self._last + 1, True)
        if tid:
            self._found.append(Hole(self._first_removed, state.whole_from, True))
        return tuple(self._found)

    def _add(self, start: int, stop: int, packed: bool) -> None:
        if self._found and self._found[-1][1:] == (start, packed):
            start = self._found.pop().start
        self._found.append(Hole(start, stop, packed))


def _is_packed_elsewhere(metadata: StoredMetadata) -> bool:
    """Before it was imported or restored: of several in a row, only the last one is whole."""
    return metadata.status == PACKED and not is_of_pack(metadata)
