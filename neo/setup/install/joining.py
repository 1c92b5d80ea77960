"""The last step of `neoctl install`: the machine's nodes enter the cluster."""
import time
from collections.abc import Callable
from typing import Any

from ...cluster.addresses import readable
from ...cluster.monitoring import health, summary
from ...cluster.table.partition_table import PartitionTable
from ...cluster.table.policies import REBUILD_AFTER
from ...commands import masters
from ...commands.base.periods import value_words
from ...configuration.conf_syntax import UsageError
from ...protocol.packets import AddStorages, ChangeMasters, DescribeCluster, SetReplicas, Tweak
from ...protocol.types import Address, ClusterState, NodeInfo, NodeKind, NodeState
from ...runtime.ask import NoAnswer, NotReady, ask
from ..bundles.bundle import Bundle
from ..bundles.layout import ADMIN, MASTER, PAGE, STORAGE
from ..changes import Changes
from .peers import Peers

Description = DescribeCluster.Answer


def replacement_commands(new: str, lost: list[str]) -> str:
    return '; '.join([*['neoctl drop %s' % id for id in lost], 'neoctl add %s' % new,
                      'neoctl tweak'])


class Joining:
    """Adds this machine's own nodes, and only while the record lists them as `joining`: from their
    installation until the first success.  So a node that was dropped stays out."""

    def __init__(self, bundle: Bundle, changes: Changes, peers: Peers, admin: tuple[str, int],
                 name: str, timeout: float) -> None:
        assert bundle.host is not None
        self._layout, self._host, self._changes = bundle.layout, bundle.host, changes
        self._peers, self._admin, self._name = peers, admin, name
        self._timeout, self._joining = timeout, changes.record['joining']

    def finish(self) -> bool:
        """Return False if the cluster is yet to be created."""
        layout = self._layout
        absent = self._peers.absent([host for host in layout.hosts if host != self._host])
        if absent and not self._may_exist(absent):
            print('The cluster %s starts by itself, and is waiting for %s: install its bundle'
                  ' there. If you have, check that the ports %d and %d are open' % (
                      layout.name, ', '.join(absent), layout.port_of(MASTER),
                      layout.port_of(STORAGE)))
            if self._host in layout.founders:
                self._end_joining()
            else:
                print('If the cluster is already running, repeat this command once it is reachable')
            return False
        found = self._await(self._lacks_storage)
        if STORAGE in self._joining:
            self._join_storage(found)
        if MASTER in self._joining:
            self._join_master(found)
            self._await(self._lacks_vote)
        self._end_joining()
        return True

    def _may_exist(self, absent: list[str]) -> bool:
        """Return whether the cluster has been created, as far as the admin nodes know."""
        others = [self._layout.address(host, ADMIN) for host in self._layout.hosts
                  if host != self._host and host not in absent]
        for address in self._admin, *others[:2]:
            try:
                if ask(address, DescribeCluster(), 5, self._peers.certificates).cluster_id:
                    return True
            except NoAnswer:
                continue
        return False

    def _end_joining(self) -> None:
        self._changes.record['joining'] = []
        self._changes.save()

    def _ask(self, request: Any) -> Any:
        until = time.monotonic() + self._timeout
        while True:
            try:
                return ask(self._admin, request, self._timeout, self._peers.certificates)
            except NotReady:
                if time.monotonic() > until:
                    raise
                time.sleep(.2)

    def _await(self, obstacle: Callable[[Description], str | None]) -> Description:
        """Return a description of the running cluster in which there is no obstacle."""
        begun, shown = time.monotonic(), None
        while True:
            found: Description = self._ask(DescribeCluster())
            runs = found.state == ClusterState.RUNNING and found.table and found.primary
            why = obstacle(found) if runs else 'the cluster is %s: %s' % (
                summary.state_of(found), found.reason)
            waited = time.monotonic() - begun
            if why is None:
                return found
            if waited > self._timeout:
                raise UsageError('the nodes of this machine run, but %s. Correct that, and repeat'
                                 ' this command' % why)
            if waited > 3 and why != shown:
                shown = why
                print(why, flush=True)
            time.sleep(.2)

    def _join_master(self, found: Description) -> None:
        address = Address(*self._layout.address(self._host, MASTER))
        if not any(node.kind == NodeKind.MASTER and node.address == address
                   for node in found.nodes):
            answer = masters.change(self._ask, ChangeMasters(address, None, False), None)
            print('added the master: %s. Machines and applications know it at their start'
                  ' once they have their new bundles' % answer.message)

    def _lacks_vote(self, found: Description) -> str | None:
        address = Address(*self._layout.address(self._host, MASTER))
        assert found.table is not None
        votes = any(node.kind == NodeKind.MASTER and node.address == address
                    and node.state == NodeState.RUNNING and node.id in found.table.masters
                    for node in found.nodes)
        return None if votes else 'the master of %s has not got its vote yet' % self._host

    # -- the storage ----------------------------------------------------------------------------
    def _namesakes(self, found: Description) -> list[NodeInfo]:
        return [node for node in found.nodes
                if node.kind == NodeKind.STORAGE and node.name == self._name]

    def _own(self, found: Description) -> NodeInfo | None:
        return next((node for node in self._namesakes(found)
                     if node.state in (NodeState.RUNNING, NodeState.PENDING)
                     and node.address and node.address[0] == self._host), None)

    def _lacks_storage(self, found: Description) -> str | None:
        if self._own(found) or STORAGE not in self._joining and any(
                node.state != NodeState.DOWN for node in self._namesakes(found)):
            return None
        return 'the storage %s has not reached the primary master' % self._name

    def _join_storage(self, found: Description) -> None:
        own = self._own(found)
        assert own is not None and found.table is not None
        table = PartitionTable.unpack(found.table)
        if table.rows_of(own.id) or own.id in table.leaving:
            return
        lost = [node.id for node in self._namesakes(found) if node.state == NodeState.DOWN]
        if lost:
            self._explain_replacement(found, own.id, lost)
            return
        if own.state == NodeState.PENDING:
            self._ask(AddStorages((own.id,)))
        if table.replicas == 0 and len(self._layout.founders) == 1 and self._layout.hosts[1:2] == [
                self._host]:
            self._ask(SetReplicas(1))
            print('the cluster now keeps two copies of all data')
        print('added the storage %s: %s' % (own.id, self._ask(Tweak((), False)).message))

    def _explain_replacement(self, found: Description, new: str, lost: list[str]) -> None:
        """Leave a lost storage to the cluster, which keeps it until the new copies are verified."""
        policy = summary.policies(found)[REBUILD_AFTER]
        commands = replacement_commands(new, lost)
        if policy['seconds'] is not None and len(lost) == 1:
            print('The new storage %s takes the place of %s once that has been away for %s. To do'
                  ' it now: %s' % (new, lost[0], value_words(policy), commands))
        else:
            print('The new storage %s is waiting. If the old database is lost for good, run: %s'
                  % (new, commands))

    def report(self) -> None:
        found = self._ask(DescribeCluster())
        status, reason = health.check(found)
        print('The cluster %s is %s (%s: %s)' % (
            self._layout.name, summary.state_of(found), health.NAMES[status], reason))
        print('To see its state: neoctl print summary, or http://%s/ on this machine'
              % readable(self._layout.address('127.0.0.1', PAGE)))
