"""Transactions of the upstream cluster that are committed here as one, in bounded memory."""
from collections.abc import Iterator
from typing import Any

from ..client.core.client import Client
from ..client.core.commit.part import size_of
from ..client.core.operation import DONE, failed
from ..client.exception import TransactionFailed
from ..client.reading.all_copies import (HistoryReader, is_dangling, is_loss, is_placeholder,
                                         new_chunks)
from ..client.writing.imports import BATCH_BYTES, BATCH_RECORDS
from ..cluster.ids import without_chunks
from ..protocol.checksum import NO_DATA
from ..protocol.limits import STORED_AT_ONCE
from ..protocol.packets import MayBeAhead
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
        self._session, self._most = site.session, most
        self._transaction = self._session.run(_begin)
        if self._session.core.activity.connections != state.connection:
            self.close()                # the cluster may be promoted by now, and accept any import
            raise TransactionFailed('the primary of cluster %s was lost' % site.name)
        self._described: list[StoredMetadata] = []
        self.imported: list[Imported] = []
        self._records: list[Record] = []        # not sent yet
        self._size = self._sent = self._count = 0

    def is_full(self) -> bool:
        return (self._size >= BATCH_BYTES or self._count >= BATCH_RECORDS
                or len(self.imported) >= self._most)

    def add(self, metadata: StoredMetadata, records: Iterator[Record]) -> None:
        oids = []
        for record in records:
            oids.append(record.oid)
            self._records.append(record)
            self._size += size_of(record)
            if len(self._records) >= STORED_AT_ONCE or self._size - self._sent >= BATCH_BYTES:
                self._send()
        self._count += len(oids)
        self._size += len(metadata.user) + len(metadata.description) + len(metadata.extension)
        self._described.append(metadata)
        self.imported.append(Imported(metadata.tid, tuple(oids)))

    def _send(self) -> None:
        self._sent = self._size
        self._records.reverse()
        while self._records:
            self._session.run(_store, self._transaction, self._records)

    def commit(self) -> None:
        self._send()
        self._session.run(_vote, self._transaction, self._described, self.imported)
        self._session.run(Client.finish, self._transaction)

    def close(self) -> None:
        self._session.call(Client.abort, self._transaction)


def _begin(core: Client) -> Any:
    for peer in core.peers.values():    # the upstream cluster has accepted these ids
        if peer.identified:
            core.send(peer, MayBeAhead())
    return core.begin()


def _store(core: Client, transaction: Any, records: list[Record]) -> Any:
    """Store records from the end of the list until the storages must be waited for."""
    operation = DONE
    while records and operation is DONE:
        if transaction.error is not None:
            return failed(transaction.error)
        operation = transaction.add(core, records.pop())
    return operation


def _vote(core: Client, transaction: Any, described: list[StoredMetadata],
          imported: list[Imported]) -> Any:
    if transaction.error is not None:
        return failed(transaction.error)
    for tid, _, *metadata, oids in described:
        transaction.set_metadata(core, metadata, tid, oids)
    transaction.imports = tuple(imported)
    return transaction.vote(core)
