"""An operator stops the cluster (docs/design/masters.md).

    ending     nothing new begins; what was voted is finished or aborted, in bounded time
    storages   all are told to leave; clients are closed
    gone       who has asked is told that the cluster has stopped; the master leaves, and then the
               admins, so that who sees his admin leave can start the cluster again
"""
from collections.abc import Callable
from enum import IntEnum
from typing import Any

from ..cluster.nodes.node import Node, Peer, Refused
from ..protocol.limits import SHUTDOWN_GRACE, STOP_GRACE
from ..protocol.packets import ClusterStateChanged, Drain, SetClusterState
from ..protocol.types import ClusterState, ErrorCode, as_reason
from .members import Members
from .round import Round
from .status import Status
from .tables import Tables

STOPPING = ClusterState.STOPPING
STOP = 'stop'                   # timer


class Stage(IntEnum):
    NONE, ENDING, STORAGES, GONE = range(4)


class Stopping:
    """`is_busy()`: are commits in progress?  `end_term()` is called when no more can be done."""

    def __init__(self, node: Node, status: Status, members: Members, tables: Tables,
                 is_busy: Callable[[], bool], end_term: Callable[[], None]) -> None:
        self._node, self._status, self._members = node, status, members
        self._tables, self._is_busy, self._end_term = tables, is_busy, end_term
        self.stage = Stage.NONE
        self.requests: list[tuple[Any, Any]] = []       # Peers of operators, with request ids
        self._drained = False           # nothing is voted anywhere that is not in finish

    def order(self, peer: Peer, request_id: int) -> None:
        """Raises Refused, or answers when the cluster has stopped."""
        if self.stage == Stage.GONE:
            raise Refused(ErrorCode.REFUSED, 'the cluster has already stopped')
        self.requests.append((peer, request_id))
        if self.stage == Stage.NONE:
            self._begin()

    def _begin(self) -> None:
        node = self._node
        self.stage = Stage.ENDING
        self._status.change(STOPPING, 'waiting for commits in progress, %g s at most' % STOP_GRACE)
        node.set_timer(STOP, node.now + STOP_GRACE)
        if self._members.clients:
            Round(node, self._tables, dict.fromkeys(self._tables.present(), Drain()),
                  self._all_drained)
        else:
            self._drained = True
        self.progress()

    def _all_drained(self, answers: Any) -> None:
        self._drained = True
        self.progress()

    def progress(self) -> None:
        """Called whenever something has ended, or somebody has left."""
        if self.stage == Stage.ENDING:
            if not self._is_busy() and (self._drained or not self._members.clients):
                self.leave()
        elif self.stage == Stage.STORAGES:
            if not self._members.storages:
                self._storages_gone()

    def leave(self) -> None:
        """All that could end has ended, or can't any more."""
        if self.stage == Stage.ENDING:
            node = self._node
            self.stage = Stage.STORAGES
            self._end_term()
            self._status.change(
                STOPPING, 'waiting for storages to stop, %g s at most' % SHUTDOWN_GRACE)
            self._tell(self._members.storages)
            node.set_timer(STOP, node.now + SHUTDOWN_GRACE)
            self.progress()

    def _tell(self, *nodes: dict[str, Peer]) -> None:
        """They end as well."""
        for peers in nodes:
            for peer in peers.values():
                self._node.send(peer, ClusterStateChanged(STOPPING, ''))

    def _storages_gone(self) -> None:
        members = self._members
        self.stage = Stage.GONE
        left = ', '.join(map(members.describe, members.storages))
        message = as_reason('the cluster has stopped' + (
            '; no answer from %s' % left if left else ''))
        for peer, request_id in self.requests:
            self._node.answer(peer, request_id, SetClusterState.Answer(message))
        self._tell(members.admins, {
            fellow.peer.id: fellow.peer for fellow in members.fellows.reached()})
        self._node.exit(0, 'the cluster has stopped')

    def follow(self) -> None:
        """Another master has stopped the cluster: who is connected to this one only leaves too."""
        self._tell(self._members.storages, self._members.admins)
        self._node.exit(0, 'the cluster has stopped')

    def timer(self) -> None:
        """Patience is over."""
        if self.stage == Stage.ENDING:
            self.leave()
        elif self.stage == Stage.STORAGES:
            self._storages_gone()
