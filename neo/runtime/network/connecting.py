"""Outgoing connections: resolve the host name, then try each of its addresses."""
import _socket          # not replaced by gevent or eventlet, which would look up addresses again
import errno
import os
import socket
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Protocol

from ...cluster.nodes import events
from ...protocol import limits
from ..system import clock
from ..system.greenlets import OUT
from ..timers import Timers
from ..waker import Waker
from .connection import Connection, tune
from .host_addresses import Address, Candidates, NoNameServer, Reached, with_port

# A connection attempt continues after a signal.
UNDER_WAY = 0, errno.EINPROGRESS, errno.EINTR


class Poller(Protocol):
    """What a Caller needs of the driver."""

    deadlines: Timers
    waker: Waker

    def watch(self, file: Any, mask: int, handler: Callable[[int, float], object]) -> None: ...
    def unwatch(self, file: Any) -> None: ...
    def later(self, event: object) -> None: ...
    def add(self, make: Callable[[int], Connection]) -> Connection: ...
    def connection(self, number: int, socket: Any, address: Address,
                   accepted: Callable[[], None]) -> Connection: ...


class Attempt:

    def __init__(self, address: Address, candidates: Candidates, reason: str | None) -> None:
        self.address = address
        self.socket: Any = None
        self.sockaddr: Any = None                           # the candidate being tried
        self.reason = str(reason or 'the host name has no address')     # of the last failure
        self.local = False              # it has connected to this machine
        self.timeout = limits.CONNECT_TIMEOUT / max(1, len(candidates))    # with each of them
        self._candidates = deque(candidates)

    def next(self) -> bool:
        """Start connecting to the next address; return False if none is left."""
        self.close()
        while self._candidates:
            family, self.sockaddr = self._candidates.popleft()
            try:
                self.socket = _socket.socket(family, socket.SOCK_STREAM)
                self.socket.setblocking(False)
                code = self.socket.connect_ex(self.sockaddr)
            except OSError as error:
                self.reason = error.strerror or str(error)
            else:
                if code in UNDER_WAY:
                    return True
                self.reason = os.strerror(code)
            self.close()
        return False

    def connected(self) -> bool | None:
        """Return whether this address has connected, or None if that is not known yet."""
        code = self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if code:
            self.reason = os.strerror(code)
            return False
        try:
            peer = self.socket.getpeername()
        except OSError:
            return None
        # If nothing listens on an ephemeral port, a socket can connect to itself there, and keep
        # the intended node from binding the port.
        own = self.socket.getsockname()
        if peer == own:
            self.reason = 'nothing listens there'
            return False
        # Connections to all of 127.0.0.0/8 come from 127.0.0.1.
        self.local = peer[0] == own[0] or peer[0].startswith(('127.', '::ffff:127.'))
        tune(self.socket)
        return True

    def close(self) -> None:
        if self.socket is not None:
            self.socket.close()
            self.socket = None


class Question:

    def __init__(self, address: Address) -> None:
        self.address = address
        self.late: Callable[[], None] | None = None     # function that ends the wait for the answer


class Caller:
    """Opens the connections that a node requests.

    `lookup(address, done)` calls `done(candidates, reason)`, possibly later and in another thread.
    An unresponsive name server does not delay other addresses.  The last answer for each host is
    remembered, however late it came, and stands in for a name server that is slow or down.
    """

    def __init__(self, driver: Poller, lookup: Callable[..., None]) -> None:
        self._driver = driver
        self._lookup = lookup
        self._questions: set[Question] = set()      # awaiting an answer
        # Other threads append to this.
        self._looked_up: deque[tuple[Question, Candidates, str | None]] = deque()
        self._attempts: dict[Attempt, Callable[[], None]] = {}      # the handler of its timeout
        self.reached = Reached()
        self._known: dict[str, Candidates] = {}     # the last result for each host, at any port
        self._resolving: dict[str, Question] = {}   # lookups in advance, by host

    def resolve(self, addresses: Sequence[Address]) -> None:
        """Look up the hosts that are not known yet, without connecting."""
        for address in addresses:
            host = address[0]
            if host in self._known or host in self._resolving:
                continue
            if len(self._resolving) < limits.MAX_ADVANCE_LOOKUPS:
                question = self._resolving[host] = Question(address)
                self._lookup(address, partial(self._found, question))

    def call(self, address: Address) -> None:
        """Start connecting; the node will receive Connected or ConnectFailed."""
        question = Question(address)
        question.late = partial(self._slow, question)
        self._questions.add(question)
        timeout = limits.SLOW_LOOKUP if address[0] in self._known else limits.CONNECT_TIMEOUT
        self._driver.deadlines.set(question.late, clock.now() + timeout)
        self._lookup(address, partial(self._found, question))

    def _found(self, question: Question, candidates: Candidates, reason: str | None) -> None:
        self._looked_up.append((question, candidates, reason))
        self._driver.waker.wake()

    def _slow(self, question: Question) -> None:
        self._connect_to_known(question, 'the name lookup timed out')

    def begin(self) -> None:
        """Connect to the addresses whose lookups have finished."""
        while self._looked_up:
            question, candidates, reason = self._looked_up.popleft()
            host = question.address[0]
            if self._resolving.get(host) is question:
                del self._resolving[host]
            self.remember(question.address, candidates)
            if isinstance(reason, NoNameServer) and question in self._questions:
                self._connect_to_known(question, reason)
            for waiting in list(self._questions):
                if waiting is question:
                    self._connect(waiting, candidates, reason)
                elif candidates and waiting.address[0] == host:
                    self._connect_to_known(waiting, reason)

    def remember(self, address: Address, candidates: Candidates) -> None:
        if candidates:
            self._known[address[0]] = candidates

    def _connect_to_known(self, question: Question, reason: str | None) -> None:
        host, port = question.address
        self._connect(question, with_port(self._known.get(host, []), port), reason)

    def _connect(self, question: Question, candidates: Candidates, reason: str | None) -> None:
        self._questions.discard(question)
        self._driver.deadlines.set(question.late, None)
        question.late = None
        address = question.address
        self._try(Attempt(address, self.reached.in_order(address, candidates), reason))

    def _try(self, attempt: Attempt) -> None:
        driver = self._driver
        driver.deadlines.set(self._attempts.pop(attempt, None), None)
        if attempt.next():
            self._attempts[attempt] = late = partial(self._late, attempt)
            driver.deadlines.set(late, clock.now() + attempt.timeout)
            driver.watch(attempt.socket, OUT, partial(self._tried, attempt))
        else:
            driver.later(events.ConnectFailed(attempt.address, attempt.reason))

    def _tried(self, attempt: Attempt, mask: int, now: float) -> Sequence[tuple[float, Any]]:
        connected = attempt.connected()
        if connected is None:
            return ()
        driver = self._driver
        driver.unwatch(attempt.socket)
        if not connected:
            self._try(attempt)
            return ()
        driver.deadlines.set(self._attempts.pop(attempt), None)
        address, sockaddr = attempt.address, attempt.sockaddr
        self.reached.connected(address, sockaddr)
        connection = driver.add(partial(
            driver.connection, socket=attempt.socket, address=address,
            accepted=partial(self.reached.accepted, address, sockaddr)))
        return [(now, events.Connected(connection.number, address, attempt.local))]

    def _late(self, attempt: Attempt) -> None:
        self._driver.unwatch(attempt.socket)
        attempt.reason = 'connection timed out'
        self._try(attempt)

    def close(self) -> None:
        for attempt in self._attempts:
            attempt.close()
        self._attempts.clear()
