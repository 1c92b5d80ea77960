"""This master requests a term: a node that promises it accepts no other master as primary
(docs/design/masters.md)."""
from typing import NamedTuple

from ...cluster.nodes.context import Context
from ...cluster.nodes.node import Node, Peer
from ...protocol import limits
from ...protocol.packets import Error, RequestTerm
from ...protocol.types import MAX_TERM, MOST_TERMS_AHEAD, ClusterState, TableKey
from ..members import Members
from ..status import PRIMARY
from ..tables import Tables
from .state import State
from .voter import Voter

RECOVERING = ClusterState.RECOVERING
PATIENCE = 'patience'           # timer: the campaign times out


class Ballot(Context):
    """The request for one term; the context of its RequestTerm."""

    __slots__ = 'asked', 'until', 'is_resumed'

    def __init__(self) -> None:
        self.asked = False                  # has any voter been asked?
        self.until: float | None = None     # deadline for absent storages; None: no deadline
        self.is_resumed = False             # the interrupted term was granted instead

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        node.drop(peer, 'it refuses to promise a term: %s' % error.message)


class Interrupted(NamedTuple):
    """Where this master's term stood when it lost a storage that it needed."""

    table: TableKey
    next_ttid: int
    unused_oids: range                      # below a durable mark


class Candidate:

    def __init__(self, node: Node, state: State, members: Members, tables: Tables,
                 voter: Voter) -> None:
        self._node, self._state, self._members = node, state, members
        self._tables, self._voter = tables, voter
        self.term = 0                           # the last one that it has asked for
        self.ballot: Ballot | None = None       # None: before the next attempt
        self.interrupted: Interrupted | None = None     # until this master serves again
        self._before = state.term, state.candidate      # the promise before its own campaigns
        self._delay = limits.STAND_DELAY
        self.earliest = 0.0                     # when the next attempt may begin

    @property
    def leads(self) -> bool:
        """Return whether this master has requested the latest term that it knows of."""
        return self.ballot is not None

    def hears_nobody(self) -> bool:
        """Return whether neither this master nor another one leads."""
        return not self.leads and not self._voter.is_led()

    # -- when -----------------------------------------------------------------------------------
    def may_stand(self) -> bool:
        """Return whether the back-off is over: a failing storage must not use up all terms."""
        return self._node.now >= self.earliest

    def hold_back(self) -> None:
        """Delay the next campaign, longer each time."""
        self.earliest = self._node.now + self._delay
        self._delay = min(2 * self._delay, limits.STAND_DELAY_MAX)

    def served(self, seconds: float) -> None:
        """Reset the back-off if the cluster ran for long: this failure is then a new one."""
        if seconds >= limits.STAND_DELAY_MAX:
            self._delay = limits.STAND_DELAY

    # -- a term -----------------------------------------------------------------------------------
    def stand(self, ahead: int) -> bool:
        """Request a term `ahead` above all known ones from every voter.  Return False if term
        numbers are exhausted."""
        node, voters = self._node, self._members.reached().values()
        known = [self._state.term] + [peer.data.term for peer in voters]
        if ahead > 1:                   # all who have promised the term of the list may be lost
            known.append(self._members.fellows.agreed.key.term)
        term = ahead + max(known)
        if term >= MAX_TERM:
            return False
        self.term, self.ballot = term, Ballot()
        if ahead > 1:
            self.interrupted = None     # a forced start writes, and has to skip terms
        if self._state.candidate != self._state.identity:
            self._before = self._state.term, self._state.candidate
        self._voter.stand(term)
        if self._members.fellows:
            self.hold_back()
            node.set_timer(PATIENCE, node.now + limits.CANDIDATE_TIME)
            node.log('campaigning for primary in term %d', term)
        for peer in voters:
            self._ask(peer)
        return True

    def _ask(self, peer: Peer) -> None:
        assert self.ballot is not None
        self.ballot.asked = True
        request = RequestTerm(self.term, self._state.identity, self.resumable(peer))
        self._node.ask(peer, request, self.ballot)

    def resumable(self, peer: Peer) -> int:
        """Return the term in which this storage may serve reads without a new promise, or 0
        (docs/design/databases.md, "A locked database")."""
        table, members = self._tables.newest, self._members
        if self.interrupted is None or table is None or table.key != self.interrupted.table:
            return 0
        # Any other node may have promised a later term, or have commits in doubt.
        if members.fellows or {*members.storages, *table.storages()} != {peer.id}:
            return 0
        return self.interrupted.table.term

    @property
    def resumes(self) -> bool:
        """Return whether the current term is an interrupted one, which serves only reads."""
        return self.ballot is not None and self.ballot.is_resumed

    def ask_late(self, peer: Peer) -> bool:
        """Request the term from a late voter.  Return False if it has promised this term or a later
        one."""
        if self.resumes and self._node.phase == RECOVERING:
            return False                # it would take that term for one in which it may write
        # If no voter was asked yet, a promise of this very term went to another master.
        taken = peer.data.term + (self.ballot is not None and not self.ballot.asked)
        if taken > self.term and self._node.phase == RECOVERING:
            return False
        self._ask(peer)
        return True

    def why_not_follow(self, term: int) -> str | None:
        """Return why a storage with this term is unusable (it would use up terms), or None."""
        most = self.term + MOST_TERMS_AHEAD if self._node.phase in PRIMARY else MAX_TERM - 2
        return ('it has promised term %d, but the highest possible term is %d' % (term, most)
                if term > most else None)

    def is_elected(self) -> bool:
        return self._tables.newest is not None and self._tables.is_elected_by(
            {peer.id for peer in self._members.obedient()} | {self._node.id})

    def withdraw(self) -> None:
        """End the campaign at once: this master must not lead."""
        self._node.set_timer(PATIENCE, self._node.now)

    def has_failed(self) -> bool:
        """Return whether the campaign is still not won; a candidate does not wait forever."""
        is_campaigning = self.leads and self._node.phase == RECOVERING and not self._tables.pending
        return is_campaigning and (
            not self.is_elected() or bool(self._members.fellows.why_not_lead(self._tables.newest)))

    def retract(self) -> None:
        """Take back the votes of a new master for itself, before it ends a campaign that has led to
        no table.  Nobody else counts them, and they would keep it from following the primary."""
        if self.ballot is not None and self._state.table is None:
            term, candidate = self._before
            self._state.put(term=term, candidate=candidate)
            self._node.durable()

    def end_term(self) -> None:
        self.ballot = None
        self._tables.abandon()
        self._members.end_term()
