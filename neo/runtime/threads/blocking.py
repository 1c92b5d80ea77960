"""A connection on which one thread asks, and waits for the answer itself (docs/design/reads.md).

The usual exchange takes one `send` and one `recv`.  That `recv` blocks for FIRST_WAIT at most; a
longer wait polls, with a deadline.  Greenlets always poll, so that the others run meanwhile.
"""
import _socket          # not replaced by gevent or eventlet
import os
import struct
from collections.abc import Iterator
from contextlib import suppress
from math import inf
from time import monotonic
from typing import Any

from ...platforms import IS_LINUX
from ...protocol import limits
from ...protocol.codec import Decoder, encode
from ...protocol.errors import ProtocolError
from ...protocol.packets import Error
from ...protocol.versions import preamble
from ..network.connecting import UNDER_WAY
from ..network.connection import NO_SIGNAL, ConnectionLost, tune
from ..system.forks import here
from ..system.greenlets import is_shared, wait

FIRST_WAIT = struct.pack('ll', 0, 20_000)       # a timeval: seconds and microseconds
PIECE = 64 * limits.KiB         # received at a time; allocating more would cost a system call
LATE_PIECES = 100               # accepted after the deadline, as long as they need no waiting
SLICE = 1 / 16                  # seconds of one poll
SEND_FLAGS = NO_SIGNAL | _socket.MSG_DONTWAIT
CLOSED = 'the other side has closed the connection'


class NoAnswer(ConnectionLost):
    """The deadline has passed."""


class Abandoned(ConnectionLost):
    """The answer was not worth a longer wait, although the other side may be working."""


class _Socket(_socket.socket):
    """A socket that closes silently when it is dropped, as an interrupt can cause anywhere."""

    __slots__ = ()
    __del__ = _socket.socket.close      # not Python code, which would swallow interrupts


