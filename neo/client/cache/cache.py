"""Revisions of objects kept in memory (docs/architecture.md, "Reads and caches").

The cache is multi-version: an entry says that `oid` had these data from `tid` until `next_tid`,
or that this revision is current as far as has been heard.  It is bounded in bytes, and resists
scans in the way of S3-FIFO: what is new enters a small queue, and only what is asked for again
there, was known not long ago, or was prefetched, gets into the large one.  A hit changes one small
integer and moves nothing.  Only uses count, however an object has arrived: see "What the cache
keeps" in docs/design/reads.md.
"""
from collections import OrderedDict, deque
from typing import NamedTuple

# What an entry costs beside its data: itself, its place in a queue and in the index.
OVERHEAD = 300
SMALL_SHARE = 0.1
# In a small cache, the small queue takes up to this share, to hold the guesses of one load.
GUESSES, GUESSES_SHARE = 256 * 1024, 0.3
MAX_USES = 3
UNUSED = -1             # uses of what has come along with another one
# Old revisions of one object that are kept: an object written all the time has many.
MAX_REVISIONS = 8
REVIEWED = 16           # prefetched entries that are looked at for each eviction, on average


class StoredRevision(NamedTuple):
    """The result of a load."""

    tid: int
    next_tid: int | None                # None: it is current
    encoding: int
    checksum: bytes | None              # None: it has been verified
    data: bytes
    data_tid: int | None = None         # the revision that holds the data, if that is known


class Entry:
    __slots__ = ('oid', 'tid', 'next_tid', 'encoding', 'checksum', 'data', 'data_tid', 'older',
                 'uses', 'size', 'queue')

    def __init__(self, oid, tid, next_tid, encoding, checksum, data, data_tid):
        self.oid = oid
        self.tid = tid
        self.next_tid = next_tid        # None: current
        self.encoding = encoding
        self.checksum = checksum        # None: it has been verified
        self.data = data
        self.data_tid = data_tid
        self.older = None               # the next older revision that is here
        self.uses = 0                   # since it was last looked at for eviction
        self.size = len(data) + OVERHEAD
        self.queue = None               # None: not in the cache

    def record(self) -> StoredRevision:
        return StoredRevision(self.tid, self.next_tid, self.encoding, self.checksum, self.data,
                              self.data_tid)


class Queue:
    """Entries in order of arrival.  Those that left otherwise stay as holes until they come
    to its end; they hold no data any more."""

    __slots__ = 'entries', 'size', 'alive'

    def __init__(self):
        self.entries = deque()
        self.size = 0
        self.alive = 0

    def push(self, entry):
        entry.queue = self
        self.entries.append(entry)
        self.size += entry.size
        self.alive += 1

    def leave(self, entry):
        entry.queue = None
        self.size -= entry.size
        self.alive -= 1
        if len(self.entries) > 2 * self.alive + 1000:
            self.entries = deque(e for e in self.entries if e.queue is self)

    def pop(self):
        while True:
            entry = self.entries.popleft()
            if entry.queue is self:
                self.leave(entry)
                return entry


class Prefetched:
    """Entries that are in the large queue only because they were prefetched.  They are the first
    to leave it once the application is done with them."""

    def __init__(self) -> None:
        self._awaited: list[Entry] = []
        self._done: deque[Entry] = deque()
        self._credit = 0

    def add(self, entry: Entry, cached: int) -> None:
        self._awaited.append(entry)
        if len(self._awaited) > 2 * cached + 1000:
            self._awaited = [it for it in self._awaited if it.queue is not None]

    def pop_done(self) -> Entry | None:
        """Return a cached entry that was used, or passed over for a later one."""
        self._credit += REVIEWED
        if not self._done and 0 < len(self._awaited) <= self._credit:
            self._review()
        while self._done:
            entry = self._done.popleft()
            if entry.queue is not None:
                return entry
        return None

    def _review(self) -> None:
        unused: list[Entry] = []
        for entry in self._awaited:
            if entry.queue is None:
                continue
            if entry.uses == UNUSED:
                unused.append(entry)
                continue
            if not self._done:
                self._done.extend(unused)
                unused = []
            self._done.append(entry)
        self._awaited, self._credit = unused, 0


