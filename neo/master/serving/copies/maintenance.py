"""`neoctl maintenance`: nodes that are expected to be away (docs/design/policies.md)."""
from collections.abc import Iterable
from math import inf
from typing import TYPE_CHECKING

from ....cluster.ids import node_order, utc
from ....cluster.monitoring.machines import nodes_at
from ....cluster.nodes.node import Node, Peer, handles, refused
from ....cluster.table.policies import period_words
from ....protocol.limits import LONGEST_MAINTENANCE, MAX_NODES
from ....protocol.packets import SetMaintenance
from ....protocol.types import Maintenance, NodeInfo, NodeKind, as_reason
from ....protocol.versions import NEO_2_2
from ...announcements import ordered
from ...notes import Notes
from ...tables import Tables
from .stopwatches import Stopwatches, note_interval

if TYPE_CHECKING:
    from ...node import Master

NOTE = 'maintenance'


class MaintenanceWindows:
    """Times the maintenance in the committed table, and removes what has expired."""

    def __init__(self, node: Node, tables: Tables, notes: Notes) -> None:
        self._node, self._tables = node, tables
        self._watches = Stopwatches(node, notes, NOTE)      # by the ptid of the announcement

    def left(self) -> dict[str, float]:
        """Return the remaining seconds of each node in maintenance."""
        return {it.node: max(0.0, it.seconds - self._watches.read(it.ptid))
                for it in self._tables.in_force.maintenance}

    def table_changed(self) -> None:
        ptids = {it.ptid for it in self._tables.in_force.maintenance}
        self._watches.update(running=ptids, paused=())

    def advance(self) -> float:
        """End what has expired, and return the seconds until the next call.  No table may be
        pending."""
        table, left = self._tables.in_force, self.left()
        interval = min([note_interval(it.seconds) for it in table.maintenance], default=inf)
        self._watches.save(interval)
        expired = [id for id, seconds in left.items() if not seconds]
        if expired:
            self._node.log('the maintenance of %s has expired', ', '.join(expired))
            self._tables.write(table.with_maintenance(
                [it for it in table.maintenance if it.node not in expired]))
        return min([interval, *filter(None, left.values())])


def _nodes_called(target: str, nodes: list[NodeInfo]) -> set[str]:
    """Return the node with this id; or else those with this name, or on this machine."""
    return {it.id for it in nodes if it.id == target} or nodes_at(target, nodes).union(
        [it.id for it in nodes if it.name == target])


def _are(ids: Iterable[str]) -> str:
    ids = sorted(ids, key=node_order)
    return '%s %s' % (', '.join(ids), 'is' if len(ids) == 1 else 'are')


@handles(SetMaintenance, sender=NodeKind.ADMIN)
def set_maintenance(master: 'Master', peer: Peer, packet: SetMaintenance, request_id: int) -> None:
    master.status.check_runs()
    members, table = master.members, master.tables.newest
    if packet.seconds > LONGEST_MAINTENANCE:
        raise refused('maintenance lasts %s at most: for longer work, use neoctl drain',
                      period_words(LONGEST_MAINTENANCE))
    announced = {it.node for it in table.maintenance}
    ids = {packet.target} & announced or _nodes_called(
        packet.target, master.announcements.describe_daemons())
    if not ids:
        raise refused('the cluster has no storage, master, machine or zone %s: see neoctl print'
                      ' node', packet.target)
    entries = [it for it in table.maintenance if it.node not in ids]
    if packet.seconds:
        older = [id for id, other in members.reached().items() if other.version < NEO_2_2]
        if older:
            raise refused('maintenance needs NEO 2.2: upgrade %s first',
                          ', '.join(sorted(older, key=node_order)))
        entries += [Maintenance(id, table.ptid + 1, packet.seconds) for id in ids]
        if len(entries) > MAX_NODES:
            raise refused('at most %d nodes can be in maintenance', MAX_NODES)
        text = '%s in maintenance for %s, until %s: no rebuild and no alerts' % (
            _are(ids), period_words(packet.seconds), utc(master.now + packet.seconds))
    elif ids & announced:
        text = '%s no longer in maintenance' % _are(ids & announced)
    else:
        master.answer(peer, request_id, SetMaintenance.Answer(as_reason(
            'there is nothing to change: %s not in maintenance' % _are(ids))))
        return
    ordered(master, peer, '%s', text)
    entries.sort(key=lambda it: node_order(it.node))
    master.serving.commands.write(peer, request_id, table.with_maintenance(entries),
                                  SetMaintenance.Answer(as_reason(text)))
