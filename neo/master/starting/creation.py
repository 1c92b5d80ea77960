"""The creation of a new cluster (docs/design/masters.md)."""
import logging
from collections.abc import Callable
from typing import Any

from ...cluster.balancing import balance
from ...cluster.balancing.topology import default_replicas
from ...cluster.nodes.node import Node
from ...cluster.placement import Placement
from ...cluster.table.cluster_version import PREVIOUS, highest_for
from ...cluster.table.partition_table import PartitionTable
from ...protocol import limits
from ...protocol.types import Policies
from ...protocol.wording import setting
from ..cluster import Cluster
from ..members import Members
from ..new_timelines import time_for_tids
from ..notes import Notes
from ..status import Status
from .obstacles import read_only_cause, unsound
from .start_requests import StartRequests

AUTOSTART = 'autostart'         # timer


class Creation:
    """Creates a cluster with `placement` and `replicas`: automatically once `autostart` storages
    are connected, or on an operator's command if that is None.  `needs_run` means that the
    operator has asked for `--placement runs` explicitly.  If `replicas` is None, it depends on the
    number of machines."""

    def __init__(self, node: Node, status: Status, cluster: Cluster, members: Members,
                 orders: StartRequests, placement: Placement, needs_run: bool,
                 replicas: int | None, autostart: int | None, policies: Policies, version: int,
                 notes: Notes) -> None:
        self._node, self._status, self._cluster = node, status, cluster
        self._members, self._orders = members, orders
        self._placement, self._needs_run, self._version = placement, needs_run, version
        self._replicas, self._autostart, self._policies = replicas, autostart, policies
        self._notes = notes
        self._is_delayed = False

    @property
    def replicas(self) -> int:
        """Return the number of replicas of a cluster that is created now."""
        if self._replicas is not None:
            return self._replicas
        return default_replicas(peer.data.topology for peer in self._members.storages.values())

    @property
    def storages_needed(self) -> int:
        """Return how many storages a new cluster has at least, by this master's configuration."""
        return max(self.replicas + 1, self._autostart or 0)

    def delay(self, then: Callable[[], None]) -> None:
        """Hold `autostart` back until the nodes of an existing cluster have had time to connect:
        this machine may have lost its disk.  Call `then()` if none has."""
        def end(node: Node) -> None:
            self._is_delayed = False
            if self._cluster.id is None:
                then()
        self._is_delayed = True
        self._node.set_timer(AUTOSTART, self._node.now + limits.AUTOSTART_DELAY, end)

    # -- rules ----------------------------------------------------------------------------------
    def first_table(self, term: int) -> PartitionTable | None:
        """Return the first table when no node has any, or None after reporting what is awaited."""
        members, status = self._members, self._status
        silent = [peer for peer in members.reached().values() if peer.data.grant is None]
        lacks = self.lacks() or unsound(members, members.granted(), self._placement.partitions)
        cause = read_only_cause(members, [*members.storages, *members.last_heard])
        if silent and (not lacks or any(
                peer.data.cluster_id is not None for peer in members.storages.values())):
            # Their answers, usually immediate, trigger the next step.
            status.wait_for('waiting for an answer from ' + ', '.join(
                members.describe(peer.id) for peer in silent) + cause, logging.DEBUG)
        elif lacks:
            status.wait_for(lacks + cause)
            self._orders.refuse(lacks)
        elif self._orders.may_create() or self._starts_alone():
            return self.create(term)
        else:
            self._wait()
        return None

    def compare(self, table: PartitionTable) -> None:
        """Warn once if the operator has asked for a placement that the cluster does not have."""
        if self._needs_run and table.placement.run == 1:
            self._needs_run = False
            self._node.log('%s applies only to a new cluster, and this one keeps modulo: see'
                           ' docs/migration.md', setting('placement', 'runs'),
                           level=logging.WARNING)

    def _starts_alone(self) -> bool:
        """Return whether to autostart; never while an absent master may create another cluster."""
        # A cluster whose nodes have connected here is never replaced automatically.
        return bool(self._autostart and self._cluster.id is None and (
            len(self._members.storages) >= self._autostart)
            and not self._members.fellows.missing() and not self._is_delayed)

    def _wait(self) -> None:
        count, missing = len(self._members.storages), self._members.fellows.missing()
        alone = self._autostart if self._cluster.id is None else None
        what = []
        if not alone:
            what = ['`neoctl start`']
        elif count < alone:
            what = ['%d more' % (alone - count)]
        if alone and missing:
            what.append(missing)
        if not what:
            what = ['any nodes of an existing cluster, %g s at most' % limits.AUTOSTART_DELAY]
        self._status.wait_for('a new cluster, with %d storage%s: waiting for %s' % (
            count, 's' * (count != 1), ', and for '.join(what)), awaits_start=not alone)
        self._orders.refuse('no new cluster was created, because a storage of an existing cluster'
                            ' has connected meanwhile')

    def is_possible(self, answers: dict[str, Any]) -> bool:
        """Return whether this master may campaign to create a cluster, given the pre-vote `answers`
        by node id."""
        lacks = self.lacks()
        if lacks or any(id not in answers for id in self._members.reached()):
            self._status.wait_for(lacks or 'waiting for answers')
            return False
        if any(answer.led for answer in answers.values()):
            return False                # their leader takes precedence
        if self._orders.may_create() or self._starts_alone():
            return True
        self._wait()
        return False

    def lacks(self) -> str:
        """Return why no cluster can be created, even on command, or ''."""
        members, replicas = self._members, self.replicas
        count = len(members.storages)
        if members.fellows.agreed.listed:
            return 'waiting for the partition table: this master is listed by an existing cluster'
        if not count:
            return 'no storage is connected'
        knowing = [peer for peer in members.reached().values() if peer.data.cluster_id is not None]
        if knowing:
            return 'waiting for the partition table of %s, which belongs to a cluster' % ', '.join(
                members.describe(peer.id) for peer in knowing)
        if count <= replicas:
            return 'a new cluster with %d replica%s needs at least %d storages; %d %s connected' % (
                replicas, 's' * (replicas != 1), replicas + 1, count,
                'is' if count == 1 else 'are')
        return ''

    def create(self, term: int) -> PartitionTable:
        members = self._members
        self._cluster.create(time_for_tids(self._node, members.storages.values()))
        members.forget()
        for peer in members.storages.values():
            members.enlist(peer)
            # Only one storage may know of an earlier backup, and it can fail at any moment.
            self._notes.send_to(peer)
        storages = list(members.known)
        members.set_added(storages, True)
        members.name_masters()
        masters = members.enlist_masters()
        self._node.log('created a new cluster with %s', ', '.join(members.known))
        homes = {id: members.storages[id].data.topology for id in storages}
        partitions, run = self._placement
        sizes = {id: members.storages[id].data.space.size for id in storages}
        table = balance.first(term, partitions, self.replicas, homes, masters, sizes)
        return table.amended(run=run, policies=self._policies, version=self._first_version())

    def _first_version(self) -> int:
        """Return the wanted cluster version, unless that would lock out a connected node."""
        oldest = min(self._members.protocols(), key=lambda entry: entry.version)
        if oldest.version >= self._version:
            return self._version
        self._node.log('the cluster is not finalized, because %s runs NEO %s',
                       self._members.describe(oldest.id), PREVIOUS, level=logging.WARNING)
        return highest_for(oldest)
