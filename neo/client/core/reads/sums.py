"""The pages of `neoctl top`: sums from a storage, or records from one that is older than 2.2."""
from operator import attrgetter
from typing import Any, NamedTuple

from ....cluster.records import usage
from ....cluster.records.references import class_name
from ....protocol.packets import ListObjects, ListRecords, SumObjects, SumRecords
from ....protocol.types import CHUNKS, NO_PACK, Encoding, RecordPosition, StoredRecord
from .failover import Fetcher
from .scans import Chunk

PLACE = attrgetter('tid', 'oid')


class Sum(NamedTuple):
    """Records of one class; `name` is None for those without data of their own.  If `blob` is set,
    it is the only record, and `bytes` lacks the contents of that blob."""
    tid: int
    oid: int                        # the first
    name: str | None
    records: int
    bytes: int
    blob: StoredRecord | None = None


class SumsChunk(Chunk):
    """Result: `(Sums ordered by PLACE, next position or None)`, or Regroup."""

    __slots__ = '_summing', '_listing'

    def __init__(self, summing: Any, listing: Any) -> None:
        super().__init__(summing)
        self._summing, self._listing = summing, listing

    def sent(self, client: Fetcher) -> None:
        assert self.peer is not None
        self.packet = self._summing if self.peer.knows(self._summing) else self._listing

    def _are_named(self, answer: Any) -> bool:
        return self.packet is self._listing or all([
            subtotal.name is None or subtotal.name < len(answer.names)
            for subtotal in answer.subtotals])

    @staticmethod
    def _sums(sums: usage.Sums, with_tids: bool) -> list[Sum]:
        names, subtotals, records = sums
        found = [Sum(tid, oid, None if name is None else names[name], count, size)
                 for tid, oid, name, count, size in subtotals]
        found += [Sum(record.tid if with_tids else 0, record.oid,
                      class_name(record.encoding, record.data), 1, len(record.data),
                      record if record.encoding == Encoding.BLOB else None)
                  for record in records if record.data is not None]
        return sorted(found, key=PLACE)


class ObjectSums(SumsChunk):

    __slots__ = ()

    def __init__(self, partitions: tuple[int, ...], start: int, before: int) -> None:
        super().__init__(SumObjects(start, before, partitions),
                         ListObjects(start, before, partitions, True))

    def ids(self) -> tuple[int, ...]:
        return self.packet.start, self.packet.before

    def makes_sense(self, answer: Any) -> bool:
        return self._are_named(answer) and (answer.next is None or answer.next > self.packet.start)

    def take(self, client: Fetcher, answer: Any) -> None:
        sums = (usage.of_objects(answer.records) if self.packet is self._listing
                else answer.values()[:3])
        is_last = answer.next is None or answer.next >= CHUNKS
        self.succeed(client, (self._sums(sums, False), None if is_last else answer.next))


class RevisionSums(SumsChunk):

    __slots__ = ()

    def __init__(self, partitions: tuple[int, ...], start: int, after_oid: int | None,
                 stop: int) -> None:
        super().__init__(SumRecords(start, after_oid, stop, partitions),
                         ListRecords(start, after_oid, stop, partitions, NO_PACK, False, True))

    def makes_sense(self, answer: Any) -> bool:
        position = RecordPosition(self.packet.start, self.packet.after_oid)
        return self._are_named(answer) and (
            answer.next is None or answer.next.place > position.place)

    def take(self, client: Fetcher, answer: Any) -> None:
        sums = (usage.of_revisions(answer.records) if self.packet is self._listing
                else answer.values()[:3])
        self.succeed(client, (self._sums(sums, True), answer.next))
