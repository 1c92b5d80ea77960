"""Who is there: silence, signs of life, and those who do not say who they are."""
import random

import pytest

from neo.cluster.nodes import events
from neo.cluster.nodes.node import Node
from neo.cluster.nodes.roles import CLIENT, READER
from neo.protocol import limits
from neo.protocol.packets import DiskFull, Error, Identify, Ping, Sync
from neo.protocol.types import ErrorCode, NodeKind

IDENTIFY = Identify(NodeKind.CLIENT, None, b'i' * 16, 'cluster', None, None, 0, '', None, 0.0,
                    '', '')


class Host(Node):
    """Accepts who comes, but the `late` ones."""

    kind = NodeKind.MASTER

    def __init__(self):
        super().__init__(random.Random(1))
        self.told = []
        self.late = set()           # connections
        self.start(0)

    def identify(self, peer, packet, request_id):
        if peer.connection in self.late:
            self.keep_waiting(peer, packet, request_id)
        else:
            self.accept(peer, NodeKind.CLIENT, 'C%d' % peer.connection)
            self.answer(peer, request_id, Ping.Answer())

    def silent(self, peer):
        self.told.append(('silent', str(peer), self.now))

    def heard_again(self, peer):
        self.told.append(('heard', str(peer), self.now))

    def lost(self, peer, reason):
        self.told.append(('lost', reason, self.now))

    # -- for tests ------------------------------------------------------------------------
    def pass_time(self, seconds, happens=None):
        """Let the watch fire when it is due, and `happens()` after each time; the effects."""
        end, effects = self.now + seconds, self.ready().effects
        while self.now < end:
            self.step(min(end, self.now + limits.WATCH_INTERVAL), events.TimerFired('peers'))
            if happens is not None:
                happens()
            effects += self.ready().effects
        return effects

    def receive(self, connection, packet, request_id=0):
        self.step(self.now, events.Received(connection, packet, request_id))


@pytest.fixture
def host():
    return Host()


@pytest.fixture
def identified(host):
    """Connection 1 is that of C1."""
    host.step(0, events.Accepted(1))
    host.receive(1, IDENTIFY, 1)
    host.ready()
    return host


def of(kind, effects):
    return [effect for effect in effects if type(effect) is kind]


def pings(effects):
    return [effect for effect in of(events.Send, effects) if type(effect.packet) is Ping]


def closed(effects):
    return [effect.connection for effect in of(events.Close, effects)]


def test_silence_is_asked_about_then_told_then_the_end(identified):
    host = identified
    effects = host.pass_time(limits.SILENCE_TOLD)
    assert len(pings(effects)) == 1 and not closed(effects)
    log, = of(events.Log, effects)
    assert log.message == ('C1 has not answered for 5 s: it is stopped, unreachable, or waiting'
                           ' for its disk')
    assert host.told == [('silent', 'C1', limits.SILENCE_TOLD)]
    assert not closed(host.pass_time(limits.PEER_TIMEOUT - limits.SILENCE_TOLD))
    assert closed(host.pass_time(limits.WATCH_INTERVAL)) == [1]
    assert [what for what, *_ in host.told] == ['silent', 'lost']


def test_it_is_told_within_seconds_and_a_slow_fsync_is_no_death():
    """What people are promised, whoever changes the numbers."""
    assert limits.SILENCE_TOLD + limits.WATCH_INTERVAL < 8
    assert limits.PING_INTERVAL + limits.WATCH_INTERVAL < limits.SILENCE_TOLD
    assert limits.PEER_TIMEOUT >= 20


def test_who_is_heard_again_is_told_once(identified):
    host = identified
    host.pass_time(limits.SILENCE_TOLD + 3)
    host.receive(1, Ping(), 9)
    host.receive(1, Ping(), 10)
    assert [log.message for log in of(events.Log, host.ready().effects)] == ['C1 answers again']
    assert [what for what, *_ in host.told] == ['silent', 'heard']
    host.pass_time(limits.SILENCE_TOLD)
    assert [what for what, *_ in host.told] == ['silent', 'heard', 'silent']


