"""Packet handlers for packs, garbage collection, holds and truncation."""
from collections.abc import Collection
from typing import Any

from ....cluster.ids import tid_text
from ....cluster.nodes.context import Gathering
from ....cluster.nodes.node import Node, Peer, Refused, handles, refused
from ....cluster.table.cluster_version import is_too_old
from ....cluster.table.incomplete import ACCEPT, REASONS, incomplete_text, is_partial
from ....cluster.table.timelines import binding, is_removed
from ....protocol.packets import (CollectProgress, FindLast, HoldHistory, OrderPack, PackProgress,
                                  PlanHistory, PruningWanted, ReleaseHold, TakeTurn, Truncate)
from ....protocol.types import ClusterState, ErrorCode, Incomplete, NodeKind
from ...announcements import ordered
from ...status import SERVING
from ..parts import MasterWithServing
from .automatic_packs import POLICY
from .kept_history import check_pack


@handles(PlanHistory, sender=NodeKind.ADMIN)
def plan_history(master: MasterWithServing, peer: Peer, packet: PlanHistory,
                 request_id: int) -> None:
    master.status.check_runs()
    if not POLICY.allows(packet.seconds):
        raise refused('%s', POLICY.refusal('%ss' % packet.seconds))
    master.answer(peer, request_id, master.serving.automatic_packs.plan(packet.seconds))


@handles(CollectProgress, sender=NodeKind.ADMIN)
def collect_progress(master: MasterWithServing, peer: Peer, packet: CollectProgress,
                     request_id: int) -> None:
    if master.serving is not None:
        master.serving.collecting.progressed(peer, packet)
        master.serving.deletion.progressed(peer, packet)


@handles(HoldHistory, sender=NodeKind.CLIENT, phase=SERVING)
def hold_history(master: MasterWithServing, peer: Peer, packet: HoldHistory,
                 request_id: int) -> None:
    if not is_too_old(peer, master.tables.newest):      # such a follower can copy nothing
        master.serving.holds.hold(peer, packet)
        master.serving.standby_waits.reported(peer, packet)
    if not master.serving.holds.awaits_standby():       # so none has taken over
        master.serving.sites.allow_commits()
    master.answer(peer, request_id, HoldHistory.Answer())


@handles(ReleaseHold, sender=NodeKind.ADMIN)
def release_hold(master: MasterWithServing, peer: Peer, packet: ReleaseHold,
                 request_id: int) -> None:
    master.status.check_runs()
    text = ('%s no longer holds packs back, unless it is brought up to date again'
            % master.serving.registry.release(packet.holder))
    ordered(master, peer, '%s', text)
    master.answer(peer, request_id, ReleaseHold.Answer(text))


@handles(TakeTurn, sender=NodeKind.CLIENT, phase=SERVING)
def take_turn(master: MasterWithServing, peer: Peer, packet: TakeTurn, request_id: int) -> None:
    master.serving.packing.take_turn(peer, packet)
    master.serving.collecting.table_changed()
    master.answer(peer, request_id, TakeTurn.Answer())


@handles(OrderPack, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def order_pack(master: MasterWithServing, peer: Peer, packet: OrderPack, request_id: int) -> None:
    last_told = master.serving.transactions.last_told
    master.check_writable()
    incomplete = master.serving.completeness.reason
    if packet.tid and incomplete is Incomplete.PROMOTED:
        raise refused('%s. %s', incomplete_text(incomplete), ACCEPT)
    if packet.tid and is_partial(incomplete):
        raise refused('%s, and could not resume after a pack. Repeat it,'
                      ' with more disk space if it needs that, or abandon it with neoctl truncate'
                      ' 0x0, which removes everything. %s', REASONS[incomplete], ACCEPT)
    if packet.tid > last_told:
        raise Refused(ErrorCode.REFUSED, 'cannot pack up to %s: the last transaction is %s' % (
            tid_text(packet.tid), tid_text(last_told)))
    # Reimported transactions have the tids of removed ones.  Clients discard what they found
    # before a truncation.
    cuts = binding(master.tables.cuts)
    if packet.collected > last_told or is_removed(cuts, packet.collected):
        raise refused('the cluster was reverted to an earlier state after the pack began')
    if master.truncations:
        raise Refused(ErrorCode.NOT_READY, 'the cluster is being truncated')
    check_pack(master.tables.newest, master.notes, master.serving.holds, peer, packet.tid,
               master.serving.clock.time())
    master.serving.collecting.pack_ordered(peer, packet)
    master.serving.packing.order(peer, request_id, packet)


@handles(PackProgress, sender=NodeKind.STORAGE)
def pack_advanced(master: MasterWithServing, peer: Peer, packet: PackProgress,
                  request_id: int) -> None:
    if master.serving is not None:      # otherwise the cluster does not serve any more
        master.serving.packing.advanced(peer, packet)
        master.serving.turns.pack_advanced()
        master.serving.pruning.advance()
        if master.serving.packing.is_over():
            master.serving.checking.resume()


@handles(PruningWanted, sender=NodeKind.STORAGE)
def pruning_wanted(master: MasterWithServing, peer: Peer, packet: PruningWanted,
                   request_id: int) -> None:
    if master.serving is not None:      # otherwise the cluster does not serve any more
        master.serving.pruning.want()


@handles(Truncate, sender=NodeKind.ADMIN)
def truncate(master: MasterWithServing, peer: Peer, packet: Truncate, request_id: int) -> None:
    master.status.check_runs()
    master.serving.truncation.check(packet.tid)

    def found(master: Node, answers: dict[Peer, Any]) -> None:
        # The answers may be from another term, but are still true.
        master.handle_late(order, [(peer, answers.values(), request_id)])

    def order(master: MasterWithServing, peer: Peer, answers: Collection[Any],
              request_id: int) -> None:
        master.status.check_runs()
        master.serving.truncation.order(peer, request_id, packet.tid, answers)
    Gathering(master, {storage: FindLast(packet.tid)
                       for storage in master.tables.present() if packet.tid}, found)
