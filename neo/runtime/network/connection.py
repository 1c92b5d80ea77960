"""Connections: bytes in, bytes out, behind one object (docs/architecture.md, "A node").

Nothing above them knows that the bytes go through a socket as they are.  None is used by two
threads at once.
"""
import errno
import socket
from collections import deque
from contextlib import suppress
from itertools import islice
from traceback import walk_tb

from ...cluster.nodes.events import Accepted, Closed, Progress, Received, Speaks
from ...platforms import IS_LINUX
from ...protocol import limits
from ...protocol.codec import ALIVE, Decoder, encode
from ...protocol.errors import ObsoletePeer, ProtocolError
from ...protocol.packets import Error
from ...protocol.types import ErrorCode
from ...protocol.versions import LISTENING, PRESENT, preamble

IOV_MAX = 1024                  # buffers that Linux takes in one call
# Whoever embeds a client may have brought back the SIGPIPE that Python ignores.
NO_SIGNAL = getattr(socket, 'MSG_NOSIGNAL', 0)
# A Python that was built against older kernel headers, as conda-forge's is, lacks the name.
_NOTSENT_LOWAT = getattr(socket, 'TCP_NOTSENT_LOWAT', 25)


class ConnectionLost(Exception):
    """The other side, or the network, has ended it; the message says how."""


def is_failure(error: BaseException) -> bool:
    """Return whether the network or the other side has caused this exception.  Otherwise it is an
    interrupt: signal handlers often raise TimeoutError, which is an OSError."""
    if isinstance(error, OSError) and error.errno is not None:
        *_, (frame, _line) = walk_tb(error.__traceback__)
        return str(frame.f_globals.get('__name__')).startswith('neo.runtime.')
    return isinstance(error, (ConnectionLost, ProtocolError))


def tune(sock):
    """Set the options of a TCP socket that was connected or accepted."""
    try:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    except OSError as error:
        # macOS and BSD refuse options once the peer has reset it.  The next read reports that.
        if error.errno not in (errno.EINVAL, errno.ECONNRESET):
            raise
    if IS_LINUX:
        sock.setsockopt(socket.IPPROTO_TCP, _NOTSENT_LOWAT, limits.OUTPUT_AHEAD)


class Stream:
    """A connection of any protocol.  One that serves what is not NEO's defines `received` and
    `happened`: it answers with `send`, and ends it with `ends`; the node hears nothing of it.

    `number` is what nodes call it.
    """

    __slots__ = ('number', 'socket', 'output', 'queued', 'mask', 'closing', 'held', 'ends',
                 '_broken')

    answers = True                  # it sends by itself, and not what a node sends
    lasts: float | None = None      # seconds, at most; None: as long as both sides like
    outgoing = False                # this side has connected
    unfinished = 0                  # bytes that have come of something that is not complete

    def __init__(self, number, socket):
        self.number = number
        self.socket = socket
        self.output = deque()       # bytes to be sent; of the first maybe only what is left
        self.queued = 0             # bytes that wait to be sent
        self.mask = 0               # what epoll watches: belongs to the driver
        self.closing = False        # once nothing is left to send: belongs to the driver
        self.held = False           # `happened` may have more to tell, without more bytes
        self.ends = False           # it is to be closed once all is sent
        self._broken = False        # nothing can be sent any more; there may be bytes to read

    # -- for protocols ----------------------------------------------------------------------
    def received(self, data):
        """Bytes (a memoryview, valid until this returns) have come.  Gives `(packet, request id)`
        if that is all that they are: then `happened` has nothing to tell."""
        raise NotImplementedError

    def happened(self, now):
        """`[(now, event)]`, what has happened to the node, and the reason (or None) why what
        came makes no sense from then on; called after `received`."""
        return (), None

    def opened(self):
        """The event for a node, or None."""

    def closed(self, reason, mismatch=None):
        """The event for a node, or None."""

    def refuse(self, reason):
        """What has come makes no sense: send last words."""

    def show_life(self):
        """Say that this process is there, though nothing can be answered for a while."""

    @property
    def paused(self):
        """Too many answers wait for somebody who does not read them: let it not ask for more."""
        return self.waits > limits.OUTPUT_PAUSE

    @property
    def overflows(self):
        """The other side does not read: the connection is given up."""
        return self.waits > limits.OUTPUT_LIMIT

    @property
    def address(self):
        """The peer's `(host, port)`; None on a Unix socket, or if the peer has gone already."""
        with suppress(OSError):
            address = self.socket.getpeername()
            return address[:2] if type(address) is tuple else None

    @property
    def waits(self):
        """Bytes of memory of what is queued."""
        return self.queued + limits.FRAME_OVERHEAD * len(self.output)

    # -- bytes ------------------------------------------------------------------------------
    def receive(self, buffer):
        """Take what has come, at most one `buffer` (a memoryview) of it, and give what `received`
        does; raises ConnectionLost."""
        try:
            size = self.socket.recv_into(buffer)
        except BlockingIOError:
            return None
        except OSError as error:
            if not is_failure(error):
                raise
            raise ConnectionLost(error.strerror or str(error))
        if not size:
            raise ConnectionLost('the other side has closed the connection')
        return self.received(buffer[:size])

    def send(self, data):
        """Queue bytes for the next `flush`."""
        if not self._broken:
            self.output.append(data)
            self.queued += len(data)

    def flush(self):
        """Send what is queued, as far as it goes; the rest stays in `output`."""
        output = self.output
        try:
            while output:
                if len(output) == 1:
                    size = len(output[0])
                    sent = self.socket.send(output[0], NO_SIGNAL)
                    if sent == size:
                        output.clear()
                        self.queued -= size
                        return
                else:
                    some = output if len(output) <= IOV_MAX else list(islice(output, IOV_MAX))
                    size = sum(map(len, some))
                    sent = self.socket.sendmsg(some, (), NO_SIGNAL)
                self._remove(sent)
                if sent < size:
                    return
        except BlockingIOError:
            pass
        except OSError as error:
            self._send_failed(error)

    def frames(self):
        """All that waits to be sent, as it was given to `send`: the same one to many is there once.
        """
        return self.output

    def hang_up(self):
        """Close it, and have the peer know: a process that was forked may have a copy."""
        with suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        self.close()

    def close(self):
        self.socket.close()

    def _remove(self, sent):
        self.queued -= sent
        output = self.output
        while sent:
            first = output.popleft()
            if len(first) > sent:
                output.appendleft(memoryview(first)[sent:])
                return
            sent -= len(first)

    def _send_failed(self, error):
        """A signal handler may have raised the error after the bytes left, so never repeat them."""
        self._break()
        if not is_failure(error):
            raise error

    def _break(self):
        # The peer may have said why it left, before it did: that is read before the end is told.
        self._broken = True
        self.output.clear()
        self.queued = 0
        with suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)


