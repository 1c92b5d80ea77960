"""The loop that drives a node: addresses, turns, timers, how it ends."""
import socket
import threading
import time
from functools import partial

import pytest

from neo.cluster.nodes import events
from neo.master.leading.state import StateError
from neo.protocol import limits
from neo.protocol.codec import encode
from neo.protocol.packets import Invalidate, Load, Ping, Sync, TakeOids
from neo.protocol.versions import preamble
from neo.runtime.daemon.loop import Loop
from neo.runtime.driver import Driver
from neo.runtime.network.connection import Connection, Stream
from neo.runtime.network.listening import ListenError
from neo.runtime.system import clock
from neo.storage.engine.interface import EngineError

from .peer import Peer, until
from .toys import Echo, Records, Toy, events_of, running


# -- addresses ------------------------------------------------------------------------------
def test_kinds_of_addresses(host):
    with running(Echo(), host) as ((listening, port), loop, status):
        assert listening == host and port
        with Peer(('127.0.0.1' if host == 'localhost' else host, port)) as peer:
            assert peer.ask(Ping()) == Ping.Answer()


def test_a_port_in_use():
    with running(Echo()) as (address, loop, status):
        other = Loop(Records())
        with pytest.raises(ListenError, match='127.0.0.1:%d: Address already in use' % address[1]):
            other.listen(*address)
        with pytest.raises(ListenError, match='cannot listen on a..b:1'):
            other.listen('a..b', 1)
        other.close()


class Caller(Toy):
    """Connects to addresses, and leaves once each has been tried."""

    def __init__(self, *addresses):
        super().__init__()
        self.addresses = addresses

    def starting(self):
        for address in self.addresses:
            self.connect(address)

    def step(self, now, event):
        super().step(now, event)
        if type(event) is events.Connected:
            self.reply(event.connection, Ping(), 1)
        ended = events_of(self, events.ConnectFailed) + events_of(self, events.Received)
        if len(ended) == len(self.addresses):
            self.exit(0)


def test_connecting(echo):
    with socket.socket() as unused:
        unused.bind(('127.0.0.1', 0))
        refused = unused.getsockname()
        caller = Caller(echo.address, ('localhost', echo.address[1]), refused, ('a..b', 1))
        assert Loop(Records()).run(caller) == 0
    failed = {event.address: event.reason for event in events_of(caller, events.ConnectFailed)}
    assert failed.keys() == {refused, ('a..b', 1)}
    assert failed[refused] == 'Connection refused'
    assert {event.address for event in events_of(caller, events.Connected)} == {
        echo.address, ('localhost', echo.address[1])}


@pytest.mark.long
def test_an_address_that_does_not_answer():
    with socket.socket() as full:
        full.bind(('127.0.0.1', 0))
        full.listen(0)
        others = []
        try:
            for _ in range(3):      # more than the backlog takes
                others.append(socket.socket())
                others[-1].setblocking(False)
                others[-1].connect_ex(full.getsockname())
            caller = Caller(full.getsockname())
            started = time.monotonic()
            assert Loop(Records()).run(caller) == 0
            assert events_of(caller, events.ConnectFailed)[0].reason == 'connection timed out'
            assert time.monotonic() - started < limits.CONNECT_TIMEOUT + 5
        finally:
            for other in others:
                other.close()


# -- turns ----------------------------------------------------------------------------------
def test_many_connections(echo):
    peers = [Peer(echo.address) for _ in range(200)]
    try:
        until(lambda: len(echo.connections()) == 200)
        peers[0].send(TakeOids(3), 9)
        for peer in peers[1:]:
            packets = peer.packets()
            assert [next(packets)[0] for _ in range(3)] == [Invalidate(tid, ()) for tid in range(3)]
        assert [p for _, p in zip(range(4), peers[0].packets())][3][1] == 9
    finally:
        for peer in peers:
            peer.socket.close()
    until(lambda: len(events_of(echo, events.Closed)) == 200)
    assert echo.committed == 1


def test_timers(echo):
    with Peer(echo.address) as peer:
        started = time.monotonic()
        assert peer.ask(Sync()) == Sync.Answer(7)
        assert 0.04 < time.monotonic() - started < 5


