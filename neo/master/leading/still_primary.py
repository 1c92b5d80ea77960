"""Confirmation that this master is still the primary.  Another one may have been elected without
its knowledge, and this master would then miss the latest commits.

If half of the voters state, after the request arrived, that they have promised no higher term, no
other master had a majority before it.
"""

from ...cluster.nodes.context import Context
from ...cluster.nodes.node import Node, Peer
from ...cluster.nodes.quorum import agree, half
from ...protocol.packets import ConfirmTerm, Error
from ..members import Members
from ..tables import Tables, Then


class ConfirmationRound(Context):

    __slots__ = 'voters', 'confirmed', 'then'

    def __init__(self, voters: tuple[str, ...], then: list[Then]) -> None:
        self.voters, self.then = voters, then
        self.confirmed: set[str] = set()

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        pass


class Confirmation:
    """Runs one round at a time within a term; later requests wait for the next round."""

    def __init__(self, node: Node, members: Members, tables: Tables) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._round: ConfirmationRound | None = None
        self._waiting: list[Then] = []

    def ask(self, function: Then) -> None:
        """Call `function` once this master is confirmed as primary; never, if it is not."""
        if not self._members.fellows and len(self._tables.newest.listed) < 2:
            function()                  # there is no other master, and none is being added
            return
        self._waiting.append(function)
        if self._round is None:
            self._begin()

    def _begin(self) -> None:
        node, table = self._node, self._tables.in_force
        waiting, self._waiting = self._waiting, []
        voters = table.voters()
        this = self._round = ConfirmationRound(voters, waiting)
        for id, peer in self._members.reached().items():
            if id in voters:
                node.ask(peer, ConfirmTerm(table.term), this)
        self.confirm(this, node.id)

    def confirm(self, round: ConfirmationRound, id: str) -> None:
        round.confirmed.add(id)
        if agree(round.confirmed, half(round.voters)):
            then, round.then = round.then, []
            if round is self._round:
                self._round = None
                if self._waiting:
                    self._begin()
            for function in then:
                function()

    def renew(self) -> None:
        """Restart the round after a voter joined or the voters changed: some that were asked may
        have left without answering."""
        if self._round is not None:
            self._waiting = self._round.then + self._waiting
            self._round.then = []
            self._begin()

    def give_up(self) -> None:
        if self._round is not None:
            self._round.then = []
        self._round, self._waiting = None, []
