"""Compressed pages of the history.  Unlike other scans, they include the data of blob chunks."""
from typing import Any

from ..client.history.scans import Chunk, RecordsChunk
from ..client.load.failover import Fetcher
from ..cluster.nodes.node import Peer
from ..protocol.codec import inflated
from ..protocol.errors import ProtocolError
from ..protocol.packets import CopyHistory, ListRecords, ListTransactions


class Deflated(Chunk):

    def answered(self, client: Fetcher, peer: Peer, answer: Any) -> None:
        try:
            page = inflated(answer.parts, peer.version)
            wanted = ListTransactions.Answer if self.packet.metadata else ListRecords.Answer
            if type(page) is not wanted:
                raise ProtocolError('unexpected answer %s' % type(page).__qualname__)
        except ProtocolError as error:
            self.reject(client, peer, error)
            raise
        super().answered(client, peer, page)

    def reject(self, client: Fetcher, peer: Peer, error: Exception) -> None:
        self.elsewhere(client, peer)


class RecordsWithChunks(Deflated, RecordsChunk):

    def __init__(self, storage: str | None, stop: int, partitions: tuple[int, ...],
                 position: tuple[int, int | None]) -> None:
        super().__init__(CopyHistory(False, *position, stop, partitions), storage)
