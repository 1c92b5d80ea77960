"""A simulated application's loads from readers, by the client's real rules.

Most loads take as long as the network does.  For some, a *straggler* misses the same object too: a
thread that is suspended at any step, for up to many seconds.  Nothing waits for a straggler, so the
workloads keep their pace.  The oracles see what it returns, and what it leaves in the cache.
"""
from collections.abc import Callable, Generator, Sequence
from random import Random
from typing import Any

from ..client.load import snapshot_reads
from ..client.load.read_ahead import Walk
from ..cluster.nodes.node import Peer
from ..protocol.limits import READ_PATIENCE, TRAIL
from ..protocol.packets import ReadSnapshot
from ..protocol.types import MAX_TID
from .readers import Answer, ReaderProcess, Readers

STRAGGLERS = 4                  # of one application, at most
SUSPENDED = .4                  # chance at each step of a straggler
LONGEST_HOLD = 20.0             # seconds, enough for a truncation or the removal of a partition
FORGETS = .5                    # chance that the changes since a snapshot were too many to remember
LATE = .05                      # chance that the answer to a prefetch is held up
KILLED = .01                    # chance that a request finds its reader replaced

Planned = tuple[Peer, snapshot_reads.Requests]
Straggler = Generator[Readers | None, None, None]   # yields the storage that it is waiting for


