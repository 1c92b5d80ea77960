"""All references of a snapshot: what refers to an object, how the root reaches it, what is missing.

The scan and its temporary file are those of a garbage collection.  A breadth-first search then logs
from where it has reached each object.  That log is a file too, so about three bytes per object stay
in memory.
"""
from array import array
from bisect import bisect_left, bisect_right
from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import compress, groupby, islice
from os import pread
from tempfile import TemporaryFile

from ..client.blobs.detection import STATELESS, has_blob_class
from ..client.exception import BrokenData, NEOStorageError
from ..client.history.background import ObjectsPage
from ..client.history.iteration import Pages, chunks
from ..client.packing.blocks import LIVE, Block, Entry
from ..client.packing.fingerprint import STANDARD, fingerprint
from ..client.packing.index import Describe, Index, Misleading
from ..client.packing.marks import BITS, FOUND, MASK, NOTHING, REACHED, WAITING, Marks
from ..client.packing.references import of_record
from ..client.packing.unreadable import MOST, ROOT
from ..jobs.collect_every.unreadable_references import (OID, Opaque, check_root, references,
                                                        unwrapped)
from ..protocol.limits import INDEX_SPAN
from ..protocol.types import CHUNKS, Encoding, StoredRecord
from .pickles import first
from .pruning import prune
from .snapshot import Snapshot

LOGGED_AT_ONCE = 1 << 15        # oids
LOADED_AT_ONCE = 500            # records
# Bytes from which the scan saves memory, at the cost of time.  A smaller record takes about as
# much memory as in the application.
VERY_LARGE = 32 << 20
MAPPING_ATTRIBUTES = b'data', b'_container'         # what `check_root` looks for
# The sizes of a blob's pickle, as the versions of ZODB write it, and as zodb-pgjsonb does.
BLOB_PICKLE_SIZES = frozenset([*range(18, 27), 33])
CHUNK_OIDS = range(CHUNKS, CHUNKS + (1 << 48))      # the index lists them as references of blobs
UNKNOWABLE = ('the references between objects cannot be known: %s. If the application encrypts its'
              ' records, only the application can follow them')

Watcher = Callable[[str, int], None]    # called with the step, and the objects that it has done


