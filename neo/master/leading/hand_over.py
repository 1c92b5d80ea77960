"""The primary hands the cluster over to another master: it is asked to exit while another one can
lead, or an operator wants another one to lead (docs/design/masters.md).

    clients     are asked to send no more *finish*; what they have sent before is committed
    successor   is asked to take over: it asks for a term at once, and no other campaigns
    gone        once the successor's table is committed, with this master's vote, this master exits
                if it was asked to, and otherwise follows the new primary
"""
from collections.abc import Callable
from typing import Any

from ...cluster.ids import node_order
from ...cluster.nodes.context import Context, Gathering
from ...cluster.nodes.node import Node, Peer, Refused, refused
from ...cluster.nodes.quorum import agree, majority
from ...protocol.limits import STOP_GRACE
from ...protocol.packets import Error, HoldFinish, SetPrimary, TakeOver
from ...protocol.types import ClusterState, ErrorCode
from ..announcements import ordered
from ..members import Members
from ..tables import Tables
from .redirection import Redirection

RUNNING = ClusterState.RUNNING
HAND_OVER = 'hand over'         # timer
HOLD = STOP_GRACE / 5           # seconds for clients that do not answer
LOOK = .02                      # seconds between checks for commits in progress


class HandOver(Context):
    """The context of TakeOver.  `is_busy()` returns whether commits are in progress;
    `on_failure(reason)` makes this master continue as primary."""

    def __init__(self, node: Node, members: Members, tables: Tables, redirection: Redirection,
                 is_busy: Callable[[], bool], on_failure: Callable[[str], None]) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._redirection, self._is_busy, self._on_failure = redirection, is_busy, on_failure
        self.begun = False
        self._ends = False              # this process exits afterwards
        self._order: tuple[Peer, int] | None = None     # the operator, and the request id
        self._until = 0.0               # the deadline
        self._held = False              # no client sends another *finish*, or they were given time
        self._candidates: list[Peer] = []       # the masters that may be asked
        self._asked: Peer | None = None         # the successor
        self._due: Peer | None = None           # the same, until it answers

    # -- why ------------------------------------------------------------------------------------
    def end(self) -> bool:
        """Hand over because this process was asked to exit.  Return True if there is a successor
        and this is the first such request: the process then exits by itself shortly."""
        if self._ends or self._node.phase != RUNNING:
            return False
        candidates = self._who_may_lead(set())
        if not (self.begun or candidates):
            return False
        self._ends = True
        self._node.log('asked to stop: handing over to another master within %g s', STOP_GRACE)
        if not self.begun:
            self._begin(candidates)
        return True

    def order(self, peer: Peer, request_id: int, id: str | None) -> None:
        """Hand over to master `id` (None: any other) for an operator.  Raises Refused."""
        if self.begun:
            raise Refused(ErrorCode.NOT_READY, 'a handover to another master is already in'
                          ' progress')
        wanted = sorted(self._members.masters(), key=node_order) if id is None else [id]
        reasons = {other: self._why_not(other, chosen=id is not None) for other in wanted}
        candidates = [candidate for candidate in self._who_may_lead({self._node.id})
                      if reasons.get(candidate.id) == '']
        if not candidates:
            raise refused('%s', '; '.join(filter(None, reasons.values())) or (
                'too few of the voters are connected to elect another primary' if reasons else
                'there is no other master'))
        ordered(self._node, peer, '%s will take over as primary',
                self._members.describe(candidates[0].id))
        self._order = peer, request_id
        self._begin(candidates)

    def give_to(self, successor: Peer) -> None:
        """Hand over to a master that can lead, without answering an operator."""
        self._begin([successor])

    def successors(self) -> list[Peer]:
        """Return the masters that an operator could choose now, unless they are in maintenance."""
        available = self._members.masters().keys() - {
            entry.node for entry in self._tables.in_force.maintenance}
        return [peer for peer in self._who_may_lead({self._node.id})
                if peer.id in available and not self._why_not(peer.id, chosen=True)]

    def _why_not(self, id: str, chosen: bool) -> str:
        """Return why master `id` cannot lead, or ''.  One without a vote can lead while its process
        runs, but an operator may not choose it."""
        fellow = self._members.masters()[id]
        name, peer = self._members.describe(id), fellow.peer
        if peer is None:
            return '%s is down: %s' % (name, fellow.trouble or 'it has not been reached yet')
        if peer.silent:
            return '%s does not answer' % name
        if id in self._members.refused:
            return '%s: %s' % (name, self._members.refused[id])
        if chosen and self._tables.in_force.masters and not fellow.durable:
            return '%s has no vote: start it with --state' % name
        return ''

    def _who_may_lead(self, staying: set[str]) -> list[Peer]:
        """Return the possible successors; none if they and `staying` are not a majority."""
        there = {peer.id for peer in self._members.obedient() if not peer.silent}
        if not agree(there | staying, majority(self._tables.in_force.voters())):
            return []
        masters = [fellow.peer for fellow in self._members.fellows.reached()]
        there -= self._members.refused.keys()
        return sorted([peer for peer in masters if peer.id in there],
                      key=lambda peer: not peer.data.durable)

    # -- how ------------------------------------------------------------------------------------
    def _begin(self, candidates: list[Peer]) -> None:
        node = self._node
        self.begun, self._held, self._candidates = True, False, candidates
        self._until = node.now + STOP_GRACE
        node.set_timer(HAND_OVER, node.now + LOOK)
        Gathering(node, {peer: HoldFinish() for peer in self._members.clients.values()},
                  self._all_hold)

    def _all_hold(self, node: Node, answers: Any) -> None:
        if self.begun:
            self._held = True
            self.timer()

    @property
    def has_successor(self) -> bool:
        """Return whether a successor was asked.  Storages that accept it leave this master."""
        return self._asked is not None

    def timer(self) -> None:
        """Ask the successor once no commit is in progress, or the wait has lasted long enough."""
        node, left = self._node, self._until - self._node.now
        if not self.begun:
            return
        if self._asked is not None or node.phase != RUNNING:
            # Another one takes over, or the cluster stops, which ends by itself.
            if left <= 0 and node.phase != ClusterState.STOPPING:
                self._fail('no other master has taken over in time')
                return
        elif left <= STOP_GRACE / 2 or not self._is_busy() and (
                self._held or left <= STOP_GRACE - HOLD):
            self._ask_next()
        node.set_timer(HAND_OVER, node.now + LOOK)

    def _ask_next(self) -> None:
        node = self._node
        there = [peer for peer in self._candidates if peer.connection in node.peers]
        if node.phase != RUNNING:
            return                      # another master leads, or a recovery is under way
        if not there:
            self._fail('no other master takes over')
            return
        self._asked = self._due = there[0]
        self._candidates = there[1:]
        node.ask(self._asked, TakeOver(), self)

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        self._due = None
        self._answer(SetPrimary.Answer('%s takes over as primary' % peer.id))
        for other in [*self._members.clients.values(), *self._members.admins.values()]:
            self._redirection.send_masters(other, peer.data.address)

    def elected(self, peer: Peer) -> None:
        """Answer the operator before the admin nodes leave.  The answer to TakeOver uses another
        connection, and may come later."""
        if self._due is not None and self._due.id == peer.id:
            self._answer(SetPrimary.Answer('%s takes over as primary' % peer.id))

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        node.log('%s does not take over: %s', self._members.describe(peer.id), error.message)
        self._try_next()

    def lost(self, node: Node, peer: Peer) -> None:
        self._try_next()

    def _try_next(self) -> None:
        self._due = None
        if self.begun:
            self._ask_next()
        else:
            self._refuse()

    # -- the end --------------------------------------------------------------------------------
    def _answer(self, packet: Any) -> None:
        order, self._order = self._order, None
        if order is not None and order[0].connection in self._node.peers:
            self._node.answer(*order, packet)

    def _refuse(self) -> None:
        self._answer(Error(ErrorCode.NOT_READY, 'no other master has taken over: the cluster is'
                           ' recovering. Check `neoctl print primary`, then repeat the command'))

    def _fail(self, why: str) -> None:
        if self._ends:
            self._node.exit(0, 'stopped: ' + why)
        else:
            self._on_failure(why)

    def lost_one(self) -> None:
        """Give up if the last peer master has disconnected."""
        if self.begun and not self._members.fellows.reached():
            self._fail('no other master is left')

    def end_term(self) -> None:
        """Reset the handover: this master no longer leads, or leads in a new term."""
        if not self._ends:
            self.begun, self._asked = False, None
            if self._due is None:
                self._refuse()

    def is_followed(self) -> None:
        """Exit if that was requested, now that another primary's table is committed."""
        if self._ends:
            self._node.exit(0, 'stopped: %s' % self._redirection.text())
