"""Up to which transaction two clusters have the same.  Tids do not tell: they may come back after a
truncation, and a copy by `neomigrate` has the same ones, with other chunks for its blobs."""
from ..cluster.timelines import since
from ..protocol.types import MAX_TID, Cut
from .sites import Site, State


def cuts_since(state: State, history: bytes) -> tuple[Cut, ...] | None:
    """None if the cluster does not know that history."""
    return () if history == state.history else since(state.table.cuts, history) or None


def left_of(state: State, history: bytes) -> int:
    """Up to which tid it may still have what it had in that history."""
    cuts = cuts_since(state, history)
    return 0 if cuts is None else min([cut.tid for cut in cuts], default=MAX_TID)


def shared(one: State, other: State) -> int:
    """Of two that serve, since one of them has followed the other one; 0: nothing."""
    return min(max(_copied(one, other), _copied(other, one)), one.last, other.last)


def took_over_last(one: State, other: State) -> bool:
    """Has `one` followed the other one, and for longer than that has ever followed it?"""
    return _copied(one, other) > _copied(other, one)


def last_in_both(here: Site, there: Site, most: int) -> int:
    """The last transaction up to `most`, which the tables allow.  It may be a lower one: a forced
    start does not know what only the storages had that are away."""
    def is_in_both(tid: int) -> bool:
        found = here.described(tid)
        return found is not None and bool(found == there.described(tid))
    low = most if is_in_both(most) else 0
    while low < most:
        middle = (low + most) // 2
        following = next(here.transactions(middle, most), None)
        if following is not None and is_in_both(following.tid):
            low = following.tid
        else:
            most = middle
    return low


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
