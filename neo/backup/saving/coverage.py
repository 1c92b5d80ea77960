"""Whether a cluster has the transactions of its backup, before it writes anything there."""
from enum import Enum, auto

from ...cluster.table.timelines import since
from ...protocol.types import Cut
from ..source.source import State
from ..store.branches import Branch, not_diverged
from ..store.directory import Directory
from ..store.sides import head_of
from .appending import Copying


class Coverage(Enum):
    ALL = auto()                # it has them all, except those that it has removed itself
    LACKING = auto()            # on each side it lacks some, and has no record of removing them
    # Its data is incomplete, the proof is damaged or pruned, or the backup has forked or must.
    UNSETTLED = auto()


def coverage_of(directory: Directory, copying: Copying, state: State) -> Coverage:
    """Read the `state` after the directory: a running backup may be ahead of an earlier one."""
    heads = [head_of(side) for side in directory.sides]
    if state.incomplete:
        return Coverage.UNSETTLED

    def lacks(branch: Branch) -> bool:
        if branch.origin is None or _end_of(branch, state):
            return False
        return not copying.tips.may_have_had(branch.end, state)

    def has_had(branch: Branch) -> bool:
        if copying.source.metadata(branch.end) is not None:
            return True
        # A copy may have removed other commits than those of the backup.
        cut = _end_of(branch, state)
        if cut is None:
            return False
        return cut.history in [point.history for point in directory.timelines.read().branch_points]

    if all(map(lacks, heads)):
        return Coverage.LACKING
    if not state.last or copying.tips.is_diverged(state):
        return Coverage.UNSETTLED
    # The site may have been on any side that no decision has rejected, or that has grown since.
    ends = [head for head in heads if not head.is_rejected or head in directory.continued]
    ends += not_diverged(directory.branches)[-1:]
    return Coverage.ALL if all(map(has_had, ends)) else Coverage.UNSETTLED


def _end_of(branch: Branch, state: State) -> Cut | None:
    """Return the branch point at which the cluster has left the timeline of this branch."""
    if branch.origin is None:
        return None
    return next(iter(since(state.cuts, branch.origin.history)), None)
