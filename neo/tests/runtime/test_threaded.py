"""Threads of an application share one node: who reads, and what happens while nobody calls."""
import threading
import time
import traceback
from statistics import median

import pytest

from neo.client.core.operation import Operation
from neo.cluster.nodes import events
from neo.protocol.packets import Load, Sync, TakeOids

from .peer import Peer, until
from .threads import Closed, hears, in_threads, invalidate, join, load


# -- calls ----------------------------------------------------------------------------------
def test_results(client):
    assert load(client, 0) == 0
    assert load(client, 5 << 20) == 5 << 20
    assert client.run(client.node.request, Sync()).result.last_tid == 7
    assert client.call(lambda: 42) == 42


def test_a_server_tells_clients_apart_that_number_alike(server):
    with Peer(server) as one, Peer(server) as other:
        for peer in one, other:
            peer.send(Sync(), 1)
        for peer in one, other:
            assert peer.receive() == (Sync.Answer(7), 1)


class Odd(Exception):
    def __init__(self, *, oid):
        super().__init__('odd', oid)
        self.oid = oid


@pytest.mark.parametrize('error', [KeyError('k'), Odd(oid=3), OSError(2, 'no such file')])
def test_an_error_is_raised_afresh(client, error):
    lengths = set()
    for _ in range(3):
        with pytest.raises(type(error)) as raised:
            client.run(client.node.fail, error)
        assert raised.value.args == error.args and vars(raised.value) == vars(error)
        lengths.add(len(traceback.extract_tb(raised.value.__traceback__)))
        del raised
    assert len(lengths) == 1
    assert error.__traceback__ is None


# -- who reads ------------------------------------------------------------------------------
def test_a_thread_alone_reads_for_itself(client):
    readers = []
    received = client.node.received

    def record(*args):
        readers.append(threading.get_ident())
        received(*args)
    client.node.received = record
    for _ in range(500):
        load(client, 1)
    # The background thread takes over when this one has been held up, which happens.
    assert readers.count(threading.get_ident()) > 450


def test_threads_share_what_is_read(client, tiny_switches):
    def work(number):
        for i in range(150):
            size = number * 1000 + i
            assert load(client, size) == size
            if not i % 50:
                assert client.run(client.node.request, Sync()).result.last_tid == 7

    threads, errors = in_threads(12, work)
    join(threads)
    assert not errors


def test_calls_with_pauses(client, tiny_switches):
    """Reading goes to and fro between the threads and the background."""
    def work(number):
        for i in range(40):
            assert load(client, i) == i
            if i % (number + 2) == 0:
                until(lambda: client._reader is client._background)

    threads, errors = in_threads(4, work)
    join(threads)
    assert not errors


def test_an_operation_ended_by_another_thread(client):
    """A reader must not stay in its poll when its answer has come some other way."""
    load(client, 1)
    operations = []

    def begin():
        operations.append(Operation())
        return operations[-1]

    threads, errors = in_threads(3, lambda number: client.run(begin))
    until(lambda: len(operations) == 3)
    for operation in reversed(operations):
        client.call(client.node._end, operation, 'done')
    join(threads)
    assert not errors


# -- while nobody calls -----------------------------------------------------------------------
def test_invalidations_come_to_an_idle_client(server):
    heard = []

    def deliver(core, client):
        while core.invalidations:
            heard.append(client.call(core.invalidations.popleft)[0])

    core, client = hears(server, deliver)
    try:
        invalidate(server, 3)
        until(lambda: len(heard) == 3)
        invalidate(server, 2)
        until(lambda: len(heard) == 5)
        assert heard == [0, 1, 2, 0, 1]
    finally:
        client.close()


def test_timers_while_the_application_computes(client):
    load(client, 1)
    for _ in range(5):
        client.call(client.node.set_timer, 'late', client.node.now + 0.03)
        set_at, fired = time.monotonic(), len(client.node.fired)
        while len(client.node.fired) == fired:
            assert time.monotonic() < set_at + 5
        name, now = client.node.fired[-1]
        assert name == 'late'
        load(client, 1)


@pytest.mark.release
def test_what_nobody_waits_for_is_read_soon(client):
    """Also while the background rests long, as the application reads for itself."""
    def spent():
        end = time.monotonic() + 0.2
        while time.monotonic() < end:
            load(client, 1)
        began = time.monotonic()
        operation = client.call(client.node.request, Load(1, 1))
        until(lambda: operation.done)
        return time.monotonic() - began
    assert median([spent() for _ in range(7)]) < 0.03


def test_an_earlier_timer_shortens_the_poll_of_a_reader(client):
    load(client, 1)
    threads, errors = in_threads(1, lambda number: client.run(Operation))
    until(lambda: client._waiters)
    client.call(client.node.set_timer, 'soon', client.node.now + 0.02)
    until(lambda: client.node.fired)
    client.close()
    join(threads)
    assert [type(error) for error in errors] == [Closed]


def test_who_is_told_may_call_again(server):
    results = []

    def tell(core, client):
        core.invalidations.clear()
        results.append((load(client, 9), threading.get_ident() == client._background.thread))
    core, client = hears(server, tell)
    try:
        invalidate(server, 1)
        until(lambda: len(results) == 1)
        # And when the news come while a thread of the application reads: not in that thread.
        client.run(core.request, TakeOids(4))
        until(lambda: len(results) > 1)
        assert set(results) == {(9, True)}
    finally:
        client.close()


def test_who_is_told_may_fail(server):
    def tell(core, client):
        core.invalidations.clear()
        raise ZeroDivisionError
    core, client = hears(server, tell)
    try:
        invalidate(server, 1)
        client.run(core.request, TakeOids(1))
        until(lambda: not core.invalidations)
        assert load(client, 1) == 1
    finally:
        client.close()


def test_a_log_that_waits_for_a_caller(server):
    """A handler formats an object, which loads: with the lock of logging, that the one who logs
    for us needs."""
    of_logging, logged = threading.Lock(), []

    def log(level, message):
        with of_logging:
            logged.append(message)
    core, client = hears(server, log=log)
    try:
        with of_logging:
            client.call(lambda: core.batch.effects.append(events.Log(20, 'one')))
            invalidate(server, 1)
            for _ in range(20):
                assert load(client, 1) == 1
            client.call(lambda: core.batch.effects.append(events.Log(20, 'two')))
            assert not logged
        assert until(lambda: logged[1:]) and logged == ['one', 'two']
    finally:
        client.close()
