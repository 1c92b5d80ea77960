"""Packet handlers for maintenance windows, replication progress and retiring storages."""
from collections.abc import Iterable

from ....cluster.balancing import balance
from ....cluster.durations import period_words
from ....cluster.ids import node_order, utc
from ....cluster.monitoring.machines import nodes_at
from ....cluster.nodes.node import Peer, handles, refused
from ....protocol.limits import LONGEST_MAINTENANCE, MAX_NODES
from ....protocol.packets import FillProgress, Filled, Retire, SetMaintenance
from ....protocol.types import Maintenance, NodeInfo, NodeKind, as_reason
from ...announcements import ordered
from ..checks.departing_cells import taken
from ..parts import MasterWithServing


def _nodes_called(target: str, nodes: list[NodeInfo]) -> set[str]:
    """Return the node with this id; or else those with this name, or on this machine."""
    return {node.id for node in nodes if node.id == target} or nodes_at(target, nodes).union(
        [node.id for node in nodes if node.name == target])


def _are(ids: Iterable[str]) -> str:
    ids = sorted(ids, key=node_order)
    return '%s %s' % (', '.join(ids), 'is' if len(ids) == 1 else 'are')


@handles(SetMaintenance, sender=NodeKind.ADMIN)
def set_maintenance(master: MasterWithServing, peer: Peer, packet: SetMaintenance,
                    request_id: int) -> None:
    master.status.check_runs()
    table = master.tables.newest
    if packet.seconds > LONGEST_MAINTENANCE:
        raise refused('maintenance lasts %s at most: for longer work, use neoctl drain STORAGE',
                      period_words(LONGEST_MAINTENANCE))
    announced = {entry.node for entry in table.maintenance}
    ids = {packet.target} & announced or _nodes_called(
        packet.target, master.announcements.describe_daemons())
    if not ids:
        raise refused('the cluster has no storage, master, machine or zone %s: see neoctl print'
                      ' node', packet.target)
    entries = [entry for entry in table.maintenance if entry.node not in ids]
    if packet.seconds:
        entries += [Maintenance(id, table.ptid + 1, packet.seconds) for id in ids]
        if len(entries) > MAX_NODES:
            raise refused('at most %d nodes can be in maintenance', MAX_NODES)
        text = '%s in maintenance for %s, until %s: no rebuild and no alerts' % (
            _are(ids), period_words(packet.seconds), utc(master.system_time() + packet.seconds))
        if bypassed := sorted(master.announcements.bypassed - ids, key=node_order):
            last = max(ids, key=lambda id: (id[0], node_order(id)))     # a storage, if there is one
            text += ('. If this needs %s, its bypass ends, and commits will be slower. Wait until'
                     ' `neoctl may-stop %s` succeeds' % (', '.join(bypassed), last))
    elif ids & announced:
        text = '%s no longer in maintenance' % _are(ids & announced)
    else:
        master.answer(peer, request_id, SetMaintenance.Answer(as_reason(
            'there is nothing to change: %s not in maintenance' % _are(ids))))
        return
    ordered(master, peer, '%s', text)
    entries.sort(key=lambda entry: node_order(entry.node))
    master.serving.commands.write(peer, request_id, table.with_maintenance(entries),
                                  SetMaintenance.Answer(as_reason(text)))


@handles(Filled, sender=NodeKind.STORAGE)
def partitions_are_filled(master: MasterWithServing, peer: Peer, packet: Filled,
                          request_id: int) -> None:
    if master.serving is not None:      # otherwise the cluster does not serve any more
        master.serving.replication.filled(peer, packet.rows, packet.upto)


@handles(FillProgress, sender=NodeKind.STORAGE)
def partitions_are_being_filled(master: MasterWithServing, peer: Peer, packet: FillProgress,
                                request_id: int) -> None:
    if master.serving is not None:
        master.serving.replication.advanced(peer, packet)


@handles(Retire, sender=NodeKind.ADMIN)
def retire(master: MasterWithServing, peer: Peer, packet: Retire, request_id: int) -> None:
    master.status.check_runs()
    ids = sorted(set(packet.nodes), key=node_order)
    for id in ids:
        master.storages.check(id)
    if packet.cancel:
        keep(master, peer, ids, request_id)
    else:
        master.serving.retiring.order(peer, request_id, ids, packet.drained)


def keep(master: MasterWithServing, peer: Peer, ids: list[str], request_id: int) -> None:
    """Cancel the drop or drain of these storages."""
    serving, before = master.serving, master.tables.newest
    for id in ids:
        if id not in before.leaving:
            raise refused('%s is neither drained nor being dropped', id)
    wanted = balance.kept(before, ids)
    table = serving.kept_cells.keep(before, wanted)
    serving.departures.kept(taken(wanted, table))
    stay = '%s stay%s in the cluster' % (', '.join(ids), 's' * (len(ids) == 1))
    ordered(master, peer, '%s', stay)
    serving.commands.write(peer, request_id, table, Retire.Answer(
        stay + '. To spread the partitions evenly: neoctl tweak', table.leaving))
