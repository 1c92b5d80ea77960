"""Whether a cluster has the transactions of its backup, before it writes anything there."""
from enum import Enum, auto

from ...cluster.table.timelines import since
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
        if branch.origin is None or _has_left(branch, state):
            return False
        return not copying.may_have_had(branch.end, state)

    def has(branch: Branch) -> bool:
        return _has_left(branch, state) or copying.source.metadata(branch.end) is not None

    if all(map(lacks, heads)):
        return Coverage.LACKING
    if not state.last or copying.is_diverged(state):
        return Coverage.UNSETTLED
    # The site may have been on any side that no decision has rejected, or that has grown since.
    ends = [head for head in heads if not head.is_rejected or head in directory.continued]
    ends += not_diverged(directory.branches)[-1:]
    return Coverage.ALL if all(map(has, ends)) else Coverage.UNSETTLED


def _has_left(branch: Branch, state: State) -> bool:
    """Return whether the cluster has been on the timeline of the branch, and has ended it."""
    return branch.origin is not None and bool(since(state.cuts, branch.origin.history))
