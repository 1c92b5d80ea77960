"""What a storage does for truncations besides `RemoveAbove` (docs/design/history.md)."""
from typing import TYPE_CHECKING

from ..cluster.node import Peer, Refused, handles
from ..cluster.timelines import as_of_now
from ..protocol.packets import FindLast
from ..protocol.types import MAX_TID, ErrorCode, NodeKind
from .base import StorageBase

if TYPE_CHECKING:
    from .node import Storage


@handles(FindLast, sender=NodeKind.MASTER)
def find_last(node: 'Storage', peer: Peer, packet: FindLast, request_id: int) -> None:
    if peer is not node.master:
        raise Refused(ErrorCode.REFUSED, 'this storage follows another master')
    node.answer(peer, request_id, FindLast.Answer(node.query(node.engine.last_tid, packet.upto)))


def lower_watermarks(node: StorageBase) -> None:
    """Forget tids acknowledged past the branch point, before joining the current timeline: they
    are not missing there, and may be used again."""
    lowest = as_of_now(node.table.cuts, node.state.history, MAX_TID)
    if lowest < MAX_TID:
        node.engine.lower_told(lowest)
