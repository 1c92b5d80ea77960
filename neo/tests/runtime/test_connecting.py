"""A host name that stands for several addresses."""
import socket
import threading
import time
from collections.abc import Callable
from typing import Any

import pytest

from neo.cluster.nodes import events
from neo.protocol import limits
from neo.protocol.packets import Ping
from neo.runtime.daemon.loop import Loop
from neo.runtime.network import host_addresses

from .toys import Echo, Records, Toy, events_of, running


def full_listener():
    """Takes no connection: who connects waits.  Gives the sockets that keep it so."""
    listener = socket.socket()
    listener.bind(('127.0.0.1', 0))
    listener.listen(0)
    sockets = [listener]
    for _ in range(3):                  # more than the backlog takes
        sockets.append(socket.socket())
        sockets[-1].setblocking(False)
        sockets[-1].connect_ex(listener.getsockname())
    return sockets


class Reaching(Toy):
    """Connects to one name again and again, till somebody answers a Ping."""

    def __init__(self, accepts=True, port=1):
        super().__init__()
        self.port = port
        self.accepts = accepts

    def starting(self):
        self.began = time.monotonic()   # after the loop has collected the garbage of all tests
        self.connect(('name', self.port))

    def step(self, now, event):
        super().step(now, event)
        kind = type(event)
        if kind is events.Connected:
            self.reply(event.connection, Ping(), 1)
        elif kind in (events.Closed, events.ConnectFailed):
            self.connect(('name', self.port))

    def received(self, connection, packet, request_id):
        if self.accepts:
            self.batch.effects.append(events.Raise(connection, limits.MAX_FRAME))
        self.exit(0)


def names(*places):
    """A lookup by which each name stands for these socket addresses."""
    candidates = [(socket.AF_INET6 if ':' in place[0] else socket.AF_INET, place)
                  for place in places]
    return lambda address, done: done(list(candidates), None)


@pytest.mark.long
def test_the_second_address_of_a_name_when_the_first_does_not_answer(echo):
    sockets = full_listener()
    node = Reaching()
    assert Loop(Records(), names(sockets[0].getsockname(), echo.address)).run(node) == 0
    assert not events_of(node, events.ConnectFailed)
    assert time.monotonic() - node.began < limits.CONNECT_TIMEOUT
    for sock in sockets:
        sock.close()


def test_the_second_address_when_something_else_listens_at_the_first(echo):
    with socket.socket() as other:
        other.bind(('127.0.0.1', 0))
        other.listen()
        place = other.getsockname()

        def hang_up():
            while True:
                try:
                    other.accept()[0].close()
                except OSError:
                    return
        threading.Thread(target=hang_up, daemon=True).start()
        node = Reaching()
        assert Loop(Records(), names(place, echo.address)).run(node) == 0
        assert len(events_of(node, events.Connected)) == 2
        other.shutdown(socket.SHUT_RDWR)


def test_the_address_where_it_went_well_is_the_first_one_next_time(echo):
    class Again(Reaching):
        def received(self, connection, packet, request_id):
            super().received(connection, packet, request_id)
            self.batch.effects.pop()                    # it does not leave yet
            if len(events_of(self, events.Connected)) == 3:
                self.exit(0)
            else:
                self.hang_up(connection)
                self.connect(('name', 1))

    with socket.socket() as unused:
        unused.bind(('127.0.0.1', 0))
        tried = names(unused.getsockname(), echo.address)
        node = Again()
        assert Loop(Records(), tried).run(node) == 0
        assert len(events_of(node, events.Connected)) == 3


@pytest.mark.long
def test_a_name_server_that_does_not_answer_keeps_nobody_waiting(echo):
    """And what it says later does no harm."""
    asked: list[object] = []
    lookup = names(echo.address)

    def slow(address, done):
        asked.append(done)
        if len(asked) > 1:
            lookup(address, asked[0])
            lookup(address, done)
    node = Reaching(port=echo.address[1])
    started = time.monotonic()
    assert Loop(Records(), slow).run(node) == 0
    failed, = events_of(node, events.ConnectFailed)
    assert 'lookup timed out' in failed.reason and len(events_of(node, events.Connected)) == 1
    assert time.monotonic() - started < 2 * limits.CONNECT_TIMEOUT


@pytest.mark.long
@pytest.mark.parametrize('in_time', [False, True])
def test_a_slow_name_server_does_not_prevent_connecting(echo, in_time):
    """Only the first lookup is ever answered: in time, or after it has timed out."""
    asked: list[object] = []
    lookup = names(echo.address)

    class Twice(Reaching):
        def step(self, now, event):
            if type(event) is events.ConnectFailed:
                lookup(event.address, asked[0])
            super().step(now, event)

        def received(self, connection, packet, request_id):
            if len(events_of(self, events.Connected)) == 2:
                self.exit(0)
            else:
                self.hang_up(connection)
                self.connect(('name', self.port))

    def slow(address, done):
        asked.append(done)
        if in_time and len(asked) == 1:
            lookup(address, done)
    node = Twice(port=echo.address[1])
    assert Loop(Records(), slow).run(node) == 0
    assert len(events_of(node, events.ConnectFailed)) == (0 if in_time else 1)


