"""`neoctl maintenance`: nodes that are expected to be away (docs/design/policies.md)."""
from collections.abc import Iterable
from math import inf
from typing import TYPE_CHECKING

from ...cluster.ids import node_order, utc
from ...cluster.node import Node, Peer, handles, refused
from ...cluster.policies import period_text
from ...cluster.topology import SEPARATOR, levels
from ...protocol.limits import LONGEST_MAINTENANCE, MAX_NODES
from ...protocol.packets import SetMaintenance
from ...protocol.types import Maintenance, NodeKind, as_reason
from ...protocol.versions import NEO_2_2
from ..announcements import ordered
from ..members import Members
from ..notes import Notes
from ..storages import Storages
from ..tables import Tables
from .stopwatches import Stopwatches, note_interval

if TYPE_CHECKING:
    from ..node import Master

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


def _masters(node: Node, members: Members) -> dict[str, tuple[str, str]]:
    """Return {id: (name, host)} of all masters."""
    known = members.known
    return {node.id: (node.name, node.address[0])} | {
        id: (known[id].name if id in known and it.identity is None else it.name, it.address[0])
        for id, it in members.masters().items()}


def _nodes_called(target: str, masters: dict[str, tuple[str, str]], members: Members,
                  storages: Storages) -> set[str]:
    """Return the storages and masters with this id; or else with this name, or on this machine."""
    known = [members.known[id] for id in storages.staying(()) if id in members.known]
    if target in masters or any(it.id == target for it in known):
        return {target}
    hosts = {it.id: it.address.host for it in known if it.address}
    domain = levels(target.rstrip(SEPARATOR))
    there = {it.id for it in known if levels(members.machine_of(it.id))[:len(domain)] == domain}
    there = there or {it.id for it in known if levels(members.machine_of(it.id))[-1] == target
                      or hosts.get(it.id) == target}
    # Masters have no label.  They are on the machine if all storages at their host are.
    own = {target, *[host for id, host in hosts.items() if id in there]}.difference(
        host for id, host in hosts.items() if id not in there)
    return there.union(
        [it.id for it in known if it.name == target],
        [id for id, (name, host) in masters.items() if name == target or host in own])


def _are(ids: Iterable[str]) -> str:
    ids = sorted(ids, key=node_order)
    return '%s %s' % (', '.join(ids), 'is' if len(ids) == 1 else 'are')


@handles(SetMaintenance, sender=NodeKind.ADMIN)
def set_maintenance(master: 'Master', peer: Peer, packet: SetMaintenance, request_id: int) -> None:
    master.status.check_runs()
    members, table = master.members, master.tables.newest
    if packet.seconds > LONGEST_MAINTENANCE:
        raise refused('maintenance lasts %s at most: for longer work, use neoctl drain',
                      period_text(LONGEST_MAINTENANCE))
    announced = {it.node for it in table.maintenance}
    ids = {packet.target} & announced or _nodes_called(
        packet.target, _masters(master, members), members, master.storages)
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
            _are(ids), period_text(packet.seconds), utc(master.now + packet.seconds))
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
