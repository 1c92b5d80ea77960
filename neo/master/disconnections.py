"""What the master does when a connection ends: who hears of it, and whether the cluster goes on
without that node."""
import logging
from collections.abc import Collection
from typing import TYPE_CHECKING

from ..cluster.node import Peer
from ..protocol.types import ClusterState, NodeKind
from .serving import commands

if TYPE_CHECKING:
    from .node import Master


def lost(master: 'Master', peer: Peer, reason: str) -> None:
    members, serving = master.members, master.serving
    if peer.kind == NodeKind.MASTER:
        master.links.lost(peer, reason)
        master.hand_over.lost_one()
        master.voter.lost(peer)
        master.announcements.masters_changed()
        return
    if not members.leave(peer):
        return
    master.log_of(peer, '%s is gone: %s', peer.id, reason)
    master.announcements.changed(peer.id)
    if serving is not None:
        serving.lost(peer)
    if peer.kind == NodeKind.STORAGE:
        _storage_lost(master, peer)
        if master.serving is not None:
            master.handle_late(commands.add, master.serving.orders.take_parked())
    if master.phase == ClusterState.STOPPING:
        master.stopping.progress()


def _storage_lost(master: 'Master', peer: Peer) -> None:
    needed = peer.id in master.tables.readers()
    if master.phase == ClusterState.RECOVERING and not (needed and master.tables.pending):
        master.consider()
    elif needed:
        master.leave_behind(peer)


def can_leave_behind(master: 'Master', peer: Peer, among: Collection[str] | None = None) -> bool:
    """Do other storages have what it has, of those with an id `among` these?"""
    others = {id for id, other in master.members.storages.items()
              if other is not peer and (among is None or id in among)}
    # Once it stops, or another master takes over, all leave, and none of them is to be out of date
    # afterwards.
    return bool(master.serving is not None and not master.hand_over.has_successor
                and master.tables.newest.operational(others))


def leave_behind(master: 'Master', peer: Peer) -> None:
    """The cluster goes on without this storage, if it can."""
    name = master.members.describe(peer.id)
    cells = master.tables.newest.cells_of([peer.id])
    if not can_leave_behind(master, peer):
        master.begin_again('another master takes over' if master.hand_over.has_successor
                           else '%s is gone' % name)
    elif cells:
        master.log('continuing without %s; its copies are out of date (%d'
                   ' partitions)', name, len(cells),
                   level=logging.WARNING)
        master.tables.outdate(cells)
