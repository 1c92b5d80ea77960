"""The loop of a reader, with a real database, and the handover of connections."""
import logging
import socket
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from math import inf
from mmap import mmap
from pathlib import Path
from random import Random
from typing import Any

import pytest

from ...cluster.placement import Placement
from ...protocol import limits
from ...protocol.codec import Decoder, encode
from ...protocol.packets import Identify, Ping, ReadSnapshot
from ...protocol.versions import LISTENING, OLDER, PRESENT, READ, preamble
from ...runtime.readers import channel
from ...runtime.readers.process import ReaderLoop, serve
from ...runtime.system import clock
from ...storage import engine
from ...storage.readers.reader import Reader
from ...storage.readers.shared import Grant
from ...storage.trails import Trails
from ..storage.script import TTID, record
from ..storage.with_reader import END, HELLO, WithReader
from .peer import Peer, until
from .toys import Echo, Records, running

LARGE = 2                       # the oid of an object that no socket takes at once


class Client(Peer):
    """A read connection to a loop that runs only when the test says so."""

    def __init__(self, loop: ReaderLoop, storage: socket.socket, version: int = PRESENT) -> None:
        self.socket, theirs = socket.socketpair()
        self.socket.settimeout(20)
        self.decoder = Decoder((version, version), limit=limits.MAX_FRAME)
        with theirs:
            assert channel.send(storage, (channel.CONNECTION, b''), theirs)
        self.socket.sendall(preamble((version, version)) + encode(HELLO, 1, version))
        for _ in range(2):
            loop.turn(loop.poll(0))
        assert type(self.receive()[0]) is Identify.Answer


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[tuple[ReaderLoop, socket.socket]]:
    with closing(engine.open_engine(None, str(tmp_path / 'db'), shared=True)) as database:
        script = WithReader(database)
        script.commit(script.a, script.m, TTID, 100, record(1), record(LARGE, data=bytes(900_000)))
        ours, theirs = channel.pair()
        with ours, theirs, closing(script.reads), closing(
                ReaderLoop(Records(), None, theirs)) as loop:
            loop.node = Reader(Random(), script.reads, script.memory, Trails(bytearray(2400)))
            for change in script.node.readers.current():
                assert channel.send(ours, channel.message_of(change))
            yield loop, ours


@pytest.mark.parametrize('version', OLDER)
def test_an_older_client_is_answered_in_its_version(reader: Any, version: int) -> None:
    loop, storage = reader
    with Client(loop, storage, version) as client:
        client.socket.sendall(encode(ReadSnapshot(END, 1, (), None), 2, version))
        client.socket.shutdown(socket.SHUT_WR)
        loop.poll(inf)                  # until the connection ends
        assert client.receive()[0].records[0].tid == 100


def test_the_calls_of_a_read(reader: Any) -> None:
    loop, count, client = reader[0], 200, Client(*reader)
    calls: Counter[str] = Counter()
    system: Counter[str] = Counter()

    def ask() -> None:
        with client:
            for _ in range(count):
                assert client.ask(ReadSnapshot(END, 1, (), 1)).records

    def profile(frame: Any, event: str, function: Any) -> None:
        if event == 'call':
            calls[frame.f_code.co_qualname] += 1
        elif event == 'c_call' and function.__qualname__.startswith(('socket.', 'epoll.')):
            system[function.__qualname__] += 1

    thread = threading.Thread(target=ask)
    thread.start()
    sys.setprofile(profile)
    try:
        loop.poll(inf)                  # until the connection ends
    finally:
        sys.setprofile(None)
        thread.join()
    assert calls['Reader.read'] == count
    assert calls.total() // count <= 12, calls
    assert system.total() // count == 3, system


def test_a_greedy_client_does_not_starve_others(reader: Any) -> None:
    loop = reader[0]
    with Client(*reader) as greedy, Client(*reader) as other:
        greedy.socket.sendall(b''.join(
            [encode(ReadSnapshot(END, LARGE, (), None), number) for number in range(1, 101)]))
        other.send(ReadSnapshot(END, 1, (), None), 1)
        loop.turn(loop.poll(inf))
        assert other.receive()[0].records
        assert loop._waits < (limits.READS_PER_TURN + 1) * 900_000
        while loop.has_more():
            loop.turn(loop.poll(0))
        assert 1 < loop._waits / limits.OUTPUT_PAUSE < 1.5      # the rest is not answered yet


