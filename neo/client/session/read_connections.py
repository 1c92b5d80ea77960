"""A session's pool of connections to the readers of storages (docs/design/reads.md).

Only the report of a stall takes a lock.  A thread owns a connection once it pops it from a free
list, and appends it again only after a complete answer.  The pool refers to connections in use only
weakly, so one that an interrupt leaves behind closes itself.
"""
import errno
import logging
from _socket import AF_INET, AF_INET6, AF_UNIX
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from math import inf
from time import monotonic
from weakref import ref

from ...cluster.nodes.node import Peer
from ...cluster.nodes.roles import why_not_be
from ...platforms import IS_LINUX
from ...protocol import limits
from ...protocol.errors import ProtocolError
from ...protocol.packets import Error, LeaveTrail, ReadSnapshot
from ...protocol.types import NodeKind
from ...protocol.versions import READ
from ...runtime.network.connection import is_failure
from ...runtime.security.protection import Protection, protection_at
from ...runtime.system import clock
from ...runtime.system.forks import here
from ...runtime.threads.blocking import Abandoned, BlockingConnection, NoAnswer
from ...runtime.threads.threaded import ThreadedNode
from ..core.client import Client
from ..exception import NEOStorageError
from ..load.connections import Answer, Connections, Packets

SWEEP_INTERVAL = 0.2            # seconds, at least, between two passes over all connections
LEAST_PATIENCE = 0.1            # seconds, however short the client's wait-timeout is
LONGEST_NAME = 107              # bytes of the name of an abstract Unix socket
TEMPORARY = errno.EAGAIN, errno.EMFILE, errno.ENFILE    # these do not show that a storage is remote


class Pool:
    """The read connections that belong to one ordinary connection to a storage."""

    def __init__(self, peer: Peer) -> None:
        self.peer = peer
        self.free: list[BlockingConnection] = []        # the last one was used last
        self._all: set[ref[BlockingConnection]] = set()
        # An abstract socket, which only Linux has.  None once it has failed.
        self.unix_name: str | None = peer.data.readers if IS_LINUX else None
        # Back-off: while `probe_at` is set, only the background thread connects.
        self.probe_at: float | None = None
        self.probe: tuple[BlockingConnection, Iterator[bool]] | None = None
        self.pause = 0.0                # before the last probe
        self.usable_since = 0.0
        self.is_reported = False        # as unusable, in the log

    def add(self, deadline: float) -> BlockingConnection | None:
        """Return a new connection, not yet connected, or None if there are too many."""
        connection = BlockingConnection(deadline)
        self._all.add(ref(connection))  # before counting, since other threads do the same
        return connection if len(self.connections()) <= limits.READ_CONNECTIONS else None

    def connections(self) -> list[BlockingConnection]:
        found = []
        for reference in self._all.copy():
            connection = reference()
            if connection is None or connection.is_ended:
                self._all.discard(reference)
            else:
                found.append(connection)
        return found

    def sweep(self, now: float) -> None:
        for connection in self.connections():
            if connection.is_blocked and now > connection.deadline:
                connection.wake()       # frequent signals keep restarting its own timeout
            elif now > connection.deadline + limits.READ_IDLE:
                self.close_if_free(connection)

    def close_if_free(self, connection: BlockingConnection) -> None:
        with suppress(ValueError):      # a thread has just taken it
            self.free.remove(connection)
            connection.close()

    def hang_up(self) -> None:
        """End all connections.  Threads that use one wake up, and close it."""
        for connection in self.connections():
            connection.hang_up()
        for connection in self.free.copy():
            self.close_if_free(connection)
        self.probe = None


