"""Who comes to the master: it is accepted, refused, or kept waiting until the cluster runs."""
from typing import Any

from ..cluster.nodes.misdirection import ANOTHER_NODE, names_a_storage
from ..cluster.nodes.node import Peer, Refused, handles, make_room
from ..cluster.nodes.roles import FOLLOWER, WATCHER, parse_client_label
from ..cluster.table.cluster_version import PREVIOUS, TOO_OLD, is_too_old
from ..protocol.limits import MAX_CLIENTS
from ..protocol.packets import Identify, RefusePrimary
from ..protocol.types import ClientKind, ClusterState, ErrorCode, NodeKind
from . import site_watchers
from .refusal import applies, refusals

RECOVERING, RUNNING = ClusterState.RECOVERING, ClusterState.RUNNING
STOPPING = ClusterState.STOPPING
MASTER, STORAGE = NodeKind.MASTER, NodeKind.STORAGE
ADMIN, CLIENT = NodeKind.ADMIN, NodeKind.CLIENT


def identify(master: Any, peer: Peer, packet: Identify, request_id: int) -> None:
    if packet.kind == NodeKind.CTL:
        raise Refused(ErrorCode.REFUSED, 'this is a master of cluster %s; neoctl is served by'
                      ' an admin node' % master.cluster.name)
    master.cluster.check_name(packet)
    if names_a_storage(packet.database):
        raise Refused(ErrorCode.NOT_READY, ANOTHER_NODE)
    if packet.kind == MASTER:
        peer.kind = MASTER              # even if it is refused: see AFTER_REFUSAL
    if packet.kind == CLIENT and packet.database == WATCHER:
        master.redirection.send_masters(peer)
        site_watchers.accept(master, peer, request_id)
        return
    _check_release(master, peer, packet)
    # Of whatever history a storage is: it may be the only way for others to hear of it.
    if packet.kind != MASTER and not master.cluster.is_another(packet, None):
        master.redirection.send_masters(peer)
        if packet.kind == CLIENT and master.serving is not None:
            master.serving.reachability.arrived(packet.identity)
        elif packet.kind == CLIENT and master.voter.primary is not None:
            master.redirected_clients.note(peer, packet, master.voter.primary)
    if packet.kind == MASTER:
        master.links.identify(peer, packet, request_id)
        master.announcements.places_changed()
    elif packet.kind == STORAGE:
        _identify_storage(master, peer, packet, request_id)
    elif why := master.fellows.why_waits():
        raise Refused(ErrorCode.NOT_READY, why)
    elif master.voter.primary is not None:
        raise Refused(ErrorCode.NOT_READY, master.redirection.text())
    elif master.election.elsewhere and master.phase == RECOVERING and not master.leads:
        raise Refused(ErrorCode.NOT_READY, master.reason)
    elif packet.kind == ADMIN:
        _join(master, peer, packet, request_id)
        master.announcements.describe_to(peer)
    elif master.hand_over.begun:
        raise Refused(ErrorCode.NOT_READY, 'another master takes over')
    elif master.phase == RUNNING:
        accept_client(master, peer, packet, request_id)
    elif master.phase == STOPPING:
        raise Refused(ErrorCode.NOT_READY, 'the cluster is stopping')
    else:
        master.keep_waiting(peer, packet, request_id)
        master.send(peer, master.status.packet())


def _check_release(master: Any, peer: Peer, packet: Identify) -> None:
    if packet.kind == CLIENT and packet.name.startswith(FOLLOWER):
        return      # its site must learn of a takeover; it cannot copy, because Sync is refused
    if is_too_old(peer, master.table_for(peer)):
        if why_older_must_wait(master, packet):
            return
        master.warn_of(peer, 'refused NEO %s, because the cluster is finalized' % PREVIOUS)
        raise Refused(ErrorCode.VERSION, TOO_OLD)


def why_older_must_wait(master: Any, packet: Identify) -> str:
    """The awaited data may bring a lower version, and a refusal of the release would be final."""
    return _why_kept_out(master, packet) if packet.kind == CLIENT else ''


