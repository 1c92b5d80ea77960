"""Requests to readers for which no thread waits: those of `prefetch` (docs/design/reads.md).

A connection from the pool joins the core's sockets until it has all its answers, so whichever
thread reads for the core receives them.  Everything here runs under the core's lock, and never
waits.
"""
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from time import monotonic

from ...cluster.nodes.node import Peer
from ...protocol.packets import ReadSnapshot
from ...runtime.driver import IN, OUT
from ...runtime.network.connection import is_failure
from ...runtime.threads.blocking import BlockingConnection, NoAnswer
from ...runtime.threads.threaded import ThreadedNode
from ..load.connections import Answer
from .read_connections import ReadConnections

IN_FLIGHT = 64          # requests on a connection; its socket buffer takes them without waiting

Then = Callable[[Answer], None]


class Channel:
    """A borrowed connection and its requests.  `steps` are what remains of its handshake."""

    def __init__(self, connection: BlockingConnection, steps: Iterator[bool] | None) -> None:
        connection.longest_wait = 0
        self.connection, self._steps = connection, steps
        self.requests: deque[tuple[ReadSnapshot, Then]] = deque()
        self.error: Exception | None = None
        self.mask = IN
        self._sent = 0                  # how many of the requests

    def advance(self, receives: bool) -> list[tuple[Then, Answer]]:
        """Do what needs no waiting, and return the answers.  A failure sets `error`."""
        arrived = []
        try:
            if self._steps is not None:
                writing = next(self._steps, None)
                self.mask = OUT if writing else IN
                if writing is not None:
                    return []
                self._steps = None
            for answer in self.connection.arrived(ReadSnapshot) if receives else ():
                self._sent -= 1
                arrived.append((self.requests.popleft()[1],
                                answer if type(answer) is ReadSnapshot.Answer else None))
            while self._sent < min(IN_FLIGHT, len(self.requests)):
                self.connection.send(self.requests[self._sent][0])
                self._sent += 1
        except Exception as error:
            if not is_failure(error):
                raise
            self.error = error
        return arrived


class BackgroundReads:
    """The `Readers` of load/prefetch.py."""

    def __init__(self, readers: ReadConnections, threads: ThreadedNode) -> None:
        self._readers, self._threads = readers, threads
        self._channels: dict[Peer, Channel] = {}

    def ask_later(self, peer: Peer, packet: ReadSnapshot, then: Then) -> bool:
        channel = self._channels.get(peer)
        if channel is None:
            return self._readers.serves(peer) and self._begin(peer, packet, then)
        channel.requests.append((packet, then))
        if channel.error is None:
            self._advance(channel, False)
        if channel.error is not None:
            channel.connection.wake()   # the next turn ends it
        return True

    def check(self, peer: Peer) -> None:
        channel = self._channels.get(peer)
        if channel is not None and monotonic() > channel.connection.deadline:
            channel.error = channel.error or NoAnswer()
            self._end(peer, channel)

    def _begin(self, peer: Peer, packet: ReadSnapshot, then: Then) -> bool:
        free = self._readers.take(peer, may_open=False)
        begun = (free, None) if free else self._readers.begin(peer)
        if begun is None:
            return False
        channel = Channel(*begun)
        channel.requests.append((packet, then))
        self._readers.lent.add(channel.connection)
        channel.advance(False)
        if channel.error is not None:
            self._return(peer, channel)
            return False
        self._channels[peer] = channel
        self._threads.driver.watch(channel.connection, channel.mask, partial(self._ready, peer))
        return True

    def _advance(self, channel: Channel, receives: bool) -> list[tuple[Then, Answer]]:
        mask = channel.mask
        arrived = channel.advance(receives)
        if channel.mask != mask:
            self._threads.driver.rewatch(channel.connection, channel.mask)
        return arrived

    def _ready(self, peer: Peer, mask: int, now: float) -> tuple[()]:
        channel = self._channels[peer]
        self._threads.node.now = now
        channel.connection.deadline = monotonic() + self._readers.patience
        for then, answer in self._advance(channel, True) if channel.error is None else ():
            then(answer)
        if channel.error is not None or not channel.requests:
            self._end(peer, channel)
        return ()                       # no events for the core

    def _end(self, peer: Peer, channel: Channel) -> None:
        del self._channels[peer]
        self._threads.driver.unwatch(channel.connection)
        self._return(peer, channel)
        for _, then in channel.requests:
            then(None)

    def _return(self, peer: Peer, channel: Channel) -> None:
        self._readers.lent.discard(channel.connection)
        if channel.error is None:
            self._readers.give_back(peer, channel.connection)
        else:
            self._readers.drop(peer, channel.connection, channel.error)
