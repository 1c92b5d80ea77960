"""What only a primary of NEO 2.9 sends a storage.  An unknown packet would end its connection."""
from ..cluster.nodes.node import Peer, handles
from ..protocol.packets import AskBeforeStop, ConfirmComplete
from ..protocol.types import ClusterState, NodeKind
from .base import StorageBase
from .conditions import Conditions
from .replication.watermarks import Cells


class Confirming(StorageBase):
    """The parts of a storage that answer ConfirmComplete."""

    cells: Cells
    conditions: Conditions


@handles(ConfirmComplete, sender=NodeKind.MASTER)
def confirm_complete(node: Confirming, peer: Peer, packet: ConfirmComplete,
                     request_id: int) -> None:
    """That primary packs no further than the answer, which must be durable."""
    is_serving = peer is node.master and node.phase == ClusterState.RUNNING
    if is_serving and not node.conditions.is_full:
        node.cells.confirm(packet.acknowledged)
    if node.engine.changed:
        node.durable()
    node.answer(peer, request_id, ConfirmComplete.Answer(node.cells.confirmed()))


@handles(AskBeforeStop, sender=NodeKind.MASTER)
def ask_before_stop(node: StorageBase, peer: Peer, packet: AskBeforeStop, request_id: int) -> None:
    """Ignore this hint.  The primary treats an exit without a question like any other loss."""
