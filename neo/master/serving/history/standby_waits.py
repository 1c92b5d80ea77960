"""When packs and collections wait for a standby (docs/design/standby.md, "Waiting for a standby").
"""
from collections.abc import Callable

from ....cluster.ids import standby_key
from ....cluster.nodes.node import Node, Peer
from ....cluster.notes.declared import WAITING_PACK, WaitingPack
from ....protocol.packets import HoldHistory
from ....protocol.types import HoldKind
from ...notes import Notes
from ...tables import Tables
from .holds import Holds

STALLED = 15.0                  # seconds without progress; an idle follower reports more often
STANDBY_WAIT = 600.0            # seconds for which a client's pack waits for advancing standbys


class StandbyWaits:

    def __init__(self, node: Node, tables: Tables, holds: Holds, notes: Notes,
                 in_drill: Callable[[], bool]) -> None:
        self._node, self._tables, self._holds, self._notes = node, tables, holds, notes
        self._in_drill = in_drill
        # If a pack was waiting for a standby, that one first has to find the new primary.
        self._reconnects_until = node.now + STALLED if notes.read(WAITING_PACK) else 0.0
        self._followers: dict[int, Peer] = {}       # by the key of their standby

    def reported(self, peer: Peer, packet: HoldHistory) -> None:
        if packet.kind == HoldKind.STANDBY:
            known = self._holds.standby_progress()
            followers = {**self._followers, packet.key: peer}
            self._followers = {key: peer for key, peer in followers.items() if key in known}

    def history_limited(self) -> None:
        """Hold for the upstream if keep-history is first set during a drill."""
        table = self._tables.in_force
        if self._in_drill() and table.packed <= table.upstream.whole:
            if standby_key(table.upstream.cluster_id) not in self._holds.standby_progress():
                self._holds.promoted(table.upstream, table.upstream.whole, is_drill=True)

    def pack_ordered(self, tid: int) -> None:
        if self.is_copying(tid):
            self._node.log('the pack waits for a standby to copy that history')
            self._notes.put(WAITING_PACK, WaitingPack(tid, int(self._holds.now())))

    def pack_started(self) -> None:
        self._notes.put(WAITING_PACK)

    def delays_pack(self, tid: int) -> bool:
        waiting, since = self._notes.first(WAITING_PACK) or WaitingPack(0, 0)
        if waiting != tid or abs(self._holds.now() - since) > STANDBY_WAIT:     # clocks may differ
            return False
        if self._node.now < self._reconnects_until:
            return bool(self.lacking(tid))
        return self.is_copying(tid)

    def is_copying(self, tid: int) -> bool:
        """Return whether a connected standby is advancing towards this tid."""
        connected = {key for key, peer in self._followers.items()
                     if peer.connection in self._node.peers}
        recently = self._holds.now() - STALLED
        return any(key in connected and 0 < standby.copied < tid and standby.time > recently
                   for key, standby in self._holds.standby_progress().items())

    def lacking(self, tid: int) -> str:
        """Return a site that lacks this tid, and that this cluster may have to follow, or ''."""
        defeated = None if self._in_drill() else self._former_upstream()
        return min([standby.title for key, standby in self._holds.standby_progress().items()
                    if standby.copied < tid and key != defeated], default='')

    def holds_for_drill(self) -> bool:
        """Return whether a drill is running, and the hold of its upstream has not ended."""
        return self._in_drill() and self._former_upstream() is not None

    def _former_upstream(self) -> int | None:
        """Return its key, while it holds packs back and has not followed this cluster."""
        upstream = self._tables.in_force.upstream
        if upstream is None or upstream.ended is None:
            return None
        key = standby_key(upstream.cluster_id)
        standby = self._holds.standby_progress().get(key)
        copied = standby.copied if standby else None
        return key if copied == upstream.whole and key not in self._followers else None
