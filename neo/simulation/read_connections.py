"""A simulated application's connections to the readers of storages.

Most requests take as long as the network does.  For some, a *straggler* loads the same object too:
a thread that is suspended at any step, for up to many seconds.  Nothing waits for a straggler, so
the workloads keep their pace.  The oracles see what it returns, and what it leaves in the cache.
"""
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Self

from ..client.exception import NEOStorageError
from ..client.load.connections import Answer, Packets
from ..client.session.access import Session
from ..cluster.nodes.node import Peer
from ..protocol.limits import READ_PATIENCE
from ..protocol.packets import ReadSnapshot
from ..protocol.types import CHUNKS, MAX_TID
from .access import SimulatedRunner
from .calm import Calm
from .readers import ReaderProcess, Readers
from .turns import CutOff, wait

STRAGGLERS = 4                  # of one application, at most
SUSPENDED = .4                  # chance at each step of a straggler
LONGEST_HOLD = 20.0             # seconds, enough for a truncation or the removal of a partition
CURRENT = .1                    # chance that it wants the current revision, which no reader knows
LATE = .05                      # chance that the answer to a prefetch is held up
KILLED = .01                    # chance that a request finds its reader replaced


class ReadConnections:
    """Readers are usable for `share` of the requests."""

    def __init__(self, application: Any, share: float) -> None:
        self._application = application
        self._world = application.world
        self.share = share
        self._rnd = application.rnd
        self._connections: dict[Peer, tuple[ReaderProcess, int | None]] = {}
        self._stragglers = 0
        self.calm: Calm | None = None       # of a run that judges the speed of transactions

    def now(self) -> float:
        return self._application.process.now()

    def serves(self, peer: Peer) -> bool:
        return peer.data.readers is not None and self._rnd.random() < self.share

    def ask(self, peer: Peer, packet: ReadSnapshot,
            meanwhile: Callable[[], None] = lambda: None) -> Answer:
        meanwhile()
        return self.ask_all([(peer, packet)])[0]

    def ask_all(self, requests: Packets, needed: Peer | None = None) -> list[Answer]:
        peer, packet = requests[0]
        if self._stragglers < STRAGGLERS:
            _resume(self._application.run(self._straggle, packet.oid, packet.before))
        wait(self._delay(peer))
        answers = [self.tell(*request) for request in requests]
        wait(self._delay(peer))
        for place, (peer, packet) in enumerate(requests):
            if not self._is_current(peer):
                answers[place] = None
            self._note(packet, answers[place])
        return answers

    def tell(self, peer: Peer, packet: Any) -> Answer:
        """Deliver a packet at once, and return its answer."""
        readers = self._readers(peer)
        if readers is None:
            return None
        if self._rnd.random() < KILLED:
            readers.replace_usual()
        if peer not in self._connections:
            self._connections[peer] = readers.usual, self._connect(peer, readers.usual)
        reader, connection = self._connections.pop(peer)
        if connection is None or reader is not readers.usual:
            return None
        answer = reader.send(connection, packet)
        if answer is None and type(packet) is ReadSnapshot:
            reader.disconnect(connection)
        else:
            self._connections[peer] = reader, connection
        return answer

    # As a Pipeline, whose requests stay in transit until their answers are needed.
    def pipeline(self) -> Self:
        return self

    def send(self, peer: Peer, packet: ReadSnapshot) -> bool:
        return self.serves(peer)

    receive = ask

    def close(self) -> None:
        pass

    # As the Readers of prefetches.
    def ask_later(self, peer: Peer, packet: ReadSnapshot, then: Callable[[Answer], None]) -> bool:
        if not self.serves(peer):
            fetches = self._application.client.prefetches.coming.values()
            self._world.counts['guesses without readers'] += not all(it.wanted for it in fetches)
            return False
        process = self._application.process
        after = self._world.scheduler.after

        def send() -> None:
            delay = self._delay(peer)
            lateness = self._lateness()
            answer = self.tell(peer, packet)
            after(delay + lateness, process.call, partial(receive, answer, lateness))

        def receive(answer: Answer, lateness: float) -> None:
            if lateness and self.calm is not None:
                self.calm.excuse_waits()
            if not process.dead:
                process.node.now = process.now()
                then(answer)
                self._note(packet, answer)
                self._world.counts['prefetches from readers'] += bool(answer and answer.records)

        after(self._delay(peer), process.call, send)
        return True

    def check(self, peer: Peer) -> None:
        """Every request ends within READ_PATIENCE here."""

    def _lateness(self) -> float:
        """Return for how long the answer to a prefetch is held up.  That is a fault: a load of the
        object waits for it, and others wait for the lease of a retry that loads it."""
        if self._rnd.random() >= LATE:
            return 0.0
        seconds = READ_PATIENCE * self._rnd.random()
        is_calm = self.calm is not None and self.calm.covers(self._world.now)
        return 0.0 if is_calm else seconds

    def _delay(self, peer: Peer) -> float:
        network = self._world.network
        return network.delay(self._application.process.machine, network.listeners[peer.address])

    def _readers(self, peer: Peer) -> Readers | None:
        """Return those of the process that runs at this storage's address, if it is reachable."""
        if not self._is_current(peer):
            return None
        network = self._world.network
        machine = network.listeners[peer.address]
        route = self._application.process.name, machine.name
        if machine.process is None or route in network.cuts or route[::-1] in network.cuts:
            return None
        return machine.process.readers

    def _is_current(self, peer: Peer) -> bool:
        return peer in self._application.client.peers.values()

    def _connect(self, peer: Peer, reader: ReaderProcess) -> int | None:
        connection, answer = reader.connect(self._application.client.identification())
        if answer is not None and (answer.id, answer.session) == (peer.id, peer.data.session):
            return connection
        reader.disconnect(connection)
        return None

    def _note(self, packet: ReadSnapshot, answer: Answer) -> None:
        """Count the answer, and let the oracles see in the next turn what is cached of it."""
        if answer is None:
            return
        counts = self._world.counts
        self._world.trace.note('a reader answers %s' % packet)
        counts['reads omitted by readers'] += not answer.records
        counts['trails received'] += bool(answer.trail)
        counts['current revisions read at old snapshots'] += answer.ends.count(None)
        counts['ended revisions read at old snapshots'] += any(answer.ends)
        for oid, *_ in answer.records:
            counts['reads served by readers'] += oid == packet.oid
            counts['chunks served by readers'] += oid >= CHUNKS
            counts['objects read ahead'] += packet.oid not in (oid, None)
            self._call(partial(self._application.note_cached, oid, packet.before))

    def _call(self, function: Callable[[], None]) -> None:
        self._application.process.call(function)

    def _straggle(self, oid: int, before: int) -> None:
        """Load through slow connections, and give up rather than wait for the storage."""
        application = self._application
        runner = SimulatedRunner(application, wait=lambda operation: None)
        session = Session(application.client, runner, SlowConnections(application, share=1))
        if self._rnd.random() < CURRENT:
            before = MAX_TID
        self._stragglers += 1
        with suppress(NEOStorageError, CutOff):
            found = application.loader.load(session, oid, before, oid < CHUNKS)
            if before < MAX_TID and oid < CHUNKS:
                application.note_load(oid, before, found)
        self._stragglers -= 1


