"""Copying one state without its history: --no-history (docs/design/backups.md, "One state")."""
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import chain
from typing import Any

from ..cli.progress import NO_BLOBS, UNKNOWN_BLOBS, Blobs, Progress
from ..cluster.ids import tid_text
from ..cluster.table.facts import Facts
from ..history.errors import Interrupted
from ..history.records import PACKED, Past, Revision, difference, past_of
from .latest import Latest
from .marks import has_placeholders, marked, point_of
from .migration import Differ, Migration, reading
from .sides import Side, SourcePacked

RESTARTS = 5                    # after errors that a pack of the source has caused
# Returns the objects whose latest revision is in the transaction with this tid.
Wanted = Callable[[int], set[int]]


class History(ABC):
    """A history that is read twice: for its oids, then for the latest revisions.  Unless
    `with_blobs`, blobs are empty, and none is read."""

    def __init__(self, name: str, with_blobs: bool) -> None:
        self.name, self.with_blobs = name, with_blobs
        self.may_have_blobs = False     # known after `changes`

    @abstractmethod
    def facts(self) -> Facts:
        """Return the facts of the source."""

    @abstractmethod
    def changes(self, after: int) -> Iterator[tuple[Past, list[int]]]:
        """Yield each transaction above this tid that is committed by now, with its oids.  Only the
        metadata of the Past counts."""

    @abstractmethod
    def read(self, after: int, last: int, wanted: Wanted) -> Iterator[Past]:
        """Yield the transactions of this range, each with the wanted revisions that it still has;
        it may omit those without any."""

    def confirm(self, latest: Latest, point: int) -> None:
        """Raise MigrationError if these are known not to be the latest revisions at `point`."""
        return

    def is_overtaken(self, after: int, last: int, lacks: bool) -> bool:
        """Return whether a pack may have removed a part of the state at `last` while this range was
        read.  `lacks` says whether a wanted revision was not found."""
        return False

    def was_packed(self) -> bool:
        """Return whether a pack may have caused an error since `changes` was last called."""
        return False


def first_transaction(destination: Any) -> tuple[int, bytes]:
    """Return the tid and the extension of the first transaction, or 0 and nothing."""
    with closing(destination._iterate(0)) as transactions:
        for past in map(past_of, transactions):
            return past.tid, past.extension
    return 0, b''


def check_has_history(source: Any, destination: Any,
                      first_from: Callable[[int], Past | None]) -> None:
    """Raise Differ if a copy with history would continue one without.  `first_from(tid)` returns
    the first transaction of the source from this tid on: the source may be such a copy itself."""
    tid, extension = first_transaction(destination)
    if destination.facts().placeholders and not source.facts().placeholders:
        options = '--no-history --no-blobs'
    elif point_of(extension) and (ours := first_from(tid)) is not None and (
            ours.tid == tid and ours.extension != extension):
        options = '--no-history' + ' --no-blobs' * has_placeholders(extension)
    else:
        return
    raise Differ('%s holds a copy made with %s, which can only be continued in the same way. Use %s'
                 % (destination.name, options, destination.replacement))


