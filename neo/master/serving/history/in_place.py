"""Erasing the cluster, or rolling it back, for `neoctl restore --in-place`."""
from collections import Counter

from ....cluster.formatting import printable
from ....cluster.ids import tid_text
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.nodes.roles import may_send_commands
from ....cluster.notes.declared import CHECKPOINT
from ....cluster.table.partition_table import PartitionTable
from ....cluster.table.timeline_ids import Event
from ....protocol.limits import FREE_SPACE_RESERVE
from ....protocol.packets import BeginRestore, PlanRestore
from ....protocol.types import ClusterState, NodeKind, Room
from ...announcements import ordered
from ...handlers import answer_when_durable
from ...members import Members
from ..parts import MasterWithServing
from ..sites.drill import Drills
from .staging import check_clients


@handles(PlanRestore, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def plan_restore(master: MasterWithServing, peer: Peer, packet: PlanRestore,
                 request_id: int) -> None:
    note = master.serving.in_place
    if packet.plan is not None:
        _check_role(peer)
        master.check_no_change()
        master.check_writable()
        _check_no_drill(master.serving.sites.drills, master.tables.in_force)
        if note.is_unfinished():
            raise refused('another restore has begun meanwhile')
        note.put(packet.plan)
    rooms = _rooms(master.tables.newest, master.members)
    answer = PlanRestore.Answer(note.read(), note.is_unfinished(), rooms, can_append=True)
    if packet.plan is None:
        master.answer(peer, request_id, answer)
    else:
        answer_when_durable(master, peer, request_id, answer)


@handles(BeginRestore, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def begin_restore(master: MasterWithServing, peer: Peer, packet: BeginRestore,
                  request_id: int) -> None:
    serving = master.serving
    _check_role(peer)
    master.check_no_change()
    master.check_writable()
    _check_no_drill(master.serving.sites.drills, master.tables.in_force)
    if packet.appends and not packet.kept:
        raise refused('a restore can append only to a transaction that it keeps')
    if (packet.history, packet.last_tid) != (master.tables.history, serving.transactions.last):
        master.answer(peer, request_id, BeginRestore.Answer())
        return
    check_clients(master.members, peer, allows_second_site=True)
    serving.truncation.check(packet.kept)
    point = packet.plan.point
    ordered(master, peer, 'removing all transactions after %#018x, to restore %s from %s',
            packet.kept, tid_text(point.tid), printable(point.location))
    copies = packet.appends or not packet.kept
    timeline = serving.truncation.new_timeline(Event.RESTORE if copies else Event.ROLLBACK)
    serving.in_place.put_next(timeline, packet.plan, copies)
    table = master.tables.newest.suspending_deletion('a restore')
    if copies:
        master.notes.put(CHECKPOINT)    # that of an earlier restore, whose tids may come back
        table = table.amended(restoring=True)
    # The term ends with this table.  The client reconnects, and repeats its request.
    serving.truncation.cut(table, packet.kept, timeline)


def _check_no_drill(drills: Drills, table: PartitionTable) -> None:
    """The end of the drill would remove the restored data."""
    if drills.is_running:
        raise refused('this cluster is a standby in a drill: restore cluster %s',
                      printable(table.upstream.cluster))


def _check_role(peer: Peer) -> None:
    if not may_send_commands(peer.role):
        raise refused('a restore in place requires an operator certificate')


def _rooms(table: PartitionTable, members: Members) -> tuple[Room, ...]:
    """Storages of one machine whose disks have the same size are assumed to share one."""
    storages = {id: peer for id, peer in members.storages.items() if table.rows_of(id)}
    disks = {id: (peer.data.topology, peer.data.space.size) for id, peer in storages.items()}
    sharing = Counter(disks.values())
    rooms = []
    for id, peer in sorted(storages.items()):
        space = peer.data.space
        free, used = space.free, space.used
        cells = len(table.rows_of(id))
        size = None
        if free is not None and used is not None:
            available = free // sharing[disks[id]] + used
            if not free:                # the storage may have to refill its reserve first
                available = max(0, available - FREE_SPACE_RESERVE)
            size = min(available * table.partitions // cells, 2**63 - 1)
        rooms.append(Room(id, size, space, sharing[disks[id]], cells, table.partitions))
    return tuple(rooms)