class ReadConnections(Connections):
    """`peer` is always the core's Peer of a storage.  No method raises for network or protocol
    errors: the answer None means that the caller has to ask the storage."""

    now = staticmethod(clock.now)

    def __init__(self, core: Client, threads: ThreadedNode,
                 protection: Protection | Callable[[object], Protection],
                 log: Callable[[int, str], None]) -> None:
        self._core = core
        self._threads = threads
        self._protection = protection
        self._log = log
        self._pools: dict[Peer, Pool] = {}
        self._lines: deque[tuple[int, str]] = deque()   # for the background thread to log
        self._sweep_at = 0.0
        self.lent: set[BlockingConnection] = set()      # to the core: no thread would close them
        self.patience = max(LEAST_PATIENCE, min(limits.READ_PATIENCE, core.wait_timeout / 2))

    # -- for application threads ------------------------------------------------------------
    def serves(self, peer: Peer) -> bool:
        """Return whether this storage has readers, and they have not failed recently."""
        pool = self._pools.get(peer)
        return peer.data.readers is not None if pool is None else pool.probe_at is None

    def ask(self, peer: Peer, packet: ReadSnapshot,
            meanwhile: Callable[[], None] | None = None) -> Answer:
        connection = self.take(peer)
        if connection is None:
            return None
        try:
            connection.send(packet)
            if meanwhile is not None:
                meanwhile()
            answer = connection.receive(packet)
        except BaseException as error:
            self.drop(peer, connection, error)
            return None
        return answer if self.give_back(peer, connection) and type(answer) is not Error else None

    def ask_all(self, requests: Packets, needed: Peer | None = None) -> list[Answer]:
        """Return an answer for each request.  The storages work on them in parallel.  If only one
        storage is `needed`, the others are abandoned when they stall."""
        answers: list[Answer] = []
        sent: deque[tuple[Peer, ReadSnapshot]] = deque()
        last_start = monotonic() + self.patience / 2    # so that timeouts do not add up
        with closing(Pipeline(self, needed, renews_deadline=False)) as pipeline:
            for peer, packet in requests:
                while pipeline.owed[peer] == limits.READS_IN_FLIGHT:
                    answers.append(pipeline.receive(*sent.popleft()))
                if monotonic() > last_start:
                    break
                pipeline.send(peer, packet)
                sent.append((peer, packet))
            for peer, packet in sent:
                answers.append(pipeline.receive(peer, packet))
        return answers + [None] * (len(requests) - len(answers))

    def pipeline(self) -> 'Pipeline':
        return Pipeline(self)

    def tell(self, peer: Peer, packet: LeaveTrail) -> None:
        """Send a hint if that needs no waiting, not even for a new connection."""
        connection = self.take(peer, may_open=False)
        if connection is not None:
            connection.deadline = monotonic()
            try:
                connection.send(packet, is_request=False)
            except BaseException as error:
                self.drop(peer, connection, error)
                return
            self.give_back(peer, connection)

    # -- taking and returning connections ---------------------------------------------------
    def take(self, peer: Peer, may_open: bool = True,
             longest_wait: float = inf) -> BlockingConnection | None:
        """Return a connection, which the caller passes to `give_back` or `drop`, or closes."""
        if not here[0]:
            return None                 # the connections belong to the parent process
        try:
            connection = self._pools[peer].free.pop()
        except LookupError:
            pass
        else:
            connection.deadline = monotonic() + self.patience
            connection.longest_wait = longest_wait
            return connection
        return self._open(peer, longest_wait) if may_open and self.serves(peer) else None

    def give_back(self, peer: Peer, connection: BlockingConnection) -> bool:
        """Return whether the answers that have arrived on the connection are valid."""
        if connection.stalled:
            self.count_stall(peer, connection)
        pool = self._pools.get(peer)
        if pool is None or peer.data.peer is not peer or self._threads.end is not None:
            connection.close()
            return False
        pool.free.append(connection)
        if connection.is_ended:
            pool.close_if_free(connection)
        return True

    def drop(self, peer: Peer, connection: BlockingConnection, error: BaseException) -> None:
        """Close the connection after an exception.  Raise that again if it is an interrupt."""
        was_ended = connection.is_ended
        connection.close()
        if not is_failure(error):
            raise error
        if connection.stalled:
            self.count_stall(peer, connection)
        if isinstance(error, Abandoned):
            return
        pool = self._pools.get(peer)
        if pool is not None and pool.probe_at is None and not was_ended and self.is_current(peer):
            self._back_off(pool, error)

    def count_stall(self, peer: Peer, connection: BlockingConnection) -> None:
        core, seconds, connection.stalled = self._core, connection.stalled, 0.0
        with suppress(NEOStorageError):
            self._threads.call(lambda: core.links.waited(core, peer, core.now - seconds))

    def is_current(self, peer: Peer) -> bool:
        return bool(here[0]) and peer.data.peer is peer and self._threads.end is None

    # -- opening ----------------------------------------------------------------------------
    def begin(self, peer: Peer) -> tuple[BlockingConnection, Iterator[bool]] | None:
        """Return a new connection and the steps that open it, or None if there are too many."""
        if not self.is_current(peer):
            return None
        pool = self._pools.get(peer) or self._pools.setdefault(peer, Pool(peer))
        connection = pool.add(monotonic() + self.patience)
        return None if connection is None else (connection, self._handshake(pool, connection))

    def _open(self, peer: Peer, longest_wait: float) -> BlockingConnection | None:
        begun = self.begin(peer)
        if begun is None:
            return None
        connection, steps = begun
        connection.longest_wait = longest_wait
        try:
            in_time = True
            for writing in steps:
                if not in_time:
                    raise NoAnswer
                in_time = connection.wait(writing)
        except BaseException as error:
            self.drop(peer, connection, error)
            return None
        return connection

    def _handshake(self, pool: Pool, connection: BlockingConnection) -> Iterator[bool]:
        """Connect and identify, in the steps of `BlockingConnection.handshake`."""
        link, hello = pool.peer.data, self._core.identification()
        expected = link.id, hello.cluster_id, hello.term, link.session
        if name := pool.unix_name:      # another thread may reset it
            try:
                connection.connect(AF_UNIX, b'\0' + name.encode()[:LONGEST_NAME])
            except OSError as error:
                if error.errno in TEMPORARY or not is_failure(error):
                    raise
                pool.unix_name = None
        is_local = bool(pool.unix_name)
        if not is_local:
            address = self._threads.reached(link.address)
            connection.connect(AF_INET if len(address) == 2 else AF_INET6, address)
        session, protection = None, protection_at(self._protection, link.address)
        if protection is not None and protection.connects:
            session = protection.session(link.address[0], self._log_later)
        yield from connection.handshake(b'' if is_local else READ, session, hello)
        answer = connection.greeting
        fault = why_not_be(connection.role, NodeKind.STORAGE)
        if fault or (answer.id, answer.cluster_id, answer.term, answer.session) != expected:
            raise ProtocolError(fault or 'another node answers at its address')
        if connection.has_old_handshake and not pool.peer.has_old_handshake:
            raise ProtocolError('a node of NEO 2.9 answers at its address')

    # -- failures ---------------------------------------------------------------------------
    def _back_off(self, pool: Pool, error: BaseException) -> None:
        """Stop using these readers until a probe succeeds.  Log that once, unless the probe is
        likely to succeed, as when a reader has just been restarted."""
        now, is_silent = monotonic(), isinstance(error, NoAnswer)
        was_usable = pool.probe_at is None
        if was_usable and is_silent:
            self._core.links.keeps_waiting(self._core, pool.peer)
        if was_usable and now - pool.usable_since > limits.READERS_PAUSE_MAX:
            pool.pause = 0
        pool.pause = min(max(2 * pool.pause, limits.RECONNECT_DELAY), limits.READERS_PAUSE_MAX)
        pool.probe_at = now + pool.pause
        pool.hang_up()
        if (is_silent or not was_usable) and not pool.is_reported:
            pool.is_reported = True
            self._log_later(logging.WARNING, (
                'cannot use the readers of %s: %s; reading through the ordinary connection' % (
                    pool.peer, 'no answer' if is_silent else
                    getattr(error, 'strerror', None) or error)))

    def _log_later(self, level: int, message: str) -> None:
        self._lines.append((level, message))

    def _probe(self, pool: Pool, now: float) -> None:
        """Advance the attempt to connect again, without waiting."""
        probe = pool.probe
        if probe is None:
            new = pool.add(now + limits.IDENTIFY_TIMEOUT)
            if new is None:
                return
            probe = pool.probe = new, self._handshake(pool, new)
        connection, steps = probe
        try:
            if next(steps, None) is not None:
                if now > connection.deadline:
                    raise NoAnswer
                return
        except Exception as error:      # nothing interrupts the background thread
            connection.close()
            self._back_off(pool, error)
            return
        connection.deadline = pool.usable_since = now
        pool.probe = pool.probe_at = None
        if self.give_back(pool.peer, connection) and pool.is_reported:
            pool.is_reported = False
            self._log_later(logging.INFO, 'using the readers of %s again' % pool.peer)

    # -- for the background thread ----------------------------------------------------------
    def sweep(self) -> None:
        """Close connections that are idle or whose link has ended, probe, and log."""
        if not (self._pools and here[0]):
            return
        now = monotonic()
        is_due = now >= self._sweep_at
        if is_due:
            self._sweep_at = now + SWEEP_INTERVAL
        for peer, pool in self._pools.copy().items():
            if peer.data.peer is not peer or self._threads.end is not None:
                pool.hang_up()
                self._pools.pop(peer, None)
            elif pool.probe_at is not None:
                if now >= pool.probe_at:
                    self._probe(pool, now)
            elif is_due:
                pool.sweep(now)
        while self._lines:
            self._log(*self._lines.popleft())

    # -- the end of the session -------------------------------------------------------------
    def hang_up(self) -> None:
        pools, self._pools = self._pools, {}
        for pool in pools.copy().values():
            pool.hang_up()
        while self.lent and self._threads.end is not None:
            self.lent.pop().close()

    def close(self) -> None:
        """In a child process: close the inherited descriptors, also those of other threads."""
        for pool in self._pools.copy().values():
            for connection in pool.connections():
                connection.close()
        self.hang_up()