class StateSide(Side):
    """The latest revisions of a history, as packed transactions.  `update(position, count)` is
    called for each transaction that is read."""

    size: Any

    def __init__(self, history: History, latest: Latest,
                 update: Callable[[int, int], None]) -> None:
        super().__init__(history.name)
        self.history, self.latest, self._update = history, latest, update
        self.placeholders = not history.with_blobs
        self.point = self._after = 0    # the range that is indexed
        self.highest = -1               # oid in that range
        self.packed = 0                 # the tid up to which the history is known to be packed
        self._last = Past(0, PACKED, b'', b'', b'')
        self._unseen = 0                # indexed revisions that `revisions` has not found yet

    def facts(self) -> Facts:
        facts, point = self.history.facts(), self.point
        return facts._replace(packed=point, collected=point, pruned=point,
                              placeholders=self.placeholders or facts.placeholders)

    def blob_progress(self, tid: int) -> Blobs:
        if self.history.with_blobs and self.history.may_have_blobs:
            return UNKNOWN_BLOBS
        return NO_BLOBS

    def index(self, after: int, tid: int = 0) -> bool:
        """Index the transactions above `after`, and return whether `tid` is one of them."""
        self.latest.clear()
        self.point = self._after = after
        self.size, is_there = 0, False
        for past, oids in self.history.changes(after):
            self.latest.add(past.tid, oids)
            self.point, self._last = past.tid, past
            self.placeholders |= has_placeholders(past.extension)
            is_there |= past.tid == tid
            if past.status == PACKED:
                self.packed = past.tid
            self.size += 1
            self._update(self.size, self.size)
        self._last = self._last._replace(status=PACKED, revisions=[], blobs={})
        self._unseen, self.highest = self.latest.complete()
        if not after:
            self.history.confirm(self.latest, self.point)
        facts = self.history.facts()
        self.placeholders |= facts.placeholders
        self.packed = max(self.packed, facts.packed)
        self.position = 0
        return is_there

    def revisions(self, after: int, last: int) -> Iterator[Past]:
        """Yield the transactions of this range that have a part of the state."""
        for past in self.history.read(after, last, self._wanted):
            self._unseen -= len(past.revisions)
            revisions = [Revision(oid, data) for oid, data, _ in past.revisions if data is not None]
            if revisions:
                yield past._replace(status=PACKED, revisions=revisions)

    def _wanted(self, tid: int) -> set[int]:
        self.position += 1
        self._update(self.position, self.position)
        return self.latest.oids_of(tid)

    def transactions(self, start: int = 0) -> Iterator[Past]:
        """Yield what a destination lacks that ends just before `start`.  The last transaction is
        always among them, and deletes the outdated objects."""
        if start > self.point or not self.point:
            return
        point = 0 if start else self.point
        for past in self._with_deletions(self.revisions(max(0, start - 1), self.point)):
            # A pack keeps the metadata of a placeholder for as long as the placeholder.
            yield past._replace(extension=marked(
                past.extension, point, self.placeholders and bool(point or past.blobs)))
            point = 0

    def _with_deletions(self, transactions: Iterator[Past]) -> Iterator[Past]:
        last = self._last
        for past in transactions:
            self.latest.renew(past.oids())
            if past.tid < self.point:
                yield past
            else:
                last = past
        deletions = list(map(Revision, self.latest.take_outdated()))
        yield last._replace(revisions=last.revisions + deletions)

    def is_overtaken(self) -> bool:
        return self.history.is_overtaken(self._after, self.point, bool(self._unseen))


