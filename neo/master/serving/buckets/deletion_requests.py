"""What operators, workers and standbys request about deletion in buckets."""
from ....cluster.durations import period_text, period_words
from ....cluster.formatting import printable
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.nodes.roles import may_send_commands
from ....cluster.table.blob_settings import BY_OPERATOR, pin_of, with_suspension
from ....cluster.table.policies import LONGEST
from ....protocol.limits import MAX_NAME, MAX_STANDBYS
from ....protocol.packets import CommitRound, PinStandby, SetDeletion
from ....protocol.types import BlobSettings, ClusterState, NodeKind
from ...announcements import ordered
from ..parts import MasterWithServing


def _changed(settings: BlobSettings, packet: SetDeletion) -> tuple[BlobSettings, str]:
    """Return the new settings, and the answer for the operator.  Raises Refused."""
    texts = []
    if packet.grace is not None:
        if not 0 < packet.grace <= LONGEST:
            raise refused('blob-grace is a duration from 1s to %s', period_text(LONGEST))
        texts.append('blob-grace is ' + period_words(packet.grace) + (
            '; it was ' + period_words(settings.grace)) * (packet.grace != settings.grace))
        settings = settings._replace(grace=packet.grace)
    if packet.suspends is not None:
        if not settings.buckets:
            raise refused('this cluster has no blobs in a bucket')
        texts.append('nothing is deleted from buckets until `neoctl blobs resume`'
                     if packet.suspends else 'deletion is not suspended' if not settings.suspended
                     else 'deletion resumes; it was suspended since ' + settings.suspended)
        settings = (with_suspension(settings, BY_OPERATOR) if packet.suspends
                    else settings._replace(suspended=''))
    for standby in settings.standbys:
        if pin_of(standby.cluster_id) == packet.unpin:
            texts.append('standby %s is no longer pinned' % standby.cluster)
            settings = settings._replace(
                standbys=tuple([other for other in settings.standbys if other is not standby]))
    return settings, '; '.join(texts)


@handles(SetDeletion, sender=NodeKind.ADMIN)
def set_deletion(master: MasterWithServing, peer: Peer, packet: SetDeletion,
                 request_id: int) -> None:
    master.status.check_runs()
    table = master.tables.newest
    master.check_writable()
    if packet.suspends is False:
        master.serving.completeness.check_resumption()
    settings, text = _changed(table.policies.blobs, packet)
    policies = table.policies._replace(blobs=settings)
    if policies == table.policies == master.tables.in_force.policies:
        master.answer(peer, request_id, SetDeletion.Answer(text))
        return
    ordered(master, peer, '%s', text)
    master.serving.commands.write(peer, request_id, table.with_policies(policies),
                                  SetDeletion.Answer(text))


@handles(CommitRound, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def commit_round(master: MasterWithServing, peer: Peer, packet: CommitRound,
                 request_id: int) -> None:
    if not may_send_commands(peer.role):
        raise refused('deleting from a bucket requires the certificate of an admin node')
    master.serving.commands.write(peer, request_id, master.serving.deletion.commit(packet),
                                  CommitRound.Answer())


@handles(PinStandby, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def pin_standby(master: MasterWithServing, peer: Peer, packet: PinStandby, request_id: int) -> None:
    table, id = master.tables.newest, packet.standby.cluster_id
    settings = table.policies.blobs
    if not settings.buckets or any([pinned.cluster_id == id for pinned in
                                    master.tables.in_force.policies.blobs.standbys]):
        master.serving.deletion.confirmed(id, packet.confirmed)
        master.answer(peer, request_id, PinStandby.Answer())
        return
    if table.follows:
        raise refused('its blobs are in a bucket, and it is a standby itself, which cannot keep'
                      ' them from being deleted: follow cluster %s instead', table.upstream.cluster)
    master.check_no_change()
    if len(settings.standbys) == MAX_STANDBYS:
        raise refused('%d standbys are pinned, which is the limit: on the upstream, retire one'
                      ' that `neoctl print holds` lists', MAX_STANDBYS)
    standby = packet.standby._replace(cluster=printable(packet.standby.cluster)[:MAX_NAME])
    ordered(master, peer, 'standby %s has the pin %s', standby.cluster, pin_of(id))
    master.serving.commands.write(peer, request_id, table.with_policies(table.policies._replace(
        blobs=settings._replace(standbys=(*settings.standbys, standby)))), PinStandby.Answer())
