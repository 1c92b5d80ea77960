"""One state of a cluster, read as a backup reads it: the first pass needs only metadata.  A record
that all storages have lost, or a truncation during the copy, is an error."""
from collections.abc import Iterator
from functools import partial

from ...backup.source.source import BackupClient, State
from ...backup.store.entries import REFERENCED, Entry, past_with, selected, transactions
from ...backup.store.errors import lost_record_advice
from ...client.exception import BrokenData, MissingObject
from ...client.packing.deletions import is_of_pack
from ...cluster.ids import without_chunks
from ...history.errors import MigrationError
from ...history.records import Past
from ...protocol.types import StoredRecord
from ..backup.changes import changes_in, no_bytes
from ..endpoints import Wanted
from .source import ClusterSource

UNREAD = b''                    # in place of the digest of a blob whose chunks are not needed


class DirectClusterSource(ClusterSource):
    """A cluster without wrappers, so its records can be read as they are stored."""

    def prepare_state(self, spool: str) -> None:
        self._spool = spool
        self._entries = BackupClient(self.name.removeprefix('cluster '), self.storage)
        self._began = self._indexed = self.client.retry(self._entries.read_state)

    def _state(self) -> State:
        state = self.client.retry(self._entries.read_state)
        if state.past != self._began.past:
            raise MigrationError('%s was truncated, or its start was forced, during the copy. Run'
                                 ' the same command again' % self.name)
        return state

    def changes(self, after: int) -> Iterator[tuple[Past, list[int]]]:
        state = self._indexed = self._state()
        self.may_have_blobs = self._may_have_blobs()
        if not after:
            self.client.retry(self._entries.hold, state.last)
        return self.client.resume(partial(self._changes, state), after + 1, _tid_of_change)

    def _changes(self, state: State, start: int) -> Iterator[tuple[Past, list[int]]]:
        """Only the transactions of an unfinished pack need their records."""
        for metadata in self.client.internals.history.stored_metadata(start, state.last + 1):
            tid = metadata.tid
            oids = list(without_chunks(metadata.oids))
            if oids and tid > state.collected and is_of_pack(metadata):
                stored = self._entries.stored_transactions(tid, tid + 1, lambda *_: UNREAD)
                for _, entries in stored:
                    (_, oids), = changes_in(entries, state.collected)
            yield past_with(metadata), oids

    def revisions(self, after: int, last: int, wanted: Wanted) -> Iterator[Past]:
        return self.client.resume(partial(self._revisions, last, wanted), after + 1)

    def _revisions(self, last: int, wanted: Wanted, start: int) -> Iterator[Past]:
        with_blobs = self.plan.blobs
        oids: set[int] = set()          # that are wanted of the current transaction
        packed = 0

        def known(record: StoredRecord, size: int) -> bytes | None:
            return None if with_blobs and record.oid in oids else UNREAD

        for metadata, entries in self._entries.stored_transactions(start, last + 1, known):
            tid = metadata.tid
            oids = wanted(tid)
            if not metadata.ttid:       # records whose metadata is missing, so they are not indexed
                oids = set(metadata.oids)
            read = partial(self._read_blob, tid) if with_blobs else no_bytes
            entries = selected(entries, {tid: oids}.__getitem__, with_blobs)
            for past, removed in transactions(entries, self._spool, read):
                if removed and tid > packed:
                    packed = self._check_packed(removed[0], tid)
                yield self._without_lost_blobs(past)

    def _check_packed(self, oid: int, tid: int) -> int:
        """Return how far the cluster is packed, if that explains why it lacks this record."""
        packed = self._state().packed
        if tid > packed:
            raise MigrationError(
                '%s is missing object %#x of transaction %#018x, which no pack has removed: %s'
                % (self.name, oid, tid, lost_record_advice(tid)))
        return packed

    def _read_blob(self, tid: int, entry: Entry) -> Iterator[bytes]:
        try:
            yield from self._entries.read_entry(tid, entry)
        except (MissingObject, BrokenData):
            kind, oid = entry[:2]
            if not self.plan.lost_blobs or kind != REFERENCED:
                raise
            self.lost_blobs.add((tid, oid))

    def _without_lost_blobs(self, past: Past) -> Past:
        return past._replace(blobs={oid: blob for oid, blob in past.blobs.items()
                                    if (past.tid, oid) not in self.lost_blobs})

    def is_overtaken(self, after: int, last: int, lacks: bool) -> bool:
        state = self._state()
        # The index cannot show what was in a transaction whose metadata is gone.
        return state.whole_from > last and (lacks or state.pruned > after)

    def was_packed(self) -> bool:
        return self._state().whole_from > self._indexed.last


def _tid_of_change(change: tuple[Past, list[int]]) -> int:
    past, _ = change
    return past.tid
