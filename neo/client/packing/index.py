"""The references of all objects at one tid, taken from the reference index where it has them.

For each block of oids, the storages list the current revisions.  An entry of the index counts only
if it is for exactly that revision; the other records are loaded, and the block is stored again.
docs/design/history.md explains why this is exact.
"""
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from itertools import chain, compress, islice, repeat, zip_longest
from operator import ne
from random import Random
from typing import Any, NamedTuple

from ...protocol.limits import INDEX_KEPT, INDEX_LOADED, INDEX_SPAN
from ...protocol.packets import ListCurrent, LoadIndex, StoreIndex, TrimIndex
from ...protocol.types import CHUNKS, MAX_ID, Encoding, StoredRecord
from ..exception import BrokenData
from ..history.iteration import Asked, chunks
from ..history.scans import Regroup, by_storage
from .blocks import COLLECTED, DELETED, LIVE, Block, Entry, unsealed
from .fingerprint import STANDARD
from .reference_index import READ_AT_ONCE, BlockRequest, ObjectsLoad, ReaderLoad, SerialsChunk
from .unreadable import ROOT

SAMPLES = 8                     # entries of a block that are verified, unless ZODB reads them
STREAM = INDEX_SPAN // 2        # oids; two streams keep a storage busy while the client works
_new = tuple.__new__            # takes half the time of a NamedTuple's constructor

# Returns `(oid, tid, size, references)` for the records that have data.
Describe = Callable[[list[StoredRecord]], list[tuple[int, int, int, bytes]]]


class Misleading(Exception):
    """The index was written by a function with the same fingerprint, and other results."""


class Found(NamedTuple):
    """The objects from oid `base` on.  If all copies have lost an indexed revision, `block` still
    has it, and `older` describes the revision that is loaded in its place."""
    base: int
    block: Block
    older: list[tuple[int, int, int, bytes]]


def every_copy(history: Any) -> list[tuple[str | None, tuple[int, ...]]]:
    """Return each storage with its readable partitions."""
    readable = history.table().readable
    return list(by_storage(readable, range(len(readable))).items())