class ReaderLoads:
    """`rules` has the functions `plan` and `accept`.  `share` of the loads try a reader."""

    def __init__(self, application: Any, rules: Any, share: float, rnd: Random) -> None:
        self._application, self._rules, self._share, self._rnd = application, rules, share, rnd
        self._world = application.world
        self.walk = Walk()              # shared by the threads, as by greenlets
        self._connections: dict[Peer, tuple[ReaderProcess, int]] = {}
        self._stragglers: list[Straggler] = []
        application.client.prefetches.readers = self

    def load(self, oid: int, before: int) -> Generator[float, None, Any]:
        """Return the revision as `Cache.peek` does, or None: take the ordinary path."""
        client = self._application.client
        if client.changes.since <= before <= client.heard and self._rnd.random() < FORGETS:
            client.changes.forget(client.heard)
        if self._rnd.random() >= self._share:
            return None
        planned, began = self._rules.plan(client, self.walk, oid, before, _serves), client.now
        if planned is None:
            return None
        if len(self._stragglers) < STRAGGLERS:
            # It would rather have the current revision, which the rules must refuse.
            current = self._rules.plan(client, Walk(), oid, MAX_TID, _serves)
            self._stragglers.append(self._straggle(client, current or planned, began))
            self._resume(self._stragglers[-1])
        requests = planned[1]
        yield self._delay(requests)
        answers = [self._send(client, *request) for request in requests]
        yield self._delay(requests)
        answers = [answer if peer.data.peer is peer else None
                   for (peer, _), answer in zip(requests, answers)]
        if len(self.walk.trail) >= TRAIL:
            self._leave_trail(False)
        return self._accept(client, self.walk, planned, answers, began)

    def load_before(self, oid: int, before: int) -> Any:
        """Start an ordinary load, with guesses if its storage has no readers."""
        client = self._application.client
        guesses = snapshot_reads.guesses(client, self.walk, oid, before, _serves)
        if not guesses:
            return client.load_before(oid, before)
        self._world.counts['guesses without readers'] += len(guesses)
        return client.load_with(guesses, oid, before)

    def chunk(self, client: Any, oid: int, before: int) -> Generator[float, None, Any]:
        """Return a blob chunk as a Found, or None: take the ordinary path."""
        planned = snapshot_reads.plan_uncached(client, oid, before, _serves)
        if planned is None or self._rnd.random() >= self._share:
            return None
        yield self._delay(planned[1])
        answer = self._send(client, *planned[1][0])
        yield self._delay(planned[1])
        found = snapshot_reads.verified(client, planned, answer)
        self._world.counts['chunks served by readers'] += found is not None
        return found

    def end_trail(self) -> None:
        if len(self.walk.trail) + len(self.walk.used) >= snapshot_reads.SHORTEST:
            self._leave_trail(True)

    def close(self) -> None:
        for straggler in self._stragglers:
            straggler.close()
        for reader, connection in self._connections.values():
            reader.disconnect(connection)
        self._stragglers, self._connections = [], {}

    # -- as the Readers of `prefetch` -------------------------------------------------------------
    def ask(self, peer: Peer, packet: ReadSnapshot, then: Callable[[Answer], None]) -> bool:
        if not _serves(peer) or self._rnd.random() >= self._share:
            return False
        application, after = self._application, self._world.scheduler.after
        client, process = application.client, application.process
        delay = self._delay([(peer, packet)])

        def send() -> None:
            answer = self._send(client, peer, packet)
            held = READ_PATIENCE * self._rnd.random() if self._rnd.random() < LATE else 0
            after(delay + held, process.call, lambda: receive(answer))

        def receive(answer: Answer) -> None:
            if client is application.client:
                client.now = process.now()
                then(answer)
                for oid, *_ in answer.records if answer else ():
                    self._world.counts['objects prefetched from readers'] += 1
                    self._note_cached(client, oid, packet.before)

        after(delay, process.call, send)
        return True

    def check(self, peer: Peer) -> None:
        """Every request ends within READ_PATIENCE here."""

    # -- connections ------------------------------------------------------------------------------
    def _machine(self, peer: Peer) -> Any:
        return self._world.network.listeners[tuple(peer.address)]

    def _delay(self, requests: snapshot_reads.Requests) -> float:
        return float(self._world.network.delay(self._application.process.machine,
                                               self._machine(requests[0][0])))

    def _readers(self, peer: Peer) -> Readers | None:
        """Return those of the process that runs at this storage's address, if it is reachable."""
        machine, own = self._machine(peer), self._application.process.name
        cuts = self._world.network.cuts
        if machine.process is None or (own, machine.name) in cuts or (machine.name, own) in cuts:
            return None
        readers: Readers | None = machine.process.readers
        return readers

    @staticmethod
    def _connect(client: Any, peer: Peer, reader: ReaderProcess) -> int | None:
        link, hello = peer.data, client.identification()
        if link.peer is not peer:
            return None
        connection, answer = reader.connect(hello)
        if answer is not None and (answer.id, answer.cluster_id, answer.term, answer.session) == (
                link.id, hello.cluster_id, hello.term, link.session):
            return connection
        reader.disconnect(connection)
        return None

    def _send(self, client: Any, peer: Peer, packet: Any) -> Answer:
        readers = self._readers(peer)
        if readers is None or client is not self._application.client:
            return None
        if self._rnd.random() < KILLED:
            readers.replace_usual()
        if peer not in self._connections:
            connection = self._connect(client, peer, readers.usual)
            if connection is None:
                return None
            self._connections[peer] = readers.usual, connection
        reader, connection = self._connections[peer]
        answer = reader.send(connection, packet) if reader is readers.usual else None
        if answer is None and type(packet) is ReadSnapshot:
            reader.disconnect(self._connections.pop(peer)[1])
        return answer

    def _leave_trail(self, is_over: bool) -> None:
        client = self._application.client
        for peer, packet in snapshot_reads.trails(client, self.walk, _serves, is_over):
            self._send(client, peer, packet)

    # -- stragglers -------------------------------------------------------------------------------
    def _resume(self, straggler: Straggler) -> None:
        for readers in straggler:
            if self._rnd.random() < SUSPENDED:
                delay = LONGEST_HOLD * self._rnd.random() ** 2
                (self._world.scheduler.after if readers is None else readers.hold)(
                    delay, lambda: self._resume(straggler))
                return
        if straggler in self._stragglers:
            self._stragglers.remove(straggler)

    def _straggle(self, client: Any, planned: Planned, began: float) -> Straggler:
        """Only one of the requests is answered."""
        requests = planned[1]
        place = self._rnd.choice([0, self._rnd.randrange(len(requests))])
        peer, packet = requests[place]
        readers = self._readers(peer)
        if readers is None:
            return
        answers: list[Answer] = [None] * len(requests)
        reader = readers.start()
        try:
            connection = self._connect(client, peer, reader)
            if connection is None:
                return
            yield readers
            steps = reader.send_slowly(connection, packet)
            answers[place] = yield from _while_alive(readers, steps)
        finally:
            readers.running.remove(reader)
        if peer.data.peer is peer:
            yield None
            self._application.process.call(lambda: self._finish(client, planned, answers, began))

    def _finish(self, client: Any, planned: Planned, answers: Sequence[Answer],
                began: float) -> None:
        found, needed = self._accept(client, Walk(), planned, answers, began), planned[1][0][1]
        if found and needed.before < MAX_TID:
            _, tid, next_tid, _, _, data = found
            self._application.history.loads.append(
                (self._application.label, needed.oid, needed.before, tid, next_tid, data))

    # -- what the oracles see ---------------------------------------------------------------------
    def _accept(self, client: Any, walk: Walk, planned: Planned, answers: Sequence[Answer],
                began: float) -> Any:
        application, counts = self._application, self._world.counts
        if client is not application.client:
            return None
        client.now = application.process.now()
        peeked = snapshot_reads.peek(client, planned, answers)
        found = self._rules.accept(client, walk, planned, answers, client.now - began)
        found = peeked or found
        needed = planned[1][0][1]
        self._world.trace.note('%s reads %s before %d from a reader: %s' % (
            application.label, needed.oid, needed.before, found and found[1]))
        counts['reads served by readers' if found else 'reads omitted by readers'] += 1
        for answer in filter(None, answers):
            counts['trails received'] += bool(answer.trail)
            counts['current revisions read at old snapshots'] += answer.ends.count(None)
            counts['ended revisions read at old snapshots'] += sum(map(bool, answer.ends))
            for oid, *_ in answer.records:
                counts['objects read ahead'] += oid != needed.oid
                self._note_cached(client, oid, needed.before)
        return found

    def _note_cached(self, client: Any, oid: int, before: int) -> None:
        entry = client.cache.holds(oid, min(before, client.heard + 1), client.heard)
        if entry is not None:
            last_snapshot = entry.next_tid or client.heard + 1  # for which the cache returns it
            self._application.history.loads.append((
                self._application.label, oid, last_snapshot, entry.tid, entry.next_tid, entry.data))


def _serves(peer: Peer) -> bool:
    return peer.data.readers is not None


def _while_alive(readers: Readers,
                 steps: Generator[None, None, Answer]) -> Generator[Readers, None, Answer]:
    """Run a reader's steps until its storage dies."""
    try:
        while not readers.storage.dead:
            next(steps)
            yield readers
    except StopIteration as end:
        answer: Answer = end.value
        return answer
    finally:
        steps.close()
    return None