def test_requests_and_answers_in_parts_stay_in_order(reader: Any) -> None:
    loop, answers = reader[0], []
    with Client(*reader) as client:
        second = encode(ReadSnapshot(END, 1, (), None), 2)
        for part in (encode(ReadSnapshot(END, LARGE, (), None), 1), second[:3], second[3:],
                     encode(Ping(), 3), encode(ReadSnapshot(END, 1, (), None), 4)):
            client.socket.sendall(part)
            loop.turn(loop.poll(clock.now() + .001))
        thread = threading.Thread(
            target=lambda: answers.extend([client.receive() for _ in range(4)]))
        thread.start()
        until(lambda: loop.turn(loop.poll(0)) or not thread.is_alive())
    assert [number for _, number in answers] == [1, 2, 3, 4]
    assert answers[0][0].records[0].data == bytes(900_000)


def test_a_unix_socket_with_a_name_can_be_refused(reader: Any) -> None:
    loop, storage = reader
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.bind('')                   # the kernel picks a name
        assert channel.send(storage, (channel.CONNECTION, b''), theirs)
        ours.sendall(b'nonsense')
        until(lambda: loop.turn(loop.poll(0)) or loop._logs)
    assert loop._logs[0][1].startswith('a connection was closed: this is not the NEO protocol')


def test_an_error_of_the_database_omits_objects_and_is_logged_once(reader: Any) -> None:
    loop = reader[0]
    with Client(*reader) as client:
        loop.node._reads.close()
        for number in 1, 2:
            client.send(ReadSnapshot(END, 1, (), None), number)
            loop.turn(loop.poll(clock.now() + .001))
            assert client.receive() == (ReadSnapshot.Answer((), b''), number)
    assert len(loop._logs) == 1


def test_the_largest_grant_reaches_a_reader_whole() -> None:
    most = limits.MAX_PARTITIONS
    grant = Grant(1, 'S1', 'x' * 255, b'c' * 16, b'h' * 16, 1, 1, Placement(most, 64),
                  frozenset(range(most)))
    ours, theirs = channel.pair()
    with ours, theirs:
        assert channel.send(ours, channel.message_of(grant))
        received: Any = channel.change_of(*channel.receive(theirs)[0][1:])
    assert received == grant and type(received.placement) is Placement


# -- the handover ---------------------------------------------------------------------------
def is_peeked(loop: Any, size: int) -> bool:
    return any(it.socket.getsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT) == size + 1
               for it in list(loop._connections.values()))


@pytest.mark.parametrize('first', [READ, preamble(), READ[:3]], ids=['read', 'ordinary', 'ends'])
def test_first_bytes_that_arrive_in_parts(first: bytes) -> None:
    handed = []
    with running(Echo()) as (address, loop, status):
        loop.hand_over = lambda sock, greeting: handed.append((sock.dup(), greeting))
        with Peer(address, greet=False) as peer:
            assert peer.socket.recv(8) == preamble(LISTENING)
            for size in 1, 2, 3:
                peer.socket.sendall(first[size - 1:size])
                until(lambda size=size: is_peeked(loop, size))    # type: ignore
            peer.socket.sendall(first[3:])
            if first == READ:
                (sock, greeting), = until(lambda: handed)
                with sock:
                    peer.socket.sendall(b'x')
                    sock.settimeout(20)
                    assert (greeting, sock.recv(9)) == (preamble(LISTENING), b'x')
            elif first == preamble():
                peer.decoder.feed(preamble())
                assert peer.ask(Ping()) == Ping.Answer()
        until(lambda: not loop._connections)
        assert not status and bool(handed) == (first == READ)


def test_a_reader_reports_that_it_cannot_open_the_database(tmp_path: Path) -> None:
    path = tmp_path / 'db'
    ours, theirs = channel.pair()
    with ours, theirs, mmap(-1, 4096) as memory, closing(
            engine.open_engine(None, str(path), shared=True)) as database:
        source = database.snapshot_source()
        moved = path.rename(tmp_path / 'moved')
        assert serve(None, memory, memory, theirs, 0, source) == 1
        moved.rename(path)
        (kind, level, text), _ = channel.receive(ours)
    assert (kind, level) == (channel.LOG, logging.ERROR) and 'was removed or replaced' in text
