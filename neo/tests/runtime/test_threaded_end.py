"""A ThreadedNode is closed, or its process is forked."""
import os
import threading
import time

import pytest

from neo.client.core.operation import Operation
from neo.local.ports import Port
from neo.runtime.threads.threaded import ThreadedNode

from ..needs import PROC
from ..ports import closed_address
from .peer import until
from .threads import (ERRORS, Closed, Lost, hears, in_threads, invalidate, join, load,
                      running_threads)
from .toys import Core


def open_files():
    return len(os.listdir(PROC + '/self/fd'))


def test_close_with_threads_blocked(server, tiny_switches):
    files, threads_before = open_files(), running_threads()
    for _ in range(20):
        client = ThreadedNode(Core(server), **ERRORS)
        started = threading.Barrier(6)

        def work(number, client, started):
            load(client, number)
            started.wait(20)
            client.run(Operation)

        threads, errors = in_threads(5, work, client, started)
        started.wait(20)
        began = time.monotonic()
        client.close()
        client.close()
        join(threads)
        assert time.monotonic() - began < 5
        assert [type(error) for error in errors] == [Closed] * 5
        with pytest.raises(Closed):
            load(client, 1)
    until(lambda: running_threads() <= threads_before)
    until(lambda: open_files() <= files)


def test_close_before_the_first_call():
    client = ThreadedNode(Core(closed_address()), **ERRORS)
    client.close()
    with pytest.raises(Closed):
        load(client, 1)


def test_close_while_nobody_answers():
    """It has never connected, and tries."""
    port = Port()                               # nobody listens there
    client = ThreadedNode(Core((port.host, port.number)), **ERRORS)
    threads, errors = in_threads(3, lambda number: load(client, 1))
    until(lambda: len(client._waiters) == 3)
    client.close()
    join(threads)
    assert [type(error) for error in errors] == [Closed] * 3


def test_close_by_who_is_told(server):
    core, client = hears(server, lambda core, client: client.close())
    invalidate(server, 1)
    until(lambda: client._released.is_set())


def test_many_clients_at_once(server, tiny_switches):
    clients = [ThreadedNode(Core(server), **ERRORS) for _ in range(5)]

    def work(number):
        for i in range(50):
            assert load(clients[(number + i) % 5], i) == i

    threads, errors = in_threads(5, work)
    join(threads)
    assert not errors
    for client in clients:
        client.close()


@pytest.mark.filterwarnings('ignore:.*fork:DeprecationWarning')
def test_fork(server):
    client = ThreadedNode(Core(server), **ERRORS)
    load(client, 1)
    threads, errors = in_threads(2, lambda number: [load(client, 1) for _ in range(300)])
    child = os.fork()
    if not child:
        status = 1
        try:
            assert client.lost and client._driver._epoll.closed
            load(client, 1)
        except Lost:
            status = 0
        finally:
            os._exit(status)
    try:
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        join(threads)
        assert not errors
        assert load(client, 3) == 3 and not client.lost
    finally:
        client.close()


def test_a_greenlet_in_the_background_ends_in_a_child(server):
    """It goes on there, other than a thread."""
    client = ThreadedNode(Core(server), **ERRORS)
    load(client, 1)
    served = client._served
    until(served.locked)
    client._process = 0                 # that of the parent
    client.after_fork()
    until(lambda: not served.locked())


@pytest.mark.filterwarnings('ignore:.*fork:DeprecationWarning')
def test_fork_before_the_first_call(server):
    client = ThreadedNode(Core(server), **ERRORS)
    child = os.fork()
    if not child:
        status = 1
        try:
            status = 0 if load(client, 4) == 4 else 2
            client.close()
        finally:
            os._exit(status)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    assert load(client, 4) == 4
    client.close()
