"""Which objects refer to which, and which of them are reached from the root.

References stand in a temporary file.  What is in memory is one byte for each oid, and little more:
oids are given one after another, so that nearly all of a page are those of objects.

A page is worked on until nothing in it waits any more, then the next one that has something: to and
fro, as references go up for the most part, and down where lists grow at their head.  So the file is
read from one end to the other a few times, and not at random.
"""
import re
import sys
from array import array
from bisect import bisect_left
from heapq import heappop, heappush
from itertools import accumulate, groupby
from os import pread
from tempfile import TemporaryFile

BITS = 10
PAGE = 1 << BITS                # oids
MASK = PAGE - 1
HEADER = 8                      # bytes
MOST_MISSING = 100_000          # oids that are remembered

# What is known of an oid.  An object waits when something reached refers to it, until its own
# references have been followed.  It is missed when it was collected, and is reached nevertheless.
NOTHING, FOUND, WAITING, REACHED, COLLECTED, MISSED = range(6)
# What it is then if something refers to it.
_REACHED = bytes.maketrans(bytes([FOUND, COLLECTED]), bytes([WAITING, MISSED]))
_FOUND = bytes.maketrans(bytes([NOTHING]), bytes([FOUND]))
_RUN = re.compile(bytes([WAITING]) + b'+')
_ALL_REACHED = bytes([REACHED]) * PAGE
_ALL_SLOTS = array('H', range(PAGE))


