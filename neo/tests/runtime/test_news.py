"""Invalidations come to ZODB soon, whoever has read them."""
import threading
import time

import pytest

from neo.protocol.packets import Invalidate, Load, Sync, TakeOids
from neo.runtime.system import clock
from neo.runtime.threads import background_thread, polling
from neo.runtime.threads.background_thread import IDLE
from neo.runtime.threads.threaded import ThreadedNode

from .peer import until
from .toys import Core, Echo, running


@pytest.fixture
def nap(monkeypatch):
    """A nap so long that a missed wakeup cannot be confused with a busy machine."""
    for module in background_thread, polling:
        monkeypatch.setattr(module, 'NAP', 10.0)
    return polling.NAP


class Slow(Core):
    """Takes its time for what comes with an answer, as for a large object."""

    def received(self, connection, packet, request_id):
        if type(packet) is Invalidate:
            until(lambda: clock.now() > self.now + IDLE)
        super().received(connection, packet, request_id)


def test_news_that_come_with_a_slow_answer(nap):
    """The background thread takes over reading just then."""
    with running(Echo()) as (address, loop, status):
        core, told = Slow(address), threading.Event()

        def tell():
            core.invalidations.clear()
            told.set()
        client = ThreadedNode(core, news=lambda: bool(core.invalidations), tell=tell)
        try:
            for _ in range(10):
                told.clear()
                client.run(core.request, TakeOids(1))
                assert told.wait(nap / 2)
        finally:
            client.close()


def test_all_that_has_come_is_taken_in():
    with running(Echo()) as (address, loop, status):
        core, other = Core(address), Core(address)
        client, writer = ThreadedNode(core), ThreadedNode(other)
        try:
            client.run(core.request, Sync())
            for count in range(1, 6):
                writer.run(other.request, TakeOids(1000))
                client.take_in()
                assert len(core.invalidations) == 1000 * count
        finally:
            client.close()
            writer.close()


def test_who_reads_wakes_though_others_take_in_its_answer(nap):
    """And also what is to wake it."""
    with running(Echo()) as (address, loop, status):
        core, ended = Core(address), threading.Event()
        client = ThreadedNode(core)

        def take_in():
            while not ended.is_set():
                client.take_in()
        thread = threading.Thread(target=take_in)
        try:
            client.run(core.request, Load(1, 1))
            thread.start()
            for _ in range(300):
                began = time.monotonic()
                client.run(core.request, Load(1, 1))
                assert time.monotonic() - began < nap / 2
        finally:
            ended.set()
            thread.join()
            client.close()


@pytest.mark.release
def test_what_has_come_is_taken_in_at_once():
    """Even if another thread reads, and others compute."""
    with running(Echo()) as (address, loop, status):
        core, other = Core(address), Core(address)
        client, writer = ThreadedNode(core), ThreadedNode(other)
        ended = threading.Event()

        def read():
            while not ended.is_set():
                client.run(core.request, Sync())

        def compute():
            while not ended.is_set():
                sum(range(100))
        threads = [threading.Thread(target=function) for function in (read, compute, compute)]
        try:
            client.run(core.request, Sync())
            for thread in threads:
                thread.start()
            for count in range(1, 101):
                writer.run(other.request, TakeOids(1))
                client.take_in()
                assert len(core.invalidations) == count
        finally:
            ended.set()
            for thread in threads:
                thread.join()
            client.close()
            writer.close()
