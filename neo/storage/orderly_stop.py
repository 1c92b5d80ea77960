"""A storage that is asked to exit lets a bypassed one catch up first, because the cluster would
otherwise be left without a readable copy (docs/design/slow-machines.md, "Planned stops")."""
import logging

from ..cluster.nodes.context import Context
from ..cluster.nodes.node import Node, Peer, handles
from ..protocol.packets import AskBeforeStop, Error, PrepareStop, StorageStops
from ..protocol.types import NodeKind
from .base import StorageBase

TIMER = 'orderly stop'
POLL = 0.25                     # seconds between two questions
LONGEST = 40.0                  # seconds: service managers kill the process after 60
NO_PRIMARY = 4.0                # seconds without an answer: enough for a handover


class OrderlyStop(Context):
    """The context of PrepareStop."""

    def __init__(self, node: StorageBase) -> None:
        self._node = node
        self.must_ask = False           # as the last primary has said
        self._began: float | None = None
        self._answered = 0.0            # when the primary last did, or was lost
        self._asked: Peer | None = None
        self._obstacle = ''

    def begin(self) -> bool:
        """Return whether the process will exit by itself.  A second request ends it at once."""
        if self._began is not None or not self.must_ask:
            self._announce()
            return False
        self._began = self._node.now
        if self._node.master is not None:
            self._answered = self._node.now
        self._poll(self._node)
        return True

    def primary_lost(self) -> None:
        if self._began is None:
            self._answered = self._node.now

    def _is_waiting_useless(self) -> bool:
        node = self._node
        if node.now - self._answered >= NO_PRIMARY:
            return True
        # No bypass begins without a primary, and the table shows whether one has begun.
        return node.master is None and not (node.table and node.table.needed_out_of_date())

    def _poll(self, _: Node) -> None:
        node = self._node
        assert self._began is not None
        if node.now - self._began >= LONGEST or self._is_waiting_useless():
            if self._obstacle:
                node.log('stopping although %s. The cluster waits until this storage returns',
                         self._obstacle, level=logging.WARNING)
            self._exit()
            return
        primary = node.master
        if primary is not None and primary is not self._asked:
            if not primary.knows(PrepareStop):
                self._exit()
                return
            self._asked = primary
            node.ask(primary, PrepareStop((node.id,)), self)
        node.set_timer(TIMER, node.now + POLL, self._poll)

    def answered(self, node: Node, peer: Peer, answer: PrepareStop.Answer) -> None:
        self._asked = None
        self._answered = node.now
        if not answer.obstacle:
            self._exit()
            return
        if not self._obstacle:
            node.log('asked to stop: waiting %g s at most, because %s', LONGEST, answer.obstacle)
        self._obstacle = answer.obstacle

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        self._asked = None              # the cluster is recovering

    def lost(self, node: Node, peer: Peer) -> None:
        pass                            # the next primary is asked

    def _announce(self) -> None:
        if self._node.master is not None:
            self._node.send(self._node.master, StorageStops())

    def _exit(self) -> None:
        self._announce()
        self._node.stop()
        self._node.exit(0, 'stopped')


class Stoppable(StorageBase):
    """The parts of a storage that handle AskBeforeStop."""

    orderly_stop: OrderlyStop


@handles(AskBeforeStop, sender=NodeKind.MASTER)
def ask_before_stop(node: Stoppable, peer: Peer, packet: AskBeforeStop, request_id: int) -> None:
    if peer is node.master:
        node.orderly_stop.must_ask = packet.is_needed