class Graph(Marks):
    """Call `build` first, and `close` in the end.  `lost_blobs` needs `finds_lost_blobs`, which
    loads many small records in spite of the index."""

    def __init__(self, snapshot: Snapshot, watch: Watcher, finds_lost_blobs: bool = False) -> None:
        super().__init__()
        self._snapshot, self._watch = snapshot, watch
        self._finds_lost_blobs = finds_lost_blobs
        self._log = TemporaryFile(prefix='neo-inspect-')    # an oid, then its parent, and so on
        self._parents = {ROOT: ROOT}    # the part of the log that has been looked up
        self._unreadable: set[int] = set()
        self._lost_blobs: set[int] = set()
        self._entrances: deque[tuple[int, int]] = deque()   # postponed objects, with their parents
        self.objects = 0
        self.reachable = 0
        self.is_from_index = False
        self._dangling = array('Q')     # a referrer, then a missing oid, and so on

    def close(self) -> None:
        super().close()
        self._log.close()

    def build(self, detours: Iterable[int]) -> None:
        """Read all references, and follow them from the root.  Raise NEOStorageError.

        The search enters the `detours` last, so that paths avoid them where they can.  They have no
        effect on what is reachable.
        """
        self._check_root()
        index = self._index(self._describe)
        try:
            if index.exists():
                self._scan_index(index, is_trusted=True)
                self.is_from_index = True
            else:
                self._scan_records()
        except (Misleading, BrokenData):
            # A listing ends at a corrupt record, whereas an Index asks for objects by oid.
            self._pages.clear()
            self.objects = 0
            self._scan_index(index, is_trusted=False)
        self._file.flush()
        self._search(detours)

    # -- the scan ---------------------------------------------------------------------------------
    def _check_root(self) -> None:
        root = self._snapshot.load(ROOT)
        if root is None:
            return
        try:
            data = unwrapped(self._snapshot.data(root))
            if len(data) >= VERY_LARGE and (pruned := prune(data, first(0), MAPPING_ATTRIBUTES)):
                data = pruned.record
            check_root(data)
        except (BrokenData, Opaque) as error:
            raise NEOStorageError(UNKNOWABLE % ('the root object cannot be read (%s)' % error))

    def _index(self, describe: Describe) -> Index:
        """Return the reference index of the collections that this cluster usually runs."""
        cluster = self._snapshot.cluster
        writer = fingerprint(references) if cluster.table().policies.collect_every else None
        return Index(cluster.access, cluster.history, cluster.access.core.past,
                     writer or STANDARD, describe, self._unreadable,
                     lambda oid, *_: self._note_unreadable(oid), updates=False, background=True)

    def _scan_records(self) -> None:
        cluster, before = self._snapshot.cluster, self._snapshot.tid + 1
        pages = Pages(lambda partitions, start: ObjectsPage(partitions, start, before), CHUNKS)
        for records in chunks(cluster.access, pages, cluster.history.groups(), 0):
            found = self._describe(records)
            self.find(found)
            self._count(len(found))

    def _count(self, objects: int) -> None:
        self.objects += objects
        self._watch('reading references', self.objects)

    def _scan_index(self, index: Index, is_trusted: bool) -> None:
        for base, block, older in index.scan(self._snapshot.tid, is_trusted):
            changes: dict[int, Entry | None] = {slot: None for slot, _, _ in block.deletions()}
            for oid, tid, size, targets in older:       # applications read these revisions
                changes[oid - base] = Entry(tid, LIVE, size, targets) if size else None
            live = block.changed(changes)
            if is_trusted and self._finds_lost_blobs:
                index.describe_again(base, _possible_lost_blobs(live))
            self.find_block(base, live)
            self._count(len(live))

    def _describe(self, records: list[StoredRecord]) -> list[tuple[int, int, int, bytes]]:
        found, decode = [], self._snapshot.cluster.history.decode
        for oid, tid, encoding, checksum, data, _ in records:
            if data is None:
                continue
            try:
                plain = decode(encoding, checksum, data, oid, tid)
                if len(plain) < STATELESS and encoding != Encoding.BLOB and has_blob_class(plain):
                    self._lost_blobs.add(oid)
                targets = _targets(plain)
            except (BrokenData, Opaque):
                self._note_unreadable(oid)
                targets = b''
            found.append((oid, tid, len(data), targets))
        return found

    def _note_unreadable(self, oid: int) -> None:
        self._unreadable.add(oid)
        if len(self._unreadable) > MOST:
            raise NEOStorageError(UNKNOWABLE % (
                'more than %d objects cannot be read, such as %#x' % (MOST, oid)))

    # -- the search -------------------------------------------------------------------------------
    def _search(self, detours: Iterable[int]) -> None:
        if not self.exists(ROOT):
            return
        for oid in filter(self.exists, detours):
            self._pages[oid >> BITS][oid & MASK] = WAITING
        self._entrances.append((ROOT, ROOT))
        while self._entrances:          # a search adds the detours that it meets
            self._search_from(*self._entrances.popleft())

    def _search_from(self, start: int, parent: int) -> None:
        self._pages[start >> BITS][start & MASK] = REACHED
        level = {start >> BITS: array('H', [start & MASK])}     # slots by page
        log = array('Q', [start, parent])
        while level:
            following: dict[int, array[int]] = defaultdict(lambda: array('H'))
            for number in sorted(level):
                slots = level.pop(number)
                self._visit(number, slots, following, log)
                self.reachable += len(slots)
                if len(log) >= LOGGED_AT_ONCE:
                    self._log.write(log)
                    del log[:]
                    self._watch('following references', self.reachable)
            level = following
        self._log.write(log)
        self._log.flush()

    def _visit(self, number: int, visited: 'array[int]', following: dict[int, 'array[int]'],
               log: 'array[int]') -> None:
        """Follow the references of these slots of one page."""
        pages = self._pages
        for oid, targets in self._references(number, sorted(visited)):
            for target in targets:
                page = pages.get(target >> BITS)
                known = NOTHING if page is None else page[target & MASK]
                if known == FOUND:
                    pages[target >> BITS][target & MASK] = REACHED
                    following[target >> BITS].append(target & MASK)
                    log.append(target)
                    log.append(oid)
                elif known == WAITING:
                    pages[target >> BITS][target & MASK] = REACHED
                    self._entrances.append((target, oid))
                elif known == NOTHING and not (self.is_from_index and target in CHUNK_OIDS):
                    self._dangling.extend((oid, target))

    def _references(self, number: int, wanted: list[int]) -> Iterator[tuple[int, memoryview]]:
        for slots, ends, _, _, targets in self._segments(number):
            for slot in wanted[bisect_left(wanted, slots[0]):bisect_right(wanted, slots[-1])]:
                i = bisect_left(slots, slot)
                if slots[i] == slot:
                    yield number << BITS | slot, targets[ends[i - 1] if i else 0:ends[i]]

    # -- the answers ------------------------------------------------------------------------------
    def dangling(self) -> list[tuple[int, int]]:
        """Return each reachable referrer with each missing oid that it refers to."""
        return list(dict.fromkeys(zip(self._dangling[::2], self._dangling[1::2])))

    def unreadable(self, only_reachable: bool) -> list[int]:
        """Return the objects whose references are unknown."""
        return sorted(filter(self.is_reached if only_reachable else self.exists, self._unreadable))

    def lost_blobs(self) -> list[int]:
        """Return the reachable blobs whose current revision has no file."""
        assert self._finds_lost_blobs
        return sorted(filter(self.is_reached, self._lost_blobs))

    def referrers(self, oid: int) -> Iterator[int]:
        """Yield the objects with a strong reference to this one."""
        for number in sorted(self._pages):
            for slots, ends, _, _, targets in self._segments(number):
                if oid in targets:
                    places = [place for place, target in enumerate(targets) if target == oid]
                    yield from dict.fromkeys(
                        [number << BITS | slots[bisect_right(ends, place)] for place in places])

    def referrers_of_several(self, first: Collection[int] | None = None
                             ) -> Iterator[tuple[int, memoryview]]:
        """Yield the reachable objects that have several references, with those in their pickled
        order.  If `first` is given, the first reference must be among these oids."""
        for number in sorted(self._pages):
            page = self._pages[number]
            for slots, ends, _, _, targets in self._segments(number):
                start = 0
                for slot, end in zip(slots, ends):
                    if end - start > 1 and (first is None or targets[start] in first):
                        if page[slot] == REACHED:
                            yield number << BITS | slot, targets[start:end]
                    start = end

    def last_references(self, oids: Iterable[int]) -> dict[int, int]:
        """Return the last reference of each of these objects that has one."""
        found = {}
        for number, own in groupby(sorted(filter(self.exists, oids)), lambda oid: oid >> BITS):
            for oid, targets in self._references(number, [oid & MASK for oid in own]):
                if targets:
                    found[oid] = targets[-1]
        return found

    def records(self, oids: Iterable[int]) -> Iterator[tuple[int, bytes]]:
        """Load these sorted objects in batches.  Leave out those that are corrupt."""
        decode = self._snapshot.cluster.history.decode
        loaded: list[StoredRecord] = []

        def keep(records: list[StoredRecord]) -> list[tuple[int, int, int, bytes]]:
            loaded.extend(records)
            return []

        index = self._index(keep)
        done = 0
        for number, own in groupby(oids, lambda oid: oid // INDEX_SPAN):
            base = number * INDEX_SPAN
            while slots := [oid - base for oid in islice(own, LOADED_AT_ONCE)]:
                index.describe_at(self._snapshot.tid, base, slots)
                for oid, tid, encoding, checksum, data, _ in loaded:
                    try:
                        if data is not None:
                            yield oid, decode(encoding, checksum, data, oid, tid)
                    except BrokenData:
                        self._note_unreadable(oid)
                loaded.clear()
                done += len(slots)
                self._watch('checking BTrees', done)

    def trace(self, oids: Iterable[int]) -> None:
        """Prepare `chain` for these objects, in one pass.  The log names a parent before its
        children, so it is read backwards."""
        wanted = {oid for oid in oids if oid not in self._parents and self.is_reached(oid)}
        end = self._log.tell()
        while wanted:
            start = max(0, end - OID * LOGGED_AT_ONCE)
            log = memoryview(pread(self._log.fileno(), end - start, start)).cast('Q')
            if not wanted.isdisjoint(log[::2]):
                for oid, parent in zip(log[-2::-2], log[::-2]):
                    if oid in wanted:
                        wanted.remove(oid)
                        self._parents[oid] = parent
                        if parent not in self._parents:
                            wanted.add(parent)
            end = start

    def is_traced(self, oid: int) -> bool:
        """Return whether the object is on a chain that `trace` has prepared."""
        return oid in self._parents

    def parent(self, oid: int) -> int:
        """Return the object before this one on its chain."""
        self.trace([oid])
        return self._parents[oid]

    def chain(self, oid: int) -> list[int]:
        """Return a short series of objects from the root to this one, which is reachable."""
        self.trace([oid])
        chain = [oid]
        while chain[-1] != ROOT:
            chain.append(self._parents[chain[-1]])
        return chain[::-1]


def _possible_lost_blobs(block: Block) -> dict[int, int]:
    """Return slots with their tids.  The index knows no classes, but most records do not have
    the size of a blob without a file."""
    has_size = map(BLOB_PICKLE_SIZES.__contains__, block.sizes)
    return dict(compress(zip(block.slots, block.tids), has_size))


def _targets(data: bytes) -> bytes:
    """Return the oids of the strong references, joined.  Raise Opaque."""
    data = unwrapped(data)
    if len(data) >= VERY_LARGE and (pruned := prune(data, first(0))):
        return pruned.strong_oids
    try:
        oids = of_record(data)
        joined = b''.join(oids)
    except Exception as error:
        raise Opaque(str(error)) from None
    if len(joined) != OID * len(oids):
        raise Opaque('a reference is not an oid')
    return joined
