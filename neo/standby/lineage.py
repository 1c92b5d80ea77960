"""Finding the last transaction that two clusters share.  Tids alone cannot tell: they may recur
after a truncation, and a copy by `neomigrate` has the same tids but other blob chunks."""
from functools import partial

from ..cluster.table.timeline_ids import begins_restore
from ..cluster.table.timelines import since
from ..protocol.packets import Sync
from ..protocol.types import MAX_TID, Cut
from .connection import Site, State


def cuts_since(state: State, history: bytes) -> tuple[Cut, ...] | None:
    """Return the branch points since that timeline, or None if the cluster does not know it."""
    return () if history == state.history else since(state.table.cuts, history) or None


def begins_appending_restore(cut: Cut) -> bool:
    """Return whether the transactions that this cut has kept are only a part of the data."""
    return cut.tid > 0 and begins_restore(cut.history)


def left_of(state: State, history: bytes) -> int:
    """Return the tid up to which the cluster may still have that timeline."""
    cuts = cuts_since(state, history)
    return 0 if cuts is None else min([cut.tid for cut in cuts], default=MAX_TID)


def shared(one: State, other: State) -> int:
    """Return the last tid that two writable clusters may share because one was the other's standby,
    or 0."""
    return min(max(_copied(one, other), _copied(other, one)), one.last, other.last)


def took_over_last(one: State, other: State) -> bool:
    """Return whether `one` has replicated the other cluster further than the reverse."""
    return _copied(one, other) > _copied(other, one)


def may_be_in_both(here: Site, there: Site, tid: int) -> bool:
    """Return whether both clusters have this transaction, or may have pruned it."""
    ours, theirs = here.described(tid), there.described(tid)
    if ours is not None and theirs is not None:
        return bool(ours == theirs)
    return all(found is not None or 0 < tid <= site.ask(Sync())[1].table.pruned
               for site, found in ((here, ours), (there, theirs)))


def last_in_both(here: Site, there: Site, most: int) -> int | None:
    """Return the last shared transaction up to `most`, the bound from the tables.  It may be lower:
    a forced start does not know what only the absent storages had.  Return None if it is lower,
    and packs have removed the metadata that would show where."""
    is_in_both = partial(may_be_in_both, here, there)
    if is_in_both(most):
        return most
    low = 0
    while low < most:
        middle = (low + most) // 2
        following = next(here.transactions(middle, most), None)
        if following is not None and is_in_both(following.tid):
            low = following.tid
        else:
            most = middle
    return low if not low or there.described(low) is not None else None


def is_packed_beyond(site: Site, state: State, tid: int) -> bool:
    """Return whether a pack has removed a part of the state at this transaction.  The time of a
    pack can lie between two transactions; the state at the earlier one is intact then."""
    packed = state.pack.tid
    return 0 < tid < packed and next(site.transactions(tid, packed), None) is not None


def has_own_collection(here: State, there: State, fork: int) -> bool:
    """Return whether only this cluster has collected garbage after `fork`.  A truncation does not
    bring those objects back, and the other cluster can refer to them again at any time."""
    collected = here.facts.collected
    return collected > fork > 0 and collected != there.facts.collected


def _copied(follower: State, followed: State) -> int:
    upstream = follower.table.upstream
    if upstream is None or upstream.ended is None or upstream.cluster_id != followed.cluster_id:
        return 0
    return int(min(upstream.whole, left_of(follower, upstream.ended),
                   left_of(followed, upstream.history)))
