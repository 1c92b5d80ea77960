"""What a master does for a primary or candidate: like a storage, it promises a term, stores tables
and reports its state.  Only a master with a state file is a voter; otherwise its promise lasts
until its process exits.  The requests are answered in handlers.py."""
from collections.abc import Callable

from ...cluster.nodes.node import Node, Peer, Refused
from ...protocol import limits
from ...protocol.types import ErrorCode, Table, TableKey
from ..members import Members
from .peer_masters import PeerMaster
from .state import State

FOREVER = float('inf')


class Voter:
    """Tracks the leader that this master follows, and calls `on_loss(reason)` when it is gone."""

    def __init__(self, node: Node, state: State, members: Members,
                 on_loss: Callable[[str], None]) -> None:
        self._node, self._state, self._members, self._on_loss = node, state, members, on_loss
        self.leader: Peer | None = None     # was promised the highest term, and is connected
        self.written: dict[TableKey, Table] = {}    # of that term, not committed yet
        self._until = 0.0               # until when the candidate may try unopposed

    def is_led(self, asker: PeerMaster | None = None) -> bool:
        """Return whether a master other than `asker` is, or is about to be, the primary."""
        return (self.leader is not None and self.leader.data is not asker
                and not self.leader.silent and self._node.now < self._until)

    @property
    def primary(self) -> Peer | None:
        return self.leader if self._until == FOREVER else None

    def check_leads(self, peer: Peer) -> None:
        if peer is not self.leader:
            raise Refused(ErrorCode.NOT_READY, 'term %d was promised to another master'
                          % self._state.term)

    def stand(self, term: int) -> None:
        """Vote for this master itself."""
        self.leader, self._until = None, 0.0
        self._state.put(term=term, candidate=self._state.identity)
        self._node.durable()

    def follow(self, peer: Peer) -> None:
        self.leader, self.written = peer, {}
        self._until = self._node.now + limits.CANDIDATE_TIME

    def elected(self) -> None:
        self._until = FOREVER

    def doubt(self) -> None:
        """Note that the leader is no longer, or not yet, the primary."""
        self._until = 0.0

    def lost(self, peer: Peer) -> None:
        if peer is self.leader:
            self.leader = None
            self._on_loss('%s is gone' % self._members.describe(peer.id))
