"""Rebuilds a BTree or a TreeSet from its intact buckets, and from a copy for the lost ones."""
from collections.abc import Callable
from contextlib import suppress
from itertools import islice, pairwise
from typing import Any, NamedTuple

from ZODB.Connection import Connection
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ..exception import BrokenData
from .gaps import Recovered, recover
from .past import Past, check_same_database, last_serial, open_past, transfer
from .survey import ABSENT, Gap, Survey, base_of, check_end, entries_of, get, put
from .transactions import RepairError, check_committed, commit, find, number_of

ONLY_A_PART = ('%#x may be only a part of a BTree, because its last bucket has a successor. If'
               ' `neoctl inspect --dangling` names this oid as the BTree, add is_root=True')
COMPARED_AT_ONCE = 10           # keys; a range of a damaged tree is lost with any of its buckets


class Rebuilt(NamedTuple):
    entries: int                    # in the tree now
    recovered: int                  # of those, from the past
    gaps: list[Gap]                 # the ranges of keys in which entries were lost
    changed: bool                   # False if the tree was sound


def rebuild_btree(connection: Connection, oid: int | bytes, past: Past | None = None, *,
                  is_root: bool = False) -> Rebuilt:
    """Make a BTree or a TreeSet consistent, with all entries of the buckets that it still has.

    The tree keeps its oid, class and attributes.  Within the ranges of keys that were lost, it
    gets the entries of the `past`.  With that, even the root may be missing.
    Raise RepairError, or ConflictError if it is too busy.
    """
    number = number_of(oid)

    def change(fresh: Connection) -> Rebuilt:
        tree = find(fresh, number)
        if tree is not None:
            return rebuild(tree, earlier, is_root)
        if earlier is None:
            raise RepairError('object %#x is missing: give a past that has it' % number)
        return _rebuild_without_root(fresh, number, earlier, is_root)

    with open_past(connection, past) as earlier:
        result = commit(connection, 'rebuild BTree %#x' % number, change)
    check_committed(connection, 'BTree', number, inconsistency)
    return result


def rebuild(tree: Any, past: Connection | None, is_root: bool,
            is_wanted: Callable[[Any], bool] = lambda key: True) -> Rebuilt:
    """Rebuild and check a tree, without committing.  Only wanted keys are taken from the past."""
    base = base_of(tree)
    survey = Survey(tree, accepts_corrupt=past is not None)
    if survey.continues and not is_root:
        raise RepairError(ONLY_A_PART % u64(tree._p_oid))
    # Without gaps, the check meets no lost part.
    if not survey.gaps and inconsistency(tree) is None:
        return Rebuilt(base.__len__(tree), 0, [], False)
    if past is None or not survey.gaps:
        return _refill(tree, survey, Recovered([], []))
    return _refill(tree, survey, recover(tree, survey, past, is_wanted))


def _rebuild_without_root(live: Connection, oid: int, past: Connection, is_root: bool) -> Rebuilt:
    old = find(past, oid)
    if old is None:
        raise RepairError('the past does not have BTree %#x' % oid)
    if Survey(old, accepts_corrupt=False).continues and not is_root:
        raise RepairError(ONLY_A_PART % oid)
    check_same_database(live, past, ())
    tree = _empty_like(old)
    for name, value in transfer(list(getattr(old, '__dict__', {}).items()), old, live):
        vars(tree)[name] = value
    tree._p_oid = p64(oid)
    tree._p_serial = last_serial(live.db().storage, p64(oid))
    tree._p_jar = live
    tree._p_changed = True
    survey = Survey(tree, accepts_corrupt=True)
    survey.gaps.append(Gap(None, None))
    return _refill(tree, survey, recover(tree, survey, past, lambda key: True))


def _refill(tree: Any, survey: Survey, recovered: Recovered) -> Rebuilt:
    base = survey.base
    # This second root keeps the old parts together, which the rebuild does not change.
    damaged = _empty_like(tree)
    base.__setstate__(damaged, base.__getstate__(tree))
    # Of two entries with the same key, the later one counts.
    parts = [recovered.old, recovered.hidden, *map(entries_of, survey.strays + survey.buckets)]
    base.clear(tree)
    for entries in parts:
        for key, value in entries:
            put(base, tree, key, value)
    if sum(map(len, parts)) > base.__len__(tree):
        _prefer_lookups(base, tree, damaged)
    problem = inconsistency(tree) or _loss(base, tree, damaged)
    if problem:
        raise RepairError('BTree %#x is left unchanged, because its rebuild failed the check: %s'
                          % (u64(tree._p_oid), problem))
    return Rebuilt(base.__len__(tree), len(recovered.old), survey.gaps, True)


def _empty_like(tree: Any) -> Any:
    """Create an instance as ZODB does, without the `__init__` of a subclass."""
    cls: Any = type(tree)
    return cls.__new__(cls)


def _prefer_lookups(base: Any, tree: Any, damaged: Any) -> None:
    """If an outdated bucket has repeated keys, keep the values that the application has seen."""
    for key in list(base.keys(tree)):
        with suppress(POSKeyError, BrokenData):
            value = get(base, damaged, key)
            if value is not ABSENT:
                put(base, tree, key, value)


# -- the checks, which ask BTrees itself and know nothing of the survey ---------------------------
def inconsistency(tree: Any) -> str | None:
    """Return what is wrong, unless the chain is intact and a lookup finds each listed key."""
    base = base_of(tree)
    try:
        base._check(tree)
    except (AssertionError, POSKeyError) as error:
        return str(error)
    for key in base.keys(tree):
        if not base.has_key(tree, key):
            return 'a lookup does not find the key %r' % (key,)
    for key, following in pairwise(base.keys(tree)):
        if key is not None and not key < following:
            return 'the key %r is out of order' % (following,)
    return None


def _loss(base: Any, tree: Any, damaged: Any) -> str | None:
    """Return an entry that the damaged tree still yields, and the rebuilt one lacks."""
    bounds = [None, *islice(base.keys(tree), 1, None, COMPARED_AT_ONCE), None]
    most = base.__len__(tree) + 1       # a damaged chain may be a cycle
    for lower, upper in pairwise(bounds):
        # These are the errors of a listing that meets a lost part, or the wrong end of a chain.
        with suppress(POSKeyError, BrokenData, IndexError, RuntimeError):
            if upper is None:
                check_end(damaged)
            for key in islice(base.keys(damaged, lower, upper), most):
                if not base.has_key(tree, key):
                    return 'the key %r would be lost' % (key,)
                before = get(base, damaged, key)
                after = get(base, tree, key)
                is_same = before is after or before == after
                if before is not ABSENT and not is_same:
                    return 'the key %r would get another value' % (key,)
    return None