class Cache:

    def __init__(self, max_size):
        self.max_size = max_size
        self._for_guesses = max(max_size * SMALL_SHARE, min(GUESSES, max_size * GUESSES_SHARE))
        self.hits = self.misses = self.added = self.evicted = self.invalidated = 0
        self.along = self.along_used = 0        # that came along with others, and of these …
        self.newest = {}                # oid -> its newest entry
        self._small = Queue()
        self._main = Queue()
        self._ghosts = OrderedDict()    # oids that were used and failed probation, oldest first
        self._prefetched = Prefetched()

    @property
    def size(self):
        """Bytes, with what the bookkeeping takes."""
        return self._small.size + self._main.size

    def __len__(self):
        return self._small.alive + self._main.alive

    def statistics(self):
        return {'hits': self.hits, 'misses': self.misses, 'added': self.added,
                'evicted': self.evicted, 'invalidated': self.invalidated,
                'along': self.along, 'along_used': self.along_used,
                'reused': self.hits - self.along_used,
                'entries': len(self), 'bytes': self.size, 'max_bytes': self.max_size}

    def use(self, entry):
        """Count it.  True if the entry came along with others, and is used for the first time."""
        self.hits += 1
        uses = entry.uses
        if uses < MAX_USES:
            entry.uses = uses + 1
            if uses == UNUSED:
                self.along_used += 1
                return True
        return False

    def knows(self, oid):
        """Is there any revision of it?"""
        return oid in self.newest

    def peek(self, oid, before) -> Entry | None:
        """Return the entry of the last revision below `before`, without counting a use.  Other
        threads may evict it meanwhile, but all later invalidations are above `before`."""
        entry = self.newest.get(oid)
        while entry is not None and entry.tid >= before:
            entry = entry.older
        if entry is None or entry.queue is None:
            return None
        if entry.next_tid is not None and entry.next_tid < before:
            return None
        return entry

    def holds(self, oid, before, heard):
        """The entry of the last revision below `before`, or None.  What is current is so up to
        `heard`, the last tid that this client knows of, and no further."""
        entry = self.peek(oid, before)
        if entry is not None and entry.next_tid is None and before > max(heard, entry.tid) + 1:
            return None
        return entry

    def add(self, oid, tid, next_tid, encoding, checksum, data, data_tid=None, along=False,
            wanted=False):
        """Keep a revision; returns its entry, which is in the cache or not.  Nobody has asked for
        what came `along` with others, unless it is `wanted` soon: then it gets into the large
        queue, as there may be more than the small one can hold."""
        self.along += along             # also what was here: it has cost as much
        above, entry = None, self.newest.get(oid)
        while entry is not None and entry.tid > tid:
            above, entry = entry, entry.older
        if entry is not None and entry.tid == tid:
            if entry.next_tid is None:
                entry.next_tid = next_tid
            return entry
        new = Entry(oid, tid, next_tid, encoding, checksum, data, data_tid)
        if new.size > self.max_size * (1 - SMALL_SHARE) or (above and next_tid is None):
            return new
        # If that one has an open end, its invalidation is on the way.  It stays, because a conflict
        # brings the newer revision, and its resolution needs both.
        new.older = entry
        if above is None:
            self.newest[oid] = new
        else:
            above.older = new
        self.added += 1
        if along:
            new.uses = UNUSED
        known = not along and self._ghosts.pop(oid, None) is not None or (
            entry is not None and entry.queue is self._main)
        if known and along and not wanted:
            # A guess must not displace the working set.  It succeeds its predecessor once used.
            self._add_ghost(oid)
            known = False
        (self._main if known or wanted else self._small).push(new)
        if wanted and along and not known:
            self._prefetched.add(new, self._main.alive)
        if entry is not None or above is not None:
            self._trim(oid)
        if self._small.size + self._main.size > self.max_size:
            self._shrink()
        return new

    def add_guesses(self, records):
        """Keep the current revisions, as `Found`, of objects that were read ahead and are not
        cached.  This is `add` for its most frequent case, in half the time."""
        newest, small = self.newest, self._small
        for oid, tid, encoding, checksum, data in records:
            entry = Entry(oid, tid, None, encoding, checksum, data, None)
            entry.uses, entry.queue = UNUSED, small
            newest[oid] = entry
            small.entries.append(entry)
            small.size += entry.size
        small.alive += len(records)
        self.added += len(records)
        self.along += len(records)
        self._shrink()

    # -- what outlives the process ------------------------------------------------------------
    def entries(self):
        """All of them, and holes; those that would leave first are first."""
        return [*self._small.entries, *self._main.entries]

    def saved(self, entry, heard):
        """What `put_back` takes, if it is current as of `heard`, the last tid at the time of
        `entries`; else None.  Others may change the cache meanwhile, as with `peek`."""
        queue = entry.queue
        values = (entry.oid, entry.tid, entry.encoding, entry.checksum, entry.data, entry.data_tid,
                  queue is self._main, max(entry.uses, 0))
        if entry.next_tid is None and entry.tid <= heard and entry.queue is not None:
            return values
        return None

    def put_back(self, oid, tid, encoding, checksum, data, data_tid, is_main, uses):
        """Add what is current, of an object of which there is no revision here."""
        entry = self.newest[oid] = Entry(oid, tid, None, encoding, checksum, data, data_tid)
        entry.uses = uses
        (self._main if is_main else self._small).push(entry)
        self.added += 1
        if self._small.size + self._main.size > self.max_size:
            self._shrink()

    def _trim(self, oid):
        entry = self.newest[oid]
        for _ in range(MAX_REVISIONS - 1):
            entry = entry.older
            if entry is None:
                return
        while entry.older is not None:
            self.discard(entry.older)

    def invalidate(self, oid, tid):
        """A transaction has written `oid`: what was current before is not any more."""
        entry = self.newest.get(oid)
        while entry is not None and entry.tid >= tid:   # it has arrived before its invalidation
            entry = entry.older
        if entry is not None and entry.next_tid is None:
            entry.next_tid = tid
            if entry.uses > 0:
                entry.uses = 0          # only old snapshots will want it
            self.invalidated += 1

    def discard(self, entry):
        """Forget an entry, for instance because its data are broken."""
        if entry.queue is not None:
            entry.queue.leave(entry)
            self._unlink(entry)

    def forget_past(self):
        """Only what is current is sure to be there after a pack."""
        for queue in self._small, self._main:
            for entry in list(queue.entries):
                if entry.queue is queue and entry.next_tid is not None:
                    self.discard(entry)

    def forget_after(self, tid):
        """Revisions that are newer were read before this client had heard of them."""
        for entry in list(self.newest.values()):
            while entry is not None and entry.tid > tid:
                older = entry.older
                self.discard(entry)
                entry = older

    def clear(self):
        for queue in self._small, self._main:
            for entry in queue.entries:
                entry.queue = None
        self.newest.clear()
        self._ghosts.clear()
        self._prefetched = Prefetched()
        self._small, self._main = Queue(), Queue()

    def free(self):
        """Drop all entries for good.  They stay valid for a thread that is still saving them."""
        self.newest.clear()
        self._ghosts.clear()
        self._prefetched = Prefetched()
        for queue in self._small, self._main:
            queue.entries.clear()

    def _shrink(self):
        small_size = self._for_guesses if self.along else self.max_size * SMALL_SHARE
        while self.size > self.max_size:
            if self._small.size > small_size:
                entry = self._small.pop()
                if self._passes_probation(entry):
                    entry.uses = 0
                    self._main.push(entry)
                else:
                    self._unlink(entry)
                    self.evicted += 1
            elif (entry := self._prefetched.pop_done()) is not None:
                if not self._passes_probation(entry):
                    self.discard(entry)
                    self.evicted += 1
            else:
                self._evict_main()

    def _passes_probation(self, entry):
        """Return whether it has earned a place in the large queue; if not, remember its use."""
        if entry.uses == UNUSED:
            return False
        if self._ghosts.pop(entry.oid, False) or entry.uses > 1:
            return True
        self._add_ghost(entry.oid)
        return False

    def _add_ghost(self, oid):
        self._ghosts[oid] = True
        # As many as entries, and not only as those in the large queue: that would never fill up.
        if len(self._ghosts) > len(self) + 100:
            self._ghosts.popitem(last=False)

    def _evict_main(self):
        entry = self._main.pop()
        if entry.uses > 0:
            entry.uses -= 1
            self._main.push(entry)
            return
        self._unlink(entry)
        self.evicted += 1

    def _unlink(self, entry):
        newer, other = None, self.newest[entry.oid]
        while other is not entry:
            newer, other = other, other.older
        if newer is not None:
            newer.older = entry.older
        elif entry.older is not None:
            self.newest[entry.oid] = entry.older
        else:
            del self.newest[entry.oid]
        entry.older = None
        # A hole in a queue must not hold memory; who was given the entry has its record.
        entry.data = b''


class AtSnapshot:
    """The oids that a cache can serve at an announced snapshot.  This needs no lock."""

    def __init__(self, cache: Cache, before: int) -> None:
        self._cache, self._before = cache, before

    def __contains__(self, oid: object) -> bool:
        return self._cache.peek(oid, self._before) is not None
