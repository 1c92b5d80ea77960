"""Which of several masters campaigns for primary (docs/design/masters.md).

While a master sees no leader, it periodically runs a pre-vote (Canvass), which changes nothing.  It
campaigns for a term only if a majority of the voters sees no other primary or candidate.  A sole
master needs no pre-vote.
"""
import logging
from collections.abc import Callable
from typing import Any

from ...cluster.nodes.context import Context
from ...cluster.nodes.node import Node, Peer
from ...protocol import limits
from ...protocol.packets import Canvass, Error
from ...protocol.types import ClusterState
from ..members import Members
from ..starting.creation import Creation
from ..starting.obstacles import absent_text
from ..starting.start_requests import StartRequests
from ..tables import Tables
from .candidate import Candidate
from .redirection import Redirection

CANVASS = 'canvass'             # timer


class Election(Context):
    """Runs pre-votes, as their context, and calls `stand()` when this master could win."""

    def __init__(self, node: Node, members: Members, tables: Tables, candidate: Candidate,
                 orders: StartRequests, creation: Creation, redirection: Redirection,
                 stand: Callable[[], None]) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._candidate, self._orders, self._creation = candidate, orders, creation
        self._redirection, self._stand = redirection, stand
        self._delay = limits.CANVASS_DELAY
        self._heard: set[Peer] = set()  # that have answered since they were asked last
        self._gives_precedence = True   # to the masters listed before this one
        self._last_led = 0.0            # when a master last led, or tried to
        self.elsewhere = False          # others follow a leader that this master does not see
        self.is_over = False            # for this master: its process ends

    def begin(self) -> None:
        """Start pre-votes: this master sees no primary."""
        self._gives_precedence = True
        self._last_led = self._node.now
        self._heard.clear()             # earlier answers do not count
        self._begin()

    def _begin(self) -> None:
        self._delay, self.elsewhere = limits.CANVASS_DELAY, False
        self._later()

    def _later(self) -> None:
        node = self._node
        node.set_timer(CANVASS, node.now + node.rnd.uniform(.5, 1) * self._delay)
        self._delay = min(2 * self._delay, limits.CANVASS_DELAY_MAX)

    def timer(self) -> None:
        node, members = self._node, self._members
        self._heard.clear()             # also while there is a primary, or a candidate
        if self._gives_precedence and self._is_open():
            # Once: those that have lost a primary at the same time do not all stand at once.
            self._gives_precedence = False
            before = members.fellows.before()
            if before:
                node.set_timer(CANVASS, node.now + before * limits.CANVASS_DELAY)
                return
        if not self._is_open():
            self._last_led = node.now
        elif not self._yields():
            for peer in members.reached().values():
                node.ask(peer, Canvass(), self)
            self.consider()
        if node.phase == ClusterState.RECOVERING and not self._candidate.leads:
            self._later()

    def _yields(self) -> bool:
        """Return whether this master still waits for one whose certificate is not refused."""
        if self._node.now > self._last_led + limits.CANDIDATE_TIME:
            return False
        refused = self._members.refused
        return self._node.id in refused and any(
            fellow.peer.id not in refused for fellow in self._members.fellows.reached())

    def _is_open(self) -> bool:
        return (self._node.phase == ClusterState.RECOVERING and not self.is_over
                and self._candidate.hears_nobody())

    def joined(self) -> None:
        """Restart the pre-votes after another master or a storage has connected."""
        if self._is_open():
            self._begin()               # not at once: all masters see it come

    def answered(self, node: Node, peer: Peer, answer: Canvass.Answer) -> None:
        data = peer.data
        data.canvassed, data.term = answer, max(data.term, answer.promised)
        data.cluster_id = answer.cluster_id
        self._heard.add(peer)
        self.consider()

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        node.drop(peer, 'it refuses the pre-vote request: %s' % error.message)

    def consider(self) -> None:
        """Campaign if the answers so far show that this master could win."""
        if not self._is_open():
            return
        tables, own = self._tables, self._node.id
        reached = self._members.reached()
        answers = {id: peer.data.canvassed for id, peer in reached.items()
                   if peer.data.canvassed is not None}
        tables.learn(answers.values())
        if self._members.part_with_misnamed():
            return                      # they come back under their own names
        self.elsewhere = any(answer.led for answer in answers.values())
        free = {id for id, answer in answers.items() if not answer.led} | {own}
        if why := self._members.fellows.why_not_lead(tables.newest):
            self._orders.wait_for(why)
            if self.elsewhere:
                self._redirection.send_on()
        elif tables.newest is None:
            if self._creation.is_possible(answers):
                self._stand()
        elif not tables.is_elected_by(free):
            self._wait(answers)
        elif self._candidate.may_stand() and tables.is_elected_by(
                {id for id in free if id == own or reached[id] in self._heard}):
            self._stand()               # only on fresh answers: older ones may predate a primary

    def _wait(self, answers: dict[str, Any]) -> None:
        led = [id for id, answer in answers.items() if answer.led]
        there = {*answers, self._node.id}
        what = []
        if not self._tables.is_elected_by(there):
            what.append(absent_text(self._members, self._tables, there))
        if led:
            what.append('%s follow%s a primary that is not connected to this master' % (
                ', '.join(map(self._members.describe, led)), 's' * (len(led) == 1)))
        self._orders.wait_for('; '.join(what) or 'waiting for more masters and storages',
                              logging.DEBUG)
        if led:
            self._redirection.send_on()


def settle_voters(node: Node, members: Members, tables: Tables) -> None:
    """Update the voting masters when no table is pending: a master with a state file votes, and one
    that has lost the file or is no longer listed does not."""
    if tables.pending or node.phase != ClusterState.RUNNING:
        return
    former, known = tables.newest, members.known
    here = {node.address} | {fellow.address for fellow in members.fellows.reached()
                             if fellow.grant is not None}
    away = [fellow.address for fellow in members.fellows if fellow.address not in here]
    table = former.with_masters(members.enlist_masters() + [
        id for id in former.masters if known[id].address in away])
    if table.masters != former.masters:
        node.log('voting masters: %s', ', '.join(table.masters) or 'none')
        tables.write(table)
