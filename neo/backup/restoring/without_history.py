"""A backup or a running cluster as the source of a copy without history
(neo/copying/without_history.py)."""
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

from ...cli.progress import Progress
from ...client.encoding.compression import compressor
from ...client.exception import BrokenData, MissingObject
from ...client.packing.deletions import is_of_pack
from ...cluster.ids import without_chunks
from ...cluster.table.facts import Facts
from ...copying.cluster import NEOSide
from ...copying.without_history import History, StateCopy, Wanted
from ...history.errors import MigrationError
from ...history.records import Past
from ...protocol.types import CHUNKS, Encoding, StoredRecord
from ..source.source import Source
from ..store.branches import Branch
from ..store.directory import Directory
from ..store.entries import (CHUNK, REFERENCED, STORED, Entry, by_transaction, past_with, selected,
                             transactions)
from ..store.errors import lost_record_advice
from .restore import facts_at

COMPRESSIONS = {Encoding.ZLIB: 'zlib', Encoding.ZSTD: 'zstd'}
UNREAD = b''                    # in place of the digest of a blob whose chunks are not needed


def _changes(entries: Iterable[Entry], collected: int) -> Iterator[tuple[Past, list[int]]]:
    """Yield the transactions of these stored entries with their oids.  Garbage that was deleted
    after `collected` stays: its pack may yet find that it is referenced again."""
    for metadata, own in by_transaction(entries):
        oids = []
        for entry in own:
            if entry[0] != CHUNK and entry[1] < CHUNKS:
                is_garbage = entry[0] == STORED and entry[2] == Encoding.COLLECTED
                if metadata.tid <= collected or not is_garbage:
                    oids.append(entry[1])
        yield past_with(metadata), oids


def _nothing(entry: Entry) -> Iterable[bytes]:
    return ()


class BackupHistory(History):
    """A branch up to a point in time.  Large data is kept in the directory `spool`.  The stored
    entries pass through `available` if their blobs are needed."""

    def __init__(self, directory: Directory, branch: Branch, point: int, spool: str,
                 with_blobs: bool,
                 available: Callable[[Iterator[Entry]], Iterator[Entry]] = iter) -> None:
        super().__init__(directory.path, with_blobs)
        self._available = available
        self._directory, self._spool = directory, spool
        self._chain, self._point = branch.chain, point
        self.may_have_blobs = any(file.blobs for file, _ in branch.chain if file.name.after < point)
        self._lost_records = branch.lost_records()
        self.compression = 'no'         # of the last compressed record that `changes` has seen
        self._facts = facts_at(directory, branch, point)
        self._collected = max([self._facts.collected, *[
            file.facts.collected for file in branch.files
            if file.facts and file.facts.collected <= point]])

    def facts(self) -> Facts:
        return self._facts

    def _entries(self, after: int, last: int) -> Iterator[Entry]:
        """Yield the stored entries of the files that this range touches."""
        later = [link for link in self._chain if link[1] > after]
        return self._directory.stored_entries(later, last)

    def changes(self, after: int) -> Iterator[tuple[Past, list[int]]]:
        entries = map(self._note_compression, self._entries(after, self._point))
        highest = -1
        for past, oids in _changes(entries, self._collected):
            if self._lost_records and not after:
                # As in `BackupSide.transactions`, a deletion keeps a lost oid from being reused.
                oids += [oid for oid in self._lost_records.get(past.tid, ()) if oid > highest]
                highest = max([highest, *oids])
            if past.tid > after:
                yield past, oids

    def _note_compression(self, entry: Entry) -> Entry:
        if entry[0] == STORED:
            self.compression = COMPRESSIONS.get(entry[2], self.compression)
        return entry

    def first_from(self, tid: int) -> Past | None:
        return next((past for past, _ in self.changes(tid - 1)), None)

    def read(self, after: int, last: int, wanted: Wanted) -> Iterator[Past]:
        entries = selected(self._entries(after, last),
                           lambda tid: wanted(tid) if tid > after else set(), self.with_blobs)
        if self.with_blobs:
            entries = self._available(entries)
        read = self._directory.contents.read_blob if self.with_blobs else _nothing
        for past, _ in transactions(entries, self._spool, read):
            yield past


