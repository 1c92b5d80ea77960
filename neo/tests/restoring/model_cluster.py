"""A cluster that is only a list of tids, with the facts that its primary reports to a backup.

Each transaction rewrites the same object, so a state is named by its last tid."""
from bisect import bisect_right
from copy import copy
from random import Random

from neo.backup.source.source import State
from neo.cluster.ids import tid_at
from neo.cluster.table.timeline_ids import Event, new_timeline
from neo.protocol.packets import DescribeIdle
from neo.protocol.types import Cut, RestoredFrom, RestoreEnd, StoredMetadata


def metadata_of(tid: int) -> StoredMetadata:
    return StoredMetadata(tid, tid, ' ', b'', b'', b'', (0,))


class Cluster:
    """Its fields are immutable, so a copy is a snapshot.  It has what a backup needs of a
    BackupClient."""

    name = 'main'

    def __init__(self, rnd: Random, now: float, is_2_7: bool) -> None:
        self._rnd = rnd
        self.is_2_7 = is_2_7
        self.id = rnd.randbytes(16)
        self.masters = (('192.0.2.1', 2051),)
        self.tids: tuple[int, ...] = ()
        self.cuts: tuple[Cut, ...] = ()
        self.restores: tuple[RestoreEnd, ...] = ()
        self.restored_from: RestoredFrom | None = None
        self.given = 0
        self.packed = 0
        self.pruned = 0
        self.is_active = True           # neither a standby nor in a drill
        self._imported = 0              # the last tid that was copied from elsewhere
        self._restored = 0              # … and that a recorded restore has brought
        self._latest_event = 0
        self.history = b''
        self.history = self._new_timeline(Event.CREATION, now)

    @property
    def last(self) -> int:
        return self.tids[-1] if self.tids else 0

    @property
    def is_migrating(self) -> bool:
        return self._restored < self.last <= self._imported

    def clone(self) -> 'Cluster':
        clone = copy(self)
        clone.masters = (('192.0.2.2', 2051),)
        return clone

    # -- changes ----------------------------------------------------------------------------------
    def append(self, tids: tuple[int, ...], is_import: bool = False) -> None:
        self.tids += tuple(tid for tid in tids if tid > self.last)
        self.given = max(self.given, self.last)
        if is_import:
            self._imported = self.last

    def pack(self, tid: int, prunes: bool) -> None:
        self.packed = max(self.packed, tid)
        if prunes:
            self.pruned = self.packed
            self.tids = self.tids[bisect_right(self.tids, self.pruned) - 1:]

    def truncate(self, tid: int, event: Event, now: float) -> None:
        history = self._new_timeline(event, now)
        self._enter(Cut(self.history, history, tid, self.given, (), 1, self.packed))
        if not tid:
            self.packed = 0
            self.pruned = 0

    def force_start(self, tid: int, last: int, now: float) -> None:
        """`last` is the highest tid of which the remaining nodes know."""
        if last:
            self.given = max([last, *[cut.last for cut in self.cuts]])
            last = self.given
        history = self._new_timeline(Event.FORCED_START, now)
        self._enter(Cut(self.history, history, tid, last, (self.id,)))

    def finish_restore(self, now: float) -> None:
        assert self.restored_from is not None
        self._imported = self.last
        if self.is_2_7:
            return
        self._restored = self.last
        self._latest_event = max(tid_at(now), self.last + 1, self._latest_event + 1)
        self.restores += (RestoreEnd(self.history, self._latest_event, self.last,
                                     self.restored_from.cluster_id),)

    def _enter(self, cut: Cut) -> None:
        self.cuts += (cut,)
        self.history = cut.history
        self.tids = self.tids[:bisect_right(self.tids, cut.tid)]
        self.restored_from = None
        self._imported = min(self._imported, cut.tid)
        self._restored = min(self._restored, cut.tid)

    def _new_timeline(self, event: Event, now: float) -> bytes:
        if self.is_2_7:
            return self._rnd.randbytes(16)
        after = max(self.given, self._latest_event)
        self._latest_event = max(tid_at(now), after + 1)
        return new_timeline(event, now, self._rnd, self.history, after)

    # -- what a backup reads ----------------------------------------------------------------------
    def state(self, clock_of_backup: float) -> State:
        return State(clock_of_backup, self.id, self.history, None, self.last, self.cuts,
                     self.packed, 0, self.pruned, restored_from=self.restored_from,
                     pruned_here=self.pruned)

    def idle(self, now: float, is_asked_by_2_7: bool) -> DescribeIdle.Answer:
        restores = self.restores
        is_imported = self.is_migrating
        if self.is_2_7 or is_asked_by_2_7:
            restores = ()
            is_imported = self.last <= self._imported
        until = 0
        if self.is_active and not is_imported:
            until = tid_at(now) - 1
        return DescribeIdle.Answer(self.history, self.last, until, tid_at(now), restores)

    def metadata(self, tid: int) -> StoredMetadata | None:
        return metadata_of(tid) if tid in self.tids else None

    def has_transactions(self, after: int, upto: int) -> bool:
        return bisect_right(self.tids, after) < bisect_right(self.tids, upto)
