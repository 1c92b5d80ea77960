"""What a packet for many peers costs."""
import socket
from contextlib import ExitStack, suppress
from typing import Any

from neo.cluster.nodes import events
from neo.protocol.codec import encode
from neo.protocol.packets import Invalidate, Ping
from neo.runtime.network.connection import Connection, Stream

from ..counting import calls_of
from .peer import Peer, until
from .toys import Echo, running

PACKETS = [Invalidate(tid, (tid,)) for tid in range(1, 6)]


class Announcer(Echo):

    def received(self, connection: int, packet: Any, request_id: int) -> None:
        if type(packet) is Ping:
            super().received(connection, packet, request_id)
            return
        shared = [events.Shared(packet) for packet in PACKETS]
        others = [other for other in self.connections() if other != connection]
        self.batch.effects += [events.Broadcast([connection], shared[:2]),
                               events.Broadcast([*others, 1000], shared),
                               events.Broadcast([connection], shared[2:])]


def test_a_broadcast_is_encoded_once_and_written_once_per_peer() -> None:
    for function, expected in (encode, len(PACKETS)), (Stream.flush, 10):
        with (calls_of(function) as calls, running(Announcer()) as (address, loop, _),
              ExitStack() as stack):
            peers = [stack.enter_context(Peer(address)) for _ in range(10)]
            for peer in peers:
                assert peer.ask(Ping()) == Ping.Answer()
            frame = encode(PACKETS[0])
            until(lambda: not loop._unflushed)
            calls.clear()
            peers[0].socket.sendall(frame)
            for peer in peers:
                packets = peer.packets()
                assert [next(packets)[0] for _ in PACKETS] == PACKETS
            assert len(calls) == expected


def test_a_frame_for_a_full_socket_is_queued() -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.setblocking(False)
        connection = Connection(1, ours)
        connection.flush()
        with suppress(BlockingIOError):
            while True:
                ours.send(bytes(65536))
        frame = encode(PACKETS[0], 0)
        assert not connection.send_now(frame)
        assert b''.join(connection.output) == frame