class BlockingConnection:
    """Only one thread at a time may use it, except for `wake` and `hang_up`.  It must be closed
    after any exception: see `is_failure`."""

    __slots__ = ('deadline', 'is_blocked', 'is_ended', 'role', 'greeting', '_socket', '_session',
                 '_decoder', '_process', '_polls', '_asked', '_answered', 'stalled', 'longest_wait',
                 'has_old_handshake', '__weakref__')

    def __init__(self, deadline: float) -> None:
        self.deadline = deadline        # monotonic time at which waiting ends; set by the user
        self.is_blocked = False         # in the blocking `recv`, which each signal restarts
        self.longest_wait = inf         # seconds of silence that raise Abandoned; set by the user
        self.stalled = 0.0              # seconds of long silences; reset by the user
        self.is_ended = False           # by this side
        self.role: str | None = None    # of the other side's certificate or secret
        self.has_old_handshake = False  # see Peer
        self.greeting: Any = None       # the answer to the first request
        self._socket: Any = None
        self._session: Any = None
        self._decoder = Decoder()
        self._process = os.getpid()
        self._polls = True
        self._asked = self._answered = 0        # request ids

    # -- opening ----------------------------------------------------------------------------
    def connect(self, family: int, address: Any) -> None:
        """Start connecting, without waiting.  It may be called again if it fails."""
        self._socket = _Socket(family, _socket.SOCK_STREAM)
        self._socket.setblocking(False)
        code = self._socket.connect_ex(address)
        if code not in UNDER_WAY:
            raise OSError(code, os.strerror(code))
        if family != _socket.AF_UNIX:
            tune(self._socket)

    def handshake(self, prefix: bytes, session: Any, request: Any) -> Iterator[bool]:
        """Send `prefix`, complete the TLS or secret `session` if there is one, and ask `request`.
        Never wait, but yield the argument for `wait`."""
        self._asked = 1
        output = preamble() + encode(request, 1, None)
        output = prefix + (output if session is None else session.seal(output))
        self._session = session
        while (answer := self._next_answer(request)) is None:
            while output := self._send_some(output):
                yield True
            yield False
            with suppress(BlockingIOError):
                data, output = self._opened(self._socket.recv(PIECE))
                self._decoder.feed(data)
        if type(answer) is Error:
            raise ProtocolError(answer.message)
        self.greeting = answer
        self._decoder.trust(limits.MAX_FRAME)
        if session is not None:
            self._session = session.chosen or session
            self.role = session.role
            self.has_old_handshake = not session.is_encrypted
        if IS_LINUX and not is_shared():        # on macOS, `send` ignores MSG_DONTWAIT
            self._socket.setsockopt(_socket.SOL_SOCKET, _socket.SO_RCVTIMEO, FIRST_WAIT)
            self._socket.setblocking(True)
            self._polls = False

    # -- asking -----------------------------------------------------------------------------
    def send(self, packet: Any, is_request: bool = True) -> None:
        self._asked += is_request
        data = encode(packet, self._asked if is_request else 0, self._decoder.version)
        if self._session is not None:
            data = self._session.seal(data)
        try:
            sent = self._socket.send(data, SEND_FLAGS)
        except BlockingIOError:
            sent = 0
        if sent < len(data):
            self._send_all(data[sent:])

    def receive(self, request: Any) -> Any:
        """Return the answer to the oldest unanswered `request`, or the Error that refuses it."""
        decoder = self._decoder
        if self._polls or decoder.unfinished:
            return self._receive_slowly(request)
        self.is_blocked = True
        try:
            data = self._socket.recv(PIECE)
        except BlockingIOError:
            data = None
        self.is_blocked = False
        if data is not None:
            if self._session is not None or not data:
                data = self._opened(data)[0]
            alone = decoder.alone(data)
            if alone is not None and type(alone[0]) is request.Answer and (
                    alone[1] == self._answered + 1):
                self._answered += 1
                return alone[0]
            decoder.feed(data)
        return self._receive_slowly(request)

    def arrived(self, request: Any) -> Iterator[Any]:
        """Yield the answers to requests of this kind that need no waiting."""
        with suppress(BlockingIOError):
            self._decoder.feed(self._opened(self._socket.recv(PIECE, _socket.MSG_DONTWAIT))[0])
        while self._answered < self._asked and (answer := self._next_answer(request)) is not None:
            yield answer

    def fileno(self) -> int:
        return int(self._socket.fileno())

    def _receive_slowly(self, request: Any) -> Any:
        late = 0
        while (answer := self._next_answer(request)) is None:
            if late > LATE_PIECES:
                raise NoAnswer
            late += not self.wait(False)
            # The rest of a long frame in one piece, and nothing that the decoder must move later.
            size = min(max(PIECE, self._decoder.missing), limits.READ_SIZE)
            try:
                self._decoder.feed(self._opened(self._socket.recv(size, _socket.MSG_DONTWAIT))[0])
            except BlockingIOError:
                if late:
                    raise NoAnswer from None
        return answer

    def _next_answer(self, request: Any) -> Any:
        """Return the next packet if it is complete, otherwise None."""
        for packet, request_id in list(self._decoder.packets(1)):
            if type(packet) is Error and not request_id:
                raise ProtocolError(packet.message)
            self._answered += 1
            if request_id != self._answered or type(packet) not in (request.Answer, Error):
                raise ProtocolError('unexpected answer %s' % type(packet).__name__)
            return packet
        return None

    def _opened(self, data: bytes) -> tuple[bytes, bytes]:
        """Return `(plain data, bytes to send in response)` for the result of `recv`."""
        if not data:
            raise NoAnswer if monotonic() > self.deadline else ConnectionLost(CLOSED)
        if self._session is None:
            return data, b''
        opened: tuple[bytes, bytes] = self._session.open(data)
        if self._session.fault is not None:
            raise ProtocolError(self._session.fault)
        return opened

    def _send_some(self, data: bytes) -> bytes:
        """Send what the socket takes, and return the rest."""
        try:
            return data and data[self._socket.send(data, SEND_FLAGS):]
        except BlockingIOError:
            return data

    def _send_all(self, data: bytes) -> None:
        while data:
            if not self.wait(True):
                raise NoAnswer
            data = self._send_some(data)

    def wait(self, writing: bool) -> bool:
        """Wait until the socket is ready.  Return False if the deadline had passed before."""
        left = self.deadline - monotonic()
        if left > 0 and not self.is_ended:
            self._poll(writing)
        if self.is_ended or not here[0]:        # a greenlet survives a fork
            raise ConnectionLost('the connection was closed')
        return left > 0

    def _poll(self, writing: bool) -> None:
        """Only polls that time out count as silence, so a pause of this process does not."""
        silence = 0.0
        try:
            while (seconds := min(SLICE, self.deadline - monotonic())) > 0:
                if silence >= self.longest_wait:
                    raise Abandoned
                if self.is_ended or wait([self._socket], seconds, writing):
                    return
                silence += seconds
        finally:
            if silence >= limits.READ_STALL:
                self.stalled += silence

    # -- closing ----------------------------------------------------------------------------
    def wake(self) -> None:
        """Make the socket unusable, which wakes the thread that waits for it.  Its descriptor stays
        open, so that this thread cannot use a number that has been reassigned."""
        if self._socket is not None and self._process == os.getpid():
            with suppress(OSError):
                self._socket.shutdown(_socket.SHUT_RDWR)

    def hang_up(self) -> None:
        self.is_ended = True
        self.wake()

    def close(self) -> None:
        """Close the descriptor.  In a child process, this does not affect the parent."""
        self.hang_up()
        if self._socket is not None:
            self._socket.close()
