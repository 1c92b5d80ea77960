"""Transactions of the upstream cluster that are committed here as one, in bounded memory."""
from collections.abc import Iterator

from ..client.exception import TransactionFailed
from ..client.importing.batcher import is_full
from ..client.importing.bulk import BulkWriter
from ..client.importing.import_batch import Described
from ..cluster.ids import without_chunks
from ..history.all_copies import HistoryReader, is_dangling, is_loss, is_placeholder, new_chunks
from ..protocol.checksum import NO_DATA
from ..protocol.types import REMOVED_BY_PACK, Imported, Record, StoredMetadata
from .connection import Site, State


class Reading:
    """The upstream transactions above tid `after`, up to the last one of `state`, for a standby
    that is packed up to `packed_here`."""

    def __init__(self, site: Site, state: State, after: int, packed_here: int = 0) -> None:
        self._packed, self._removed = state.pack.tid, state.removed
        self._pointers_above = max(state.whole_from, packed_here)
        self.is_complete = True         # no pack has removed anything from what was read
        # An undo up to here may point to a deletion that a pack has removed.
        self._last_packed = state.table.last_pack.last
        self.reader = HistoryReader(site.name, state.table, site.scan, after + 1, state.last + 1)
        self.transactions = self.reader.transactions(site.transactions(after, state.last))

    def records_of(self, metadata: StoredMetadata) -> Iterator[Record]:
        """Yield the records of the next transaction.  A record that a pack has removed becomes a
        deletion: either it was one, or a later revision follows before the state is consistent."""
        tid, missing = metadata.tid, set(without_chunks(metadata.oids))
        is_packed, named, found = tid <= self._removed, set[int](), set[int]()
        for record in self.reader.records_of(metadata, with_chunks=True):
            if is_placeholder(record):
                continue
            target = record.data_tid or 0
            if is_dangling(record) and (is_loss(target, self._packed) or tid > self._last_packed):
                raise self.reader.missing('a part of transaction %#018x' % tid)
            if is_packed:
                named.update(new_chunks(record))
                found.add(record.oid)
                # A restore, or an undo, can make a removed record look like a deletion.
                self.is_complete &= record.data is not None
            missing.discard(record.oid)
            yield Record(record.oid, None, tid, record.encoding, record.checksum, record.data,
                         target if target > self._pointers_above else None)
        if missing and is_loss(tid, self._packed):
            raise self.reader.missing('object %#x of transaction %#018x' % (min(missing), tid))
        # Neither a pack's transaction nor one that was imported packed lists all that it had.
        if missing or named - found or is_packed and metadata.status == 'p':
            self.is_complete = False
        for oid in sorted(missing):
            yield Record(oid, None, tid, REMOVED_BY_PACK, NO_DATA, None, None)


class Batch:
    """Streams records to the storages; full at `most` transactions, and must be closed.  Only the
    connection of the `state` in which the follower was appointed can commit it."""

    def __init__(self, site: Site, state: State, most: int) -> None:
        # The upstream cluster has accepted these tids, even if they are far in the future.
        self._writer = BulkWriter[None](site.session, past=None, future=True)
        self._batch, self._most = self._writer.begin(None), most
        self._described: list[Described] = []
        self._metadata_size = 0
        self._batch.flush()
        if site.session.core.activity.connections != state.connection:
            self.close()                # the cluster may be promoted by now, and accept any import
            raise TransactionFailed('the primary of cluster %s was lost' % site.name)

    @property
    def imported(self) -> list[Imported]:
        return [imported for _, imported in self._described]

    def is_full(self) -> bool:
        return is_full(self._batch.size + self._metadata_size, self._batch.count,
                       len(self._described), self._most)

    def add(self, metadata: StoredMetadata, records: Iterator[Record]) -> None:
        oids = self._batch.stream(records)
        self._described.append((metadata, Imported(metadata.tid, tuple(oids))))
        self._metadata_size += sum(map(len, (metadata.user, metadata.description,
                                             metadata.extension)))

    def commit(self) -> None:
        self._batch.end(self._described)
        self._writer.wait()

    def close(self) -> None:
        self._batch.fail(TransactionFailed('the batch was given up'))
