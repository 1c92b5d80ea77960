"""When garbage and blob chunks are due to be collected (docs/design/policies.md)."""
from math import inf

from ....cluster.notes.declared import COLLECTION, Collection
from ....protocol.limits import CollectLimits
from ....protocol.types import MAX_TID, Collected, Outcome
from ...notes import Notes

CHECKPOINTS = 100               # notes of the candidates' age within the grace period
PATIENT_FAILURES = 3            # in a row, before chunks no longer wait for a collection
DUTY = 4                        # a pause between two runs for chunks is this many times as long


class Schedule:
    """The history of the collections, as far as the notes have it.

    The age of the candidates is the sum of the seconds that primaries have counted on their
    monotonic clocks.  No wall clock takes part, and a stale note makes them younger."""

    def __init__(self, notes: Notes, limits: CollectLimits, now: float) -> None:
        self._notes, self._limits = notes, limits
        noted = notes.first(COLLECTION) or Collection()
        self.objects = noted.objects
        self.bytes = noted.bytes
        self.spared = noted.spared
        self.candidates = noted.candidates
        self.last = min(float(noted.time), now)     # when the last collection finished; 0: never
        self._listed = now - noted.age              # when the candidates were reported
        self._noted = now
        self.is_unfinished = noted.is_unfinished    # deleted objects may have to be restored
        self.failures, self.failure = 0, ''
        self.is_impossible = False
        self.hindered, self.hindrance = 0, ''   # finished runs in a row that had to keep all
        self._retry = 0.0

    def note(self, now: float) -> None:
        self._noted = now
        age = int(now - self._listed) if self.candidates else 0
        self._notes.put(COLLECTION, Collection(int(self.last), self.objects, self.bytes,
                                               self.spared, self.candidates, age,
                                               self.is_unfinished))

    @property
    def ripe(self) -> float:
        """Return the time from which the candidates may be deleted."""
        return self._listed + self._limits.grace

    @property
    def checkpoint(self) -> float:
        """Return when the age of the candidates should be noted next."""
        if not self.candidates or self._noted >= self.ripe + 1:
            return inf
        return self._noted + max(1.0, self._limits.grace / CHECKPOINTS)

    def due(self, period: int) -> float:
        """Return the time of the next collection."""
        due = self.last + period if self.last else 0.0
        if self.candidates and period >= self._limits.grace:
            due = max(due, self.ripe)   # a moment earlier, they would wait for another period
        return max(due, self._retry)

    @property
    def is_retried_soon(self) -> bool:
        """Return whether a failed collection is about to be continued.  A run for chunks would
        restore the objects that it has deleted."""
        return 0 < self.failures < PATIENT_FAILURES and not self.is_impossible

    def ended(self, result: Collected, period: int, now: float) -> None:
        if result.outcome == Outcome.DONE:
            self.forgive()
            self.last, self.is_unfinished = now, False
            self.hindered = self.hindered + 1 if result.message else 0
            self.hindrance = result.message
            self.objects, self.bytes, self.spared = result.objects, result.bytes, result.spared
            if result.candidates != self.candidates:
                self.candidates, self._listed = result.candidates, now
            self.note(now)
        else:
            self.failures, self.failure = self.failures + 1, result.message
            self.is_impossible = result.outcome == Outcome.IMPOSSIBLE
            longest = max(period, self._limits.longest_retry)
            self._retry = now + (longest if self.is_impossible else min(
                longest, self._limits.retry * 2 ** min(self.failures - 1, 30)))

    def forgive(self) -> None:
        """Forget the failures."""
        self.failures, self.failure, self.is_impossible, self._retry = 0, '', False, 0.0


class ChunkSchedule:
    """A blob's chunks become garbage when a pack passes the transaction that replaced it.  Such
    transactions lie between the tids `_first` and `_last`; a new primary suspects all."""

    def __init__(self, limits: CollectLimits, last_tid: int) -> None:
        self._limits = limits
        self._first, self._last = (0, last_tid) if last_tid else (MAX_TID, 0)
        self._swept = 0                 # the pack time of the last run
        self._has_chunks = False
        self._ended = self._pause = 0.0
        self.removed = 0                # by the last run
        self.failures, self.failure = 0, ''

    def written(self, tid: int) -> None:
        self._first, self._last = min(self._first, tid), tid

    def due(self, packed: int, resumes: bool) -> float:
        """Return the time of the next run; infinite as long as the pack time stays the same."""
        if resumes or self._swept < packed >= self._first:
            return self._ended + self._pause
        if self._swept < packed and self._has_chunks:
            # Emptying a blob, deleting it, or undoing a change writes no chunk.
            return self._ended + max(self._pause, self._limits.all_chunks)
        return inf

    def ended(self, result: Collected, last_tid: int, began: float, now: float) -> None:
        """Schedule the next run after one that began when `last_tid` was the last transaction."""
        limits = self._limits
        self._ended = now
        if result.outcome != Outcome.DONE:
            self.failures, self.failure = self.failures + 1, result.message
            self._pause = min(limits.longest_retry, limits.retry * 2 ** min(self.failures - 1, 30))
            return
        self.failures, self.failure = 0, ''
        self._swept, self._has_chunks, self.removed = result.tid, result.has_chunks, result.chunks
        done = result.tid if result.has_chunks else max(result.tid, last_tid)
        self._first = max(self._first, done + 1) if self._last > done else MAX_TID
        self._pause = max(limits.chunks, DUTY * (now - began),
                          0.0 if result.chunks else min(2 * self._pause, limits.idle_chunks))
