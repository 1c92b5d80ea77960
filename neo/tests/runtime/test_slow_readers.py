"""Peers that read slowly, or not at all, or close without reading."""
import select
import socket
from contextlib import ExitStack

import pytest

from neo.cluster.nodes import events
from neo.protocol import limits
from neo.protocol.codec import encode
from neo.protocol.packets import Error, Load, Ping
from neo.protocol.types import ErrorCode
from neo.protocol.versions import preamble
from neo.runtime.driver import Driver

from ..counting import calls_of
from .peer import Peer, until
from .toys import Echo, Toy, events_of, running


@pytest.mark.long
def test_who_does_not_read_is_not_asked_for_more(echo):
    count, size = 150, 1 << 20
    with Peer(echo.address, buffer=1 << 16) as peer:
        peer.socket.sendall(b''.join(encode(Load(size, 1), i) for i in range(1, count + 1)))
        connection, = until(lambda: list(echo.loop._connections.values()))
        until(lambda: connection.paused and not connection.mask & 1)
        assert connection.queued <= limits.OUTPUT_PAUSE + limits.PACKETS_PER_TURN * (size + 100)
        with Peer(echo.address) as other:
            assert other.ask(Ping()) == Ping.Answer()
        answers = peer.packets()
        assert [next(answers)[1] for _ in range(count)] == list(range(1, count + 1))


