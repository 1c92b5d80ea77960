"""What the master does when a connection closes: which nodes it notifies, and whether the cluster
continues without the lost node."""
import logging
from collections.abc import Collection

from ..cluster.nodes.node import Peer
from ..protocol.types import ClusterState, NodeKind
from .leading.candidate import Interrupted
from .serving import commands
from .serving.parts import MasterWithServing


def lost(master: MasterWithServing, peer: Peer, reason: str) -> None:
    members, serving = master.members, master.serving
    # All storages leave when the term ends.  Nobody waits for a peer master that restarts.
    is_serving = master.phase == ClusterState.RUNNING and not master.hand_over.begun
    is_fault = is_serving and not master.candidate.resumes      # such a term ends in this way
    master.delays.lost(peer, counts=is_fault and peer.kind == NodeKind.STORAGE)
    if peer.kind == NodeKind.MASTER:
        if not master.links.lost(peer, reason):
            return
        master.hand_over.lost_one()
        master.voter.lost(peer)
        master.announcements.masters_changed()
        return
    if not members.leave(peer):
        return
    master.log_of(peer, '%s is gone: %s', peer.id, reason)
    if peer.kind == NodeKind.ADMIN:
        master.roster.admin_left(peer)
        master.sent_alerts.lost(peer)
    master.announcements.changed(peer.id)
    if serving is not None:
        serving.lost(peer)
    if peer.kind == NodeKind.STORAGE:
        _storage_lost(master, peer)
        if master.serving is not None:
            master.handle_late(commands.add, master.serving.commands.take_parked())
    if master.phase == ClusterState.STOPPING:
        master.stopping.progress()


def _storage_lost(master: MasterWithServing, peer: Peer) -> None:
    needed = peer.id in master.tables.readers()
    if master.phase == ClusterState.RECOVERING and not (needed and master.tables.pending):
        master.consider()
    elif needed:
        master.leave_behind(peer)


def can_leave_behind(master: MasterWithServing, peer: Peer,
                     among: Collection[str] | None = None) -> bool:
    """Return whether the other storages (only those in `among`, if given) have all its data."""
    others = {id for id, other in master.members.storages.items()
              if other is not peer and (among is None or id in among)}
    # When the cluster stops or is handed over, all storages leave; none must become out of date.
    return bool(master.serving is not None and not master.hand_over.has_successor
                and master.tables.newest.operational(others))


def leave_behind(master: MasterWithServing, peer: Peer) -> None:
    """Continue without this storage if possible, otherwise recover."""
    name = master.members.describe(peer.id)
    cells = master.tables.newest.cells_of([peer.id])
    if not can_leave_behind(master, peer):
        serving = master.serving
        if serving is not None:
            master.candidate.interrupted = Interrupted(
                master.tables.in_force.key, serving.transactions.next_ttid, serving.oids.unused)
        master.begin_again('another master takes over' if master.hand_over.has_successor
                           else '%s is gone' % name)
    elif cells:
        master.log('continuing without %s; its copies are out of date (%d'
                   ' partitions)', name, len(cells), level=logging.WARNING)
        master.tables.outdate(cells)
