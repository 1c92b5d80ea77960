"""The last step of `neobackup --restore --standby`: the restored cluster becomes a standby."""
from ....cluster.ids import tid_text
from ....cluster.nodes.node import Peer, Refused, handles, refused
from ....cluster.nodes.roles import may_send_commands
from ....cluster.table.policies import are_valid
from ....protocol.packets import FinishSeeding
from ....protocol.types import NO_SITE, ClusterState, ErrorCode, NodeKind, Pack
from ...announcements import ordered
from ..parts import MasterWithServing


@handles(FinishSeeding, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def finish_seeding(master: MasterWithServing, peer: Peer, packet: FinishSeeding,
                   request_id: int) -> None:
    serving, table, upstream = master.serving, master.tables.newest, packet.upstream
    if not may_send_commands(peer.role):
        raise refused('seeding a standby requires an operator certificate')
    serving.standby.check_no_change()
    if master.tables.pending or master.truncations or not serving.packing.is_over():
        raise Refused(ErrorCode.NOT_READY, 'a pack or another change is in progress')
    if table.follows and table.upstream.cluster_id == upstream.cluster_id:
        master.answer(peer, request_id, FinishSeeding.Answer())     # the first answer was lost
        return
    master.check_writable()
    if not table.restoring:
        raise refused('the cluster is not being restored')
    if serving.transactions.are_under_way or packet.last_tid != serving.transactions.last_told:
        raise refused('another client has committed to this cluster during the restore')
    policies = table.policies._replace(blobs=packet.blobs)
    if (upstream.cluster_id == serving.sites.cluster_id or upstream.whole is not None
            or upstream.ended is not None or not are_valid(policies)):
        raise refused('this upstream is not valid')
    ordered(master, peer, 'the cluster is now a read-only standby of cluster %s, seeded up to %s',
            upstream.cluster, tid_text(packet.last_tid))
    if table.upstream is None or table.upstream.cluster_id != upstream.cluster_id:
        table = table.with_site(NO_SITE)        # its epoch was that of another pair of sites
    table = table.with_policies(policies).with_upstream(upstream)
    if site := serving.sites.last_site_of(upstream.cluster_id):
        table = table.with_site(site)   # a takeover must outrank an upstream that is lost by now
    if table.packed:    # the backup may still have revisions that the upstream has removed
        table = serving.packing.schedule(table, Pack(table.packed, 0, table.last_pack.collected))
    serving.commands.write(peer, request_id, table, FinishSeeding.Answer())
