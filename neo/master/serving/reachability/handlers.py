"""Packet handlers for reports of clients that cannot reach a node."""
from ....cluster.nodes.node import Peer, handles
from ....protocol.packets import (CannotReach, ClientRedirected, MeasureDelay, SetBypassSlow,
                                  StorageStops)
from ....protocol.types import ClusterState, NodeKind
from ...announcements import ordered
from ..parts import MasterWithServing
from .slow_storages import set_bypasses_slow


@handles(CannotReach, sender=NodeKind.CLIENT)
def cannot_reach(master: MasterWithServing, peer: Peer, packet: CannotReach,
                 request_id: int) -> None:
    if master.serving is not None:
        master.serving.reachability.complain(peer, packet)


@handles(ClientRedirected, sender=NodeKind.MASTER)
def client_redirected(master: MasterWithServing, peer: Peer, packet: ClientRedirected,
                      request_id: int) -> None:
    if master.phase == ClusterState.RUNNING:
        master.serving.reachability.redirected(peer, packet)


@handles(MeasureDelay, sender=NodeKind.MASTER)
def measure_delay(master: MasterWithServing, peer: Peer, packet: MeasureDelay,
                  request_id: int) -> None:
    master.answer(peer, request_id, master.delays.report(packet.is_suspect))


@handles(StorageStops, sender=NodeKind.STORAGE)
def storage_stops(master: MasterWithServing, peer: Peer, packet: StorageStops,
                  request_id: int) -> None:
    master.delays.expect_loss(peer)


@handles(SetBypassSlow, sender=NodeKind.ADMIN)
def set_bypass_slow(master: MasterWithServing, peer: Peer, packet: SetBypassSlow,
                    request_id: int) -> None:
    master.status.check_runs()
    text = ('bypass-slow is true: the cluster may continue without a slow machine' if packet.is_on
            else 'bypass-slow is false: the cluster waits for a slow machine, and only warns')
    ordered(master, peer, '%s', text)
    set_bypasses_slow(master.notes, packet.is_on)
    # Storages sync the note with this table.  The next primary needs one of them to start.
    storages = {storage.id: storage for storage in master.tables.present()}
    master.serving.commands.write(peer, request_id, master.tables.newest.next(),
                                  SetBypassSlow.Answer(text), told=storages)
