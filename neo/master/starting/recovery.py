"""From a term to a committed table (docs/architecture.md, "Cluster recovery").

    stand      every storage promises this master's new term, and reports its state
               (leading/candidate.py)
    consider   wait for more than half of the voters of the newest table, a little for the others,
               and for what is missing in its partitions; without any table, for what a new cluster
               needs (creation.py)
    write      the newest table, under the new term; verified once committed (verification.py)

If a participating storage is lost, recovery restarts in a new term.  Every step leaves what the
next recovery needs.
"""
from collections.abc import Collection
from typing import Any

from ...cluster.nodes.node import Node
from ...cluster.nodes.quorum import all_of
from ...cluster.table.cluster_version import TOO_OLD, is_too_old
from ...cluster.table.timelines import LEFT_OUT, is_left_out
from ...protocol import limits
from ...protocol.packets import ClusterStateChanged
from ...protocol.types import ClusterState
from ..acknowledged import Acknowledged
from ..leading.candidate import Candidate
from ..members import Members
from ..status import Status
from ..tables import Tables
from . import in_doubt
from .creation import Creation
from .forcing import Forcing
from .fresh_start import FreshStart
from .obstacles import absent_text, missing_text, waiting_for
from .start_requests import StartRequests
from .verification import Verification

GRACE = 'grace'                 # timer


class Recovery:

    def __init__(self, node: Node, status: Status, members: Members, tables: Tables,
                 candidate: Candidate, orders: StartRequests, creation: Creation, forcing: Forcing,
                 fresh_start: FreshStart, verification: Verification,
                 acknowledged: Acknowledged) -> None:
        self._node, self._status, self._members, self._tables = node, status, members, tables
        self._candidate, self._orders, self._acknowledged = candidate, orders, acknowledged
        self._creation, self._forcing, self._verification = creation, forcing, verification
        self._fresh_start = fresh_start

    def consider(self) -> None:
        """Continue the recovery if possible, otherwise report what it is waiting for."""
        node, members, tables = self._node, self._members, self._tables
        if not self._candidate.leads or tables.pending or node.phase != ClusterState.RECOVERING:
            return
        states, term = members.granted(), self._candidate.term
        tables.learn([peer.data.grant for peer in members.obedient()])
        if self._orders.forced is not None and self._fresh_start.is_meant():
            self._start_afresh(term, states)
            return
        if tables.newest is None:
            if self._have_all_promised():       # a storage with data would have sent its table
                self._orders.refuse_forced('the start cannot be forced: ' + self._creation.lacks())
            table = self._creation.first_table(term)
            if table is not None:
                tables.write(table, lambda: self._verification.begin_new(states))
            return
        if self._part_with_older():
            self.consider()
            return
        if members.part_with_misnamed():
            return                      # they come back under their own names
        left_out = [peer for id, peer in members.storages.items() if id in states and is_left_out(
            tables.newest.cuts, states[id].history, peer.data.identity)]
        if left_out:
            for peer in left_out:       # the loss of the last one leads here again
                node.drop(peer, LEFT_OUT)
        elif self._orders.forced is not None:
            self._force(term, states, self._orders.forced.is_question)
        elif why := members.fellows.why_not_lead(tables.newest):
            self._orders.wait_for(why)
            self._candidate.withdraw()
        else:
            self._recover(term, states)

    def _part_with_older(self) -> bool:
        """Disconnect a node that is too old, but joined before the table was known."""
        for peer in *self._members.reached().values(), *self._members.admins.values():
            if is_too_old(peer, self._tables.newest):
                self._node.part(peer, TOO_OLD)
                return True
        return False

    def _have_all_promised(self) -> bool:
        return all(peer.data.grant is not None for peer in self._members.reached().values())

    def _start_afresh(self, term: int, states: dict[str, Any]) -> None:
        if not self._have_all_promised():
            return
        table = self._fresh_start.first_table(term)
        if table is None:
            self.consider()
        else:
            self._tables.write(table, lambda: self._verification.begin_new(states))

    def _force(self, term: int, states: dict[str, Any], is_question: bool) -> None:
        """Continue a forced start, if it is possible, once all connected nodes grant the term."""
        if not self._have_all_promised():
            return
        if is_question:
            self._forcing.answer_dry_run(states)
            self.consider()
            return
        first = self._forcing.first_table(term, states)
        if first is None:
            self.consider()             # what it waits for may be less by now
            return
        table, behind = first
        table = self._members.fellows.first_of_term(table, is_forced=True)
        self._tables.write(table, lambda: self._verification.begin([], behind, states),
                           [all_of(table.voters())])

    def _recover(self, term: int, states: dict[str, Any]) -> None:
        members, table = self._members, self._tables.newest
        absent = [id for id in self._tables.readers() if id not in states]
        what = self._waits_for(states, absent)
        if what is None:
            for id in states:
                members.enlist(members.storages[id])
            behind, missing = in_doubt.compare(table, states, self._acknowledged.in_timeline_of(
                table, self._tables.history_of(table)))
            if not missing:
                if not self._candidate.resumes:
                    table = members.fellows.first_of_term(table.rewritten(term))
                self._tables.write(table, lambda: self._verification.begin(absent, behind, states))
                return
            what = missing_text(members, missing)
        self._orders.wait_for(what)
        if members.fellows and self._candidate.is_elected():
            # It only waits for what others would wait for as well: they need not try.
            for peer in members.obedient():
                self._node.send(peer, ClusterStateChanged(
                    ClusterState.VERIFYING, self._status.reason))

    def _waits_for(self, states: dict[str, Any], absent: Collection[str]) -> str | None:
        node, members, ballot = self._node, self._members, self._candidate.ballot
        assert ballot is not None
        if not self._candidate.is_elected():
            ballot.until = None
            return absent_text(members, self._tables,
                               {peer.id for peer in members.obedient()} | {node.id})
        if absent:
            if ballot.until is None:
                # The time for which a storage was already silent counts.
                ballot.until = limits.ABSENT_GRACE + max(
                    members.last_heard.get(id, node.now) for id in absent)
                node.set_timer(GRACE, ballot.until)
            if node.now < ballot.until:
                return 'waiting for %s, %g s at most, then starting anyway' % (
                    ', '.join(map(members.describe, absent)), limits.ABSENT_GRACE)
        return waiting_for(members, self._tables, states)
