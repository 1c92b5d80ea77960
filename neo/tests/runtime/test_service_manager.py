"""What systemd hears: datagrams to a socket of its own."""
import socket
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.protocol.types import ClusterState
from neo.runtime.daemon.database_lock import LockWaiter
from neo.runtime.daemon.loop import Loop
from neo.runtime.daemon.service_manager import ServiceManager
from neo.simulation.engine.memory import MemoryEngine

from ..storage.script import Script
from .toys import Echo, Records


class Socket:

    def __init__(self, address: str) -> None:
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(address)
        self._socket.setblocking(False)

    def heard(self) -> list[str]:
        """The lines of one datagram."""
        try:
            return self._socket.recv(4096).decode().splitlines()
        except BlockingIOError:
            return []

    def close(self) -> None:
        self._socket.close()


class Waiting(Echo):

    def __init__(self) -> None:
        super().__init__()
        self.phase, self.reason = ClusterState.RECOVERING, 'waiting for S1\nREADY=0'


@pytest.fixture
def node() -> Waiting:
    return Waiting()


@pytest.fixture
def loop(node: Waiting) -> Iterator[Loop]:
    with closing(Loop(Records())) as loop:
        loop.node = node
        yield loop


@pytest.mark.parametrize('kind', ['path', 'abstract'])
def test_the_loop_feeds_the_watchdog(tmp_path: Path, loop: Loop, node: Waiting,
                                     kind: str) -> None:
    name = str(tmp_path / 'notify') if kind == 'path' else '@neo-%s' % tmp_path
    environment = {'NOTIFY_SOCKET': name, 'WATCHDOG_USEC': '1', 'HOME': '/'}
    with closing(Socket(name.replace('@', '\0'))) as systemd:
        manager = ServiceManager(loop, node, environment)
        assert environment == {'HOME': '/'}
        assert systemd.heard() == []
        loop.turn()
        assert systemd.heard() == [
            'READY=1', 'WATCHDOG=1', r'STATUS=RECOVERING: waiting for S1\nREADY=0']
        assert systemd.heard() == []
        node.phase, node.reason = ClusterState.RUNNING, ''
        loop.turn()
        assert systemd.heard() == ['WATCHDOG=1', 'STATUS=RUNNING']
        # In the midst of a turn that takes long.
        manager.gets_on()
        assert systemd.heard() == ['WATCHDOG=1']
        manager.stopping()
        assert systemd.heard() == ['STOPPING=1']
    loop.turn()                         # nobody listens any more


class Lockable(MemoryEngine):

    def outlast_locks(self, wait: Any) -> bool:
        self.wait = wait
        return True

    def attempt(self) -> bool:
        self.gets_on()                  # the server has answered
        return True


def test_a_silent_storage_that_waits_for_a_lock_is_not_hung(tmp_path: Path, loop: Loop) -> None:
    engine = Lockable()
    storage = Script(engine).node
    name = str(tmp_path / 'notify')
    with closing(Socket(name)) as systemd:
        manager = ServiceManager(loop, storage, {'NOTIFY_SOCKET': name, 'WATCHDOG_USEC': '1'})
        loop.turn()
        assert 'READY=1' in systemd.heard()
        engine.gets_on = manager.gets_on
        LockWaiter(loop, storage, manager.feed_watchdog).attach()
        engine.wait(engine, engine.attempt)
        assert not storage.stand_in.serves
        assert systemd.heard() == ['WATCHDOG=1']


def test_without_a_service_manager(loop: Loop, node: Waiting) -> None:
    manager = ServiceManager(loop, node, {})
    before = loop.next()
    loop.turn()
    manager.gets_on()
    manager.stopping()
    assert loop.next() == before
