"""Erasing a staging copy for a refresh, and removing its mark (docs/design/restore-copying.md)."""
from ....cluster.formatting import printable
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.nodes.roles import FOLLOWER, may_send_commands
from ....cluster.table.blob_settings import overlap, url_of
from ....cluster.table.collecting import SWEEPER, WORKER
from ....cluster.table.incomplete import ACCEPT
from ....cluster.table.partition_table import PartitionTable
from ....cluster.table.timelines import REFRESHED
from ....protocol.packets import BeginRefresh, UnmarkStaging
from ....protocol.types import ClientKind, ClusterState, NodeKind
from ...announcements import ordered
from ...members import Members
from ..parts import MasterWithServing
from .registry import Registry


@handles(BeginRefresh, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def begin_refresh(master: MasterWithServing, peer: Peer, packet: BeginRefresh,
                  request_id: int) -> None:
    if not may_send_commands(peer.role):
        raise refused('a refresh requires an operator certificate')
    master.check_no_change()
    serving, history = master.serving, master.tables.history
    assert history is not None
    last, mark = serving.transactions.last, serving.staging.read()
    if packet.source_id == master.cluster.id:
        raise refused("it is the source's own cluster, or a clone of its disks")
    _check_table(master.tables.newest, packet)
    master.check_writable()
    if last and not mark:
        raise refused('it has data, and is not marked as a staging copy. The first refresh needs'
                      ' an empty cluster')
    _check_users(serving.registry, master.members, peer)
    if (packet.history, packet.last_tid) != (history, last):
        master.answer(peer, request_id, BeginRefresh.Answer(history, last, mark))
        return
    serving.truncation.check(0)
    ordered(master, peer, 'removing all transactions, to become a staging copy of %s',
            printable(packet.source))
    timeline = master.rnd.randbytes(16 - len(REFRESHED)) + REFRESHED
    serving.staging.put(timeline, packet.source, master.now)
    table = master.tables.newest.suspending_deletion('a refresh')
    # The term ends with this table.  The client reconnects, and repeats its request.
    serving.truncation.cut(table.amended(restoring=True), 0, timeline)


def _check_table(table: PartitionTable, packet: BeginRefresh) -> None:
    if table.upstream is not None:
        raise refused('it is or was a standby of cluster %s', table.upstream.cluster)
    for own in table.policies.blobs.buckets:
        if any(own.id == other.id or overlap(own, other) for other in packet.buckets):
            raise refused('it shares %s with the source. A staging cluster needs its own prefix'
                          ' for blobs', url_of(own))


def _check_users(registry: Registry, members: Members, sender: Peer) -> None:
    for entry in registry.dependents():
        raise refused('%s depends on it. If this cluster needs that no more, run `neoctl retire %s`'
                      ' there', entry.title, registry.argument(entry))
    check_clients(members, sender, allows_second_site=False)


def check_clients(members: Members, sender: Peer, allows_second_site: bool) -> None:
    """Refuse to erase the data while another client may write, or is copying it."""
    for client in members.clients.values():
        if client is sender or client.data.name in (WORKER, SWEEPER):
            continue
        kind = client.data.client_kind
        # The active site's own follower stays connected too, but writes only into a standby.
        is_follower = kind == ClientKind.STANDBY or client.data.name.startswith(FOLLOWER)
        if allows_second_site and is_follower:
            continue
        name = members.describe(client.id)
        if kind in (ClientKind.BACKUP, ClientKind.STANDBY):
            raise refused('%s is copying its data, for a backup, an export or a standby', name)
        if not client.data.read_only:
            raise refused('%s is connected, and may write: stop it first', name)


@handles(UnmarkStaging, sender=NodeKind.ADMIN)
def unmark_staging(master: MasterWithServing, peer: Peer, packet: UnmarkStaging,
                   request_id: int) -> None:
    master.status.check_runs()
    master.check_no_change()
    if master.serving.staging.is_unfinished():
        raise refused('a refresh has not finished: complete it first. %s', ACCEPT)
    text = 'this cluster is not a staging copy from now on: --refresh cannot erase its data'
    ordered(master, peer, '%s', text)
    master.serving.staging.remove()
    master.serving.commands.write(peer, request_id, master.tables.newest.next(),
                                  UnmarkStaging.Answer(text))
