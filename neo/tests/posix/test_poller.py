"""The replacement for epoll.  The workflow also runs this file on macOS, without conftest.py."""
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from neo.runtime.portable_poller import IN, OUT, PortablePoller

Pair = tuple[socket.socket, socket.socket]


@pytest.fixture(params=['poll', 'select'])
def poller(request: pytest.FixtureRequest) -> Iterator[PortablePoller]:
    with closing(PortablePoller()) as poller:
        if request.param == 'select':
            vars(poller._select).pop('poll', None)      # its private copy of Python's module
        yield poller


@pytest.fixture
def pair() -> Iterator[Pair]:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        yield ours, theirs


def test_events(poller: PortablePoller, pair: Pair) -> None:
    ours, theirs = pair
    poller.register(ours, IN)
    assert poller.poll(.001, 1) == []
    theirs.send(b'x')
    assert poller.poll(None, 1) == [(ours.fileno(), IN)]
    poller.modify(ours, IN | OUT)
    assert poller.poll(0, 1) == [(ours.fileno(), IN | OUT)]
    poller.unregister(ours)
    assert poller.poll(0, 1) == []


@pytest.mark.parametrize('change', ['modify', 'unregister'])
def test_a_change_wakes_every_waiter(poller: PortablePoller, pair: Pair, change: str) -> None:
    ours, theirs = pair
    have_snapshots = threading.Barrier(5, timeout=30)

    class Silent:
        def fileno(self) -> int:
            have_snapshots.wait()
            return theirs.fileno()
    poller.register(ours, IN)
    with ThreadPoolExecutor(4) as pool:
        waits = [pool.submit(poller.wait, [Silent()], 60) for _ in range(4)]
        have_snapshots.wait()
        if change == 'modify':
            poller.modify(ours, OUT)
        else:
            poller.unregister(ours)
        assert [wait.result(30) for wait in waits] == [None] * 4


def test_closing(poller: PortablePoller, pair: Pair) -> None:
    poller.register(pair[0], OUT)
    pair[0].close()
    assert poller.poll(0, 1) == []
    poller.close()
    with pytest.raises(ValueError):
        poller.poll(None, 1)
