"""Whether a site may go back to one server, and what it would give up.  Nothing here does I/O."""
from typing import NamedTuple

from ...cluster.addresses import readable
from ...cluster.formatting import count, rows_text, size_text
from ...cluster.monitoring.summary import is_damaged
from ...cluster.table.partition_table import PartitionTable
from ...local.control import TO_STORAGE
from ...protocol.packets import DescribeCluster
from ...protocol.types import NodeInfo, NodeKind, NodeState, PlaceState
from ...runtime.network.host_addresses import Address
from ..members.membership import View, hosts

MARGIN = 1.2                    # partitions differ in size, and the site keeps growing
NOT_FIRST = ('only the first server of NEO_MASTERS can stay, because that is the pod that the chart'
             ' keeps: run this command on %s')
OTHER_ORDER = 'NEO_MASTERS of %s begins with another server: give all servers the same list first'
NOT_SERVING = 'the site does not admit applications, so it may be outdated: see the summary'
GROWING = ('the site is still growing. If the other servers have never joined, just deploy this one'
           ' alone. Otherwise, wait until they have their copies')
BUSY = 'another command is changing the server %s: let it finish'
OLD_RELEASE = 'the server %s runs an earlier release, which cannot retire its volume: upgrade it'
NO_COPIES = 'this server has no copies yet, or its %s is not running: see the summary'
LEAVING = 'the storage of this server, %s, is being drained or dropped: cancel that first'
BEHIND = 'this server is still catching up with %s: wait until it has all commits'
DAMAGED = 'the copy of %s on this server is damaged: wait until it is repaired, see the summary'
NO_ROOM = 'this server needs about %s for the partitions that it lacks: enlarge its volume'
NO_BACKUP = 'only %s has a backup: give this server one first'
NOT_WRITABLE = 'this server cannot continue the backup yet: see its log and the summary'
LOSS = ('only %s would stay, with the only copy of the data. %s would leave the cluster, and the'
        ' data on %s would be deleted')


class Site(NamedTuple):
    """A running cluster, as seen from the server that stays.  Its nodes' files have `size` bytes,
    and `own` is the address of its master."""
    own: Address
    view: View
    description: DescribeCluster.Answer
    size: int

    @property
    def table(self) -> PartitionTable:
        table: PartitionTable = PartitionTable.unpack(self.description.table)
        return table

    @property
    def master(self) -> NodeInfo | None:
        return self._running_at(self.own)

    @property
    def storage(self) -> NodeInfo | None:
        host, port = self.own
        return self._running_at((host, port + TO_STORAGE))

    def _running_at(self, address: Address) -> NodeInfo | None:
        for node in self.description.nodes:
            if node.address == address and node.state == NodeState.RUNNING:
                return node
        return None

    @property
    def other_storages(self) -> list[NodeInfo]:
        """A storage that was dropped is started again, and is then pending."""
        return [node for node in self.description.nodes if node.kind == NodeKind.STORAGE
                and node.state != NodeState.PENDING and node != self.storage]

    @property
    def other_masters(self) -> list[NodeInfo]:
        """Those that are down come first: the quorum may need the others until then."""
        found = [node for node in self.description.nodes
                 if node.kind == NodeKind.MASTER and node.address not in (None, self.own)]
        return sorted(found, key=lambda node: node.state == NodeState.RUNNING)

    @property
    def leaving_hosts(self) -> list[str]:
        nodes = *self.other_storages, *self.other_masters
        found = {node.address.host for node in nodes if node.address}
        peers = *self.view.of_same_cluster, *self.view.retired
        return sorted(found | {peer.host for peer in peers})


def loss(site: Site) -> str:
    """Return what the operator has to agree to, or '' if only this server is left."""
    leaving = site.leaving_hosts
    if not leaving:
        return ''
    volumes = 'its volume' if len(leaving) == 1 else 'their ' + count(len(leaving), 'volume')
    return LOSS % (site.own[0], ' and '.join(leaving), volumes)


def why_not_stay(own: Address, view: View) -> str:
    """Return why this is the wrong server, or the wrong time, or ''."""
    first = view.own.state.masters[0]
    if first != own:
        return NOT_FIRST % readable(first)
    if view.is_growing:
        return GROWING
    for peer in view.of_same_cluster:
        if peer.state.masters[0] != own:
            return OTHER_ORDER % peer.host
        if peer.state.identity is None:
            return OLD_RELEASE % peer.host
    if busy := [member for member in (view.own, *view.of_same_cluster)
                if member.state.is_busy]:
        return BUSY % hosts(busy)
    return ''


def why_not_complete(site: Site) -> str:
    """Return why this server cannot keep the whole site, or ''.  With more servers than copies, it
    has only some partitions, and gets the others while their storages are dropped."""
    table = site.table
    storage = site.storage
    if site.description.refusal is not None or table.restoring:
        return NOT_SERVING
    if site.master is None or site.master.id not in table.masters:
        return NO_COPIES % 'master'
    if storage is None or storage.id not in table.readers():
        return NO_COPIES % 'storage'
    if storage.id in table.leaving:
        return LEAVING % storage.id
    own = table.rows_of(storage.id)
    if damaged := [partition for partition in own if is_damaged(storage, partition)]:
        return DAMAGED % rows_text(damaged)
    behind = [partition for partition in own if storage.id not in table.readable[partition]]
    if behind and not table.leaving:
        return BEHIND % rows_text(behind)
    needed = MARGIN * site.size * (table.partitions - len(own)) / len(own)
    if needed > site.view.own.state.free:
        return NO_ROOM % size_text(int(needed))
    return ''


def why_not_back_up(view: View) -> str:
    """Return why the site would lose its backup with the other servers, or ''."""
    place = view.own.state.place
    if place == PlaceState.NONE:
        others = [peer for peer in view.peers if peer.state.place != PlaceState.NONE]
        return NO_BACKUP % hosts(others) if others else ''
    return '' if place in (PlaceState.OWN, PlaceState.FREE) else NOT_WRITABLE
