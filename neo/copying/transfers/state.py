"""--no-history: the finished copy holds exactly one state of its source, even if that commits and
packs meanwhile (docs/design/restore-copying.md, "One state")."""
from collections.abc import Callable, Iterator

from ...cli.progress import NO_BLOBS, UNKNOWN_BLOBS, Blobs, Progress
from ...cluster.ids import tid_text
from ...cluster.table.facts import Facts
from ...history.errors import Interrupted
from ...history.records import PACKED, Past, difference
from ..endpoints import Source, Target
from ..errors import RESTARTS, Differ, SourcePacked, reading, retry_notice
from ..latest import Latest
from ..marks import has_placeholders, point_of
from .base import Transfer
from .latest_state import LatestState

OVERTAKINGS = 100               # by packs; each round copies only what was committed since the last


def check_has_history(source: Source, target: Target) -> None:
    """Raise Differ if a copy with history would continue one without."""
    first = target.first_transaction()
    if target.facts().placeholders and not source.facts().placeholders:
        options = '--no-history --no-blobs'
    elif first is not None and _was_marked_by_copy(first, source):
        options = '--no-history'
        if has_placeholders(first.extension):
            options += ' --no-blobs'
    else:
        return
    raise Differ('%s holds a copy made with %s, which can only be continued in the same way. Use %s'
                 % (target.name, options, target.replacement))


def _was_marked_by_copy(first: Past, source: Source) -> bool:
    """The source may itself be a copy without history, and then has the same mark."""
    if not point_of(first.extension):
        return False
    ours = source.first_from(first.tid)
    return ours is not None and ours.tid == first.tid and ours.extension != first.extension


