"""The locked transactions, and the last acknowledged tid per partition (docs/design/databases.md).

They are kept as a journal: each commit adds one entry with the changes since the previous one.
Periodically an entry holds the complete state, and the earlier ones are removed.
"""
from collections.abc import Iterable
from typing import Any

from ....protocol.types import RowTid, Unfinished

# Changes in the journal, beyond those that the complete state needs.
KEPT = 128

# Kinds of changes.
LOCKED = 0          # ttid, first, tid, partitions
UNLOCKED = 1        # ttid
DROPPED = 2         # ttid
ACKNOWLEDGED = 3    # partition, tid

Changes = list[tuple[Any, ...]]


class LockJournal:
    """`entries` are the `(number, changes)` of the journal.  Raises ValueError or
    LookupError if one is visibly missing."""

    def __init__(self, entries: Iterable[tuple[int, Changes]] = ()) -> None:
        self.locked: dict[int, Unfinished] = {}         # by ttid
        self.changes: Changes = []              # since the last entry
        self._acknowledged: dict[int, int] = {}         # partition -> the highest tid
        self.number: int | None = None          # of the last entry
        self._length = 0        # changes in the journal
        self._signature: Changes = []
        for number, changes in entries:
            if self.number not in (None, number - 1):
                raise ValueError('entry %d after %d' % (number, self.number))
            self.number = number
            self._length += max(1, len(changes))
            for kind, *values in changes:
                self._read(kind, *values)

    def _read(self, kind: int, *values: Any) -> None:
        if kind == LOCKED:
            self.locked[values[0]] = Unfinished(*values)
        elif kind == UNLOCKED:
            self._raise(self.locked.pop(*values))
        elif kind == DROPPED:
            del self.locked[values[0]]
        elif kind == ACKNOWLEDGED:
            partition, tid = values
            self._acknowledged[partition] = tid
        else:
            raise ValueError('change of kind %r' % kind)

    def _raise(self, locked: Unfinished) -> None:
        acknowledged, tid = self._acknowledged, locked.tid
        assert tid is not None
        for partition in locked.rows:
            if tid > acknowledged.get(partition, -1):
                acknowledged[partition] = tid

    def sign(self, nonce: int) -> None:
        """Make this journal differ from that of any replica, by changes that have no effect."""
        ttid = -1 - nonce
        self._signature = [(LOCKED, ttid, 0, 0, ()), (DROPPED, ttid)]
        self.changes += self._signature

    def lock(self, locked: Unfinished) -> None:
        self.locked[locked.ttid] = locked
        self.changes.append((LOCKED, *locked))

    def unlock(self, ttid: int) -> None:
        self._raise(self.locked.pop(ttid))
        self.changes.append((UNLOCKED, ttid))

    def drop(self, ttid: int) -> Unfinished:
        """Forget a transaction that will not be committed, and return it."""
        self.changes.append((DROPPED, ttid))
        return self.locked.pop(ttid)

    def raise_told(self, told: Iterable[RowTid]) -> None:
        """Record tids that other storages know to be acknowledged."""
        for partition, tid in told:
            if tid > self._acknowledged.get(partition, -1):
                self._acknowledged[partition] = tid
                self.changes.append((ACKNOWLEDGED, partition, tid))

    def lower_told(self, tid: int) -> None:
        """Record that the timeline has ended at `tid`."""
        for partition, last in self._acknowledged.items():
            if last > tid:
                self._acknowledged[partition] = tid
                self.changes.append((ACKNOWLEDGED, partition, tid))

    def told(self) -> list[RowTid]:
        return sorted(RowTid(*watermark) for watermark in self._acknowledged.items())

    def entry(self, complete: bool = False) -> tuple[int, Changes, bool]:
        """Return the next entry: its number, its changes, and whether it replaces all others."""
        changes, self.changes = self.changes, []
        self.number = 0 if self.number is None else self.number + 1
        self._length += max(1, len(changes))
        complete |= self._length > KEPT + len(self._acknowledged) + len(self.locked)
        if complete:
            changes = [(ACKNOWLEDGED, *watermark) for watermark in self._acknowledged.items()]
            changes += [(LOCKED, *locked) for locked in self.locked.values()]
            changes += self._signature
            self._length = len(changes)
        return self.number, changes, complete
