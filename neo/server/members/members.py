"""Asking the listed members of a cluster, through their admin nodes."""
import os

from ...cluster.monitoring.health import is_restoring
from ...cluster.table.partition_table import PartitionTable
from ...commands.base.admins import admin_addresses, admin_protection
from ...commands.base.connection import settings_by_file
from ...commands.base.losses import knows_last_tid
from ...local.control import CONF, TO_ADMIN
from ...protocol.packets import DescribeCluster, DescribeServer, OrderServer, PlanForcedStart
from ...protocol.types import NodeKind, NodeState, ServerOrder
from ...runtime.ask import NoAnswer, ask
from ...runtime.network.host_addresses import Address
from .membership import Absent, Member, Running, View

TIMEOUT = 3.0                   # seconds for one answer


class Members:
    """`own` and `peers` are addresses of masters, as NEO_MASTERS has them."""

    def __init__(self, directory: str, own: Address, peers: list[Address]) -> None:
        options = settings_by_file(os.path.join(directory, CONF))
        self.own = own
        self.peers = peers
        self._own_admin = admin_addresses(options)[0]
        self._protection = admin_protection(options)

    def _admin_of(self, master: Address) -> Address:
        host, port = master
        return self._own_admin if master == self.own else (host, port + TO_ADMIN)

    def describe(self, master: Address) -> Member:
        """Raises NoAnswer."""
        answer = ask(self._admin_of(master), DescribeServer(), TIMEOUT, self._protection)
        return Member(master[0], answer.state, answer.is_running, answer.admits)

    def order(self, master: Address, order: ServerOrder, cluster_id: bytes | None) -> None:
        """The server acts on it later, if its volume has that cluster.  Raises NoAnswer."""
        ask(self._admin_of(master), OrderServer(order, cluster_id), TIMEOUT, self._protection)

    def describe_cluster(self) -> DescribeCluster.Answer:
        """Raises NoAnswer."""
        answer: DescribeCluster.Answer = ask(self._own_admin, DescribeCluster(), TIMEOUT,
                                             self._protection)
        return answer

    def last_kept(self) -> int | None:
        """Return the tid from which a forced start would continue the cluster, if it can."""
        try:
            plan = ask(self._own_admin, PlanForcedStart(), certificates=self._protection)
        except NoAnswer:
            return None
        last_kept: int | None = plan.last_kept
        return last_kept

    def view(self) -> View:
        """Raises NoAnswer if this server's own admin node does not answer."""
        own = self.describe(self.own)
        peers = []
        absent = []
        for master in self.peers:
            try:
                peer = self.describe(master)
            except NoAnswer as error:
                absent.append(Absent(master[0], str(error)))
                continue
            if peer.state.cluster == own.state.cluster:
                peers.append(peer)
            else:
                absent.append(Absent(master[0], 'its NEO_CLUSTER is ' + peer.state.cluster))
        return View(own, tuple(peers), tuple(absent), _running(self.describe_cluster()))


def _running(description: DescribeCluster.Answer) -> Running | None:
    if not knows_last_tid(description) or description.table is None:
        return None
    assert description.cluster_id is not None
    with_copies = PartitionTable.unpack(description.table).storages()
    primaries = [node.address.host for node in description.nodes
                 if node.id == description.primary and node.address]
    return Running(
        description.cluster_id,
        has_data=bool(description.last_tid) and not is_restoring(description),
        admits=description.refusal is None,
        primary=''.join(primaries),
        copies=description.table.replicas + 1,
        is_sole=len(description.table.masters) == 1,
        has_pending=any(node.kind == NodeKind.STORAGE and node.state == NodeState.PENDING
                        for node in description.nodes),
        hosts=frozenset(node.address.host for node in description.nodes
                        if node.id in with_copies and node.state == NodeState.RUNNING
                        and node.address))
