"""Operators' requests to start the cluster that are not answered yet."""
import logging

from ...cluster.nodes.node import Node, Peer
from ...protocol.packets import ForceStart, PlanForcedStart, SetClusterState
from ...protocol.types import ErrorCode
from ..status import Status


class ForcedStart:

    def __init__(self, peer: Peer, request_id: int, is_question: bool,
                 may_be_fresh: bool) -> None:
        self.peer, self.request_id, self.is_question = peer, request_id, is_question
        self.may_be_fresh = may_be_fresh    # the operator has agreed to a new, empty cluster
        self.losses: str | None = None      # described, once the start is carried out


class StartRequests:

    def __init__(self, node: Node, status: Status) -> None:
        self._node, self._status = node, status
        self._requests: list[tuple[Peer, int]] = []     # with their ids: `neoctl start`
        self.forced: ForcedStart | None = None          # one at a time
        self.has_met_cluster = False    # a storage with data has connected since the last request

    def may_create(self) -> bool:
        """Return whether an operator has asked for a start that may create a new cluster."""
        return bool(self._requests) and not self.has_met_cluster

    def add(self, peer: Peer, request_id: int) -> None:
        self._requests.append((peer, request_id))
        self.has_met_cluster = False

    def refuse(self, reason: str) -> None:
        """Refuse all unforced requests."""
        requests, self._requests = self._requests, []
        for peer, request_id in requests:
            self._node.refuse(peer, request_id, ErrorCode.NOT_READY, reason)

    def refuse_forced(self, reason: str) -> None:
        order, self.forced = self.forced, None
        if order is not None and order.peer.connection in self._node.peers:
            self._node.refuse(order.peer, order.request_id, ErrorCode.NOT_READY, reason)

    def answer_dry_run(self, losses: str, is_fresh: bool = False,
                       last_kept: int | None = None) -> None:
        order, self.forced = self.forced, None
        if order is not None and order.peer.connection in self._node.peers:
            self._node.answer(order.peer, order.request_id,
                              PlanForcedStart.Answer(losses, is_fresh, last_kept))

    def wait_for(self, what: str, level: int = logging.INFO) -> None:
        """Report what the existing cluster is waiting for, and refuse all requests."""
        self._status.wait_for(what, level)
        self.refuse_forced(what)
        self.refuse(self.advice())

    def advice(self) -> str:
        """Return the refusal for a request to start a cluster that is waiting."""
        return ('the cluster will start automatically once it has what it needs: %s. To start now,'
                ' and lose what is missing: neoctl start --force' % self._status.reason)

    def answer(self) -> None:
        if self.forced is not None and self.forced.is_question:
            self.refuse_forced('there is nothing to force: the cluster is RUNNING')
        order, self.forced = self.forced, None
        if order is not None and order.peer.connection in self._node.peers:
            self._node.answer(order.peer, order.request_id, ForceStart.Answer(
                'the cluster is running' + ('' if order.losses is None else '. ' + order.losses)))
        requests, self._requests = self._requests, []
        for peer, request_id in requests:
            self._node.answer(peer, request_id, SetClusterState.Answer('the cluster is running'))
