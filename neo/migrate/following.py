"""Copying from a database that goes on to serve, and may be packed: `neomigrate --follow`.

A pack keeps the tids, and of each object the revision that was current at its time.  So whatever it
has removed, the transactions above the last one that was copied complete the copy.  It only has to
be made sure that they are of the same history.
"""
import io
import time
from collections import deque
from collections.abc import Callable, Iterator
from itertools import takewhile

from ZODB.POSException import POSError

from ..cluster.ids import tid_text
from .comparison import difference, is_rest_of
from .migration import Differ, Interrupted, Migration, reading
from .progress import Progress
from .sides import MigrationError, Past

PAUSE = 0.25            # seconds between two looks at a source that has nothing new
QUIET = 1.0             # seconds after the end in which it is to have nothing new
MANY = 1000             # transactions, for which it is shown how far the copy is
# What may pass: a server is restarted, or a pack has just removed a file.
FAILURES = MigrationError, POSError, OSError


class Following:
    """`failed(error)` hears why the source can't be read just now."""

    def __init__(self, migration: Migration, failed: Callable[[Exception], None]) -> None:
        self._migration, self._failed = migration, failed
        self._source, self._destination = migration.source, migration.destination
        self._progress = migration.progress
        self._is_unsure = False         # of how far the last copy has come

    def run(self) -> None:
        """Until the user wants it to end, and then once more.  Raises Interrupted if that is before
        it has caught up."""
        migration, stop = self._migration, self._migration.stop
        self.begin()
        has_caught_up, said = False, None
        while not stop():
            try:
                behind = self.catch_up() if has_caught_up else self._insist()
                if not has_caught_up:
                    migration.finish()  # the long part of that, while applications still run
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
            else:
                has_caught_up, said = True, None
            if not behind:
                time.sleep(PAUSE)
        if not has_caught_up:
            raise Interrupted
        migration.stop = lambda: False
        self._insist()
        migration.progress = self._progress
        time.sleep(QUIET)
        if self._insist():
            raise MigrationError('%s is still being written to, so %s may be missing the latest'
                                 ' transactions. Stop all applications, then run the same command'
                                 ' again' % (
                                     self._source.name, self._destination.name))
        if migration.last and next(self._destination.tids(migration.last), None) != migration.last:
            raise self._changed()

    def _insist(self) -> int:
        """Catch up, unless the same goes wrong twice: after a pack, other things are read."""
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
        """Look at what was copied before."""
        migration = self._migration
        migration.begin()
        if migration.last:
            migration.skipped, migration.compared = self._compare(is_known)
        self._is_unsure = False

    def catch_up(self) -> int:
        """Copy what is new, and read it back.  Gives how many transactions that were."""
        migration = self._migration
        with reading(self._source):
            self._source.sync()
        if self._is_unsure:
            self.begin(is_known=True)
        behind, first = self._missing()
        self._progress.status('following: %s' % (
            '%d transaction%s behind' % (behind, 's' * (behind > 1)) if behind else 'up to date'))
        if behind:
            if self._destination.last_tid() != migration.last:
                raise self._changed()
            migration.progress = self._progress if behind >= MANY else Progress(io.StringIO())
            self._is_unsure = True
            migration.copy_from(first)
            self._is_unsure = False
        if migration.to_check:          # also what an interrupt has left
            migration.check()
        return behind

    def _changed(self) -> Differ:
        return Differ('another client has committed to %s, or truncated it: copying cannot'
                      ' continue. It was complete up to %s. If applications already use it, it has'
                      ' the only copy of their commits' % (
                          self._destination.name, tid_text(self._migration.last)))

    def _missing(self) -> tuple[int, int]:
        """How many transactions the destination lacks, and the tid of the first one."""
        last = self._migration.last
        with reading(self._source):
            tids = self._source.tids(last)
            first = next(tids, None)
            is_there = first == last
            if is_there:
                first = next(tids, None)
            count = (first is not None) + sum(1 for _ in tids)
        if last and not is_there:
            self._compare(is_known=True)
        return count, first or 0

    def _compare(self, is_known: bool) -> tuple[int, int]:
        """Differ unless the destination has the beginning of the source, as it was before packs.
        Gives how many transactions were not compared, and how many were.  Of a source that
        `is_known`, a pack may have left none."""
        source, last = self._source, self._migration.last
        tids, count = deque[int](maxlen=self._migration.tail), 0
        with reading(source):
            for tid in takewhile(last.__ge__, source.tids()):
                tids.append(tid)
                count += 1
            if not (tids and tids[-1] == last or (tids or is_known) and self._is_packed(last)):
                raise Differ('the last transaction of %s, %#018x, is not in %s' % (
                    self._destination.name, last, source.name))
        if tids:
            theirs = self._destination.transactions(tids[0])
            for ours in takewhile(lambda past: past.tid <= last, self._migration.read(tids[0])):
                self._find(ours, theirs)
            if tids[-1] != last and not is_known:
                self._check_removed(tids[-1])
        return count - len(tids), len(tids)

    def _check_removed(self, common: int) -> None:
        """Differ unless a pack can have removed what the destination has after this tid.  It leaves
        no object with an older revision, as a backup that is put back does."""
        changed = {oid for past in self._destination.transactions(common + 1)
                   for oid, *_ in past.revisions}
        older: set[int] = set()
        for past in self._migration.read():
            oids = changed.intersection([oid for oid, *_ in past.revisions])
            (older.update if past.tid <= common else older.difference_update)(oids)
            if self._migration.stop():
                raise Interrupted
        if older:
            raise Differ('%s has a different history: it changed object %#x after %#018x, and %s'
                         ' has not' % (self._destination.name, min(older), common,
                                       self._source.name))

    def _is_packed(self, tid: int) -> bool:
        """Was the source packed beyond this tid?"""
        following = next(self._source.tids(tid), None)
        return following is not None and next(self._source.transactions(following)).status == 'p'

    def _find(self, ours: Past, theirs: Iterator[Past]) -> None:
        found = next((past for past in theirs if past.tid >= ours.tid), None)
        if found is None or found.tid != ours.tid:
            how: str | None = 'it is in %s only' % self._source.name
        else:
            ours, found = self._migration.comparable(ours, found)
            how = None if is_rest_of(ours, found) else difference(ours, found)
        if how:
            raise Differ('%s has a different history: transaction %#018x differs: %s' % (
                self._destination.name, ours.tid, how))