class StateCopy(Migration):
    """Copies the last state of `history`.  `spool` is a temporary directory."""

    source: StateSide
    exclusive_as = 'copy'

    def __init__(self, history: History, spool: str, destination: Any, progress: Progress,
                 stop: Callable[[], bool], to_check: bool = True,
                 on_copy: Callable[[], None] | None = None) -> None:
        super().__init__(StateSide(history, Latest(spool), self._update), destination, progress,
                         stop, to_check=to_check, on_copy=on_copy)

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.source.latest.__exit__(kind, error, traceback)

    def transfer(self, quick: bool = False) -> None:
        self._repeat(self._copy_state)

    def verify(self) -> None:
        self._repeat(self._resume)
        self.checked = True

    def _final_facts(self) -> Facts:
        return self.source.facts().up_to(self.last)     # `verify` may have seen a later state

    def _repeat(self, step: Callable[[], None]) -> None:
        for restarts in range(RESTARTS + 1):
            try:
                return step()
            except (Differ, Interrupted):
                raise
            except Exception as error:
                is_of_pack = isinstance(error, SourcePacked) or self.source.history.was_packed()
                if restarts == RESTARTS or not is_of_pack:
                    raise

    def description(self) -> str:
        """Say what the finished copy holds."""
        return 'the state at %s, without history%s' % (
            tid_text(self.last), ', and with empty placeholders as blobs'
            * self.source.placeholders)

    def _copy_state(self) -> None:
        source = self.source
        self._resume()
        if not source.point:
            return
        self.carry_facts()
        self._announce()
        self.copy_from(self.last and self.last + 1)
        # Whatever a pack removes, the later transactions complete the copy.
        while source.is_overtaken():
            self._index(self.last)
            source.latest.outdate_all()
            if source.history.facts().pruned > self.last:       # the index may lack deletions
                self._resume()
            self.copy_from(self.last + 1)

    def _index(self, after: int) -> bool:
        self.progress.start('reading', 0, None, False)
        with reading(self.source):
            has_last = self.source.index(after, self.last)
        self.progress.clear()
        return has_last

    def _resume(self) -> None:
        """Index the source, and raise Differ unless the destination can be continued."""
        source, destination, written = self.source, self.destination, self.last
        self.begin()
        source.latest.take_outdated()
        _, extension = first_transaction(destination)
        if self.last and not point_of(extension):
            raise self._refusal('is not empty, and was not begun with --no-history')
        has_last = self._index(0)
        is_marked = has_placeholders(extension) or destination.facts().placeholders
        if is_marked != source.placeholders and (is_marked or self.last):
            raise self._refusal('was begun %s --no-blobs' % ('with' if is_marked else 'without'))
        highest = -1
        if self.last:
            if not has_last and self.last > source.packed:
                raise self._foreign(self.last)
            # No application can have committed below the state at which the first run was aiming.
            if not has_last and point_of(extension) <= self.last != written:
                raise self._refusal('ends with transaction %#018x, which %s no longer has or never'
                                    ' had' % (self.last, source.name))
            self._start('comparing')
            highest = self._compare_state()
            self._end(self.compared)
        if source.highest > highest:    # a deletion keeps its oid from being reused
            source.latest.outdate([source.highest])

    def _compare_state(self) -> int:
        """Compare the destination with the part of the state up to its last transaction, and
        return its highest oid."""
        latest, highest, previous = self.source.latest, -1, 0
        state = chain(self._state_up_to(self.last), [None])
        ours = next(state)
        for theirs in self.destination.transactions(0):
            if theirs.status != PACKED:
                raise self._foreign(theirs.tid)
            if ours is not None and ours.tid < theirs.tid:
                break
            oids = set()
            if ours is not None and ours.tid == theirs.tid:
                oids = self._compare_revisions(ours, theirs)
                ours = next(state)
            # What is indexed up to here, and was not found, is deleted in the source.
            latest.forget(latest.oids_of(theirs.tid) - oids, previous, theirs.tid)
            latest.renew(theirs.oids())
            for oid, data, _ in theirs.revisions:
                highest = max(highest, oid)
                if oid in oids:
                    continue
                if (latest.tid_of(oid) or theirs.tid) < theirs.tid:
                    raise self._foreign(theirs.tid)
                if data is not None:
                    latest.outdate([oid])
            previous = theirs.tid
            self.compared += 1
        if ours is not None:
            raise self._refusal('holds another state: it lacks transaction %#018x' % ours.tid)
        return highest

    def _state_up_to(self, last: int) -> Iterator[Past]:
        with reading(self.source):
            yield from map(self.destination.fit, self.source.revisions(0, last))

    def _compare_revisions(self, ours: Past, theirs: Past) -> set[int]:
        """Raise Differ unless the destination has these revisions, and return their oids."""
        oids = ours.oids()
        how = difference(ours, theirs.only(oids)._replace(extension=ours.extension))
        if how:
            raise self._refusal('holds another state: in transaction %#018x, %s' % (ours.tid, how))
        self.accept(ours, theirs)
        return oids

    def _foreign(self, tid: int) -> Differ:
        return self._refusal('has transaction %#018x, which does not lead to this state of %s' % (
            tid, self.source.name))

    def _refusal(self, why: str) -> Differ:
        return Differ('%s %s. Use %s' % (self.destination.name, why, self.destination.replacement))
