"""The storages say what they hold, verified against its checksums, without transferring it."""
from collections.abc import Iterable
from functools import partial
from typing import Any

from ...client.history.iteration import Pages, chunks
from ...client.history.scans import Chunk, RowsRead
from ...client.internals import Internals
from ...client.load.failover import Fetcher
from ...cluster.records.digests import MODULUS
from ...protocol.packets import DigestHistory, FindExisting
from ...protocol.types import RecordPosition


class DigestChunk(Chunk):
    """Result: `(digest, next RecordPosition or None)`, or Regroup."""

    __slots__ = ()

    def __init__(self, metadata: bool, partitions: tuple[int, ...],
                 position: tuple[int, int | None], stop: int) -> None:
        super().__init__(DigestHistory(metadata, *position, stop, partitions))

    def makes_sense(self, answer: Any) -> bool:
        position = RecordPosition(self.packet.start, self.packet.after_oid)
        return answer.next is None or answer.next.place > position.place

    def take(self, client: Fetcher, answer: Any) -> None:
        self.succeed(client, (int.from_bytes(answer.digest), answer.next))


class Existing(RowsRead):
    """Result: those of the `oids`, all of one partition, that exist `before` a tid."""

    __slots__ = ()

    def __init__(self, partition: int, oids: tuple[int, ...], before: int) -> None:
        super().__init__(FindExisting(oids, before), (partition,))

    def ids(self) -> tuple[int, ...]:
        return self.packet.before, *self.packet.oids

    def makes_sense(self, answer: Any) -> bool:
        return set(self.packet.oids).issuperset(answer.oids)

    def take(self, client: Fetcher, answer: Any) -> None:
        self.succeed(client, answer.oids)


def digest_of(cluster: Internals, after: int, last: int) -> int:
    """Return the digest of the transactions above `after`, up to `last`.  One copy of each record
    is read and checked against its checksum.  Raises BrokenData."""
    digest = 0
    for metadata in True, False:
        fetch = Pages(partial(DigestChunk, metadata, stop=last + 1), last + 1)
        digest += sum(chunks(cluster.access, fetch, cluster.history.groups(), (after + 1, None)))
    return digest % MODULUS


def existing(cluster: Internals, tid: int, oids: Iterable[int]) -> list[int]:
    """Return those of some thousand objects that exist after this transaction."""
    session = cluster.access.ready()
    by_partition: dict[int, list[int]] = {}
    for oid in oids:
        by_partition.setdefault(session.core.table.placement.of_oid(oid), []).append(oid)
    asked = [session.call(session.core.attempt, Existing(partition, tuple(own), tid + 1))
             for partition, own in by_partition.items()]
    return [oid for operation in asked for oid in session.wait(operation)]
