"""Reading the record and the chunks of a blob from the readers of storages, past the cache."""
from collections import deque
from collections.abc import Generator, Iterable
from contextlib import closing
from time import monotonic

from ...cluster.nodes.node import Peer
from ...protocol import limits
from ...protocol.packets import ReadSnapshot
from ...protocol.types import Found
from ...runtime.threads.blocking import BlockingConnection
from ..session.access import Session
from ..session.read_connections import Answer, ReadConnections
from . import snapshot_reads


def revisions(session: Session, oids: Iterable[int],
              before: int) -> Generator[tuple[int, Found | None], None, None]:
    """Yield each oid with its verified last revision below `before`, or with None if that has to
    take the ordinary path.  The next ones are requested ahead."""
    core, readers = session.core, session.readers
    coming: deque[tuple[int, snapshot_reads.Planned | None]] = deque()

    def oldest() -> tuple[int, Found | None]:
        oid, planned = coming.popleft()
        if planned is None:
            return oid, None
        return oid, snapshot_reads.verified(core, planned, pipeline.receive(*planned[1][0]))

    with closing(Pipeline(readers)) as pipeline:
        for oid in oids:
            planned = readers and snapshot_reads.plan_uncached(core, oid, before, readers.serves)
            if planned is not None:
                pipeline.send(*planned[1][0])
            coming.append((oid, planned))
            if len(coming) == limits.BLOB_CHUNKS_AHEAD:
                yield oldest()
        while coming:
            yield oldest()


class Pipeline:
    """Requests whose answers are received in the same order.  It holds a connection to a storage
    while that owes answers.  If the connection fails, all of them are None."""

    def __init__(self, readers: ReadConnections) -> None:
        self._readers = readers
        self._connections: dict[Peer, BlockingConnection | None] = {}
        self._owed: dict[Peer, int] = {}

    def send(self, peer: Peer, packet: ReadSnapshot) -> None:
        if peer not in self._connections:
            self._connections[peer], self._owed[peer] = self._readers.take(peer), 0
        self._owed[peer] += 1
        connection = self._connections[peer]
        if connection is not None:
            try:
                connection.send(packet)
            except BaseException as error:
                self._connections[peer] = None
                self._readers.drop(peer, connection, error)

    def receive(self, peer: Peer, packet: ReadSnapshot) -> Answer:
        connection, answer = self._connections[peer], None
        if connection is not None:
            connection.deadline = monotonic() + self._readers.patience
            try:
                answer = connection.receive(packet)
            except BaseException as error:
                self._connections[peer] = None
                self._readers.drop(peer, connection, error)
            if connection.stalled:
                self._readers.count_stall(peer, connection)
        self._owed[peer] -= 1
        if not self._owed[peer] and (idle := self._connections.pop(peer)):
            self._readers.give_back(peer, idle)
        is_valid = type(answer) is ReadSnapshot.Answer and self._readers.is_current(peer)
        return answer if is_valid else None

    def close(self) -> None:
        for connection in filter(None, self._connections.values()):
            connection.close()
