"""Whether a cluster still has the history of the default branch (docs/design/backups.md,
"Diverged branches").  A clone of its disks has the same cluster id and the same timeline."""
from bisect import bisect_left
from collections.abc import Callable

from ...cluster.table.timelines import REFRESHED, since
from ..source.source import Source, State
from ..store.branches import Branch
from ..store.directory import Directory
from ..store.entries import METADATA
from ..store.errors import Damaged

UNPROVEN = 1                    # in place of a tid: the cluster may have had a part of the branch


def has_diverged(directory: Directory, source: Source, state: State,
                 has: Callable[[int], bool]) -> bool:
    """Return whether the cluster was emptied, or has left the default branch without a recorded
    branch point.  `has(tid)` returns whether it has that transaction, or may have pruned it."""
    default = directory.current
    if default is None or default.origin is None:
        return False
    emptied = [cut for cut in since(state.cuts, default.origin.history) if not cut.tid]
    if any(cut.history.endswith(REFRESHED) for cut in emptied):
        return True
    if emptied:
        # Only restored transactions have tids that were issued before.
        return not source.has_transactions(0, emptied[-1].last)
    shared = _shared(directory, default, source, state, has)
    if not shared:
        return True
    proven = shared if shared > state.pruned else UNPROVEN
    return any(_shared(directory, other, source, state, has) >= proven
               for other in directory.undecided)


def _shared(directory: Directory, branch: Branch, source: Source, state: State,
            has: Callable[[int], bool]) -> int:
    """Return the tid up to which the cluster should have this branch, or 0 if it does not."""
    assert branch.origin is not None
    cuts = since(state.cuts, branch.origin.history)
    if not cuts and branch.origin.history != state.history:
        return 0
    if cuts and not cuts[0].kept and cuts[0].last < branch.end:
        return 0                        # another cluster has issued the last tid
    fork = min([branch.end, *[cut.tid for cut in cuts]])
    if fork == branch.end:
        if has(fork):
            return fork
        if not any(cut.kept for cut in cuts):
            return 0
        # A forced start may not know what it loses, so find the last tid that is left.
        fork = bisect_left(range(branch.end), True, UNPROVEN,
                           key=lambda tid: not source.has_transactions(tid, branch.end))
    if not max(branch.absent, state.pruned) < fork <= branch.last:
        return fork                     # one side has nothing to compare
    try:
        saved = _last_tid(directory, branch, fork)
    except Damaged:
        return fork
    has_other_commit = saved != fork and has(fork)
    return fork if has(saved) and not has_other_commit else 0


def _last_tid(directory: Directory, branch: Branch, point: int) -> int:
    """Return the last transaction of a branch up to this point.  Raises Damaged."""
    file, last = next(link for link in branch.chain if link[1] >= point)
    entries = directory.stored_entries([(file, last)], point)
    return max((entry[1] for entry in entries if entry[0] == METADATA), default=file.name.after)
