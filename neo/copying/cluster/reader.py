"""Reads a cluster as applications do, or lists its objects from the index by oid.  The iterator,
which follows the index by tid, is never used."""
from collections.abc import Iterator
from functools import partial
from itertools import takewhile
from operator import attrgetter, itemgetter
from typing import Any

from ...client.history.iteration import Pages
from ...client.history.scans import Chunk, ObjectsChunk
from ...client.load.failover import Fetcher
from ...client.packing.reference_index import SerialsChunk
from ...protocol.limits import INDEX_SPAN
from ...protocol.packets import ListCurrent, ListObjects, ListSerials
from ...protocol.types import CHUNKS, MAX_ID
from ..endpoints import Listed, Served
from ..zodb.reader import StorageReader
from .client import ClusterClient


class ClusterReader(StorageReader):

    has_headers = True

    def __init__(self, client: ClusterClient) -> None:
        super().__init__(client.storage)
        self._client = client

    def sync(self) -> None:
        self._client.retry(super().sync)

    def prefetch(self, oids: list[int], before: int) -> None:
        self._client.retry(super().prefetch, oids, before)

    def load_before(self, oid: int, before: int) -> Served | None:
        return self._client.retry(super().load_before, oid, before)

    def objects(self, before: int, with_data: bool) -> Iterator[Listed] | None:
        if self._client.retry(self._client.internals.table).packed >= before:
            return None                 # the list would omit what the pack has removed
        read = self._with_data if with_data else self._serials
        return self._client.resume(partial(read, before), 0, itemgetter(0))

    def _serials(self, before: int, start: int) -> Iterator[Listed]:
        for oid, tid, exists in self._scan(ListSerials, before, start):
            if exists:
                yield oid, tid, None

    def _with_data(self, before: int, start: int) -> Iterator[Listed]:
        decode = self._client.internals.history.decode
        for oid, tid, encoding, expected, data, _ in self._scan(ListObjects, before, start):
            if data is not None:
                yield oid, tid, decode(encoding, expected, data, oid, tid)

    def _scan(self, request: Any, before: int, start: int) -> Iterator[Any]:
        def page(partitions: tuple[int, ...], start: int) -> Chunk:
            return ObjectsChunk(request(start, before, partitions))

        rows = self._client.internals.scan(Pages(page, MAX_ID, attrgetter('oid')), start)
        return takewhile(lambda row: row.oid < CHUNKS, rows)


class KeyReader(ClusterReader):
    """Lists serials from the keys alone, and so with those of deletions."""

    def _serials(self, before: int, start: int) -> Iterator[Listed]:
        def page(partitions: tuple[int, ...], start: int) -> _Keys:
            return _Keys(ListCurrent(start, before, partitions, False), None)

        return self._client.internals.scan(Pages(page, CHUNKS, itemgetter(0)), start)


class _Keys(SerialsChunk):
    """Result: `(sorted Listed, next oid or None)`, or Regroup."""

    __slots__ = ()

    def take(self, client: Fetcher, answer: Any) -> None:
        base = self.packet.start - self.packet.start % INDEX_SPAN
        found = [(base + slot, tid, None) for slot, tid in sorted(zip(*self._serials))]
        has_more = answer.next is not None and answer.next < CHUNKS
        self.succeed(client, (found, answer.next if has_more else None))