class Pipeline:
    """Holds a connection to a storage while that owes answers.  Once the connection has failed,
    all of that storage's answers are None.  `needed` is as for `ask_all`.  Unless `receive`
    `renews_deadline`, the timeout runs from the last request to that storage."""

    def __init__(self, readers: ReadConnections, needed: Peer | None = None,
                 renews_deadline: bool = True) -> None:
        self._readers = readers
        self._needed = needed
        self._renews_deadline = renews_deadline
        self._connections: dict[Peer, BlockingConnection | None] = {}
        self.owed: dict[Peer, int] = defaultdict(int)

    def send(self, peer: Peer, packet: ReadSnapshot) -> bool:
        if peer not in self._connections:
            longest_wait = inf if self._needed in (None, peer) else limits.READ_STALL
            self._connections[peer] = self._readers.take(peer, True, longest_wait)
        connection = self._connections[peer]
        if connection is None:
            return False
        self.owed[peer] += 1
        connection.deadline = monotonic() + self._readers.patience
        try:
            connection.send(packet)
        except BaseException as error:
            self._connections[peer] = None
            self._readers.drop(peer, connection, error)
        return True

    def receive(self, peer: Peer, packet: ReadSnapshot) -> Answer:
        self.owed[peer] -= 1
        connection = self._connections[peer]
        if connection is None:
            return None
        if self._renews_deadline:
            connection.deadline = monotonic() + self._readers.patience
        try:
            answer = connection.receive(packet)
        except BaseException as error:
            self._connections[peer] = None
            self._readers.drop(peer, connection, error)
            return None
        if connection.stalled:
            self._readers.count_stall(peer, connection)
        if not self.owed[peer]:
            del self._connections[peer]
            self._readers.give_back(peer, connection)
        if type(answer) is Error or not self._readers.is_current(peer):
            return None
        return answer

    def close(self) -> None:
        for connection in filter(None, self._connections.values()):
            connection.close()
