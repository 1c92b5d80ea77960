"""The connection of a client to the primary master, and what that says of the cluster."""
from ...cluster.ids import LETTERS
from ...cluster.nodes.context import Context
from ...cluster.nodes.discovery import FINAL
from ...cluster.nodes.misdirection import ANOTHER_NODE
from ...cluster.nodes.node import handles
from ...cluster.table.partition_table import PartitionTable
from ...protocol import limits
from ...protocol.errors import ProtocolError
from ...protocol.packets import (ClusterStateChanged, HoldFinish, MastersKnown, NodesChanged,
                                 RefusePrimary, TableChanged)
from ...protocol.types import MAX_ID, ClusterState, ErrorCode, NodeKind
from ..commit import finish, retry
from ..exception import ClusterRefused
from .sites.state import OLD_TERM

KEPT = 'kept waiting'           # timer
# A restore after a loss creates another cluster, and the secrets may have been lost too.
REPLACED = ('. If the site has been restored since this application connected, restart the'
            ' application, with the present secret')


class Greeting(Context):
    """The context of Identify."""

    def answered(self, client, peer, answer):
        fault = _fault(client, answer)
        if fault:
            client.close(peer)
            lost(client, fault)
        elif lack := _lack(client, answer):
            client.met_earlier_state = True
            client.send(peer, RefusePrimary(client.name))
            client.close(peer)
            lost(client, lack)
        elif client.cluster_id not in (None, answer.cluster_id):
            client.close(peer)
            lost(client, 'it belongs to another cluster of the same name', final=True)
        else:
            client.accept(peer, NodeKind.MASTER, answer.id)
            client.seek.found()
            client.id, client.primary, client.reason = answer.your_id, peer, None
            client.activity.connections += 1
            client.cluster_id, client.term = answer.cluster_id, answer.term
            finish.welcomed(client, answer.history, answer.last_tid)
            client.has_moved = client.was_turned_away = client.met_earlier_state = False
            client.holds.repeat(client)

    def refused(self, client, peer, error):
        client.close(peer)
        lost(client, error.message, error.error in FINAL,
             may_be_replaced=error.error != ErrorCode.VERSION)


def _fault(client, answer):
    """Why this is not the primary to be used, or None."""
    if answer.id[0] != LETTERS[NodeKind.MASTER]:    # a storage that still knows this client
        return ANOTHER_NODE
    if answer.cluster_id is None or answer.history is None or answer.last_tid >= MAX_ID:
        return 'its handshake is not valid'
    if client.sites is not None and answer.history not in (
            client.history, client.sites.current.state.history):
        return 'it has a new timeline, and its role there is not known yet'


def _lack(client, answer):
    """Return what this client knows and that primary does not, or None."""
    if answer.term < client.term:
        return OLD_TERM
    if client.has_moved and answer.last_tid < client.heard:
        client.lacked = True            # a standby that lags
        return None
    # Who replaces another one drops what is cached in any case.
    if (answer.history == client.history and answer.last_tid < client.heard
            and not client.replaces):
        client.lacked = True
        return ('the cluster has lost transactions: its last one is %#x, and this client knows '
                '%#x' % (answer.last_tid, client.heard))


def lost(client, reason, final=False, may_be_replaced=True):
    """Nothing counts any more that was not in *finish*; all begins anew when one is back.  `final`:
    that master will never be of use.  `may_be_replaced`: a restore could explain that."""
    if client.phase != ClusterState.RECOVERING:
        client.lost_at = client.now
        client.log('the primary was lost (%s): reconnecting. Cached objects remain'
                   ' readable', reason)
    if final and may_be_replaced and client.cluster_id is not None:
        client.was_turned_away = True
    client.seek.failed(client, reason, final)
    client.without_primary(reason)
    refusals = final and client.seek.refused_by_all()
    if refusals:
        if client.was_turned_away:
            refusals += REPLACED
        client.give_up(ClusterRefused(refusals))


def kept_waiting(client):
    """By a master that has not accepted this client: another one may be the primary."""
    peer = client.master_peer()
    if peer is not None and not peer.identified and client.now - peer.since >= limits.KEPT_WAITING:
        client.close(peer)
        lost(client, client.reason or 'it gives no reason')


@handles(ClusterStateChanged, sender=NodeKind.MASTER)
def state_changed(client, peer, packet, request_id):
    """Why it has to wait to be accepted."""
    state = ClusterState(packet.state)
    client.reason = state.name + (packet.reason and ': ' + packet.reason)
    client.awaits_start = packet.awaits_start


@handles(MastersKnown, sender=NodeKind.MASTER)
def masters_known(client, peer, packet, request_id):
    seek = (peer.data or client).seek       # `data` is the Watch of a site
    seek.learn(packet, peer.address)
    seek.resolve_others(client)


@handles(HoldFinish, sender=NodeKind.MASTER)
def hold_finish(client, peer, packet, request_id):
    # Nothing begins any more either: this primary gives no ttids.
    client.ttids.clear()
    retry.primary_lost(client, 'it is stopping, and another one takes over')
    client.answer(peer, request_id, HoldFinish.Answer())


@handles(NodesChanged, sender=NodeKind.MASTER)
def nodes_changed(client, peer, packet, request_id):
    for info in packet.nodes:
        if info.kind == NodeKind.STORAGE:
            client.links.announced(client, info)
    for id in packet.removed:
        client.links.removed(client, id, 'it was removed')
    client.links.rank(client)


@handles(TableChanged, sender=NodeKind.MASTER)
def table_changed(client, peer, packet, request_id):
    if not packet.table.rows:
        raise ProtocolError('the partition table has no partitions')
    if client.phase != ClusterState.RECOVERING and (
            len(packet.table.rows) != client.table.partitions):     # transactions are routed by it
        raise ProtocolError('the partition table had %d partitions, and now has %d' % (
            client.table.partitions, len(packet.table.rows)))
    if client.phase != ClusterState.RECOVERING and packet.table.run != client.table.run:
        raise ProtocolError('the partition table has another placement than before')
    client.use_table(PartitionTable.unpack(packet.table), packet.floor)
    if client.primary is peer:
        client.lineage = client.lineage.joined(client.cluster_id, client.history, client.table.cuts)
    if client.sites is not None and client.primary is peer:
        client.sites.table_arrived(client)
    if client.primary is peer and client.phase == ClusterState.RECOVERING:
        if client.catching_up is None:
            client.phase = ClusterState.RUNNING
            client.running()
        else:
            client.phase = ClusterState.VERIFYING
            client.catching_up.begin(client)
    client.operations.resume_stalled(client)