class Decides(Toy):
    """Answers at the end of a turn, as what has come in it may matter."""

    request = None

    decides_late = True

    def received(self, connection, packet, request_id):
        self.request = connection, packet.Answer(), request_id
        if request_id > 1:
            self.reply(connection, Invalidate(1, ()))

    def ready(self):
        if self.request is not None:
            request, self.request = self.request, None
            self.reply(*request)
        return super().ready()


def test_what_is_decided_at_the_end_of_a_turn_waits_for_no_other():
    with running(Decides()) as (address, loop, status), Peer(address) as peer:
        for _ in range(2):              # the first one may come together with the version
            assert peer.ask(Ping()) == Ping.Answer()
        peer.send(Ping(), 2)
        assert peer.receive() == (Invalidate(1, ()), 0)
        assert peer.receive() == (Ping.Answer(), 2)


class Leaver(Echo):
    def __init__(self, status, message):
        super().__init__()
        self.leave = status, message

    def received(self, connection, packet, request_id):
        self.load(connection, Load(4 << 20, 1), request_id)
        self.exit(*self.leave)
        self.load(connection, Load(5, 1), request_id)


@pytest.mark.parametrize('leave', [(0, 'bye'), (3, 'the cluster is another one')])
def test_exit_comes_after_the_effects_before(leave):
    with running(Leaver(*leave)) as (address, loop, status), Peer(address) as peer:
        peer.send(Ping(), 1)
        assert [len(packet.data) for packet, _id in peer.packets()] == [4 << 20]
        assert until(lambda: status) == [leave[0]]
        assert loop._logs[-1][1] == leave[1]


@pytest.mark.parametrize('fails', ['step', 'commit'])
def test_an_error_undoes_the_turn(fails):
    class Failing(Echo):
        def received(self, connection, packet, request_id):
            self.reply(connection, Ping.Answer(), request_id)
            self.durable()
            if fails == 'step':
                raise RuntimeError('broken\nin two lines')

        def commit(self):
            raise RuntimeError('broken\nin two lines')

    with running(Failing()) as (address, loop, status), Peer(address) as peer:
        peer.send(Ping(), 1)
        assert list(peer.packets()) == []
        assert until(lambda: status) == [1]
        assert loop._logs[-1][1] == 'stopped by an error: RuntimeError: broken in two lines'


@pytest.mark.parametrize('error', [StateError, EngineError])
def test_a_state_that_is_not_written_undoes_the_turn_in_one_line(error):
    class Failing(Echo):
        def received(self, connection, packet, request_id):
            self.reply(connection, Ping.Answer(), request_id)
            self.durable()

        def commit(self):
            raise error('/x can\'t be written')

    with running(Failing()) as (address, loop, status), Peer(address) as peer:
        peer.send(Ping(), 1)
        assert list(peer.packets()) == []
        assert until(lambda: status) == [1]
        assert loop._logs[-1][1] == '/x can\'t be written'


def test_many_packets_in_one_read_that_need_no_answer():
    """More than a turn takes, and then nothing comes that could lead to another turn."""
    class Counts(Toy):
        def __init__(self):
            super().__init__()
            self.at = []

        def received(self, connection, packet, request_id):
            self.at.append(packet.tid)

    node, count = Counts(), 10 * limits.PACKETS_PER_TURN + 1
    with running(node) as (address, loop, status), Peer(address, greet=False) as peer:
        peer.socket.sendall(preamble() + b''.join(
            encode(Invalidate(tid, ())) for tid in range(count)))
        until(lambda: len(node.at) == count)
    assert node.at == list(range(count))


def test_who_asks_much_that_takes_long_lets_others_have_their_turn(monkeypatch):
    class Slow(Echo):
        order = []

        def loaded(self, packet):
            self.order.append(packet.oid)
            both_have_asked.wait(20)
            return super().loaded(packet)

        def received(self, connection, packet, request_id):
            if type(packet) is Ping:
                self.order.append(Ping)
            super().received(connection, packet, request_id)

    monkeypatch.setattr(limits, 'TURN_TIME', 0)     # each packet takes longer
    node, both_have_asked, count = Slow(), threading.Event(), 100
    with running(node) as (address, loop, status), Peer(address) as peer, Peer(address) as other:
        until(lambda: len(node.connections()) == 2)
        node.order.clear()
        peer.socket.sendall(b''.join(encode(Load(i, 1), i) for i in range(1, count + 1)))
        until(lambda: node.order)
        other.send(Ping(), 1)
        both_have_asked.set()
        answers = peer.packets()
        assert [next(answers)[1] for _ in range(count)] == list(range(1, count + 1))
        assert other.receive() == (Ping.Answer(), 1)
    assert node.order.index(Ping) < 5
    node.order.remove(Ping)
    assert node.order == list(range(1, count + 1))


