"""--follow continues a target only if it has the beginning of its source, as that was before packs.
A source that was restored from a backup, and so has gone back, is refused."""
from collections import deque
from collections.abc import Iterator
from itertools import takewhile
from typing import NamedTuple

from ZODB.POSException import POSKeyError

from ...history.errors import Interrupted
from ...history.records import PACKED, Past, difference, is_rest_of
from ..endpoints import Reader, Source
from ..errors import Differ, reading
from .history import HistoryCopy

RECENT = 32             # objects that show whether a source without history has gone back


class Comparison(NamedTuple):
    skipped: int
    compared: int
    common: int         # the last copied transaction that the source still has


def compare_tail(copy: HistoryCopy, is_known: bool) -> Comparison:
    """Compare the last transactions that were copied.  If the source `is_known` to be the right
    one, a pack may have removed all of them.  Raises Differ."""
    source = copy.source
    tail = deque[int](maxlen=copy.tail)
    number = 0
    with reading(source.name):
        for number, tid in enumerate(takewhile(lambda tid: tid <= copy.last, source.tids()), 1):
            tail.append(tid)
        common = tail[-1] if tail else 0
        is_packed = common != copy.last and _is_packed_beyond(source, copy.last)
    is_explained = is_known and is_packed
    if not (common or is_explained):
        raise Differ('the last transaction of %s, %#018x, is not in %s'
                     % (copy.target.name, copy.last, source.name))
    if tail:
        theirs = map(copy.target_counts.add, copy.target.transactions(tail[0]))
        for ours in takewhile(lambda past: past.tid <= copy.last, copy.read(tail[0])):
            if not copy.may_be_pruned(ours):
                _find(copy, ours, theirs)
        if common != copy.last and not is_explained:
            _check_removed(copy, common, is_packed)
    return Comparison(number - len(tail), len(tail), common)


def _is_packed_beyond(source: Source, tid: int) -> bool:
    following = next(source.tids(tid), None)
    return following is not None and next(source.transactions(following)).status == PACKED


def _find(copy: HistoryCopy, ours: Past, theirs: Iterator[Past]) -> None:
    """Advance `theirs` to this transaction of the source, and compare it."""
    found = next(theirs, None)
    while found is not None and found.tid < ours.tid:
        copy.has_surplus = True
        found = next(theirs, None)
    if found is None or found.tid != ours.tid:
        raise _differs(copy, ours, 'it is in %s only' % copy.source.name)
    ours, found = copy.comparable(ours, found)
    if not is_rest_of(ours, found) and (how := difference(ours, found)):
        raise _differs(copy, ours, how)
    copy.accept(ours, found)


def _differs(copy: HistoryCopy, ours: Past, how: str) -> Differ:
    return Differ('%s has a different history: transaction %#018x differs: %s'
                  % (copy.target.name, ours.tid, how))


def _check_removed(copy: HistoryCopy, common: int, is_packed: bool) -> None:
    """Raise Differ unless a pack can have removed the target's transactions after `common`.  Unlike
    a restore from a backup, a pack never leaves an object at an older revision.  A newer one
    explains that only if the source `is_packed` beyond the copy."""
    changed = {oid for past in copy.target.transactions(common + 1) for oid in past.oids()}
    if not changed:
        return
    older: set[int] = set()
    for past in copy.read():
        oids = changed & past.oids()
        if past.tid <= common:
            older |= oids
        elif is_packed:
            older -= oids
        if copy.stop():
            raise Interrupted
    if older:
        raise Differ('%s has a different history: it changed object %#x after %#018x, and %s has'
                     ' not' % (copy.target.name, min(older), common, copy.source.name))


class RecentObjects:
    """The objects that were copied last.  A source without history loses its last transaction all
    the time, and these spare a comparison then."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self._tids: dict[int, int] = {}     # by oid, the oldest first
        self.were_used = False              # they have stood in for a comparison

    def note(self, past: Past) -> None:
        for oid, _, _ in past.revisions[-RECENT:]:
            self._tids.pop(oid, None)
            self._tids[oid] = past.tid
            if len(self._tids) > RECENT:
                del self._tids[next(iter(self._tids))]

    def clear(self) -> None:
        self._tids.clear()

    def are_overwritten(self, last: int) -> bool:
        """Return whether later commits explain that the source has lost the transaction `last`.  If
        it had gone back, it would serve older revisions instead."""
        has_later = False
        for oid, tid in self._tids.items():
            try:
                served = self._reader.load_before(oid, last + 1)
            except POSKeyError:
                return False
            if served is None:
                has_later = True
            elif served.serial != tid:
                return False
        self.were_used |= has_later
        return has_later
