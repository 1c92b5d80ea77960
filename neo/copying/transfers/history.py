"""Copying a whole history.  A target is continued only if it holds a prefix of that history."""
from collections import deque
from collections.abc import Callable, Iterator
from itertools import chain

from ...cli.progress import Progress
from ...client.importing.batcher import BATCH_TRANSACTIONS
from ...history.errors import MigrationError
from ...history.records import Past, difference, lacks_what_was_packed, without_pointers
from ..endpoints import Source, Target
from ..errors import Differ
from .base import Transfer, never

QUICK = 1000                    # transactions that --quick compares


class HistoryCopy(Transfer):
    """`ours` are the transactions of the source, and `theirs` those of the target."""

    def __init__(self, source: Source, target: Target, progress: Progress,
                 stop: Callable[[], bool] = never, to_check: bool = True,
                 on_copy: Callable[[], None] | None = None, batch: int = BATCH_TRANSACTIONS,
                 tail: int = QUICK) -> None:
        super().__init__(source, target, progress, stop, to_check, on_copy, batch)
        self.tail = tail
        self._is_quick = False
        self._pruned = 0        # how far either endpoint is known to be pruned

    def transfer(self, quick: bool = False) -> None:
        self.carry_facts()
        self.run(quick)

    def run(self, quick: bool = False) -> None:
        """Transfer the transactions, without the facts."""
        self._is_quick = quick
        self.begin()
        start = 0
        if quick and self.last:
            start = self._skip()
        transactions = self.read(start)
        if self.last:
            self._start('comparing', max(0, start - 1))
            transactions = self._compare(transactions, start)
            self._end(self.compared)
        self._copy(transactions)

    def verify(self) -> None:
        self._reset_counts()
        self._cursor.position = 0
        self.source.distrust()
        self._start('verifying')
        missing = next(self._compare(self.read(), 0), None)
        if missing is not None:
            raise Differ('%s is missing transaction %#018x' % (self.target.name, missing.tid))
        self._end(self.compared)
        self.checked = True

    def finish(self, packed: int = 0) -> None:
        super().finish(packed)
        if self._carries_facts and self.source.branch_points():
            self.dropped.append('the branch points of %s: where it was truncated, or its start was'
                                ' forced' % self.source.name)

    def comparable(self, ours: Past, theirs: Past) -> tuple[Past, Past]:
        """Return both versions of a transaction without the differences that adopted facts cause.
        """
        if theirs.tid <= max(self._facts.whole_from, self._packed):
            theirs = theirs._replace(status=ours.status)
        if self.source.hides_packs and theirs.tid <= self._packed:
            ours = ours.only(theirs.oids())
        return without_pointers(ours, self._packed), without_pointers(theirs, self._packed)

    def may_be_pruned(self, past: Past) -> bool:
        """Return whether it is an emptied transaction, which one endpoint may lack."""
        if past.revisions:
            return False
        if past.tid > self._pruned:
            self._pruned = max(self.source.facts().pruned, self.target.facts().pruned)
        return past.tid <= self._pruned

    def _skip(self) -> int:
        """Count the transactions that the target has, and return the tid at which their tail
        begins."""
        tail = deque[tuple[int, int]](maxlen=self.tail)     # each tid, with the position before it
        position = self._cursor.position
        last = 0
        for tid in self.source.tids():
            if tid > self.last:
                break
            if len(tail) == self.tail:
                self.skipped += 1
            tail.append((tid, position))
            position = self._cursor.position
            last = tid
        if last != self.last:
            raise self._lacks_last()
        start, self._cursor.position = tail[0]
        return start

    def _compare(self, transactions: Iterator[Past], start: int) -> Iterator[Past]:
        """Compare what the target has from this tid on, and return the rest of `transactions`."""
        ours = None
        for theirs in self.target.transactions(start):
            ours = ours or next(transactions, None)
            while ours is not None and ours.tid < theirs.tid and self.may_be_pruned(ours):
                ours = next(transactions, None)
            is_only_theirs = ours is None or ours.tid > theirs.tid
            if is_only_theirs and self.may_be_pruned(theirs):
                continue
            if ours is None or not self._is_same(ours, theirs):
                raise self._differ(ours, theirs)
            self.accept(ours, theirs)
            ours = None
            self.compared += 1
            self._update(self._cursor.position, self.compared)
        if ours is None:
            return transactions
        return chain([ours], transactions)

    def _is_same(self, ours: Past, theirs: Past) -> bool:
        if ours == theirs:
            return True
        return ours.tid == theirs.tid and not difference(*self.comparable(ours, theirs))

    # -- explaining a difference ------------------------------------------------------------------
    def _lacks_last(self) -> Differ:
        if self.last <= self.source.facts().pruned:
            return Differ('%s was packed after the copy was made, and no longer has its last'
                          ' transaction, %#018x. Use --follow, or copy everything again'
                          % (self.source.name, self.last))
        return Differ('the last transaction of %s, %#018x, is not in %s'
                      % (self.target.name, self.last, self.source.name))

    def _differ(self, ours: Past | None, theirs: Past) -> MigrationError:
        if ours is None:
            return self._only_in(self.target.name, theirs.tid)
        if packed := self._name_of_packed(ours, theirs):
            return self._packed_since(packed, min(ours.tid, theirs.tid))
        if ours.tid < theirs.tid:
            return self._only_in(self.source.name, ours.tid)
        if ours.tid > theirs.tid:
            return self._only_in(self.target.name, theirs.tid)
        how = difference(ours, theirs)
        if ours.blobs.keys() - theirs.blobs.keys():
            return MigrationError(
                '%s is an incomplete copy: in transaction %#018x, %s. Keep %s, which has the'
                ' missing blobs' % (self.target.name, ours.tid, how, self.source.name))
        return Differ('%s has a different history, starting at transaction %#018x: %s'
                      % (self.target.name, ours.tid, how))

    def _only_in(self, name: str, tid: int) -> Differ:
        return Differ('%s has a different history: transaction %#018x, the first that differs, is'
                      ' in %s only' % (self.target.name, tid, name))

    def _packed_since(self, name: str, tid: int) -> Differ:
        advice = 'If the last %d were not packed, use --quick. Otherwise copy' % self.tail
        if self._is_quick:
            advice = 'Copy'
        return Differ('%s was packed after the copy was made: %#018x is the first transaction that'
                      ' differs. %s everything again, into %s'
                      % (name, tid, advice, self.target.replacement))

    def _name_of_packed(self, ours: Past, theirs: Past) -> str | None:
        """Name the endpoint in which a pack has removed what the other one has.  Return None if
        they differ for another reason."""
        is_related = (ours.tid == theirs.tid or self.last <= self.source.facts().pruned
                      or self.last in self.source.tids())
        if not is_related:
            return None
        if _is_packed_further(self.source, ours, theirs):
            return self.source.name
        if _is_packed_further(self.target, theirs, ours):
            return self.target.name
        return None


def _is_packed_further(endpoint: Source | Target, own: Past, other: Past) -> bool:
    if lacks_what_was_packed(own, other):
        return True
    return other.tid < own.tid and other.tid <= endpoint.facts().pruned