def test_who_answers_pings_is_left_alone_at_one_ping_per_interval(identified):
    host = identified
    asked = [0]

    def answer():
        peer = host.peers[1]
        for number in range(asked[0] + 1, peer.last_request + 1):
            host.receive(1, Ping.Answer(), number)
        asked[0] = peer.last_request

    effects = host.pass_time(100, answer)
    assert not closed(effects) and not host.told
    assert len(pings(effects)) <= 100 / limits.PING_INTERVAL


def test_a_large_frame_on_its_way_is_a_sign_of_life(identified):
    host = identified
    effects = host.pass_time(100, lambda: host.step(host.now, events.Progress(1)))
    assert not closed(effects) and not host.told and not pings(effects)
    host.pass_time(limits.SILENCE_TOLD)
    host.step(host.now, events.Progress(1))
    assert [what for what, *_ in host.told] == ['silent', 'heard']
    host.step(host.now, events.Progress(77))        # gone meanwhile


def test_nobody_is_blamed_for_what_was_not_heard_while_this_process_stood_still(identified):
    host = identified
    host.pass_time(1)
    host.step(host.now + 500, events.TimerFired('peers'))
    effects = host.pass_time(1)
    assert not closed(effects) and not host.told
    assert closed(host.pass_time(limits.PEER_TIMEOUT)) == [1]


def test_a_tick_that_comes_soon_after_a_late_one_adds_no_silence(identified):
    host = identified
    host.step(1.9 * limits.WATCH_INTERVAL, events.TimerFired('peers'))
    host.receive(1, Ping(), 9)
    heard = host.now
    host.step(2 * limits.WATCH_INTERVAL, events.TimerFired('peers'))
    assert host.peers[1].heard == heard


@pytest.mark.parametrize('interval', [.1, 10 / 3])
def test_the_next_tick_is_neither_repeated_nor_skipped(host, interval):
    """The watchdog of systemd and the pings of readers rely on it."""
    tick = 0.0
    for number in range(1, 100):
        assert host.next_tick(interval, tick + .9 * interval) == host.next_tick(interval, tick)
        tick = host.next_tick(interval, tick)
        assert tick == pytest.approx(number * interval)


# -- who does not say who it is -----------------------------------------------------------------
def test_who_does_not_identify(host):
    host.step(0, events.Accepted(1))
    host.step(0, events.Accepted(2))
    host.receive(2, Ping(), 1)          # that does not say it
    assert not closed(host.pass_time(limits.IDENTIFY_TIMEOUT))
    assert closed(host.pass_time(limits.WATCH_INTERVAL)) == [1, 2]


def test_who_is_kept_waiting_stays_as_long_as_it_lives(host):
    host.late = {1, 2}
    for connection in 1, 2:
        host.step(0, events.Accepted(connection))
        host.receive(connection, IDENTIFY, 1)
    effects = host.pass_time(2 * limits.PEER_TIMEOUT, lambda: host.receive(1, Ping(), 5))
    assert closed(effects) == [2]


def test_who_was_called_and_is_mute(host):
    host.step(0, events.Connected(1, ('m', 1)))
    host.step(0, events.Connected(2, ('m', 2)))
    effects = host.pass_time(limits.IDENTIFY_TIMEOUT + limits.WATCH_INTERVAL,
                             lambda: host.step(host.now, events.Progress(2)))
    assert closed(effects) == [1]       # the other lets us wait, and lives


def test_who_it_is_is_said_once(host):
    host.late = {1}
    host.step(0, events.Accepted(1))
    host.receive(1, IDENTIFY, 1)
    host.receive(1, IDENTIFY, 2)
    assert closed(host.ready().effects) == [1]
    assert host.told[0][:2] == ('lost', 'Identify was not expected')


