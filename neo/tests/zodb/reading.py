"""Helpers for tests of read connections: a client with some objects, and a faulty link."""
import os
import re
import select
import signal
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from ZODB.utils import p64, u64, z64

from ...client.load.request import Request
from ...client.Storage import Storage
from ...protocol.packets import ReadSnapshot
from ..daemons import wait_for
from ..needs import PROC
from .calls import commit


def data_of(oid: int) -> bytes:
    return b'object %d' % oid


def fill(storage: Storage, count: int = 24) -> None:
    commit(storage, *[(p64(oid), z64, data_of(oid)) for oid in range(count)])


def is_served_by_a_reader(session: Any, oid: int, before: int) -> bool:
    request = Request(oid, before)
    if not request.choose_reader(session.core, session.readers.serves):
        return False
    answer = session.readers.ask(request.peer, request.packet)
    return bool(answer and answer.records)


class Asker:
    """Uses the read connections of the storage's current session."""

    def __init__(self, storage: Any) -> None:
        self.storage = storage
        self.session = storage._access.ready()
        self.readers, self.links = self.session.readers, self.session.core.links
        self.before = u64(storage.lastTransaction()) + 1

    def peer(self, oid: int = 0) -> Any:
        table = self.session.core.table
        id = table.readable[table.placement.of_oid(oid)][0]
        return wait_for(lambda: self.links.reach(id), 'the client is connected to ' + id)

    def request(self, oid: int = 0) -> ReadSnapshot:
        return ReadSnapshot(self.before, oid, (), None)

    def reads(self, oid: int = 0, peer: Any = None) -> bool:
        """Return whether a reader has answered.  The answer has to be right."""
        answer = self.readers.ask(peer or self.peer(oid), self.request(oid))
        assert answer is None or [it.data for it in answer.records] == [data_of(oid)]
        return answer is not None

    def connect(self, oid: int = 0) -> 'Asker':
        # An idle background thread would advance a probe only once a second.
        wait_for(lambda: self.reads(oid) or self.session.threads.poke(), 'a reader answers')
        return self

    def connections(self) -> list[Any]:
        return [it for pool in list(self.readers._pools.values()) for it in pool.connections()]


def sockets() -> set[str]:
    """Return the open sockets of this process."""
    found = set()
    for descriptor in os.listdir(PROC + '/self/fd'):
        with suppress(OSError):
            found.add(os.readlink(PROC + '/self/fd/' + descriptor))
    return {it for it in found if it.startswith('socket:')}


def reader_of(daemon: Any) -> int:
    """Return the process id of the reader that this storage has started last."""
    return int(wait_for(lambda: re.findall(r'started as process (\d+)', daemon.log()),
                        'a reader has started')[-1])


@contextmanager
def frozen(*pids: int) -> Iterator[None]:
    try:
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        wait_for(lambda: all([') T ' in Path(PROC, str(pid), 'stat').read_text() for pid in pids]),
                 'they have stopped')
        yield
    finally:
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)


class Relay:
    """Stands between a client and the Unix socket of a storage's readers."""

    def __init__(self, target: str) -> None:
        self.name, self._target = 'relay-' + os.urandom(8).hex(), target
        self.pace = 0.0                 # seconds per byte of an answer
        self.refuses = False
        self.accepted = 0
        self.stopped = threading.Event()
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind('\0' + self.name)
        self._listener.listen()

    def serve(self) -> None:
        """Relay one connection at a time."""
        with self._listener:
            while not self.stopped.is_set():
                if select.select([self._listener], [], [], 0.01)[0]:
                    self.accepted += 1
                    with self._listener.accept()[0] as client, suppress(OSError):
                        if not self.refuses:
                            self._relay(client)

    def _relay(self, client: socket.socket) -> None:
        with socket.socket(socket.AF_UNIX) as reader:
            reader.connect('\0' + self._target)
            while not self.stopped.is_set():
                for source in select.select([client, reader], [], [], 0.01)[0]:
                    data = source.recv(1 if source is reader and self.pace else 4096)
                    if not data:
                        return
                    (reader if source is client else client).sendall(data)
                    self.stopped.wait(self.pace)


@contextmanager
def relayed(link: Any, target: str | None = None, kind: type[Relay] = Relay) -> Iterator[Relay]:
    """Route the read connections of this Link, of which there are none yet, through a Relay."""
    relay = kind(target or link.readers)
    link.readers = relay.name
    thread = threading.Thread(target=relay.serve)
    thread.start()
    try:
        yield relay
    finally:
        relay.stopped.set()
        thread.join()
