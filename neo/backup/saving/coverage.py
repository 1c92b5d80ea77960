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
    # Its data is incomplete, the backup is damaged, or the two have forked for a recorded reason.
    UNSETTLED = auto()


def coverage_of(directory: Directory, copying: Copying) -> Coverage:
    """List the directory first: a backup that is running may be ahead of an earlier state."""
    state = copying.read_state()
    heads = [head_of(side) for side in directory.sides]
    if state.incomplete or any(head.origin is None for head in heads):
        return Coverage.UNSETTLED
    is_on_a_side = bool(state.last and copying.own_tip(state))
    if not (is_on_a_side or any(_accounts_for(head, copying, state) for head in heads)):
        return Coverage.LACKING
    # The site may have been on any side that no decision has rejected, or that has grown since.
    ends = [head for head in heads if not head.is_rejected or head in directory.continued]
    ends += not_diverged(directory.branches)[-1:]
    if not state.last or copying.is_diverged(state):
        return Coverage.UNSETTLED
    if all(_accounts_for(branch, copying, state) for branch in ends):
        return Coverage.ALL
    return Coverage.UNSETTLED


def _accounts_for(branch: Branch, copying: Copying, state: State) -> bool:
    """Return whether the cluster has had the end of the branch, or has left its timeline."""
    if branch.origin and since(state.cuts, branch.origin.history):
        return True
    if branch.end > state.last:
        return False
    return branch.end <= state.pruned or copying.source.metadata(branch.end) is not None
