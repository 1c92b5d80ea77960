"""What a conflict is: an object's current revision differs from the one that a transaction has
modified or checked.  Current tids are cached, so that the engine is not asked each time."""
from collections import OrderedDict
from collections.abc import Iterable

from ...cluster.ids import without_chunks
from ...protocol import limits
from ...protocol.types import CHUNKS
from ..engine.interface import BrokenData, Engine
from .transaction import Transaction


class CurrentTids:
    """`current[oid]`: the tid of the last revision, 0 if there is none.

    The most recently used are kept in memory, and an oid above all in the history is new.  Chunks,
    which are written once, are not kept.
    """

    def __init__(self, engine: Engine, size: int = limits.CURRENT_TIDS) -> None:
        self._engine, self._size = engine, size
        self._tids: OrderedDict[int, int] = OrderedDict()
        self._last_oid = engine.last_oid()

    def __getitem__(self, oid: int) -> int:
        tid = self._tids.get(oid)
        if tid is not None:
            self._tids.move_to_end(oid)
            return tid
        if oid > self._last_oid:
            return 0 if oid < CHUNKS else self._engine.current(oid) or 0
        tid = self._tids[oid] = self._engine.current(oid) or 0
        self._shrink()
        return tid

    def in_conflict(self, txn: Transaction, oid: int) -> int | None:
        """Return the current tid if the transaction expects another one."""
        base, checked = txn.writes.get(oid), txn.checks.get(oid)
        if base is not None or checked is not None:
            current = self[oid]
            if base not in (None, current) or checked not in (None, current):
                return current
        return None

    def look_up(self, oids: Iterable[int]) -> None:
        """Fetch the uncached tids of these objects in one query."""
        unknown = [oid for oid in oids if oid <= self._last_oid and oid not in self._tids]
        if len(unknown) > 1:
            try:
                found = self._engine.currents(unknown)
            except BrokenData:
                return                  # single lookups will show which object is corrupt
            self._tids.update((oid, tid or 0) for oid, tid in zip(unknown, found))
            self._shrink()

    def changed(self, oids: Iterable[int], tid: int | None) -> None:
        """Note that `tid` wrote these; with None, their tids have to be fetched again."""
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

    def _shrink(self) -> None:
        while len(self._tids) > self._size:
            self._tids.popitem(last=False)