class SlowConnections(ReadConnections):
    """Those of a straggler.  Only one of its requests is answered, by a reader of its own."""

    def ask_all(self, requests: Packets, needed: Peer | None = None) -> list[Answer]:
        place = self._rnd.choice([0, self._rnd.randrange(len(requests))])
        peer, packet = requests[place]
        readers = self._readers(peer)
        if readers is None:
            raise CutOff

        def pause() -> None:
            self._suspend(readers.hold)
            if readers.storage.dead:
                raise CutOff

        reader = readers.start(1, pause)
        try:
            connection = self._connect(peer, reader)
            if connection is None:
                raise CutOff
            pause()
            answer = reader.send(connection, packet, lags=1)
        finally:
            readers.running.remove(reader)
        if not self._is_current(peer):
            raise CutOff
        self._suspend(self._world.scheduler.after)
        wait(self._call)
        self._application.client.now = self.now()
        self._note(packet, answer)
        answers: list[Answer] = [None] * len(requests)
        answers[place] = answer
        return answers

    def _suspend(self, after: Callable[..., object]) -> None:
        if self._rnd.random() < SUSPENDED:
            wait(partial(after, LONGEST_HOLD * self._rnd.random() ** 2))


def _resume(straggler: Iterator[Any]) -> None:
    """A straggler yields the function that schedules its next step."""
    if schedule := next(straggler, None):
        schedule(partial(_resume, straggler))
