"""Read-ahead: which objects to request together with one that is not cached.

Guesses come from four sources: the trail that other loads have left on the storages, neighboring
oids, the references of recently loaded objects, and the cached objects that others have changed.
Each source has a balance, and pauses while too few of its guesses are used.  Guessing takes time
even if it yields nothing, so there is also a balance of the whole (docs/design/reads.md).

Nothing here takes a lock or affects the result of a load, so a race only spoils a guess.
"""
from array import array
from collections import deque
from collections.abc import Container, Iterable, Sequence
from itertools import islice

from ...cluster.records.references import references
from ...protocol.limits import TRAIL
from ...protocol.types import CHUNKS
from ..cache.cache import AtSnapshot, Cache, Entry
from ..cache.changes import Changes

WORTH = 10              # one used object pays for this many guesses
FIRST, LEAST, MOST = 300, -100, 1000    # a source's initial balance, and its bounds
TRIES = 200             # a paused source is tried once in this many misses
EFFORT = 3              # looking for guesses costs as much as this many of them
PAUSE, BURST = 48, 3    # while that does not pay, it is tried for BURST misses out of PAUSE
BLOCK = 32              # neighboring oids that are requested together …
SCAN = 4 * BLOCK        # … or, if a miss is the very oid that follows them
NEAR = 16               # so many recent misses show whether their neighbors are worth requesting
REFERENCES = 30         # requested with one miss …
SEARCHED = 50           # … from among so many recently loaded objects
CHANGED = 2 * SCAN      # changed objects that are requested together …
COMMITS = 50            # … from among so many of the last transactions …
CANDIDATES = 2000       # … and so many of their oids
REMEMBERED = 20_000     # guesses whose use is still credited to their source


class Source:

    __slots__ = 'balance', '_due'

    def __init__(self) -> None:
        self.balance = FIRST
        self._due = TRIES

    def is_due(self, misses: int) -> bool:
        """Return whether to try this source now, although it is paused."""
        if misses < self._due:
            return False
        self._due = misses + TRIES
        return True


class Walk:
    """The loads of one thread."""

    def __init__(self) -> None:
        self.used: deque[Entry] = deque(maxlen=8 * TRAIL)   # first uses since the last miss
        self.unsearched: deque[Entry] = deque(maxlen=SEARCHED)
        self.blocks: deque[int] = deque(maxlen=NEAR)        # of recent misses
        self.block_end = -1             # follows the neighbors that were requested last
        self.expected = b''             # the last trail that a storage sent
        self.trail = array('q')         # oids that the storages have yet to be told
        self.news = 0                   # from this place on, a known trail has predicted them
        self.is_random = False          # the last miss was not worth any guesses
        self.snapshot = self.changed = 0    # its misses of which another revision was cached


class ReadAhead:

    def __init__(self) -> None:
        self.trails, self.neighbors, self.references = Source(), Source(), Source()
        self.changes = Source()
        self._refreshed = 0             # the changes below this tid have been guessed
        self._guessed: dict[int, Source] = {}
        self._balance = FIRST           # of the whole; never below zero, so that it resumes at once
        self._misses = 0

    def guess(self, walk: Walk, oid: int,
              cached: Container[int]) -> tuple[Sequence[int], int | None]:
        """Return the oids to request with this one, and the oid whose trail to ask for.  If that
        is None, the miss is already recorded; otherwise the caller adds it to `walk.used`."""
        if walk.used:
            self.settle(walk)
        misses = self._misses = self._misses + 1
        if not self._balance and misses % PAUSE >= BURST:
            walk.trail.append(oid)
            walk.news = len(walk.trail)
            walk.is_random = True
            return (), None
        walk.is_random = False
        guesses: dict[int, Source] = {oid: self.trails}
        expected = walk.expected
        place = expected.find(oid.to_bytes(8, 'little'))
        if not place % 8 and (self.trails.balance > 0 or self.trails.is_due(misses)):
            # A trail is followed only once it has predicted a miss.
            trail = memoryview(expected)[place:].cast('q')
            self._add(guesses, self.trails, trail, cached)
            last = trail[-1] if 0 <= trail[-1] < CHUNKS else oid
        else:
            last = oid
            block = oid // BLOCK
            is_near = oid == walk.block_end or block in walk.blocks or block - 1 in walk.blocks
            if is_near and (self.neighbors.balance > 0 or self.neighbors.is_due(misses)):
                walk.block_end = oid + SCAN if oid == walk.block_end else (block + 1) * BLOCK
                self._add(guesses, self.neighbors, range(block * BLOCK, walk.block_end), cached)
            walk.blocks.append(block)
            if self.references.balance > 0 or self.references.is_due(misses):
                self._add(guesses, self.references, self._referenced(walk, cached), cached)
            walk.news = len(walk.trail) + len(guesses)
        del guesses[oid]
        return self._remember(guesses), last

    def guess_changes(self, walk: Walk, oid: int, before: int, cache: Cache,
                      changes: Changes) -> Sequence[int]:
        """Return the objects of which only an outdated revision is cached, to request with this
        one.  Each change is guessed once, since all threads share the cache."""
        if walk.used:
            self.settle(walk)
        self._misses += 1
        if self.changes.balance <= 0 and not self.changes.is_due(self._misses):
            return ()
        changed = islice(changes.latest(self._refreshed, before, COMMITS), CANDIDATES)
        current = AtSnapshot(cache, before)
        outdated = [it for it in dict.fromkeys(changed)
                    if it in cache.newest and it != oid and it not in current]
        self._refreshed = before
        guesses: dict[int, Source] = {}
        self._add(guesses, self.changes, outdated[:CHANGED], ())
        return self._remember(guesses)

    def _remember(self, guesses: dict[int, Source]) -> Sequence[int]:
        """Charge the whole for these guesses, and return their oids."""
        self._balance = max(0, self._balance - EFFORT - len(guesses))
        if guesses:
            if len(self._guessed) > REMEMBERED:
                self._guessed = {}
            self._guessed.update(guesses)
        return list(guesses)

    def settle(self, walk: Walk) -> None:
        """Credit the guesses that were used since the last miss, and extend the trail."""
        used, walk.used = walk.used, deque(maxlen=walk.used.maxlen)
        guessed, trail, credit = self._guessed, walk.trail, 0
        for entry in used:
            trail.append(entry.oid)
            source = guessed.pop(entry.oid, None)
            if source is not None:
                credit += WORTH
                if source.balance < MOST:
                    source.balance += WORTH
        self._balance = min(MOST, self._balance + credit)
        walk.unsearched += used

    @staticmethod
    def _add(guesses: dict[int, Source], source: Source, oids: Iterable[int],
             cached: Container[int]) -> None:
        new = [oid for oid in oids if oid not in cached and oid not in guesses
               and 0 <= oid < CHUNKS]
        guesses.update(dict.fromkeys(new, source))
        source.balance = max(LEAST, source.balance - len(new))

    @staticmethod
    def _referenced(walk: Walk, cached: Container[int]) -> list[int]:
        found: list[int] = []
        unsearched = walk.unsearched
        while unsearched and len(found) < REFERENCES:
            entry = unsearched.pop()
            found += [oid for oid in references(entry.encoding, entry.data) if oid not in cached]
        return found[:REFERENCES]
