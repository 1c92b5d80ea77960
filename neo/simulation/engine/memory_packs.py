"""How the engine in plain Python packs and prunes."""
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Sequence
from typing import Any

from ...cluster.placement import Placement
from ...protocol.types import MAX_ID, Encoding, Pack
from ...storage.engine.interface import LOOKED_AT, BrokenData, Engine, Packed
from .memory_reads import size_of

Position = tuple[int, ...]


class MemoryPacks(Engine):
    """A part of MemoryEngine, which provides these attributes."""

    broken: set[tuple[int, int | None]]
    _used: int
    _oids: list[int]
    _tids: list[int]
    _order: list[tuple[int, int]]
    _revisions: dict[int, list[int]]
    _data: dict[tuple[int, int], Any]
    _transactions: dict[int, Any]
    _visible: Callable[[int], list[int]]
    _found: Callable[[int, int], Any]
    _change_revision: Callable[[int, int, Any], None]
    _drop_record: Callable[[int, int], None]
    _drop_metadata: Callable[[int], None]

    def pack(self, after: Position, pack: Pack, placement: Placement,
             rows: Collection[int], amount: int) -> Packed:
        # Of the first object all revisions may have been looked at, of each other one has one.
        first = bisect_left(self._oids, after[0])
        found = ((oid, tid) for oid in self._oids[first:first + LOOKED_AT * amount + 1]
                 for tid in sorted(self._revisions.get(oid, ())) if (oid, tid) > tuple(after))
        removed: list[int] = []
        oids: dict[int, None] = {}
        before = after
        for looked, (oid, tid) in enumerate(found, 1):
            if placement.of_oid(oid) in rows and not self._pack_one(oid, tid, pack, removed, oids):
                return Packed(before, len(removed), tuple(oids), removed)
            before = oid, tid
            if len(removed) == amount or looked == LOOKED_AT * amount:
                return Packed((oid, tid), len(removed), tuple(oids), removed)
        return Packed(None, len(removed), tuple(oids), removed)

    def pack_written(self, after: Position, pack: Pack, placement: Placement,
                     rows: Collection[int], amount: int) -> Packed:
        first = bisect_right(self._order, tuple(after))
        stop = min(first + amount, bisect_right(self._order, (pack.tid, MAX_ID)))
        found = [(position, position[0]) for position in self._order[first:stop]]
        return self._pack_found(found, after, pack, placement, rows, amount)

    def pack_collected(self, after: Position, pack: Pack, placement: Placement,
                       rows: Collection[int], amount: int) -> Packed:
        oids = sorted({oid for oid, tid in self._data
                       if oid > after[0] and self._is_collected(oid, tid)})
        found = [((oid,), pack.collected) for oid in oids[:amount]]
        return self._pack_found(found, after, pack, placement, rows, amount)

    def _pack_found(self, found: Sequence[tuple[Position, int]], after: Position, pack: Pack,
                    placement: Placement, rows: Collection[int], amount: int) -> Packed:
        """Pack each `(position that ends with an oid, tid up to which to visit its revisions)`."""
        removed: list[int] = []
        oids: dict[int, None] = {}
        for position, upto in found:
            oid = position[-1]
            for tid in list(self._revisions.get(oid, ())) if placement.of_oid(oid) in rows else ():
                if tid <= upto and (len(removed) == amount
                                    or not self._pack_one(oid, tid, pack, removed, oids)):
                    return Packed(after, len(removed), tuple(oids), removed)
            after = position
        return Packed(after if len(found) == amount else None, len(removed), tuple(oids), removed)

    def _pack_one(self, oid: int, tid: int, pack: Pack, removed: list[int],
                  oids: dict[int, None]) -> bool:
        """Remove this revision if it goes, and note that.  Return False if it is corrupt."""
        if self._goes(oid, tid, pack):
            if (tid, oid) in self.broken:
                if removed:
                    return False
                raise BrokenData('object %#x is corrupt at %#x' % (oid, tid), (tid, oid))
            if self._is_deletion(oid, tid):
                oids[oid] = None
            self._give_data(oid, tid)
            self._drop_record(oid, tid)
            removed.append(tid)
        return True

    def _goes(self, oid: int, tid: int, pack: Pack) -> bool:
        visible = self._visible(oid)
        counting = [other for other in visible
                    if other <= pack.collected or not self._is_collected(oid, other)]
        later = [other for other in counting if other > tid]
        if tid not in visible:
            return False
        is_superseded = bool(later) and later[0] <= pack.tid
        if is_superseded or tid in counting and tid <= pack.tid and self._is_deletion(oid, tid):
            return True
        return any(other <= pack.collected and self._is_collected(oid, other) for other in later)

    def _is_collected(self, oid: int, tid: int) -> bool:
        return self._data[oid, tid][0] == Encoding.COLLECTED and self._is_deletion(oid, tid)

    def _is_deletion(self, oid: int, tid: int) -> bool:
        _, _, data, data_tid = self._data[oid, tid]
        return data is None and data_tid is None

    def _give_data(self, oid: int, tid: int) -> None:
        """To those that point to this one."""
        for other in self._visible(oid):
            before = self._data[oid, other]
            if before[-1] == tid < other:
                try:
                    *found, _ = self._found(oid, other)
                except BrokenData:
                    continue            # it stays corrupt, until another copy repairs it
                if found[-1] is None:
                    self._mark_deletion(oid, other, tid)
                else:
                    revision = *found, None
                    self._used += size_of(revision) - size_of(before)
                    self._change_revision(oid, other, revision)

    # -- pruning --------------------------------------------------------------------------
    def metadata_tids(self, start: int, stop: int, limit: int) -> list[int]:
        first = bisect_left(self._tids, start)
        return self._tids[first:min(first + limit, bisect_left(self._tids, stop))]

    def recorded(self, tids: list[int], placement: Placement, rows: Collection[int]) -> list[int]:
        order = self._order
        return [tid for tid in tids if any(placement.of_oid(oid) in rows for _, oid in order[
            bisect_left(order, (tid, -1)):bisect_right(order, (tid, MAX_ID))])]

    def prune(self, tids: list[int]) -> None:
        for tid in tids:
            if tid in self._transactions:
                self.broken.discard((tid, None))
                self._drop_metadata(tid)
