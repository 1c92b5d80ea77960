"""Which objects and classes conflict most, over all clients, hour by hour: for `neoctl top`."""
from collections import deque
from typing import TYPE_CHECKING

from ..cluster.conflicts import ConflictTable
from ..cluster.node import Peer, handles
from ..protocol.limits import CONFLICT_HOURS, CONFLICTS_KEPT
from ..protocol.packets import ConflictsMet, DescribeConflicts
from ..protocol.types import NodeKind

if TYPE_CHECKING:
    from .node import Master

HOUR = 3600.0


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


@handles(ConflictsMet, sender=NodeKind.CLIENT)
def conflicts_met(master: 'Master', peer: Peer, packet: ConflictsMet, request_id: int) -> None:
    master.conflicts.add(master.now, packet)


@handles(DescribeConflicts, sender=NodeKind.ADMIN)
def describe_conflicts(master: 'Master', peer: Peer, packet: DescribeConflicts,
                       request_id: int) -> None:
    master.answer(peer, request_id, master.conflicts.describe(master.now, packet.since))
