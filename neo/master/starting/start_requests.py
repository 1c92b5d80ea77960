"""Operators who have ordered that the cluster starts, and wait for that."""
import logging

from ...cluster.node import Node, Peer
from ...protocol.packets import ForceStart, PlanForcedStart, SetClusterState
from ...protocol.types import ErrorCode
from ..status import Status


class ForcedStart:
    """The order of `neoctl start --force`, or only the question what would be lost."""

    def __init__(self, peer: Peer, request_id: int, is_question: bool) -> None:
        self.peer, self.request_id, self.is_question = peer, request_id, is_question
        self.losses: str | None = None      # in words, once it is carried out


class StartOrders:

    def __init__(self, node: Node, status: Status) -> None:
        self._node, self._status = node, status
        self._requests: list[tuple[Peer, int]] = []     # with their ids: `neoctl start`
        self.forced: ForcedStart | None = None          # one at a time

    def __bool__(self) -> bool:
        """Has anybody ordered a start that is not forced?"""
        return bool(self._requests)

    def add(self, peer: Peer, request_id: int) -> None:
        self._requests.append((peer, request_id))

    def refuse(self, reason: str) -> None:
        """It can't be done now."""
        requests, self._requests = self._requests, []
        for peer, request_id in requests:
            self._node.refuse(peer, request_id, ErrorCode.NOT_READY, reason)

    def refuse_forced(self, reason: str) -> None:
        order, self.forced = self.forced, None
        if order is not None and order.peer.connection in self._node.peers:
            self._node.refuse(order.peer, order.request_id, ErrorCode.NOT_READY, reason)

    def tell(self, losses: str) -> None:
        """To who has only asked."""
        order, self.forced = self.forced, None
        if order is not None and order.peer.connection in self._node.peers:
            self._node.answer(order.peer, order.request_id, PlanForcedStart.Answer(losses))

    def wait_for(self, what: str, level: int = logging.INFO) -> None:
        """There is a cluster, and it can't go on."""
        self._status.wait_for(what, level)
        self.refuse_forced(what)
        self.refuse(self.advice())

    def advice(self) -> str:
        """To who wants a cluster to start that waits."""
        return ('the cluster will start automatically once it has what it needs: %s. To start now,'
                ' and lose what is missing: neoctl start --force' % self._status.reason)

    def answer(self) -> None:
        """The cluster runs."""
        if self.forced is not None and self.forced.is_question:
            self.refuse_forced('there is nothing to force: the cluster is RUNNING')
        order, self.forced = self.forced, None
        if order is not None and order.peer.connection in self._node.peers:
            self._node.answer(order.peer, order.request_id, ForceStart.Answer(
                'the cluster is running' + ('' if order.losses is None else '. ' + order.losses)))
        requests, self._requests = self._requests, []
        for peer, request_id in requests:
            self._node.answer(peer, request_id, SetClusterState.Answer('the cluster is running'))