def test_many_strangers_take_the_place_of_the_oldest_of_them(host):
    most = limits.MAX_UNIDENTIFIED
    for connection in range(1, most + 1):
        host.step(0, events.Accepted(connection))
    assert not closed(host.ready().effects)
    host.step(0, events.Accepted(most + 1))
    assert closed(host.ready().effects) == [1]
    host.receive(2, IDENTIFY, 1)                    # room again: it is accepted
    host.step(0, events.Closed(5, 'gone'))
    host.step(0, events.Accepted(most + 2))
    host.step(0, events.Accepted(most + 3))
    assert not closed(host.ready().effects)
    host.step(0, events.Accepted(most + 4))
    assert closed(host.ready().effects) == [3]


def test_those_who_rightly_wait_are_in_nobodys_way(host, monkeypatch):
    monkeypatch.setattr(limits, 'MAX_UNIDENTIFIED', 5)
    monkeypatch.setattr(limits, 'MAX_CLIENTS', 20)
    host.late = set(range(1, 22))
    for connection in range(1, 22):
        host.step(0, events.Accepted(connection))
        host.receive(connection, IDENTIFY, 1)
    effects = host.ready().effects
    refusal, = of(events.Send, effects)
    assert refusal.connection == 21 and refusal.packet.error == ErrorCode.NOT_READY
    assert not closed(effects)
    host.step(0, events.Accepted(22))
    host.receive(22, IDENTIFY, 1)
    assert host.peers[22].identified and len(host.waiting) == 20
    host.step(0, events.Closed(7, 'gone'))
    host.accept(host.peers[8], NodeKind.CLIENT, 'C8')
    assert len(host.waiting) == 18


@pytest.mark.parametrize('role, limit', [
    (None, limits.MAX_FRAME), (CLIENT, limits.MAX_FRAME), (READER, limits.MAX_FRAME_READER)])
def test_who_may_only_read_has_nothing_long_to_say(host, role, limit):
    host.step(0, events.Accepted(1))
    if role is not None:
        host.step(0, events.Certified(1, role))
    host.receive(1, IDENTIFY, 1)
    assert [it.limit for it in host.ready().effects if type(it) is events.Raise] == [limit]


def test_who_says_what_before_it_says_who_it_is(host):
    host.step(0, events.Accepted(1))
    host.receive(1, Sync(), 1)
    effects = host.ready().effects
    assert closed(effects) == [1]
    assert [type(effect.packet) for effect in of(events.Send, effects)] == [Error]


def test_what_is_not_for_this_kind_of_sender_to_say(host):
    host.step(0, events.Accepted(1))
    host.receive(1, IDENTIFY, 1)
    host.receive(1, DiskFull())
    assert 'DiskFull is not for a client to send to a master' in host.told[-1][1]


def test_what_strangers_say_does_not_fill_the_log(host):
    for connection in range(1, 21):
        host.step(0, events.Accepted(connection, ('10.0.0.1', connection)))
        host.receive(connection, Error(ErrorCode.PROTOCOL, 'x' * limits.MAX_TEXT))
    log, = of(events.Log, host.ready().effects)
    assert len(log.message) < limits.MAX_TEXT / 2


def test_who_asks_more_and_more_without_an_answer_is_closed(host, monkeypatch):
    monkeypatch.setattr(limits, 'MAX_UNANSWERED', 10)
    host.handlers = {(Sync.code, NodeKind.CLIENT, None): lambda *request: asked.append(request)}
    asked = []
    for connection in 1, 2:
        host.step(0, events.Accepted(connection))
        host.receive(connection, IDENTIFY, 1)
    host.step(0, events.Connected(3, ('m', 1)))     # this node trusts whom it has called
    host.accept(host.peers[3], NodeKind.CLIENT, 'C3')
    for i in range(30):
        host.receive(1, Sync(), i + 2)
        node, peer, _, request_id = asked.pop()
        host.answer(peer, request_id, Sync.Answer(1))
        host.receive(1, Ping(), 100)
        host.receive(3, Sync(), i + 1)
    assert not closed(host.ready().effects)
    for i in range(11):
        host.receive(2, Sync(), i + 2)
    assert closed(host.ready().effects) == [2]
