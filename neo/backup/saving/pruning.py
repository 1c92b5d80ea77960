"""What pruning means for a backup.

A pack *prunes* when it removes the metadata of transactions that have no record left.  Such a
transaction may have deleted an object, and a backup that has not copied it would keep that object.
See docs/design/backups.md, "Pruned transactions".
"""
from ...cluster.ids import tid_text
from ...protocol.types import StoredMetadata
from ..source.source import State
from ..store.branches import Branch
from ..store.entries import Oids
from .tip import Tip


def is_valid(tip: Tip, before: State, after: State) -> bool:
    """Return whether a file that was read between these states counts.  After a rollback its
    timeline is unknown, and pruning may have hidden deletions from it."""
    if after.past != before.past:
        return False
    if after.pruned == before.pruned and after.pruned_here == before.pruned_here:
        return True
    return after.pruned <= max(tip.after, tip.pruned)


def allowed_pruning(branch: Branch, state: State) -> int:
    """Return how far the cluster may be pruned without hiding deletions from the rest of the
    branch.  Pruning that it had only adopted is harmless until one of its own packs follows."""
    at_start = branch.origin.pruned if branch.origin else 0
    saved = branch.files[-1].facts if branch.files else None
    if saved and saved.pruned == state.pruned and at_start == state.pruned_here:
        return state.pruned
    return at_start


def overtaken(branch: Branch, state: State) -> str | None:
    """Return why the branch cannot be continued, if pruning is the reason."""
    if branch.origin is None or state.pruned <= max(branch.last, allowed_pruning(branch, state)):
        return None
    return ('packs have removed transaction metadata up to %s, and branch %d ends before that, so'
            ' it would miss deletions' % (tid_text(state.pruned), branch.number))


def may_be_left_out(metadata: StoredMetadata, tip: Tip, state: State, stored: Oids | None) -> bool:
    """Return whether a full backup does without this transaction if it has no record left.  Above
    `pruned` it is needed if it may have deleted one of the objects that were `stored` before."""
    tid = metadata.tid
    if tid >= state.last:
        return False
    # Not `state.pruned`: until its own pack, a standby has both the objects that a gap has deleted,
    # and the transactions that delete them, which look emptied.
    if tid <= tip.pruned:
        return True
    return (stored is not None and state.prunes and tid <= state.packed
            and not any(oid in stored for oid in metadata.oids))