class ClusterHistory(History):
    """A cluster that may commit and pack meanwhile.  `side` retries after transient errors."""

    def __init__(self, side: NEOSide, name: str, spool: str, with_blobs: bool) -> None:
        super().__init__(side.name, with_blobs)
        self._side, self._spool = side, spool
        self._source = Source(name, side.storage)
        self._began = self._indexed = self._side.retry(self._source.read_state)

    def _state(self) -> Any:
        state = self._side.retry(self._source.read_state)
        if state.past != self._began.past:
            raise MigrationError('%s was truncated, or its start was forced, during the copy. Run'
                                 ' the same command again' % self.name)
        return state

    def facts(self) -> Facts:
        return self._side.facts()

    def changes(self, after: int) -> Iterator[tuple[Past, list[int]]]:
        """Read only metadata, except for the transactions of an unfinished pack."""
        state = self._indexed = self._state()
        self.may_have_blobs = self._side.may_have_blobs()
        if not after:
            self._side.retry(self._source.hold, state.last)

        def read(start: int) -> Iterator[tuple[Past, list[int]]]:
            for metadata in self._side.cluster.history.stored_metadata(start, state.last + 1):
                tid, oids = metadata.tid, list(without_chunks(metadata.oids))
                if oids and tid > state.collected and is_of_pack(metadata):
                    for _, entries in self._source.stored_transactions(
                            tid, tid + 1, lambda *_: UNREAD):
                        (_, oids), = _changes(entries, state.collected)
                yield past_with(metadata), oids
        return self._side.resume(read, after + 1, lambda found: found[0].tid)

    def read(self, after: int, last: int, wanted: Wanted) -> Iterator[Past]:
        return self._side.resume(partial(self._read, last, wanted), after + 1)

    def _read(self, last: int, wanted: Wanted, start: int) -> Iterator[Past]:
        source, with_blobs, oids, packed = self._source, self.with_blobs, set[int](), 0

        def known(record: StoredRecord, size: int) -> bytes | None:
            return None if with_blobs and record.oid in oids else UNREAD

        for metadata, entries in source.stored_transactions(start, last + 1, known):
            tid, oids = metadata.tid, wanted(metadata.tid)
            if not metadata.ttid:       # records whose metadata is missing, so they are not indexed
                oids = set(metadata.oids)
            read = partial(self._read_blob, tid) if with_blobs else _nothing
            entries = selected(entries, {tid: oids}.__getitem__, with_blobs)
            for past, removed in transactions(entries, self._spool, read):
                if removed and tid > packed and tid > (packed := self._state().packed):
                    raise MigrationError(
                        '%s is missing object %#x of transaction %#018x, which no pack has removed:'
                        ' %s' % (self.name, removed[0], tid, lost_record_advice(tid)))
                yield past._replace(blobs={oid: blob for oid, blob in past.blobs.items()
                                           if (tid, oid) not in self._side.lost})

    def _read_blob(self, tid: int, entry: Entry) -> Iterator[bytes]:
        try:
            yield from self._source.read_entry(tid, entry)
        except (MissingObject, BrokenData):
            if not self._side.may_lack_objects or entry[0] != REFERENCED:
                raise
            self._side.lost.add((tid, entry[1]))

    def is_overtaken(self, after: int, last: int, lacks: bool) -> bool:
        state = self._state()
        # The index cannot show what was in a transaction whose metadata is gone.
        return bool(state.whole_from > last and (lacks or state.pruned > after))

    def was_packed(self) -> bool:
        return bool(self._state().whole_from > self._indexed.last)


class StateRestore(StateCopy):
    """Restores one state.  Unless `compress` is given, a cluster gets the compression of the last
    compressed record in the backup."""

    def __init__(self, history: BackupHistory, spool: str, destination: Any, progress: Progress,
                 stop: Callable[[], bool], compress: str | None,
                 on_copy: Callable[[], None] | None = None) -> None:
        super().__init__(history, spool, destination, progress, stop, on_copy=on_copy)
        self._history, self._compress = history, compress

    def copy_from(self, start: int) -> None:
        if self._compress is None and isinstance(self.destination, NEOSide):
            self.destination.cluster.imports.compress = compressor(self._history.compression)
        super().copy_from(start)
