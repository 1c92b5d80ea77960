"""What is a conflict: the current revision of an object is another one than that which a
transaction was made from, or has checked.

Which one is current is known here without asking the engine each time."""
from collections import OrderedDict

from ...cluster.ids import without_chunks
from ...protocol import limits
from ...protocol.types import CHUNKS
from ..engine.interface import BrokenData


class CurrentTids:
    """`current[oid]`: the tid of the last revision, 0 if there is none.

    The most recently used are kept in memory, and an oid above all in the history is new.  Chunks,
    which are written once, are not kept.
    """

    def __init__(self, engine, size=limits.CURRENT_TIDS):
        self._engine = engine
        self._size = size
        self._tids = OrderedDict()
        self._last_oid = engine.last_oid()

    def __getitem__(self, oid):
        tid = self._tids.get(oid)
        if tid is not None:
            self._tids.move_to_end(oid)
            return tid
        if oid > self._last_oid:
            return 0 if oid < CHUNKS else self._engine.current(oid) or 0
        tid = self._tids[oid] = self._engine.current(oid) or 0
        self._shrink()
        return tid

    def in_conflict(self, txn, oid):
        """The tid that is current and should not be, or None."""
        base, checked = txn.writes.get(oid), txn.checks.get(oid)
        if base is not None or checked is not None:
            current = self[oid]
            if base not in (None, current) or checked not in (None, current):
                return current
        return None

    def look_up(self, oids):
        """They will be needed: those that are not known are asked for together."""
        unknown = [oid for oid in oids if oid <= self._last_oid and oid not in self._tids]
        if len(unknown) > 1:
            try:
                found = self._engine.currents(unknown)
            except BrokenData:
                return                  # who asks for one learns whether it is that one
            self._tids.update((oid, tid or 0) for oid, tid in zip(unknown, found))
            self._shrink()

    def changed(self, oids, tid):
        """These have been written by `tid`; None: by several, so that they are asked for again."""
        oids = without_chunks(oids)
        self._last_oid = max(self._last_oid, max(oids, default=-1))
        tids = self._tids
        for oid in oids:
            if tid is None:
                tids.pop(oid, None)
            else:
                tids[oid] = tid
                tids.move_to_end(oid)
        self._shrink()

    def _shrink(self):
        while len(self._tids) > self._size:
            self._tids.popitem(last=False)
