"""For admin nodes: what clients and storages have done, their conflicts, and process figures.

Nodes are polled only when an admin node asks.  The figures of clients are only added up, so that
the sum can be sent whatever they report.
"""
from collections import deque
from functools import partial
from math import inf

from ..cluster.monitoring.activity import INTERVAL, NONE, added, all_added
from ..cluster.monitoring.conflicts import ConflictTable
from ..cluster.monitoring.vitals import vitals_of
from ..cluster.nodes.node import Node, Peer
from ..protocol.limits import CONFLICTS_KEPT, CONFLICT_HOURS, MAX_NAME, MAX_NODES, SLOW_OF_ALL
from ..protocol.packets import (ConflictsMet, DescribeActivity, DescribeConflicts, DescribeVitals,
                                TellActivity, TellVitals)
from ..protocol.types import NodeKind, SlowOperation, StorageActivity, Vitals
from .members import Members
from .round import Poller

PAUSE = 1.0                     # seconds between two questions, however many admin nodes ask
HOUR = 3600.0


class Activity:

    def __init__(self, node: Node, members: Members) -> None:
        self._node, self._members = node, members
        self._asked = -inf              # time of the last poll
        self._poller = Poller(node)
        # Totals of all clients; each storage's figures are kept with its Peer.
        self._commits = self._reads = NONE
        self._conflicts = self._written = 0
        self._slow: deque[SlowOperation] = deque(maxlen=SLOW_OF_ALL)

    def describe(self) -> DescribeActivity.Answer:
        """Return the figures of the last poll, and start the next one if it is due."""
        if self._node.now - self._asked >= INTERVAL / 2:
            self._ask()
        return DescribeActivity.Answer(
            self._commits, self._reads, self._conflicts, self._written, tuple([
                StorageActivity(id, objects, size, peer.data.locks.pack())
                for id, peer in self._members.storages.items()
                for objects, size in [peer.data.given]][:MAX_NODES]), tuple(self._slow))

    def _ask(self) -> None:
        # After a pause, the figures cover too long a period to be counted.
        counts = self._node.now - self._asked < 3 * INTERVAL
        self._asked = self._node.now
        for peer in [*self._members.clients.values(), *self._members.storages.values()]:
            record = partial(self._record, counts=counts or self._failed_over(peer))
            self._poller.ask(peer, TellActivity(), record)

    def _failed_over(self, peer: Peer) -> bool:
        """Return whether this client has just come from another primary.  Its first answer then has
        the commits and reads that waited for the failover."""
        return (peer.kind == NodeKind.CLIENT and peer.data.cluster_id is not None
                and self._node.now - peer.since < 3 * INTERVAL)

    def _record(self, peer: Peer, answer: TellActivity.Answer, counts: bool) -> None:
        for slow in answer.slow:
            self._slow.append(slow._replace(client=self._members.describe(peer.id)[:MAX_NAME]))
        if not counts:
            pass
        elif peer.kind == NodeKind.STORAGE:
            objects, size = peer.data.given
            peer.data.given = added(objects, answer.objects), added(size, answer.read)
        else:
            self._commits = all_added(self._commits, answer.commits)
            self._reads = all_added(self._reads, answer.reads)
            self._conflicts = added(self._conflicts, answer.conflicts)
            self._written = added(self._written, answer.written)


class AllVitals:
    """The latest process figures of each daemon."""

    def __init__(self, node: Node, members: Members) -> None:
        self._node, self._members = node, members
        self._asked = -inf              # time of the last poll
        self._poller = Poller(node)
        self._told: dict[Peer, Vitals | None] = {}

    def describe(self) -> DescribeVitals.Answer:
        """Return the figures of the last poll, and start the next one if it is due."""
        peers = [*self._members.reached().values(), *self._members.admins.values()]
        self._told = {peer: self._told.get(peer) for peer in peers}
        if self._node.now - self._asked >= PAUSE:
            self._asked = self._node.now
            for peer in peers:
                self._poller.ask(peer, TellVitals(), self._record)
        # A peer reports only on itself, whatever id it gives.
        found = [vitals_of(self._node), *[
            told._replace(node=peer.id) for peer, told in self._told.items() if told]]
        return DescribeVitals.Answer(tuple(filter(None, found))[:MAX_NODES])

    def _record(self, peer: Peer, answer: TellVitals.Answer) -> None:
        self._told[peer] = answer.vitals


class ConflictHistory:
    """The conflicts that clients have reported since this master became primary, for the current
    hour and the CONFLICT_HOURS before it."""

    def __init__(self) -> None:
        self._began: float | None = None
        # Each with the start time of its hour.
        self._hours: deque[tuple[float, ConflictTable]] = deque(maxlen=CONFLICT_HOURS + 1)

    def begin(self, now: float) -> None:
        """Note that clients are being served, possibly again."""
        if self._began is None:
            self._began = now

    def forget(self) -> None:
        """Drop the history: another master may receive the next reports."""
        self._began = None
        self._hours.clear()

    def add(self, now: float, packet: ConflictsMet) -> None:
        if not self._hours or self._hours[-1][0] < _hour_of(now):
            self._hours.append((_hour_of(now), ConflictTable(CONFLICTS_KEPT)))
        self._hours[-1][1].add(packet.conflicts)

    def describe(self, now: float, since: float) -> DescribeConflicts.Answer:
        first = max(_hour_of(since), _hour_of(now) - CONFLICT_HOURS * HOUR)
        total = ConflictTable(CONFLICTS_KEPT)
        for hour, table in self._hours:
            if hour >= first:
                total.add(table.most())
        began = now if self._began is None else self._began
        return DescribeConflicts.Answer(float(max(first, began)), total.most())


def _hour_of(time: float) -> float:
    return time - time % HOUR