def test_who_never_reads_is_closed():
    class Flood(Echo):
        def received(self, connection, packet, request_id):
            flood = Load.Answer(1, 1, None, 0, b'c' * 16, bytes(8 << 20), None)
            for _ in range(limits.OUTPUT_LIMIT // (8 << 20) + 2):
                self.reply(connection, flood)       # one frame in memory

    node = Flood()
    with running(node) as (address, loop, status), Peer(address) as peer:
        peer.send(Ping(), 1)
        lost = until(lambda: events_of(node, events.Closed))
        assert lost[0].reason == 'the peer is not reading the data sent to it'
        assert not loop._connections


def test_of_many_who_do_not_read_the_slowest_is_closed(monkeypatch):
    class Flood(Echo):
        def received(self, connection, packet, request_id):
            for _ in range(packet.oid):
                self.reply(connection, Load.Answer(1, 1, None, 0, b'c' * 16, bytes(1 << 20), None))

    monkeypatch.setattr(limits, 'OUTPUT_TOTAL', 96 << 20)
    node, counts = Flood(), (30, 50, 55)
    with running(node) as (address, loop, status), ExitStack() as stack:
        peers = [stack.enter_context(Peer(address)) for _ in counts]
        for count, peer in zip(counts, peers):
            peer.send(Load(count, 1), 1)
        lost, = until(lambda: events_of(node, events.Closed))
        assert lost.reason == 'the peer is not reading the data sent to it'
        for count, peer in zip(counts[:2], peers):
            answers = peer.packets()
            assert all([len(next(answers)[0].data) == 1 << 20 for _ in range(count)])
        until(lambda: not loop._waiting and not loop._waits)
        assert len(loop._connections) == 2


def test_what_goes_to_many_closes_nobody(monkeypatch):
    """It is in memory once."""
    class News(Echo):
        def received(self, connection, packet, request_id):
            news = Load.Answer(1, 1, None, 0, b'c' * 16, bytes(8 << 20), None)
            for number in loop._connections:
                self.reply(number, news)

    monkeypatch.setattr(limits, 'OUTPUT_TOTAL', 64 << 20)
    node = News()
    with running(node) as (address, loop, status), ExitStack() as stack:
        peers = [stack.enter_context(Peer(address)) for _ in range(12)]
        until(lambda: len(loop._connections) == len(peers))
        peers[0].send(Ping(), 1)
        assert all([len(next(peer.packets())[0].data) == 8 << 20 for peer in peers])
        assert not events_of(node, events.Closed)


def test_it_is_not_looked_at_again_and_again(monkeypatch):
    """To tell what goes to many from what goes to one may take seconds."""
    class News(Echo):
        def received(self, connection, packet, request_id):
            news = Load.Answer(1, 1, None, 0, b'c' * 16, bytes(1 << 20), None)
            for number in loop._connections:
                self.reply(number, news)
            super().received(connection, packet, request_id)

    monkeypatch.setattr(limits, 'OUTPUT_TOTAL', 64 << 20)
    node, count = News(), 40
    with (calls_of(Driver._memory) as looked, running(node) as (address, loop, status),
          ExitStack() as stack):
        for _ in range(8):
            stack.enter_context(Peer(address))
        until(lambda: len(loop._connections) == 8)
        asking = stack.enter_context(Peer(address))
        for _ in range(count):
            asking.send(Ping(), 1)
            while type(asking.receive()[0]) is not Ping.Answer:
                pass
        assert loop._waits > limits.OUTPUT_TOTAL and 0 < len(looked) < count // 4
        assert not events_of(node, events.Closed)


@pytest.mark.long
def test_close_comes_after_what_was_sent(monkeypatch):
    class Parting(Echo):
        def load(self, connection, packet, request_id):
            super().load(connection, packet, request_id)
            self.hang_up(connection)

    node = Parting()
    with running(node) as (address, loop, status):
        with Peer(address) as peer, monkeypatch.context() as patch:
            patch.setattr(limits, 'CLOSE_GRACE', 60.)
            peer.send(Load(32 << 20, 1), 1)
            (answer, _id), = peer.packets()
            assert len(answer.data) == 32 << 20
        with Peer(address) as peer:
            peer.send(Load(32 << 20, 1), 1)
            until(lambda: len(events_of(node, events.Received)) == 2)
            until(lambda: not loop._connections)    # it does not wait for ever
        assert not events_of(node, events.Closed)


def test_last_words_are_heard():
    """A peer that says why and closes, without reading what is on its way to it."""
    class Talker(Toy):
        def starting(self):
            self.connect(address)

        def step(self, now, event):
            super().step(now, event)
            if type(event) is events.Connected:
                self.set_timer(event.connection, now)
            elif type(event) is events.Closed:
                self.exit(0)

        def timer(self, connection):
            # Goes on until the sending fails.
            if not gone:
                for _ in range(1000):
                    self.reply(connection, Ping(), 1)
                self.set_timer(connection, self.now)
            else:
                self.reply(connection, Ping(), 1)

        def received(self, connection, packet, request_id):
            self.reply(connection, Ping(), 1)

    gone = []
    with socket.socket() as server:
        server.bind(('127.0.0.1', 0))
        server.listen()
        address = server.getsockname()
        node = Talker()
        with running(node) as (_, loop, status):
            sock, _ = server.accept()
            until(lambda: any(c.output for c in list(loop._connections.values())))
            sock.sendall(preamble() + encode(Error(ErrorCode.REFUSED, 'go away')))
            sock.close()
            gone.append(True)
            until(lambda: status)
    assert [event.packet.message for event in events_of(node, events.Received)] == ['go away']


def test_a_frame_that_comes_slowly_shows_that_its_sender_lives(echo):
    with Peer(echo.address) as peer:
        assert peer.ask(Ping()) == Ping.Answer()
        before = len(events_of(echo, events.Progress))      # the preamble may have come alone
        frame = encode(Load.Answer(1, 1, None, 0, b'c' * 16, bytes(1 << 20), None), 1)
        peer.socket.sendall(frame[:limits.INPUT_PROGRESS - 1])
        connection, = echo.loop._connections.values()
        until(lambda: connection.unfinished == limits.INPUT_PROGRESS - 1)
        assert len(events_of(echo, events.Progress)) == before      # a byte now and then is none
        peer.socket.sendall(frame[limits.INPUT_PROGRESS - 1:100_000])
        until(lambda: len(events_of(echo, events.Progress)) > before)
        first = len(events_of(echo, events.Progress))
        peer.socket.sendall(frame[100_000:200_000])
        until(lambda: len(events_of(echo, events.Progress)) > first)
        assert len(events_of(echo, events.Received)) == 1


def test_who_takes_a_long_answer_slowly_shows_that_it_lives():
    class Watching(Echo):
        """Has a timer, as each node has that watches its peers."""

        def starting(self):
            self.set_timer('watch', self.now)

        def timer(self, name):
            self.set_timer(name, self.now + 0.02)

    node = Watching()
    with running(node) as (address, loop, status), Peer(address, buffer=1 << 16) as peer:
        peer.send(Load(40 << 20, 1), 1)
        # Until the system takes no more, that it does says nothing about the peer.
        until(lambda: any(c.mask & select.EPOLLOUT for c in list(loop._connections.values())))
        for _ in range(10):
            node.trace.clear()
            left = 1 << 20              # more than there is on the way
            while left > 0:
                left -= len(peer.socket.recv(left))
            until(lambda: events_of(node, events.Progress))


def test_frames_that_do_not_end_use_up_no_memory(monkeypatch, echo):
    monkeypatch.setattr(limits, 'INPUT_TOTAL', 10 << 20)
    frame = encode(Load.Answer(1, 1, None, 0, b'c' * 16, bytes(8 << 20), None), 1)
    with Peer(echo.address) as first, Peer(echo.address) as second, Peer(echo.address) as other:
        first.socket.sendall(frame[:6 << 20])
        until(lambda: sum(c.unfinished for c in list(echo.loop._connections.values())) == 6 << 20)
        second.socket.sendall(frame[:6 << 20])
        assert list(first.packets()) == []              # it is closed
        assert other.ask(Ping()) == Ping.Answer()
        second.socket.sendall(frame[6 << 20:])
        until(lambda: any(type(event.packet) is Load.Answer
                          for event in events_of(echo, events.Received)))
    assert 'did not finish sending' in events_of(echo, events.Closed)[0].reason