def test_a_name_is_not_found_while_no_thread_can_be_started(monkeypatch):
    """… as a container may have no room for another one for a while."""
    def start(thread):
        raise RuntimeError('no thread')

    found = []
    monkeypatch.setattr(threading.Thread, 'start', start)
    host_addresses.lookup(('localhost', 1), lambda *answer: found.append(answer))
    assert found == [([], 'no thread')]


@pytest.mark.parametrize('host', ['127.0.0.1', '::1'], indirect=True)
def test_a_name_that_stands_for_both_kinds_of_addresses_is_served_at_one(host):
    with running(Echo(), host) as ((_, port), loop, status):
        localhost = names(('::1', port), ('127.0.0.1', port))
        assert Loop(Records(), localhost).run(Reaching()) == 0


@pytest.mark.parametrize('answer, is_closed', [
    (['127.0.0.2'], True), (['127.0.0.2', '127.0.0.1'], False), ([], False)])
def test_a_recheck_ends_a_connection_only_if_its_name_has_moved(echo, answer, is_closed):
    answers = [names(echo.address), names(*[(host, echo.address[1]) for host in answer])]

    class Doubting(Reaching):
        def step(self, now, event):
            if type(event) is events.Closed:
                self.exit(0, event.reason)
                assert event.reason == 'name has moved from 127.0.0.1 to 127.0.0.2'
            else:
                super().step(now, event)

        def received(self, connection, packet, request_id):
            if request_id == 3:
                self.exit(1)
            else:       # the second one is dropped: a name is looked up only once a second
                self.batch.effects.append(events.Recheck(connection, ('name', 1)))
                self.reply(connection, Ping(), request_id + 1)

    status = Loop(Records(), lambda *asked: answers.pop(0)(*asked)).run(Doubting())
    assert (status == 0) == is_closed and not answers


@pytest.mark.parametrize('reason, connections', [
    (host_addresses.NoNameServer('temporary failure'), 2), ('not known', 1)])
def test_known_addresses_stand_in_only_for_a_name_server_that_is_down(echo, reason, connections):
    answers = [names(echo.address), lambda address, done: done([], reason)]

    class Twice(Reaching):
        def step(self, now, event):
            if type(event) is events.ConnectFailed:
                self.exit(0)
            else:
                super().step(now, event)

        def received(self, connection, packet, request_id):
            self.hang_up(connection)
            self.connect(('name', self.port)) if answers else self.exit(0)

    node = Twice(port=echo.address[1])
    assert Loop(Records(), lambda *asked: answers.pop(0)(*asked)).run(node) == 0
    assert len(events_of(node, events.Connected)) == connections


class FailingNameServer:
    """Answers the first lookup with 127.0.0.1, and is down from then on."""

    def __init__(self) -> None:
        self.asked: list[host_addresses.Address] = []

    def __call__(self, address: host_addresses.Address, done: Callable[..., None]) -> None:
        self.asked.append(address)
        if len(self.asked) == 1:
            done([(socket.AF_INET, ('127.0.0.1', address[1]))], None)
        else:
            done([], host_addresses.NoNameServer('temporary failure'))


class Once(Toy):
    """Begins with these effects, and exits with 0 if it then connects to `address`."""

    def __init__(self, address: host_addresses.Address, *effects: object) -> None:
        super().__init__()
        self.target = address
        self.first = effects

    def starting(self) -> None:
        self.batch.effects += self.first
        self.connect(self.target)

    def step(self, now: float, event: Any) -> None:
        if type(event) in (events.Connected, events.ConnectFailed) and event.address == self.target:
            self.exit(int(type(event) is events.ConnectFailed))


def test_a_known_host_is_reached_at_another_port(echo: Any) -> None:
    with running(Echo()) as ((_, port), _loop, _status):
        node = Once(('name', echo.address[1]), events.Connect(('name', port)))
        assert Loop(Records(), FailingNameServer()).run(node) == 0


def test_a_host_that_was_looked_up_in_advance_needs_no_name_server(echo: Any) -> None:
    address = 'name', echo.address[1]
    name_server = FailingNameServer()
    node = Once(address, events.Resolve([address]), events.Resolve([address]))
    assert Loop(Records(), name_server).run(node) == 0
    assert name_server.asked == [address, address]      # once in advance, once to connect


def test_lookups_in_advance_are_bounded_and_delay_nothing(echo: Any) -> None:
    unanswered = []

    def lookup(address: host_addresses.Address, done: Callable[..., None]) -> None:
        if address == echo.address:
            host_addresses.lookup(address, done)
        else:
            unanswered.append(address)

    node = Once(echo.address, events.Resolve([('name%d' % number, 1) for number in range(100)]))
    assert Loop(Records(), lookup).run(node) == 0
    assert len(unanswered) == limits.MAX_ADVANCE_LOOKUPS


def test_another_port_keeps_the_scope_of_an_address() -> None:
    found = host_addresses.with_port([(socket.AF_INET6, ('fe80::1', 1, 0, 3))], 2)
    assert found == [(socket.AF_INET6, ('fe80::1', 2, 0, 3))]