def _identify_storage(master: Any, peer: Peer, packet: Identify, request_id: int) -> None:
    _part_with_silent(master, packet)
    try:
        _admit_storage(master, peer, packet, request_id)
    except Refused as refusal:
        # Of several masters only one knows for certain.
        error = refusal.error if master.serves or not master.fellows else ErrorCode.NOT_READY
        raise Refused(error, str(refusal)) from refusal


def _admit_storage(master: Any, peer: Peer, packet: Identify, request_id: int) -> None:
    if master.phase == STOPPING:
        raise Refused(ErrorCode.NOT_READY, 'the cluster is stopping')
    if packet.address is None:
        raise Refused(ErrorCode.REFUSED, 'a storage must announce the address where clients reach'
                      ' it')
    fault = master.candidate.why_not_follow(packet.term)
    if fault is not None:
        raise Refused(ErrorCode.REFUSED, fault)
    members, cluster, tables = master.members, master.cluster, master.tables
    # Others may have led the cluster to a history of which this master has not heard.
    another = cluster.is_another(
        packet, tables.cuts if master.serves or not master.fellows else None)
    if another and (cluster.certain or any(
            other.data.cluster_id is not None for other in members.storages.values())):
        cluster.refuse(packet)
    if another:
        # The storages of the cluster that was here first have left before it ran, or it is only
        # being created: somebody has come who knows another one.
        created = bool(tables.pending)
        tables.forget()
        if created:
            master.recover()
    cluster.check_history(packet, tables.cuts)
    members.check_storage(packet)
    if packet.cluster_id is not None:
        master.start_requests.has_met_cluster = True
    if packet.cluster_id is not None and cluster.id is None:
        cluster.follow(packet)
        master.membership.review_soon()
    namesake = members.namesake(packet)
    if namesake is not None:
        master.part(namesake, 'its id belongs to an existing storage')
    _join(master, peer, packet, request_id)
    master.joined(peer)


def _part_with_silent(master: Any, packet: Identify) -> None:
    """Close the silent connection of a storage that calls again, as after a change of address."""
    for other in list(master.members.storages.values()):
        if other.data.identity == packet.identity and other.silent:
            master.part(other, 'it has connected again')


def accept_client(master: Any, peer: Peer, packet: Identify, request_id: int) -> None:
    if master.cluster.is_another(packet):
        raise Refused(ErrorCode.ANOTHER_CLUSTER, 'this is another cluster of the same name')
    _check_release(master, peer, packet)    # it may have come before the table was known
    if why := _why_kept_out(master, packet):
        raise Refused(ErrorCode.NOT_READY, why)
    clients = master.members.clients
    if len(clients) >= MAX_CLIENTS and not make_room(master, clients.values(), peer):
        raise Refused(ErrorCode.NOT_READY, '%d clients are connected, which is the limit'
                      % MAX_CLIENTS)
    master.invalidations.flush()        # a new client gets only later ones
    _join(master, peer, packet, request_id)
    peer.data.taken = master.tables.in_force.key
    master.serving.holds.joined(peer, packet, master.serving.standby.last_shown)
    master.announcements.describe_to(peer)
    master.application_certificates.joined(peer)


@handles(RefusePrimary, sender=CLIENT)
def refuse_primary(master: Any, peer: Peer, packet: RefusePrimary, request_id: int) -> None:
    master.locked_out.note(packet.name)


def _why_kept_out(master: Any, packet: Identify) -> str:
    """Return why this client must wait until the cluster has its data, or ''."""
    kind, _ = parse_client_label(packet.database)
    kind = kind or ClientKind.APPLICATION
    for refusal in refusals(master.serving, master.refusal):
        if applies(refusal, kind):
            return refusal.text
    return ''


def _join(master: Any, peer: Peer, packet: Identify, request_id: int) -> None:
    """Accept a node, give it an id and say so to who needs to know."""
    members, table = master.members, master.tables.newest
    id = members.join(peer, packet, master.now,
                      master.roster.admin_id(peer, packet) if packet.kind == ADMIN else None)
    master.accept(peer, NodeKind(packet.kind), id)
    master.answer(peer, request_id, Identify.Answer(
        master.id, id, master.cluster.id, master.tables.history, master.term, peer.data.session,
        master.serving.standby.last_shown_to(peer) if master.serving else 0,
        table.partitions if table else 0))
    master.log_of(peer, '%s has joined', members.describe(id))
    master.announcements.changed(id)
