"""Finds the entries for the gaps of a BTree, with the help of an earlier state of that tree."""
from collections.abc import Callable
from typing import Any, NamedTuple

from ZODB.Connection import Connection
from ZODB.POSException import POSKeyError
from ZODB.utils import u64

from .past import check_same_database, transfer
from .survey import Gap, Survey, check_end, get, put
from .transactions import RepairError, find

Entries = list[tuple[Any, Any]]


class Recovered(NamedTuple):
    old: Entries                    # as the past has them
    hidden: Entries                 # of intact buckets to which only the past still leads


def recover(tree: Any, survey: Survey, past: Connection,
            is_wanted: Callable[[Any], bool]) -> Recovered:
    """Return the wanted entries within the gaps.  Raise RepairError or Restart."""
    base = survey.base
    live = tree._p_jar
    check_same_database(live, past, (bucket._p_oid for bucket in survey.buckets if bucket._p_oid))
    old = find(past, u64(tree._p_oid))
    if type(old) is not type(tree):
        raise RepairError('the past does not have BTree %#x' % u64(tree._p_oid))
    lost = base()
    try:
        for gap in survey.gaps:
            if gap.upper is None:
                check_end(old)
            for key in _keys_in(base, old, gap):
                put(base, lost, key, get(base, old, key))
    except POSKeyError:
        raise RepairError('BTree %#x is damaged in the past too: use an earlier one'
                          % u64(tree._p_oid)) from None

    hidden_buckets = _hidden_buckets(survey, live, old, lost)
    # An intact bucket knows better than the past: what it lacks, the application has deleted.
    outdated = base()
    for bucket in survey.strays + hidden_buckets:
        for key in _keys_covered(lost, bucket, survey):
            put(base, outdated, key, get(base, lost, key))
    entries = [(key, get(base, lost, key)) for key in lost.keys()
               if key not in outdated and is_wanted(key)]
    # A hidden bucket may also be garbage that `clear` has left, so it counts only within the gaps.
    hidden = [(key, get(type(bucket), bucket, key)) for bucket in hidden_buckets
              for gap in survey.gaps for key in _keys_in(type(bucket), bucket, gap)
              if is_wanted(key)]
    return Recovered(transfer(entries, old, live), hidden)


def _keys_in(base: Any, container: Any, gap: Gap) -> list[Any]:
    # Without an upper bound, excluding it would drop the largest key.
    excludes_upper = gap.upper is not None
    return list(base.keys(container, gap.lower, gap.upper, False, excludes_upper))


def _hidden_buckets(survey: Survey, live: Connection, old: Any, lost: Any) -> list[Any]:
    """Below a lost interior node, a lost bucket hides its intact successors.  Return those that
    the `old` tree names, and all that follow them."""
    hidden: list[Any] = []
    for old_bucket in Survey(old, accepts_corrupt=False).buckets:
        oid = old_bucket._p_oid
        if oid is None or survey.knows(oid) or not any(key in lost for key in old_bucket.keys()):
            continue
        bucket = find(live, u64(oid))
        if type(bucket) is type(old_bucket):
            hidden += survey.follow(bucket)
    return hidden


def _keys_covered(lost: Any, bucket: Any, survey: Survey) -> list[Any]:
    """Return the keys that would be in this bucket if they still existed."""
    if not len(bucket):
        return []
    following = bucket._next
    if following is None:
        return list(lost.keys(bucket.minKey()))
    if survey.is_intact(following._p_oid) and len(following):
        return list(lost.keys(bucket.minKey(), following.minKey()))
    return list(lost.keys(bucket.minKey(), bucket.maxKey()))
