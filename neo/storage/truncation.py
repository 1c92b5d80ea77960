"""What a storage does for truncations beside `RemoveAbove` (docs/design/history.md)."""
from typing import Any

from ..cluster.node import Peer, Refused, handles
from ..cluster.timelines import as_of_now
from ..protocol.packets import FindLast
from ..protocol.types import MAX_TID, ErrorCode, NodeKind
from .conditions import look


@handles(FindLast, sender=NodeKind.MASTER)
def find_last(node: Any, peer: Peer, packet: FindLast, request_id: int) -> None:
    if peer is not node.master:
        raise Refused(ErrorCode.REFUSED, 'this storage follows another master')
    node.answer(peer, request_id, FindLast.Answer(look(node, node.engine.last_tid, packet.upto)))


def forget_told(node: Any) -> None:
    """It is about to be of the present history: what it knows to be told in a former one is nothing
    that could be missed, where the same tids may come back."""
    lowest = as_of_now(node.table.cuts, node.state.history, MAX_TID)
    if lowest < MAX_TID:
        node.engine.lower_told(lowest)
