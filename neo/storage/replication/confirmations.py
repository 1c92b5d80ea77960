"""Up to which tid all copies on this storage are complete, as far as its disk shows
(docs/design/slow-machines.md, "The copy stays usable").

A storage knows only of the commits in which it took part.  If it is left behind, a forced start
takes its copies to end with the last of those, which may be older than a pack.  So the primary
tells it what was acknowledged before anything is removed.
"""
from ...cluster.nodes.node import Peer, handles
from ...protocol.packets import ConfirmComplete
from ...protocol.types import ClusterState, NodeKind
from ..base import StorageBase
from ..conditions import Conditions
from .watermarks import Cells


class Confirmations:
    """Answers ConfirmComplete with the next commit, so that it costs a busy storage no fsync."""

    def __init__(self, node: StorageBase, cells: Cells, conditions: Conditions) -> None:
        self._node = node
        self._cells = cells
        self._conditions = conditions
        self.owed: tuple[Peer, int] | None = None       # the primary, and its request id

    def request(self, peer: Peer, request_id: int, acknowledged: int) -> None:
        self.owed = peer, request_id
        if not self._conditions.is_full:
            self._cells.confirm(acknowledged)
        if not self._node.engine.changed:
            self.answer()

    def answer(self) -> None:
        """Send the answer.  Everything must be durable before this turn's packets leave."""
        assert self.owed is not None
        peer, request_id = self.owed
        self.owed = None
        if peer.connection in self._node.peers:
            self._node.answer(peer, request_id, ConfirmComplete.Answer(self._cells.confirmed()))


class Confirming(StorageBase):
    """The parts of a storage that answer ConfirmComplete."""

    confirmations: Confirmations


@handles(ConfirmComplete, sender=NodeKind.MASTER)
def confirm_complete(node: Confirming, peer: Peer, packet: ConfirmComplete,
                     request_id: int) -> None:
    acknowledged = 0
    if peer is node.master and node.phase == ClusterState.RUNNING:
        acknowledged = packet.acknowledged
    node.confirmations.request(peer, request_id, acknowledged)