class Marks:

    def __init__(self, directory=None):
        self._file = TemporaryFile(prefix='neo-pack-', dir=directory)
        self._end = 0                   # of the file
        self._pages = {}                # number -> bytearray, what is known of each oid
        self._places = {}               # number -> array of (offset, length) of its segments
        # Numbers of the pages that may have such oids.  A pack asks after each of its deletions.
        self._waiting, self._missed = set(), set()
        self._unknown = set()           # oids of which nothing was known when they were reached

    def close(self):
        self._file.close()

    # -- what there is ------------------------------------------------------------------------
    def find(self, objects):
        """There are these `(oid, tid, size, references)`, by oid; references are the oids, of 8
        bytes each, one after another."""
        for number, page, found in self._by_page(objects):
            for oid, *_ in found:
                if page[oid & MASK] == NOTHING:
                    page[oid & MASK] = FOUND
            self._append(number, found)

    def find_block(self, base, block):
        """The same for a Block without deletions, whose range begins with the page of `base`."""
        slots, starts, start = block.slots, block.starts, 0
        while start < len(slots):
            first = slots[start] & ~MASK
            stop = bisect_left(slots, first + PAGE, start)
            number = base + first >> BITS
            page = self._page(number)
            if stop - start == PAGE:
                page[:], own = page.translate(_FOUND), _ALL_SLOTS
            else:
                own = array('H', [slot - first for slot in slots[start:stop]])
                for slot in own:
                    page[slot] = _FOUND[page[slot]]
            self._write_segment(
                number, own, array('I', [*accumulate(block.counts[start:stop])]),
                block.sizes[start:stop], block.tids[start:stop],
                block.targets[starts[start]:starts[stop]])
            start = stop

    def write(self, objects):
        """The same for revisions that are kept whatever refers to them; all of one object count."""
        for number, page, found in self._by_page(objects):
            for oid, *_ in found:
                page[oid & MASK] = WAITING
            self._waiting.add(number)
            self._append(number, found)

    def collect(self, oids):
        """These were deleted because nothing referred to them."""
        for oid in oids:
            page = self._page(oid >> BITS)
            known = page[oid & MASK]
            page[oid & MASK] = MISSED if known in (WAITING, REACHED, MISSED) else COLLECTED
            self._missed.add(oid >> BITS)

    def reach(self, oid):
        """Something refers to it.  False if there is no such object."""
        page = self._page(oid >> BITS)
        known = page[oid & MASK]
        if known in (FOUND, COLLECTED):
            page[oid & MASK] = WAITING if known == FOUND else MISSED
            (self._waiting if known == FOUND else self._missed).add(oid >> BITS)
        return known != NOTHING

    def keep(self, end):
        """As if something referred to all objects below this oid, the first one of a page."""
        for number, page in self._pages.items():
            if number < end >> BITS and (FOUND in page or COLLECTED in page):
                page[:] = page.translate(_REACHED)
                self._waiting.add(number)
                self._missed.add(number)

    def _page(self, number):
        page = self._pages.get(number)
        if page is None:
            page = self._pages[number] = bytearray(PAGE)
            self._places[number] = array('Q')
        return page

    def _by_page(self, objects):
        for number, found in groupby(objects, lambda found: found[0] >> BITS):
            yield number, self._page(number), list(found)

    def _append(self, number, objects):
        """A segment of the file: objects of one page that have come together."""
        slots, ends, sizes, tids, end = array('H'), array('I'), array('I'), array('Q'), 0
        for oid, tid, size, references in objects:
            if slots and slots[-1] == oid & MASK:       # another revision
                del slots[-1], ends[-1], sizes[-1], tids[-1]
            end += len(references) >> 3
            slots.append(oid & MASK)
            ends.append(end)
            sizes.append(size)
            tids.append(tid)
        targets = array('Q', b''.join([references for *_, references in objects]))
        if sys.byteorder == 'little':
            targets.byteswap()
        self._write_segment(number, slots, ends, sizes, tids, targets)

    def _write_segment(self, number, slots, ends, sizes, tids, targets):
        segment = b''.join([len(slots).to_bytes(HEADER, 'little'), tids, targets, sizes, ends,
                            slots])
        self._file.write(segment)
        self._places[number].extend((self._end, len(segment)))
        self._end += len(segment)

    def _segments(self, number):
        """`(slots, ends, sizes, tids, targets)` of each."""
        places = self._places[number]
        for i in range(0, len(places), 2):
            segment = memoryview(pread(self._file.fileno(), places[i + 1], places[i]))
            count = int.from_bytes(segment[:HEADER], 'little')
            targets, slots = HEADER + 8 * count, len(segment) - 2 * count
            sizes, ends = slots - 8 * count, slots - 4 * count
            yield (segment[slots:].cast('H'), segment[ends:slots].cast('I'),
                   segment[sizes:ends].cast('I'), segment[HEADER:targets].cast('Q'),
                   segment[targets:sizes].cast('Q'))

    # -- what is reached ------------------------------------------------------------------------
    def follow(self):
        """Follow references until nothing waits."""
        self._file.flush()
        direction = 1
        while self._waiting:
            ahead = sorted([direction * number for number in self._waiting])    # a heap
            while ahead:
                position = heappop(ahead)
                for number in self._follow(abs(position)) - self._waiting:
                    self._waiting.add(number)
                    if direction * number > position:
                        heappush(ahead, direction * number)
                self._waiting.remove(abs(position))
            direction = -direction

    def _follow(self, number):
        """Return the numbers of the other pages in which this has made objects wait."""
        pages, page, woken = self._pages, self._pages[number], set()
        segments = list(self._segments(number))
        slot = page.find(WAITING)
        while slot >= 0:
            # Objects that were created together are usually reached together, and their references
            # are adjacent in the file.
            stop = slot + 1
            if stop < PAGE and page[stop] == WAITING:
                stop = _RUN.match(page, stop).end()
                page[slot:stop] = _ALL_REACHED[slot:stop]
            else:
                page[slot] = REACHED
            for slots, ends, _, _, targets in segments:
                i = bisect_left(slots, slot)
                if i == len(slots) or slots[i] >= stop:
                    continue
                begin = ends[i - 1] if i else 0
                for target in (targets[begin:ends[i]] if stop - slot == 1 else
                               set(targets[begin:ends[bisect_left(slots, stop, i) - 1]])):
                    other = pages.get(target >> BITS)
                    known = NOTHING if other is None else other[target & MASK]
                    if known == FOUND:
                        other[target & MASK] = WAITING
                        if other is not page:
                            woken.add(target >> BITS)
                    elif known == COLLECTED:
                        other[target & MASK] = MISSED
                        self._missed.add(target >> BITS)
                    elif known == NOTHING and len(self._unknown) < MOST_MISSING:
                        self._unknown.add(target)
            slot = page.find(WAITING)
        return woken

    def is_reached(self, oid: int) -> bool:
        page = self._pages.get(oid >> BITS)
        return page is not None and page[oid & MASK] == REACHED

    def exists(self, oid: int) -> bool:
        page = self._pages.get(oid >> BITS)
        return page is not None and page[oid & MASK] != NOTHING

    def missing(self) -> tuple[list[int], bool]:
        """Return oids that reached objects refer to and that do not exist, and if those are all."""
        return (sorted([oid for oid in self._unknown if not self.exists(oid)]),
                len(self._unknown) < MOST_MISSING)

    def reference_to(self, oids: set[int]) -> tuple[int, int] | None:
        """Return a reached object and another one, among `oids`, to which it refers.  This may read
        the whole file."""
        self._file.flush()
        for number in sorted(self._pages):
            for slots, ends, _, _, targets in self._segments(number):
                if oids.isdisjoint(targets):
                    continue
                for slot, begin, end in zip(slots, [0, *ends], ends):
                    referrer = number << BITS | slot
                    found = oids.intersection(targets[begin:end]) - {referrer}
                    if found and self.is_reached(referrer):
                        return referrer, min(found)
        return None

    def missed(self):
        """The oids of those that have to come back."""
        for number in sorted(self._missed):
            page = self._pages[number]
            if MISSED not in page:
                self._missed.discard(number)
            else:
                yield from [number << BITS | slot for slot in range(PAGE) if page[slot] == MISSED]

    def unreached(self):
        """`(oid, tid, size)` of all objects that nothing refers to, as of when each is given."""
        self._file.flush()
        for number in sorted(self._pages):
            page = self._pages[number]
            if FOUND in page:
                for slots, _, sizes, tids, _ in self._segments(number):
                    slot = page.find(FOUND, slots[0])
                    while 0 <= slot <= slots[-1]:
                        i = bisect_left(slots, slot)
                        if slots[i] == slot:
                            yield number << BITS | slot, tids[i], sizes[i]
                        slot = page.find(FOUND, max(slot + 1, slots[i]))
