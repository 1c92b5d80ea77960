"""What a storage does for truncations besides `RemoveAbove` (docs/design/history.md)."""
from ..cluster.table.timelines import as_of_now
from ..protocol.types import MAX_TID
from .base import StorageBase


def lower_watermarks(node: StorageBase) -> None:
    """Forget tids acknowledged past the branch point, before joining the current timeline: they
    are not missing there, and may be used again."""
    lowest = as_of_now(node.table.cuts, node.state.history, MAX_TID)
    if lowest < MAX_TID:
        node.engine.lower_told(lowest)