class StateCopy(Transfer):
    """`spool` is a temporary directory."""

    exclusive_as = 'copy'

    def __init__(self, source: Source, target: Target, spool: str, progress: Progress,
                 stop: Callable[[], bool], to_check: bool = True,
                 on_copy: Callable[[], None] | None = None) -> None:
        super().__init__(source, target, progress, stop, to_check, on_copy)
        self._latest = Latest(spool)
        self._state = LatestState(source, self._latest, self._update)
        self._cursor = self._state.cursor

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._latest.__exit__(kind, error, traceback)

    def transfer(self, quick: bool = False) -> None:
        self._despite_packs(self._copy_state)

    def verify(self) -> None:
        self._despite_packs(self._resume)
        self.checked = True

    def description(self) -> str:
        text = 'the state at %s, without history' % tid_text(self.last)
        if self._state.placeholders:
            text += ', and with empty placeholders as blobs'
        return text

    def _transactions(self, start: int) -> Iterator[Past]:
        return self._state.transactions(start)

    def _current_facts(self) -> Facts:
        return self._state.facts()

    def _final_facts(self) -> Facts:
        return self._state.facts().up_to(self.last)     # `verify` may have seen a later state

    def _blob_progress(self, after: int) -> Blobs:
        if self.source.plan.blobs and self.source.may_have_blobs:
            return UNKNOWN_BLOBS
        return NO_BLOBS

    def _despite_packs(self, step: Callable[[], None]) -> None:
        for restarts in range(RESTARTS + 1):
            try:
                return step()
            except (Differ, Interrupted):
                raise
            except Exception as error:
                is_of_pack = isinstance(error, SourcePacked) or self.source.was_packed()
                if restarts == RESTARTS or not is_of_pack:
                    raise
                self.source.warn(retry_notice(error))

    def _copy_state(self) -> None:
        self._resume()
        if not self._state.point:
            return
        self.carry_facts()
        self._announce()
        self.copy_from(self.last + 1 if self.last else 0)
        # Whatever a pack removes, the later transactions complete the copy.
        restarts = 0
        while self._state.is_overtaken():
            if restarts == OVERTAKINGS:
                raise SourcePacked('%s was packed %d times during the copy'
                                   % (self.source.name, restarts))
            restarts += 1
            self._index(self.last)
            self._latest.outdate_all()
            if self.source.facts().pruned > self.last:      # the index may lack deletions
                self._resume()
            self.copy_from(self.last + 1)

    def _index(self, after: int) -> bool:
        """Return whether the target's last transaction is among those above `after`."""
        self.progress.start('reading', 0, None, False)
        with reading(self.source.name):
            has_last = self._state.index(after, self.last)
        self.progress.clear()
        return has_last

    def _resume(self) -> None:
        """Index the source, and raise Differ unless the target can be continued."""
        written = self.last
        self.begin()
        self._latest.take_outdated()
        first = self.target.first_transaction()
        extension = first.extension if first else b''
        if self.last and not point_of(extension):
            raise self._refusal('is not empty, and was not begun with --no-history')
        has_last = self._index(0)
        self._check_placeholders(extension)
        highest = -1
        if self.last:
            if not has_last:
                self._check_last_was_packed(point_of(extension), written)
            self._start('comparing')
            highest = self._compare_state()
            self._end(self.compared)
        if self._state.highest > highest:       # a deletion keeps its oid from being reused
            self._latest.outdate([self._state.highest])

    def _check_placeholders(self, extension: bytes) -> None:
        is_marked = has_placeholders(extension) or self.target.facts().placeholders
        if is_marked and not self._state.placeholders:
            raise self._refusal('was begun with --no-blobs')
        if self.last and self._state.placeholders and not is_marked:
            raise self._refusal('was begun without --no-blobs')

    def _check_last_was_packed(self, aim: int, written: int) -> None:
        """The source lacks the target's last transaction.  The first run was copying the state at
        `aim`, and this one has `written` up to that tid."""
        if self.last > self._state.packed:
            raise self._foreign(self.last)
        # No application can have committed below the aim.
        if aim <= self.last and self.last != written:
            raise self._refusal('ends with transaction %#018x, which %s no longer has or never had'
                                % (self.last, self.source.name))

    def _compare_state(self) -> int:
        """Compare the target with the part of the state up to its last transaction, and return its
        highest oid."""
        highest = -1
        previous = 0
        state = self._state_up_to(self.last)
        ours = next(state, None)
        for theirs in self.target.transactions(0):
            if theirs.status != PACKED:
                raise self._foreign(theirs.tid)
            if ours is not None and ours.tid < theirs.tid:
                break
            current = set()
            if ours is not None and ours.tid == theirs.tid:
                current = self._compare_revisions(ours, theirs)
                ours = next(state, None)
            self._note_outdated(theirs, current, previous)
            highest = max([highest, *theirs.oids()])
            previous = theirs.tid
            self.compared += 1
        if ours is not None:
            raise self._refusal('holds another state: it lacks transaction %#018x' % ours.tid)
        return highest

    def _note_outdated(self, theirs: Past, current: set[int], previous: int) -> None:
        """Note the revisions of a transaction of the target that are not `current`.  The target's
        transaction before it has the tid `previous`."""
        latest = self._latest
        # What is indexed up to here, and was not found, is deleted in the source.
        latest.forget(latest.oids_of(theirs.tid) - current, previous, theirs.tid)
        latest.renew(theirs.oids())
        for oid, data, _ in theirs.revisions:
            if oid in current:
                continue
            if (latest.tid_of(oid) or theirs.tid) < theirs.tid:
                raise self._foreign(theirs.tid)
            if data is not None:
                latest.outdate([oid])

    def _state_up_to(self, last: int) -> Iterator[Past]:
        with reading(self.source.name):
            yield from map(self.target.fit, self._state.revisions(0, last))

    def _compare_revisions(self, ours: Past, theirs: Past) -> set[int]:
        """Raise Differ unless the target has these revisions, and return their oids."""
        oids = ours.oids()
        how = difference(ours, theirs.only(oids)._replace(extension=ours.extension))
        if how:
            raise self._refusal('holds another state: in transaction %#018x, %s' % (ours.tid, how))
        self.accept(ours, theirs)
        return oids

    def _foreign(self, tid: int) -> Differ:
        return self._refusal('has transaction %#018x, which does not lead to this state of %s'
                             % (tid, self.source.name))

    def _refusal(self, why: str) -> Differ:
        return Differ('%s %s. Use %s' % (self.target.name, why, self.target.replacement))
