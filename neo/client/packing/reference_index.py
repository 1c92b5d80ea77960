"""The requests of a garbage collection that avoids reading every record."""
from array import array
from typing import Any

from ...cluster.records import columns
from ...protocol.checksum import matches
from ...protocol.limits import INDEX_LOADED, INDEX_SPAN
from ...protocol.packets import ListCurrent, LoadObjects, ReadSnapshot
from ..history.scans import RowsRead
from ..load.failover import Fetcher, Read

LISTING = 16 * INDEX_SPAN       # bytes that the serials of a block cannot exceed
READ_AT_ONCE = 512              # so many small records fit into a reader's answer


class SerialsChunk(RowsRead):
    """Result: `((offsets in the block, tids), next oid or None, is_rewriting)`, or Regroup."""

    __slots__ = '_serials',

    def __init__(self, packet: ListCurrent, storage: str | None) -> None:
        super().__init__(packet, packet.rows, storage)
        self._serials: list[array[int]] = []

    def makes_sense(self, answer: Any) -> bool:
        try:
            slots, tids = self._serials = columns.decompress(answer.serials, 'HQ', LISTING)
        except ValueError:
            return False
        return len(slots) == len(tids) and max(slots, default=0) < INDEX_SPAN and (
            answer.next is None or answer.next > self.packet.start)

    def take(self, client: Fetcher, answer: Any) -> None:
        self.succeed(client, (self._serials, answer.next, answer.is_rewriting))


class ObjectsLoad(RowsRead):
    """Loads the first of these sorted oids.  Result: `(StoredRecords, the first oid that is left or
    None)`, or Regroup."""

    __slots__ = '_oids',

    def __init__(self, partitions: tuple[int, ...], oids: list[int], before: int, background: bool,
                 storage: str | None) -> None:
        super().__init__(LoadObjects(tuple(oids[:INDEX_LOADED]), before, partitions, background),
                         partitions, storage)
        self._oids = oids

    def makes_sense(self, answer: Any) -> bool:
        oids, before = self.packet.oids, self.packet.before
        covered = set(oids[:answer.covered])
        makes_progress = min(1, len(oids)) <= answer.covered <= len(oids)
        return makes_progress and all([record.oid in covered and record.tid < before
                                       for record in answer.records])

    def take(self, client: Fetcher, answer: Any) -> None:
        left = self._oids[answer.covered:]
        self.succeed(client, (answer.records, left[0] if left else None))


class ReaderLoad(Read):
    """Like ObjectsLoad, but asks one reader, once.  Any record may be missing."""

    def __init__(self, oids: list[int], before: int) -> None:
        packet = ReadSnapshot(before, None, tuple(oids[:READ_AT_ONCE]), None, is_scan=True)
        super().__init__(packet, oids[0])
        self._next = min(oids[READ_AT_ONCE:], default=None)

    def resume(self, client: Any) -> None:
        if client.phase == self.phase:
            self.peer = client.links.for_reading(client.table, self.partition(client))
        if self.peer is None or not client.prefetches.readers.ask_later(
                self.peer, self.packet, lambda answer: self.take(client, answer)):
            self.succeed(client, ([], None))

    def look(self, client: Any) -> None:
        client.prefetches.readers.check(self.peer)

    def take(self, client: Fetcher, answer: Any) -> None:
        asked = set(self.packet.others)
        intact = [(oid, tid, encoding, checksum, data, None)
                  for oid, tid, encoding, checksum, data in (answer.records if answer else ())
                  if oid in asked and tid < self.packet.before and matches(data, checksum)]
        self.succeed(client, (intact, self._next))


class BlockRequest(RowsRead):
    """Sends a request about blocks to `storage`, or to another one with this partition if that one
    is down.  Result: the values of the answer.  The request is dropped, with the result None, if
    the cluster has gone back in time since `past`."""

    __slots__ = '_past',

    def __init__(self, packet: Any, partition: int, storage: str | None, past: object) -> None:
        super().__init__(packet, (partition,), storage)
        self._past = past

    def resume(self, client: Fetcher) -> None:
        if client.phase == self.phase and client.past != self._past:
            self.succeed(client)
        else:
            super().resume(client)
