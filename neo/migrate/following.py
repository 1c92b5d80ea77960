"""`neomigrate --follow`: copying from a database that is in use, and may be packed.

A pack keeps the tids, and each object's revision that was current at the pack time.  So whatever it
removes, the transactions above the last copied one complete the copy.  They only need to belong to
the same history.
"""
import io
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from itertools import takewhile
from typing import TypeVar

from ZODB.POSException import POSError, POSKeyError
from ZODB.utils import p64, u64

from ..cli.progress import Progress
from ..cluster.formatting import count
from ..cluster.ids import tid_text
from ..copying.migration import Differ, Migration, reading
from ..copying.sides import SourcePacked
from ..copying.witness import Witness
from ..history.errors import Interrupted, MigrationError
from ..history.records import Past, difference, is_rest_of

PAUSE = 0.25            # seconds between two polls of an idle source
QUIET = 1.0             # seconds for which the source must be idle at the end
BRIEF = 5.0             # seconds: a copy whose rounds take less is up to date
RECENT = 32             # objects that show whether a source without history has gone back
MANY = 1000             # transactions from which progress is shown
# Possibly transient: a server restarts, or a pack has just removed a file.
FAILURES = MigrationError, POSError, OSError

T = TypeVar('T')


def _despite_packs(step: Callable[[], T]) -> T:
    """Repeat the step, without a warning, for as long as each attempt meets another removal."""
    seen = set()
    while True:
        try:
            return step()
        except SourcePacked as error:
            if str(error) in seen:
                raise
            seen.add(str(error))


