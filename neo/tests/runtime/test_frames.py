"""Bytes that come and go: in pieces, too many, wrong ones."""
import logging
import os
import struct
from typing import Any

import pytest

from neo.cluster.nodes import events
from neo.protocol import limits
from neo.protocol.codec import ALIVE, encode
from neo.protocol.packets import Abort, Error, Invalidate, ListRecords, Load, Ping, Store, Sync
from neo.protocol.types import ErrorCode, StoredRecord
from neo.protocol.versions import LISTENING, PRESENT, preamble

from .peer import Peer, until
from .toys import Echo, Toy, events_of, running


def test_thousands_of_small_messages(echo):
    with Peer(echo.address) as peer:
        peer.socket.sendall(b''.join(encode(Load(1, 1), i) for i in range(1, 10_001)))
        answers = peer.packets()
        assert [next(answers)[1] for _ in range(10_000)] == list(range(1, 10_001))


def test_half_frames(echo):
    with Peer(echo.address, greet=False) as peer:
        for byte in preamble() + encode(Load(3, 1), 1):
            peer.socket.sendall(bytes([byte]))
        assert peer.receive()[0].data == b'xxx'


@pytest.mark.release
def test_big_frames_both_ways():
    class Keep(Echo):
        def received(self, connection, packet, request_id):
            if type(packet) is Load.Answer:
                self.reply(connection, packet, request_id)

    node = Keep()
    packet = Load.Answer(1, 1, None, 0, b'c' * 16, os.urandom(1 << 20) * 64, None)
    with running(node) as (address, loop, status), Peer(address) as peer:
        peer.send(packet)
        assert peer.receive()[0] == packet


@pytest.mark.release
def test_a_turn_that_takes_long_and_gets_on():
    class Busy(Toy):
        done = False

        def received(self, connection, packet, request_id):
            while not self.done:
                loop.show_life()

    node = Busy()
    with running(node) as (address, loop, status), Peer(address) as peer:
        try:
            peer.send(Ping(), 1)
            expected, came = preamble(LISTENING) + ALIVE, b''
            while len(came) < len(expected):
                came += peer.socket.recv(100)
            assert came == expected
        finally:
            node.done = True


def test_memory_is_taken_as_bytes_come(echo):
    with Peer(echo.address) as peer:
        peer.socket.sendall(struct.pack('>I', limits.MAX_FRAME) + b'x')
        connection, = until(lambda: list(echo.loop._connections.values()))
        until(lambda: connection.decoder._buffer)
        assert connection.decoder._buffer.__sizeof__() < 1 << 20


@pytest.mark.parametrize('bad', [
    b'GET / HTTP/1.0\r\n\r\n',
    preamble((PRESENT + 1, PRESENT + 3)),
    preamble() + b'\0\0\0\x04\xc1\xc1\xc1\xc1',
    preamble() + struct.pack('>I', limits.MAX_FRAME + 1),
    preamble() + encode(Load(1, -1), 1),
])
def test_bad_bytes_close_that_connection_only(echo, bad):
    with Peer(echo.address) as good, Peer(echo.address, greet=False) as peer:
        peer.socket.sendall(bad)
        last = [packet for packet, _id in peer.packets()]
        assert all(type(packet) is Error for packet in last)
        assert len(last) == bad.startswith(preamble())
        assert good.ask(Ping()) == Ping.Answer()
    assert len(until(lambda: events_of(echo, events.Closed))) >= 1


def test_a_stranger_sends_short_frames_only():
    class Strict(Toy):
        def step(self, now, event):
            self.trace.append(event)
    with running(Strict()) as (address, loop, status), Peer(address) as peer:
        peer.socket.sendall(struct.pack('>I', limits.MAX_FRAME_UNIDENTIFIED + 1))
        (error, _id), = peer.packets()
        assert error.error == ErrorCode.PROTOCOL and 'above the limit' in error.message


LARGE = StoredRecord(1, 1, 0, b'c' * 16, bytes(8 << 20), None),


class Generous(Echo):
    """Load of n: an answer of n objects, in one packet; Ping: a request; Sync: a notice."""

    def received(self, connection, packet, request_id):
        kind = type(packet)
        if kind is Load:
            self.reply(connection, ListRecords.Answer(LARGE * packet.oid, None), request_id)
        elif kind is Ping:
            self.reply(connection, Abort((1,)))
            self.reply(connection, Store(1, TOO_MANY, ()), 5)
        elif kind is Sync:
            self.reply(connection, Invalidate(1, TOO_MANY))


TOO_MANY: Any = (b'x' * (64 << 20),) * 5    # bytes that take no memory until they are encoded


@pytest.mark.long
def test_an_answer_that_is_too_large_is_an_error_for_that_request():
    with running(Generous()) as (address, loop, status), Peer(address) as peer:
        assert peer.ask(Load(0, 1)).records == ()
        error = peer.ask(Load(40, 1))
        assert error.error == ErrorCode.REFUSED
        assert 'ListRecords.Answer of ' in error.message and 'above the limit' in error.message
        assert len(peer.ask(Load(2, 1)).records) == 2
        assert loop._logs[-1] == (logging.CRITICAL, 'a packet cannot be sent: ' + error.message)


@pytest.mark.long
def test_a_request_that_is_too_large_is_refused_to_who_asks():
    node = Generous()
    with running(node) as (address, loop, status), Peer(address) as peer:
        peer.send(Ping(), 1)
        peer.receive()
        until(lambda: len(events_of(node, events.Received)) == 2)
        refusal = events_of(node, events.Received)[1]
        assert refusal.request_id == 5 and type(refusal.packet) is Error
        peer.send(Load(1, 1), 2)
        assert peer.receive()[1] == 2           # nothing else has come of it


@pytest.mark.release
def test_after_a_notice_that_is_too_large_the_peer_begins_anew():
    node = Generous()
    with running(node) as (address, loop, status), Peer(address) as peer:
        peer.send(Sync(), 1)
        assert list(peer.packets()) == []
        assert 'above the limit' in until(lambda: events_of(node, events.Closed))[0].reason
