"""The reader: a node that serves snapshot reads to the clients of its storage.

Its events are those of any node, and the changes that the storage publishes.
"""
import logging
from collections.abc import Sequence
from mmap import mmap
from typing import Any

from ...cluster.nodes.node import Node, Peer, Refused, make_room
from ...protocol import limits
from ...protocol.packets import Identify, LeaveTrail, ReadSnapshot
from ...protocol.types import ErrorCode, NodeKind
from ..engine.interface import EngineError
from ..engine.snapshot_reads import Row, SnapshotReads
from ..trails import Trails
from .shared import (CHANGES, COUNTS, GRANT, HIDDEN_FROM, PER_READER, Admitted, Grant, Left,
                     Stopped, words)

STRANGERS = 'strangers'         # timer
ATTEMPTS = 1, 2, 3              # of a query during which the storage changes the shared words
LOOKED_UP = 256                 # objects, before the size of the answer is checked


class Reader(Node):
    """`memory` is that of the storage's Publisher, and `slot` a number below MAX_READERS that no
    other running reader of that storage has."""

    kind = NodeKind.STORAGE

    def __init__(self, rnd: Any, reads: SnapshotReads, memory: mmap | bytearray, trails: Trails,
                 slot: int = 0) -> None:
        super().__init__(rnd)
        self._reads, self._words, self._trails = reads, words(memory), trails
        self._counts = self._words[COUNTS + PER_READER * slot:]
        self._grant: Any = None         # a Grant, while the storage serves
        self._has_all = False           # it covers every partition, so none has to be computed
        # By client id: its identity, and its read connections, oldest first.
        self._clients: dict[str, tuple[bytes, dict[int, Peer]]] = {}

    def start(self, now: float) -> None:
        self.now = now                  # without the timer of heartbeats

    def step(self, now: float, event: Any) -> None:
        self.now, kind = now, type(event)
        if kind is Grant:
            self._grant = event
            self._has_all = event.readable.issuperset(range(event.placement.partitions))
        elif kind is Stopped:
            self._grant = None
            for id in list(self._clients):
                self._dismiss(id)
        elif kind is Admitted:
            self._dismiss(event.id)
            self._clients[event.id] = event.identity, {}
        elif kind is Left:
            self._dismiss(event.id)
        else:
            super().step(now, event)

    def reopened(self, reads: SnapshotReads) -> None:
        self._reads.close()
        self._reads = reads

    # -- connections --------------------------------------------------------------------------
    def _accepted(self, peer: Peer) -> None:
        if not self.strangers:
            self.set_timer(STRANGERS, self.now + limits.IDENTIFY_TIMEOUT)
        super()._accepted(peer)

    def timer(self, name: str) -> None:
        for peer in list(self.strangers.values()):
            if self.now < peer.since + limits.IDENTIFY_TIMEOUT:
                self.set_timer(STRANGERS, peer.since + limits.IDENTIFY_TIMEOUT)
                return
            self.drop(peer, 'it was not accepted' if peer.introduced else
                      'it did not identify itself')

    def identify(self, peer: Peer, packet: Identify, request_id: int) -> None:
        grant = self._grant
        if packet.kind != NodeKind.CLIENT:
            raise Refused(ErrorCode.REFUSED, 'a reader accepts only clients')
        if grant is None:
            raise Refused(ErrorCode.NOT_READY, 'this storage is not serving')
        if packet.cluster != grant.cluster or packet.cluster_id != grant.cluster_id:
            raise Refused(ErrorCode.ANOTHER_CLUSTER, 'this storage belongs to another cluster')
        if packet.term != grant.term:
            raise Refused(ErrorCode.NOT_READY, 'this storage is not in term %d' % packet.term)
        identity, connections = self._clients.get(packet.id or '', (None, {}))
        if packet.id is None or identity != packet.identity:
            raise Refused(ErrorCode.NOT_READY, 'this client is not connected to the storage')
        if len(connections) >= limits.MAX_READ_CONNECTIONS:
            # Without heartbeats, this is what ends connections that the network has lost.
            self.drop(next(iter(connections.values())), 'the client has too many read connections')
        elif len(self.peers) - len(self.strangers) >= limits.MAX_CLIENTS and not make_room(
                self, [other for other in self.peers.values() if other.identified], peer):
            raise Refused(ErrorCode.NOT_READY, 'this reader has %d connections, which is the limit'
                          % limits.MAX_CLIENTS)
        connections[peer.connection], peer.data = peer, connections
        self.accept(peer, NodeKind.CLIENT, packet.id)
        self.answer(peer, request_id, Identify.Answer(
            grant.id, packet.id, grant.cluster_id, grant.history, grant.term, grant.session, 0,
            grant.placement.partitions))

    def lost(self, peer: Peer, reason: str) -> None:
        if peer.identified:
            del peer.data[peer.connection]

    def _dismiss(self, id: str) -> None:
        if id in self._clients:
            for peer in self._clients.pop(id)[1].values():
                self.close(peer)

    def unhandled(self, peer: Peer, packet: Any, request_id: int) -> None:
        raise Refused(ErrorCode.REFUSED, '%s is not served on a read connection'
                      % type(packet).__name__)

    # -- reads --------------------------------------------------------------------------------
    def read(self, packet: ReadSnapshot) -> ReadSnapshot.Answer:
        """Return the answer for an identified client.  A driver may call this between turns."""
        shared, grant, oid = self._words, self._grant, packet.oid
        rows: Any = ()
        ends = None
        for _ in ATTEMPTS:
            changes = shared[CHANGES]
            if shared[GRANT] != grant.number:
                rows = ()
                break
            hidden_from = shared[HIDDEN_FROM]
            try:
                if packet.horizon:      # first, since a pack removes a revision before its end
                    ends = self._ends(packet, hidden_from)
                rows = []
                if oid is not None and self._is_here(oid):
                    rows = self._reads.one(oid, packet.before)
                if packet.others:
                    rows = [*rows, *self._small(packet.others, packet.before, packet.is_scan)]
            except EngineError as error:
                rows = ()               # the client asks the storage, which deals with it
                if self._complaints.is_due(self.now, None, False, str(error)):
                    self.log('%s', error, level=logging.WARNING)
            if shared[CHANGES] == changes:
                if packet.before > hidden_from:
                    rows = [row for row in rows if row[1] < hidden_from]
                break
        else:
            rows = ()
        if ends is not None:
            rows = [row for row in rows if row[0] in ends]
        size = 0
        for row in rows:
            size += len(row[4])
        self._counts[0] += len(rows)
        self._counts[1] += size
        return ReadSnapshot.Answer(
            rows, b'' if packet.trail_of is None else self._trails.after(packet.trail_of),
            () if ends is None else tuple([ends[row[0]] for row in rows]))

    def _ends(self, packet: ReadSnapshot, hidden_from: int) -> dict[int, int | None]:
        """Return the next tids by oid, except those that may belong to a hidden transaction."""
        oids = packet.others if packet.oid is None else [packet.oid, *packet.others]
        here = self._grant.placement.within(oids, self._grant.readable)
        return {oid: tid for oid, tid in self._reads.ends(here, packet.before, packet.horizon)
                if tid is None or tid < hidden_from}

    def _small(self, oids: Sequence[int], before: int, is_scan: bool) -> list[Row]:
        here = self._grant.placement.within(oids, self._grant.readable)
        rows: list[Row] = []
        for start in range(0, len(here), LOOKED_UP):
            if start and sum([len(row[4]) for row in rows]) >= limits.LARGEST_READ:
                break
            rows += self._reads.small(here[start:start + LOOKED_UP], before, is_scan)
        return rows

    def _is_here(self, oid: int) -> bool:
        return self._has_all or self._grant.placement.of_oid(oid) in self._grant.readable

    def _read_snapshot(self, peer: Peer, packet: ReadSnapshot, request_id: int) -> None:
        self.answer(peer, request_id, self.read(packet))

    def _leave_trail(self, peer: Peer, packet: LeaveTrail, request_id: int) -> None:
        self._trails.remember(packet.trail, self._is_here)

    handlers = {(ReadSnapshot.code, NodeKind.CLIENT, None): _read_snapshot,
                (LeaveTrail.code, NodeKind.CLIENT, None): _leave_trail}
