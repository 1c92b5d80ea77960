"""What masters remember of acknowledged commits, to notice databases that went back in time
(docs/design/masters.md).

Storages check each other at every recovery, but a storage cannot check itself.  This record is in
memory only, on purpose: a cluster that was stopped as a whole may be restored to any older state.
"""
from collections.abc import Iterable

from ..cluster.nodes.node import Node, Peer
from ..cluster.table import timelines
from ..cluster.table.partition_table import PartitionTable
from ..protocol import limits
from ..protocol.packets import TidsAcknowledged
from ..protocol.types import RowTid
from .members import Members
from .status import SERVING

SHARE = 'share acknowledged'    # timer
TIMELINES = 4                   # kept by a master that does not know which one is current
Tids = dict[int, int]           # partition -> the last acknowledged tid that wrote to it


class Acknowledged:
    """Outlives terms.  `next_oid` is above all oids that this master has given out."""

    def __init__(self, node: Node, members: Members) -> None:
        self._node, self._members = node, members
        self._timelines: dict[bytes, Tids] = {}
        self._current: Tids = {}        # of the timeline that was served last
        self._will_share = False
        self.next_oid = 0

    def begin(self, timeline: bytes, tids: Iterable[RowTid]) -> None:
        """Replace the record: a primary serves this timeline, and its databases hold these tids."""
        self._current = {}
        _merge(self._current, tids)
        self._timelines = {timeline: self._current}

    def forget(self) -> None:
        self._timelines = {}
        self._current = {}
        self.next_oid = 0

    def add(self, partitions: Iterable[int], tid: int) -> None:
        current = self._current
        for partition in partitions:
            current[partition] = tid
        self.share_soon()

    def learn(self, timeline: bytes, tids: Iterable[RowTid]) -> None:
        """Record what another master knows."""
        known = self._timelines[timeline] = self._timelines.pop(timeline, {})
        _merge(known, tids)
        if len(self._timelines) > TIMELINES:
            del self._timelines[next(iter(self._timelines))]

    def in_timeline_of(self, table: PartitionTable, timeline: bytes) -> Tids:
        """Return what the cells of `table`, whose timeline is given, must hold.  With a forced
        start, the operator has given up whatever was missing before it."""
        found: Tids = {}
        for other, tids in self._timelines.items():
            if timelines.knows(table.cuts, timeline, other) and not timelines.forced(
                    timelines.since(table.cuts, other)):
                _merge(found, [RowTid(partition, timelines.as_of_now(table.cuts, other, tid))
                               for partition, tid in tids.items() if partition < table.partitions])
        return found

    def share_soon(self) -> None:
        if not self._will_share and self._current and self._members.fellows:
            self._will_share = True
            self._node.set_timer(SHARE, self._node.now + limits.SHARE_ACKNOWLEDGED)

    def share(self) -> None:
        self._will_share = False
        for fellow in self._members.fellows.reached():
            self.send_to(fellow.peer)

    def send_to(self, peer: Peer) -> None:
        for timeline, tids in self._timelines.items():
            if tids:
                self._node.send(peer, TidsAcknowledged(
                    timeline, tuple(RowTid(*item) for item in sorted(tids.items())),
                    self._node.phase in SERVING))


def _merge(known: Tids, tids: Iterable[RowTid]) -> None:
    for partition, tid in tids:
        if tid > known.get(partition, 0) and partition < limits.MAX_PARTITIONS:
            known[partition] = tid
