"""The reads with which a restore is made exact, verified and resumed."""
from typing import Any

from ..client.history.scans import Chunk, RecordsChunk, RowsRead
from ..client.load.failover import Fetcher
from ..cluster.nodes.node import Peer
from ..protocol.codec import inflated
from ..protocol.errors import ProtocolError
from ..protocol.packets import CopyHistory, DigestHistory, FindExisting, ListRecords
from ..protocol.types import RecordPosition


class RecordsWithChunks(RecordsChunk):
    """Unlike other scans, this one includes the data of blob chunks."""

    __slots__ = ()

    def __init__(self, partitions: tuple[int, ...], position: tuple[int, int | None],
                 stop: int, storage: str | None = None) -> None:
        super().__init__(CopyHistory(False, *position, stop, partitions), storage)

    def answered(self, client: Fetcher, peer: Peer, answer: Any) -> None:
        try:
            page = inflated(answer.parts, peer.version)
            if type(page) is not ListRecords.Answer:
                raise ProtocolError('unexpected answer %s' % type(page).__qualname__)
        except ProtocolError:
            self.elsewhere(client, peer)
            raise
        super().answered(client, peer, page)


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