class Connection(Stream):
    """The protocol of NEO.  With `accepted` this side has connected: it trusts the address it was
    given, and therefore takes long frames at once; `accepted()` is called when the node knows whom
    it has reached."""

    __slots__ = 'outgoing', 'decoder', '_accepted', '_pause_at', '_put_back', '_seen', 'per_turn'

    answers = False

    def __init__(self, number, socket, accepted=None):
        super().__init__(number, socket)
        self.outgoing = accepted is not None
        self.decoder = Decoder()
        self._accepted = accepted
        self._pause_at = limits.OUTPUT_PAUSE_UNIDENTIFIED
        self.per_turn = limits.PACKETS_PER_TURN
        self._put_back = []
        self._seen = 0                  # bytes of a frame that is not complete, as it was told
        if self.outgoing:
            self.decoder.trust(limits.MAX_FRAME)
        self.send(preamble() if self.outgoing else preamble(LISTENING))

    @property
    def version(self):
        """Of the protocol, that both sides speak; None until that is known."""
        return self.decoder.version

    @property
    def unfinished(self):
        return self.decoder.unfinished

    def received(self, data):
        alone = self.decoder.alone(data)
        if alone is None:
            self.decoder.feed(data)
        return alone

    def resume(self):
        """Continue a connection on which another process has sent this side's first bytes."""
        self.output.clear()
        self.queued = 0

    def send_now(self, frame):
        """Send a frame without waiting for a `flush`; return False if something is still queued."""
        sent = 0
        if not self.queued:
            try:
                sent = self.socket.send(frame, NO_SIGNAL)
            except BlockingIOError:
                pass
            except OSError as error:
                self._send_failed(error)
        if sent < len(frame):
            Stream.send(self, memoryview(frame)[sent:])
        return not self.queued

    def put_back(self, events):
        """`happened` gives them again, before all others."""
        self._put_back[:0] = events
        self.held = True

    def happened(self, now):
        if self._put_back:
            events, self._put_back = self._put_back, []
            return [(now, event) for event in events], None
        number, happened, fault = self.number, [], None
        began = self.decoder.version is not None
        try:
            for packet, request_id in self.decoder.packets(self.per_turn):
                happened.append((now, Received(number, packet, request_id)))
        except ProtocolError as error:
            fault = str(error)
            if isinstance(error, ObsoletePeer) and not self.outgoing:
                # The answer to its Identify.  With ErrorCode.VERSION, one master that is upgraded
                # by mistake would make the old storages exit.
                self.send(encode(Error(ErrorCode.PROTOCOL, fault), request_id=1))
        self.held = len(happened) == self.per_turn
        if not began and self.version not in (None, PRESENT):
            happened.insert(0, (now, Speaks(number, self.version)))
        unfinished = self.unfinished
        if not happened:
            if unfinished and 0 <= unfinished - self._seen < limits.INPUT_PROGRESS:
                return (), fault
            happened.append((now, Progress(number)))
        self._seen = unfinished
        return happened, fault

    def trust(self, limit):
        """The node knows who this is: take frames up to `limit` bytes."""
        self.decoder.trust(limit)
        self._pause_at = limits.OUTPUT_PAUSE
        if self._accepted is not None:
            self._accepted()

    def opened(self):
        return Accepted(self.number, self.address)

    def closed(self, reason, mismatch=None):
        return Closed(self.number, reason, mismatch)

    def show_life(self):
        self.send(ALIVE)

    def refuse(self, reason):
        if self.version is not None:
            self.send(encode(Error(ErrorCode.PROTOCOL, reason[:limits.MAX_MESSAGE])))

    @property
    def paused(self):
        # Only who was connected to does so, else two sides might wait for each other.
        return self.waits > self._pause_at and not self.outgoing
