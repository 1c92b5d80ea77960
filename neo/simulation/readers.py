"""The readers of a simulated storage: real Reader nodes, which answer at any moment.

A reader shares only memory and the database with its storage, so it also answers while the storage
is frozen, or in the middle of a turn.  It receives the storage's changes in order, but late.
"""
from collections import deque
from collections.abc import Callable, Sequence
from operator import itemgetter
from random import Random
from typing import Any

from ..client.load.connections import Answer
from ..cluster.nodes import events
from ..protocol import codec
from ..protocol.packets import Error, Identify, ReadSnapshot
from ..protocol.types import ClusterState, Loaded
from ..storage.engine.snapshot_reads import End, Row, SnapshotReads
from ..storage.readers import shared
from ..storage.trails import Trails
from .witness import shows

TRAILS = 4800                   # bytes: so few that trails are overwritten
LAGS = .1                       # chance that a request overtakes changes
# Chance that a held request continues at a commit, and at one that restricts the readers.
AT_COMMIT, AT_RESTRICTION = .01, .5


class ReaderProcess(SnapshotReads):
    """Drives one Reader.  Create it between two turns of the storage.  It calls `pause` before
    and after each query."""

    def __init__(self, readers: 'Readers', slot: int, pause: Callable[[], None]) -> None:
        self._pause = pause
        self._readers, self._storage = readers, readers.storage
        self._node = readers.kind(readers.rnd, self, readers.memory, readers.trails, slot)
        self._node.start(self._storage.now())
        self.changes = deque(self._storage.node.readers.current())      # still in transit
        self._connections = 0
        self._forbidden: list[Row] = []     # rows that queries have found in withdrawn partitions

    def connect(self, hello: Identify) -> tuple[int, Any]:
        """Return a new connection, and the answer to `hello` or None."""
        self._connections += 1
        self._receive_changes(len(self.changes))
        self._turn(events.Accepted(self._connections))
        return self._connections, self._turn(events.Received(self._connections, hello, 1))

    def disconnect(self, connection: int) -> None:
        self._turn(events.Closed(connection, 'closed by the other side'))

    def send(self, connection: int, packet: Any, lags: float = LAGS) -> Answer:
        """Deliver a packet, and return its answer."""
        rnd, count = self._readers.rnd, len(self.changes)
        self._receive_changes(rnd.choice([0, rnd.randint(0, count)])
                              if count and rnd.random() < lags else count)
        answer: Answer = self._turn(
            events.Received(connection, _transmit(packet), int(type(packet) is ReadSnapshot)))
        forbidden, self._forbidden = self._forbidden, []
        if answer is not None and answer.records:
            oid, tid, encoding, checksum, data = max(answer.records, key=itemgetter(1))
            shows(self._storage, Loaded(oid, tid, None, encoding, checksum, data))
        for row in answer.records if answer is not None else ():
            if any(row is other for other in forbidden):
                self._storage.world.violation(
                    'a reader of %s has served object %d after its partition was withdrawn' % (
                        self._storage.label, row[0]))
        return answer and _transmit(answer)

    def one(self, oid: int, before: int) -> list[Row]:
        return self._query(self._readers.reads.one, oid, before)

    def small(self, oids: Sequence[int], before: int, is_scan: bool = False) -> list[Row]:
        return self._query(self._readers.reads.small, oids, before)

    def ends(self, oids: Sequence[int], before: int, horizon: int) -> list[End]:
        return self._query(self._readers.reads.ends, oids, before, horizon)

    def close(self) -> None:
        """The storage's Readers closes the database connection, which they all share."""

    def _query(self, query: Callable[..., list[Any]], *args: Any) -> list[Any]:
        self._pause()
        rows = query(*args)
        self._forbidden += [row for row in rows if not self._readers.may_serve(row[0])]
        self._pause()
        return rows

    def _receive_changes(self, count: int) -> None:
        for _ in range(count):
            self._turn(self.changes.popleft())

    def _turn(self, event: Any) -> Any:
        self._node.step(self._storage.now(), event)
        return next((effect.packet for effect in self._node.ready().effects
                     if type(effect) is events.Send and type(effect.packet) is not Error), None)


class Readers:
    """Belongs to one process of a storage, and ends with it.  `usual` answers most requests; a
    request that is held has a reader of its own, so that it delays no others."""

    def __init__(self, storage: Any, reads: SnapshotReads, kind: Any, rnd: Random) -> None:
        self.storage, self.reads, self.kind, self.rnd = storage, reads, kind, rnd
        self.memory, self.trails = bytearray(shared.SIZE), Trails(bytearray(TRAILS))
        self._disk = storage.machine.disk
        with self._disk.unobserved():
            storage.node.readers.begin(self.memory)
        self.running: list[ReaderProcess] = []
        self.usual = self.start(0)
        self._committed = self._state()
        self._held: dict[Callable[[], None], Any] = {}      # function -> its timer
        self._disk.on_commit = self._at_commit

    def start(self, slot: int, pause: Callable[[], None] = lambda: None) -> ReaderProcess:
        self.running.append(ReaderProcess(self, slot, pause))
        return self.running[-1]

    def replace_usual(self) -> None:
        """Kill the usual reader, and start another."""
        self.running.remove(self.usual)
        self.usual = self.start(0)

    def publish(self, change: shared.Change) -> None:
        for reader in self.running:
            reader.changes.append(change)

    def close(self) -> None:
        self._disk.on_commit = None
        self.reads.close()

    def hold(self, delay: float, function: Callable[[], None]) -> None:
        """Call `function` after `delay`, or else just before or after a commit of the storage."""
        self._held[function] = self.storage.world.scheduler.after(delay, self._release, function)

    def may_serve(self, oid: int) -> bool:
        """Return whether the storage reads this object now, or did at its last commit."""
        table = self.storage.node.table
        return table.placement.of_oid(oid) in self._committed | self._state()

    def _state(self) -> frozenset[int]:
        node = self.storage.node
        return frozenset(node.readable if node.phase == ClusterState.RUNNING else ())

    def _at_commit(self, is_done: bool) -> None:
        readable = self._state()
        chance = AT_COMMIT if self._committed <= readable else AT_RESTRICTION
        if is_done:
            self._committed = readable
        for function in list(self._held):
            if self.rnd.random() < chance:
                self.storage.world.counts['reads continued within a turn'] += 1
                self._release(function)

    def _release(self, function: Callable[[], None]) -> None:
        self.storage.world.scheduler.cancel(self._held.pop(function))
        function()


def _transmit(packet: Any) -> Any:
    """Return the packet as its receiver decodes it."""
    return codec.decode(codec.encode(packet, 1)[codec.HEADER_SIZE:])[0]
