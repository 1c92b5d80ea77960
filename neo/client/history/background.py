"""Pages of scans for which storages serve applications first."""
from collections.abc import Sequence
from operator import attrgetter
from typing import Any

from ...protocol.checksum import NO_DATA
from ...protocol.packets import ListObjects, ListRecords, ListTransactions
from ...protocol.types import CHUNKS, NO_PACK, RecordPosition, StoredMetadata, StoredRecord
from ..load.failover import Fetcher
from .iteration import Pages
from .scans import Chunk, ObjectsChunk, RecordsChunk, TransactionsChunk

CORRUPT = '?'                   # the status of a transaction whose metadata is unreadable
LOST = b'(corrupt)'             # stands for its user and its description


class Skipping(Chunk):
    """Reports what is corrupt in its place, instead of ending the scan.  It asks for that only once
    every copy has refused the page."""

    def nowhere(self, client: Fetcher, candidates: Sequence[str]) -> None:
        is_lost = candidates and self.broken and self.broken.keys() >= set(candidates)
        if is_lost and len(self.partitions) == 1 and not self.packet.around:
            self.packet.around = True
            self.tried = self.broken = None
            self.resume(client)
        else:
            super().nowhere(client, candidates)


class SkippingMetadata(Skipping, TransactionsChunk):

    def __init__(self, partitions: tuple[int, ...], start: int, stop: int) -> None:
        super().__init__(ListTransactions(start, stop, partitions, background=True))

    def take(self, client: Fetcher, answer: Any) -> None:
        found = answer.transactions
        if answer.broken is not None:
            found = [StoredMetadata(answer.broken, 0, CORRUPT, LOST, LOST, b'', ())]
        self.succeed(client, (found, answer.next))


class SkippingRecords(Skipping, RecordsChunk):
    """A corrupt record has None as its encoding."""

    def __init__(self, partitions: tuple[int, ...], position: RecordPosition, stop: int) -> None:
        super().__init__(ListRecords(*position, stop, partitions, NO_PACK, background=True))

    def take(self, client: Fetcher, answer: Any) -> None:
        found = answer.records
        if answer.broken and answer.next is not None:
            tid, oid = answer.next
            found = [StoredRecord(oid, tid, None, NO_DATA, None, None)]  # type: ignore[arg-type]
        self.succeed(client, (found, answer.next))


class ObjectsPage(ObjectsChunk):
    """A page of the objects that applications know: the scan ends before the chunks of blobs."""

    __slots__ = ()

    def __init__(self, partitions: tuple[int, ...], start: int, before: int, blobs: bool = False,
                 storage: str | None = None) -> None:
        super().__init__(ListObjects(start, before, partitions, True, blobs), storage)

    def take(self, client: Fetcher, answer: Any) -> None:
        self.succeed(client, ([record for record in answer.records if record.oid < CHUNKS],
                              answer.next if answer.next and answer.next < CHUNKS else None))


def background_metadata(stop: int) -> Pages:
    """Return how to fetch the StoredMetadata below tid `stop`; a position is a tid."""
    return Pages(lambda partitions, start: SkippingMetadata(partitions, start, stop), stop,
                 attrgetter('tid'))
