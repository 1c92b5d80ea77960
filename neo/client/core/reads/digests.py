"""The reads with which a restore is made exact, verified and resumed."""
from typing import Any

from ....cluster.nodes.node import Peer
from ....cluster.records import digests
from ....protocol.codec import inflated
from ....protocol.errors import ProtocolError
from ....protocol.packets import (CopyHistory, DigestHistory, FindExisting, ListRecords,
                                  ListTransactions)
from ....protocol.types import RecordPosition
from .failover import Fetcher
from .scans import Chunk, RecordsChunk, RowsRead


class Inflating(Chunk):
    """A page that may come as the answer to CopyHistory."""

    __slots__ = ()

    def answered(self, client: Fetcher, peer: Peer, answer: Any) -> None:
        if type(answer) is CopyHistory.Answer:
            try:
                answer = inflated(answer.parts, peer.version)
                if type(answer) is not (
                        ListTransactions if self.packet.metadata else ListRecords).Answer:
                    raise ProtocolError('unexpected answer %s' % type(answer).__qualname__)
            except ProtocolError:
                self.elsewhere(client, peer)
                raise
            answer = self.converted(answer)
        super().answered(client, peer, answer)

    def converted(self, page: Any) -> Any:
        return page


class RecordsWithChunks(Inflating, RecordsChunk):
    """Unlike other scans, this one includes the data of blob chunks."""

    __slots__ = ()

    def __init__(self, partitions: tuple[int, ...], position: tuple[int, int | None],
                 stop: int, storage: str | None = None) -> None:
        super().__init__(CopyHistory(False, *position, stop, partitions), storage)


class DigestChunk(Inflating):
    """Result: `(digest, next RecordPosition or None)`, or Regroup.  A storage of NEO 2.1 sends the
    page itself."""

    __slots__ = ()

    def __init__(self, metadata: bool, partitions: tuple[int, ...],
                 position: tuple[int, int | None], stop: int) -> None:
        super().__init__(DigestHistory(metadata, *position, stop, partitions))

    def sent(self, client: Fetcher) -> None:
        assert self.peer is not None
        kind = DigestHistory if self.peer.knows(DigestHistory) else CopyHistory
        self.packet = kind(*self.packet.values())

    def converted(self, page: Any) -> DigestHistory.Answer:
        if self.packet.metadata:
            return DigestHistory.Answer(digests.of_metadata(page.transactions).to_bytes(16),
                                        RecordPosition(page.next, None) if page.next else None)
        return DigestHistory.Answer(digests.of_records(page.records).to_bytes(16), page.next)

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