class Following:
    """`failed(error)` is called when the source is temporarily unreadable.  `finish` has the copy
    adopt the facts of its source."""

    def __init__(self, migration: Migration, failed: Callable[[Exception], None],
                 witness: Witness | None = None, finish: Callable[[], None] | None = None) -> None:
        self._migration, self._failed = migration, failed
        self._witness, self._finish = witness, finish or migration.finish
        self._source, self._destination = migration.source, migration.destination
        self._progress = migration.progress
        self._is_unsure = False         # how far the last copy got is unknown
        self._anchor = 0                # the last copied transaction that the source still has
        self._is_current = False        # the last round was brief
        self._is_first_round = True
        self._has_adopted = False       # the copy has adopted the facts of the source
        self._recent: dict[int, int] = {}       # the objects that were copied last, with their tids
        self._has_sampled = False       # they have stood in for a comparison
        if not self._source.keeps_history:
            migration.watch(self._remember)

    def _remember(self, past: Past) -> None:
        for oid, _, _ in past.revisions[-RECENT:]:
            self._recent.pop(oid, None)
            self._recent[oid] = past.tid
            if len(self._recent) > RECENT:
                del self._recent[next(iter(self._recent))]

    def run(self) -> None:
        """Copy until asked to stop, then once more.  Raises Interrupted if it has not caught up
        yet."""
        migration, stop = self._migration, self._migration.stop
        _despite_packs(self.begin)
        has_caught_up, said = False, None
        while not stop():
            began = time.monotonic()
            try:
                behind = _despite_packs(self.catch_up) if has_caught_up else self._retry()
                if not self._has_adopted:
                    self._adopt_facts()
            except Differ:
                raise
            except Interrupted:
                break
            except FAILURES as error:
                if not has_caught_up:
                    raise
                if str(error) != said and not stop():
                    self._failed(error)
                said, behind = str(error), 0
                self._recent.clear()    # the source may come back from a backup
            else:
                has_caught_up, said = True, None
                self._is_current = self._has_adopted and time.monotonic() - began < BRIEF
                if self._is_current:
                    self._progress.status('following: up to date')
            if not behind:
                time.sleep(PAUSE)
        if not has_caught_up:
            raise Interrupted
        migration.stop = lambda: False
        self._retry()
        migration.progress = self._progress
        time.sleep(QUIET)
        if self._retry():
            raise MigrationError('%s is still being written to, so %s may be missing the latest'
                                 ' transactions. Stop all applications, then run the same command'
                                 ' again' % (self._source.name, self._destination.name))
        if self._has_sampled:
            _despite_packs(partial(self._compare, is_known=True))
        if migration.last and next(self._destination.tids(migration.last), None) != migration.last:
            raise self._changed()

    def _adopt_facts(self) -> None:
        """Do the long part of `finish` while applications still run.  If the source was packed
        beyond the copy during this round, a later round completes the copy."""
        with suppress(SourcePacked):
            self._finish()
            self._has_adopted = True

    def _retry(self) -> int:
        """Catch up, retrying until an error repeats: after a pack, different data is read."""
        seen = set()
        while True:
            try:
                return self.catch_up()
            except Differ:
                raise
            except FAILURES as error:
                if str(error) in seen or self._migration.stop():
                    raise
                seen.add(str(error))
            time.sleep(PAUSE)

    def begin(self, is_known: bool = False) -> None:
        """Compare what an earlier run has copied."""
        migration = self._migration
        migration.begin()
        if migration.last:
            migration.skipped, migration.compared = self._compare(is_known)

    def catch_up(self) -> int:
        """Copy the new transactions, read them back, and return their number."""
        migration = self._migration
        with reading(self._source):
            self._source.sync()
        if self._is_unsure and self._destination.last_tid() != migration.last:
            self.begin(is_known=True)
        elif self._is_unsure and migration.to_check and migration.copied:
            migration.check()           # before a comparison counts only a part of it
        self._is_unsure = False
        behind, first = self._missing()
        if behind >= MANY or behind and not self._is_current:
            self._progress.status('following: %s behind' % count(behind, 'transaction'))
        if behind:
            if self._destination.last_tid() != migration.last:
                raise self._changed()
            # In the first round, a few transactions may have any amount of blobs.
            is_shown = behind >= MANY or self._is_first_round
            migration.progress = self._progress if is_shown else Progress(io.StringIO())
            self._is_unsure = True
            self._anchor = 0
            migration.copy_from(first)
            self._is_unsure = False
        if migration.to_check:          # also what an interrupt has left
            migration.check()
        if self._is_first_round and self._source.blob_progress(0).total:
            self._source.blob_sizes = None      # the survey has not seen the later ones
        self._is_first_round = False
        if self._witness is not None:
            self._witness.check(migration.last)
        return behind

    def _changed(self) -> Differ:
        return Differ('another client has committed to %s, or truncated it: copying cannot'
                      ' continue. It was complete up to %s. If applications already use it, it has'
                      ' the only copy of their commits' % (
                          self._destination.name, tid_text(self._migration.last)))

    def _missing(self) -> tuple[int, int]:
        """Return the number of transactions that the destination lacks, and the first tid."""
        last = self._migration.last
        anchor = self._anchor or last
        with reading(self._source):
            tids = self._source.tids(anchor)
            first = next(tids, None)
            is_there = False
            place = 0
            while first is not None and first <= last:
                is_there = first == anchor
                place = self._source.position
                first = next(tids, None)
            behind = (first is not None) + sum(1 for _ in tids)
            is_explained = is_there or behind and self._is_overwritten(last)
        if last and not is_explained:
            self._compare(is_known=True)
        if self._source.in_bytes:       # counting has moved its position to the end
            self._source.rewind(place)
        return behind, first or 0

    def _is_overwritten(self, last: int) -> bool:
        """Return whether later commits explain that a source without history has lost the last
        copied transaction.  If it had gone back, it would serve older revisions instead."""
        has_later = False
        for oid, tid in self._recent.items():
            try:
                served = self._source.storage.loadBefore(p64(oid), p64(last + 1))
            except POSKeyError:
                return False
            if served is not None and u64(served[1]) != tid:
                return False
            has_later |= served is None
        self._has_sampled |= has_later
        return has_later

    def _compare(self, is_known: bool) -> tuple[int, int]:
        """Raise Differ unless the destination has the beginning of the source, as it was before
        packs.  Return the numbers of skipped and of compared transactions.  If the source
        `is_known`, a pack may have removed all of them."""
        source, last = self._source, self._migration.last
        tids, number = deque[int](maxlen=self._migration.tail), 0
        with reading(source):
            for tid in takewhile(last.__ge__, source.tids()):
                tids.append(tid)
                number += 1
            common = tids[-1] if tids else 0
            is_packed = common != last and self._is_packed(last)
            if not (common or is_known and is_packed):
                raise Differ('the last transaction of %s, %#018x, is not in %s' % (
                    self._destination.name, last, source.name))
        if tids:
            theirs = map(self._migration.destination_counts.add,
                         self._destination.transactions(tids[0]))
            for ours in takewhile(lambda past: past.tid <= last, self._migration.read(tids[0])):
                if not self._migration.may_be_pruned(ours):
                    self._find(ours, theirs)
            if common != last and not (is_known and is_packed):
                self._check_removed(common, is_packed)
        self._anchor = common
        return number - len(tids), len(tids)

    def _check_removed(self, common: int, is_packed: bool) -> None:
        """Raise Differ unless a pack can have removed the destination's transactions after
        `common`.  Unlike a restore from a backup, a pack never leaves an object at an older
        revision.  A newer one explains that only if the source `is_packed` beyond the copy."""
        changed = {oid for past in self._destination.transactions(common + 1)
                   for oid in past.oids()}
        if not changed:
            return
        older: set[int] = set()
        for past in self._migration.read():
            oids = changed & past.oids()
            if past.tid <= common:
                older |= oids
            elif is_packed:
                older -= oids
            if self._migration.stop():
                raise Interrupted
        if older:
            raise Differ('%s has a different history: it changed object %#x after %#018x, and %s'
                         ' has not' % (self._destination.name, min(older), common,
                                       self._source.name))

    def _is_packed(self, tid: int) -> bool:
        following = next(self._source.tids(tid), None)
        return following is not None and next(self._source.transactions(following)).status == 'p'

    def _find(self, ours: Past, theirs: Iterator[Past]) -> None:
        found = next(theirs, None)
        while found is not None and found.tid < ours.tid:
            self._migration.note_surplus()
            found = next(theirs, None)
        if found is None or found.tid != ours.tid:
            how: str | None = 'it is in %s only' % self._source.name
        else:
            ours, found = self._migration.comparable(ours, found)
            how = None if is_rest_of(ours, found) else difference(ours, found)
        if how or found is None:
            raise Differ('%s has a different history: transaction %#018x differs: %s' % (
                self._destination.name, ours.tid, how))
        self._migration.accept(ours, found)