class Index:
    """`fingerprint` identifies the function with which `describe` reads references.  A scan in
    the `background` is unattended, so it lists the revisions of every copy.  The oids in
    `unreadable` are never indexed; `on_corrupt(oid, tid, error)` adds one that no storage sends."""

    def __init__(self, access: Any, history: Any, past: Any, fingerprint: bytes,
                 describe: Describe, unreadable: Collection[int],
                 on_corrupt: Callable[[int, int, Exception], None], *,
                 updates: bool, background: bool) -> None:
        self._access, self._history, self._past = access, history, past
        self._fingerprint, self._describe = fingerprint, describe
        self._unreadable, self._on_corrupt = unreadable, on_corrupt
        self._variant = int(fingerprint != STANDARD)
        self._updates, self._background = updates, background
        self._before = 0
        self._storing: Asked | None = None
        self.loaded = 0                 # records

    def exists(self) -> bool:
        """Return whether a collection has left an index, judging by its first block."""
        stored, = self._ask_block(0, LoadIndex(0, self._variant)).answer() or (b'',)
        return bool(unsealed(stored, self._label(0)))

    def scan(self, tid: int, trusted: bool = True) -> Iterator[Found]:
        """Yield all objects except blob chunks.  Raise Misleading if the index is `trusted` and
        proves wrong."""
        self._before, position, numbers = tid + 1, 0, []
        while position < CHUNKS:
            number = position // INDEX_SPAN
            loading = self._ask_block(number, LoadIndex(number, self._variant))
            serials, following = self._list(number * INDEX_SPAN)
            stored, = loading.answer() or (b'',)
            indexed = unsealed(stored if trusted else b'', self._label(number))
            found = self._update(number * INDEX_SPAN, indexed, serials)
            if found.block:
                numbers.append(number)
                if found.block is not indexed:
                    self._store(number, found.block)
            position = min(following, CHUNKS)
            yield found
        self._await_store()
        if self._updates:
            self._trim(numbers)

    def describe_again(self, base: int, tids: dict[int, int]) -> None:
        """Pass the records of these slots, each given with its tid, to `describe`."""
        self._load_around_damage(base, dict.fromkeys(tids), sorted(tids), tids)

    def describe_at(self, tid: int, base: int, slots: list[int]) -> None:
        """Pass the records that these slots have at `tid` to `describe`, without a scan."""
        self._before = tid + 1
        self.describe_again(base, dict.fromkeys(slots, tid))

    # -- what is current ------------------------------------------------------------------------
    def _list(self, base: int) -> tuple[dict[int, int], int]:
        """Return the current tid of each slot, and the first oid of a later block."""
        def ask(storage: str | None, group: tuple[int, ...], start: int) -> None:
            packet = ListCurrent(start, self._before, group, self._background, packs)
            asked.append((storage, Asked(self._access, lambda core, *_: core.attempt(
                SerialsChunk(packet, storage)), group, start)))
        packs = self._updates and not self._background and self.loaded >= STREAM
        asked: deque[tuple[str | None, Asked]] = deque()
        serials: dict[int, int] = {}
        following = CHUNKS
        self._is_rewriting = False      # any of the storages
        for storage, group in (every_copy(self._history) if self._background else
                               zip(repeat(None), self._history.groups())):
            ask(storage, group, base)
        while asked:
            storage, one = asked.popleft()
            answer = one.answer()
            if type(answer) is Regroup:
                for group in answer.groups:
                    ask(storage, group, one.position)
                continue
            (slots, tids), start, is_rewriting = answer
            self._is_rewriting |= is_rewriting
            serials.update(zip(slots, map(max, tids, map(serials.get, slots, repeat(0)))
                               if self._background else tids))
            if start is not None and start < base + INDEX_SPAN:
                ask(storage, one.rows, start)
            elif start is not None:
                following = min(following, start)
        return serials, following

    def _update(self, base: int, indexed: Block, serials: dict[int, int]) -> Found:
        """Return the block as it is now.  This empties `serials` of what the index has."""
        # The newest revision of each slot that is known to have existed.
        expected, listed = {}, [*map(serials.pop, indexed.slots, repeat(0))]
        for i in compress(range(len(indexed)), map(ne, listed, indexed.tids)):
            tid = indexed.tids[i]
            expected[indexed.slots[i]] = max(listed[i], tid if tid < self._before else 0)
        expected.update(serials)
        self._verify(base, indexed, expected)
        changes: dict[int, Entry | None] = dict.fromkeys(expected)
        if self._is_rewriting:
            self._load(base, changes, sorted(base + slot for slot in expected), by_readers=True)
        missing = sorted(slot for slot, entry in changes.items() if entry is None)
        self._load_around_damage(base, changes, missing, expected)
        doubtful = [base + slot for slot, entry in changes.items()
                    if (entry.tid if entry else 0) < expected[slot]]
        for storage in self._history.table().readers() if doubtful else ():
            self._load(base, changes, sorted(doubtful), storage)
        older = []
        for oid in doubtful:
            entry, known = changes[oid - base], indexed.entry(oid - base)
            if entry is not None and known is not None and entry.tid < known.tid < self._before:
                del changes[oid - base]
                older.append((oid, entry.tid, entry.size, entry.references))
        return Found(base, indexed.changed(changes), sorted(older))

    def _verify(self, base: int, indexed: Block, stale: dict[int, int]) -> None:
        """Compare a few entries with their records: a fingerprint cannot cover everything."""
        if self._fingerprint == STANDARD:
            return
        chosen = Random(self._before + base).sample(range(len(indexed)), min(SAMPLES, len(indexed)))
        entries: dict[int, Entry | None] = {
            indexed.slots[i]: None for i in chosen if indexed.slots[i] not in stale}
        oids = [base + slot for slot in sorted(entries)]
        try:
            self._load(base, entries, oids, None)
        except BrokenData:              # a corrupt record keeps its indexed references
            for oid in oids:
                with suppress(BrokenData):
                    self._load(base, entries, [oid], None)
        for slot, entry in entries.items():
            known = None if base + slot in self._unreadable else indexed.entry(slot)
            if entry and known and entry.tid == known.tid and entry.references != known.references:
                raise Misleading('object %#x' % (base + slot))

    def _load_around_damage(self, base: int, entries: dict[int, Entry | None], slots: list[int],
                            tids: dict[int, int]) -> None:
        """A storage refuses a whole request for one record that it cannot read: find that one."""
        try:
            self._load(base, entries, [base + slot for slot in slots], None)
        except BrokenData as error:
            if middle := len(slots) // 2:
                self._load_around_damage(base, entries, slots[:middle], tids)
                self._load_around_damage(base, entries, slots[middle:], tids)
            elif base + slots[0] == ROOT:
                raise
            else:
                slot, = slots
                self._on_corrupt(base + slot, tids[slot], error)
                entries[slot] = Entry(tids[slot], LIVE)

    def _load(self, base: int, entries: dict[int, Entry | None], oids: list[int],
              storage: str | None = None, by_readers: bool = False) -> None:
        """Load these sorted oids, from any copy or from those on `storage`, and put their entries
        into `entries` unless it has newer ones."""
        streams = [self._stream(oids[first:first + STREAM], storage, by_readers)
                   for first in range(0, len(oids), STREAM)]
        for records in chain.from_iterable(zip_longest(*streams, fillvalue=[])):
            self.loaded += len(records)
            described = {oid: _new(Entry, (tid, LIVE, size, references))
                         for oid, tid, size, references in self._describe(records)}
            for oid, tid, encoding, _, _, _ in records:
                known = entries[oid - base]
                if known is None or known.tid < tid:
                    entries[oid - base] = described.get(oid) or Entry(
                        tid, COLLECTED if encoding == Encoding.COLLECTED else DELETED)

    def _stream(self, oids: list[int], storage: str | None,
                by_readers: bool) -> Iterator[list[StoredRecord]]:
        table = self._history.table()
        partitions = table.placement.of_oids(oids)
        needed = set(partitions)
        groups = self._history.groups() if storage is None else [
            [partition for partition in sorted(needed) if storage in table.readable[partition]]]

        def fetch(core: Any, group: tuple[int, ...], start: int) -> Any:
            first, wanted = bisect_left(oids, start), set(group).__contains__
            some = compress(oids[first:], map(wanted, partitions[first:]))
            if by_readers:
                return core.attempt(ReaderLoad([*islice(some, READ_AT_ONCE + 1)], self._before))
            return core.attempt(ObjectsLoad(group, [*islice(some, INDEX_LOADED + 1)], self._before,
                                            self._background, storage))
        groups = [tuple(partition for partition in group if partition in needed)
                  for group in groups]
        yield from chunks(self._access, fetch, filter(None, groups), oids[0])

    # -- the blocks on the storages ---------------------------------------------------------------
    def _label(self, number: int) -> bytes:
        """An oid and a tid determine a record only within one timeline."""
        return b'%d %b%b' % (number, self._past[0], self._fingerprint)

    def _ask_block(self, number: int, packet: Any) -> Asked:
        table = self._history.table()
        partition = table.placement.of_block(number)
        storages = sorted(table.readable[partition])
        return self._ask(packet, partition, storages[number // len(table.readable) % len(storages)]
                         if storages else None)

    def _ask(self, packet: Any, partition: int, storage: str | None) -> Asked:
        return Asked(self._access, lambda core, *_: core.attempt(
            BlockRequest(packet, partition, storage, self._past)), (partition,), None)

    def _store(self, number: int, block: Block) -> None:
        if self._updates:
            if self._unreadable:
                block = block.changed({slot: None for slot in block.slots
                                       if number * INDEX_SPAN + slot in self._unreadable})
            packet = StoreIndex(number, self._variant, block.sealed(self._label(number)))
            self._await_store()
            self._storing = self._ask_block(number, packet)

    def _await_store(self) -> None:
        storing, self._storing = self._storing, None
        if storing is not None:
            storing.answer()

    def _trim(self, numbers: list[int]) -> None:
        """Make the storages drop all other blocks, and those of partitions that have moved."""
        partitions = {storage: partition for partition, storages in enumerate(
            self._history.table().readable) for storage in storages}
        for start in range(0, len(numbers) or 1, INDEX_KEPT):
            stop = start + INDEX_KEPT
            packet = TrimIndex(numbers[start] if start else 0,
                               numbers[stop] - 1 if stop < len(numbers) else MAX_ID // INDEX_SPAN,
                               tuple(numbers[start:stop]))
            for storage, partition in sorted(partitions.items()):
                while any(self._ask(packet, partition, storage).answer() or ()):
                    pass