class Slow(Toy):
    """Takes longer for each packet than a turn may last."""

    def __init__(self):
        super().__init__()
        self.driver = Driver(Records())
        self.driver.node = self

    def received(self, connection, packet, request_id):
        end = clock.now() + 1.1 * limits.TURN_TIME
        until(lambda: clock.now() > end)

    def turns(self, *happened):
        for event in happened:
            self.driver.later(event)
        for _ in range(5):
            self.driver.turn()
        self.driver.close()


def test_a_timer_that_is_moved_in_the_turn_that_had_no_time_for_it_is_not_due():
    class Moves(Slow):
        def received(self, *packet):
            super().received(*packet)
            self.set_timer('late', self.now + 100)

    node = Moves()
    node.driver.timers.set('late', 1)
    node.turns(events.Received(1, Ping(), 1))
    assert not events_of(node, events.TimerFired)


def test_packets_stay_in_order_if_a_turn_is_cut():
    node = Slow()
    ours, theirs = socket.socketpair()
    with ours, theirs:
        number = node.driver.add(partial(Connection, socket=ours, accepted=None)).number
        node.turns(*[events.Received(number, Invalidate(tid, ()), 0) for tid in (1, 2)],
                   events.Received(number + 1, Invalidate(9, ()), 0),
                   events.Received(number, Invalidate(3, ()), 0))
    assert [event.packet.tid for event in events_of(node, events.Received)
            if event.connection == number] == [1, 2, 3]


def test_events_stay_in_order_if_a_turn_is_interrupted() -> None:
    driver = Driver(Records())
    stand_in = Toy()
    happened = [events.Received(1, Invalidate(tid, ()), 0) for tid in range(4)]

    class Waits(Toy):
        def timer(self, name: str) -> None:
            node = driver.interrupt_turn(stand_in)
            driver.later(happened[2])
            while driver.has_more():
                driver.turn()
            driver.later(happened[3])
            driver.continue_turn(node, stand_in.trace)

    node = Waits()
    driver.node = node
    for event in events.TimerFired('write'), *happened[:2]:
        driver.later(event)
    while driver.has_more():
        driver.turn()
    driver.close()
    assert stand_in.trace == happened[:3]
    assert events_of(node, events.Received) == happened


# -- another protocol on another port -------------------------------------------------------------
class Lines(Stream):
    """Gives each line back in capitals, till `bye`."""

    __slots__ = 'data',

    def __init__(self, number, socket):
        super().__init__(number, socket)
        self.data = b''

    def received(self, data):
        self.data += data

    def happened(self, now):
        *lines, self.data = self.data.split(b'\n')
        for line in lines:
            self.send(line.upper() + b'\n')
            if line == b'bye':
                self.ends = True
        return (), 'a long line' if len(self.data) > 1000 else None

    def refuse(self, reason):
        self.send(b'!\n')


def test_another_protocol_on_another_port():
    node, loop, status = Echo(), Loop(Records()), []
    address = loop.listen('127.0.0.1', 0)
    lines = loop.listen('127.0.0.1', 0, Lines)
    thread = threading.Thread(target=lambda: status.append(loop.run(node)), daemon=True)
    thread.start()
    with Peer(address) as peer, Peer(lines, greet=False) as page:
        assert peer.ask(Ping()) == Ping.Answer()
        page.socket.sendall(b'hello\nwor')
        assert page.socket.recv(100) == b'HELLO\n'
        page.socket.sendall(b'ld\nbye\nmore')
        file = page.socket.makefile('rb')
        assert list(file) == [b'WORLD\n', b'BYE\n']
        file.close()
        with Peer(lines, greet=False) as page, page.socket.makefile('rb') as file:
            page.socket.sendall(b'x' * 2000)
            assert list(file) == [b'!\n']
        with Peer(lines, greet=False) as page:
            pass                                # it is lost
        assert peer.ask(Ping()) == Ping.Answer()
    until(lambda: events_of(node, events.Closed))
    loop.stop()
    thread.join(10)
    assert status == [0]
    assert [type(event) for event in node.trace if type(event) in (
        events.Accepted, events.Closed)] == [events.Accepted, events.Closed]
