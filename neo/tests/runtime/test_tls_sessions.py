"""TLS sessions and connections, driven by hand: the stages, faults, and what waits to be sealed."""
import socket
from collections.abc import Iterator
from datetime import datetime, timezone
from pathlib import Path
from random import Random
from typing import Any

import pytest

from neo.cluster.nodes.events import Certified, Received
from neo.configuration.certificates import NODE, init, issue
from neo.protocol import limits
from neo.protocol.codec import encode
from neo.protocol.packets import Ping
from neo.protocol.versions import HELLO, LISTENING, MAGIC, preamble
from neo.runtime.security.tls import (ACCEPT, CONNECT, ONLY, PIECE, RECORD, Certificates, Secured,
                                      Session)

from .test_tls import together

# The wording depends on the version of OpenSSL.
BAD_RECORD = 'TLS: decryption failed or bad record mac', 'TLS: record layer failure'
DAMAGED = bytes([23, 3, 3, 0, 32]) + bytes(32)      # a record that cannot be decrypted


@pytest.fixture(scope='module')
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder, now = tmp_path_factory.mktemp('certificates'), datetime.now(timezone.utc)
    init(folder, 3650, False, now)
    issue(folder, 'node', NODE, [], 365, False, now)
    return folder


def certificates(folder: Path, stage: str = ONLY) -> Certificates:
    return Certificates(str(folder / 'ca.crt'), str(folder / 'node.crt'), str(folder / 'node.key'),
                        stage)


def sessions(folder: Path, stage: str = ONLY) -> tuple[Session, Session]:
    """`(client, server)`, before the handshake."""
    both = certificates(folder, stage)
    return both.session('localhost'), both.session(None)


# -- sessions -------------------------------------------------------------------------------------
@pytest.mark.parametrize('stage, connects, accepts_plain', [
    (ACCEPT, False, True), (CONNECT, True, True), (ONLY, True, False)])
def test_the_stages(folder: Path, stage: str, connects: bool, accepts_plain: bool) -> None:
    assert certificates(folder, stage).connects == connects
    server = sessions(folder, stage)[1]
    opened, _ = server.open(preamble())
    assert (opened, server.fault is None) == (preamble() * accepts_plain, accepts_plain)
    client, server = sessions(folder, stage)
    assert server.seal(b'early') == b''
    together(client, server)
    assert client.role == server.role == NODE and client.seals and server.seals


@pytest.mark.parametrize('early', [[], [b'one', b'two']])
def test_a_plain_session_passes_all_bytes_unchanged(folder: Path, early: list[bytes]) -> None:
    server = sessions(folder, ACCEPT)[1]
    assert not any(map(server.seal, early)) and not server.seals
    assert server.open(preamble()) == (preamble(), b''.join(early))
    for data in HELLO, MAGIC, DAMAGED:
        assert server.open(data) == (data, b'') and server.seal(data) == data
    assert not server.seals and server.role is None and server.fault is None


def test_the_server_sends_no_ticket(folder: Path) -> None:
    """A resumed session would skip the check of a certificate that was revoked meanwhile."""
    client, server = sessions(folder)
    finished = client.open(server.open(client.seal(b'hello'))[1])[1]
    assert server.open(finished) == (b'hello', b'') and server.role == NODE


@pytest.mark.parametrize('established', [False, True])
def test_the_first_fault_ends_the_session(folder: Path, established: bool) -> None:
    client, server = sessions(folder)
    if established:
        together(client, server)
    else:
        server.open(client.seal(b''))
    opened, alert = server.open(DAMAGED)
    fault = server.fault
    assert not opened and alert and fault in BAD_RECORD
    assert server.seal(b'more') == b'' and server.fault == fault
    assert server.open(client.seal(b'more')) == (b'', b'') and server.fault == fault


def test_a_peer_may_close_during_the_handshake(folder: Path) -> None:
    client = sessions(folder)[0]
    client.seal(b'')
    client.open(bytes([21, 3, 3, 0, 2, 1, 0]))      # close_notify
    assert 'close' in str(client.fault)


def test_records_may_arrive_together_or_in_parts(folder: Path) -> None:
    client, server = sessions(folder)
    together(client, server)
    data = Random(1).randbytes(3 * RECORD + 1)
    sealed = client.seal(data)
    assert server.open(sealed[:-1]) == (data[:-1], b'')
    assert server.open(sealed[-1:]) == (data[-1:], b'')


# -- connections ----------------------------------------------------------------------------------
class Link:
    """An accepted connection, and the client's session and socket."""

    def __init__(self, folder: Path, near: socket.socket, far: socket.socket) -> None:
        near.setblocking(False)
        far.setblocking(False)
        near.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, RECORD)
        self.client, server = sessions(folder)
        self.connection, self.far = Secured(7, near, server), far
        self.wire = 0                   # bytes that the client has received

    def read(self) -> bytes:
        """Return all that the connection sends, decrypted."""
        opened = b''
        while True:
            self.connection.flush()
            try:
                data = self.far.recv(PIECE)
            except BlockingIOError:
                assert not self.connection.queued
                return opened
            self.wire += len(data)
            more, reply = self.client.open(data)
            opened += more
            if reply:
                assert self.connection.received(reply) is None

    def shake_hands(self) -> list[Any]:
        self.connection.received(self.client.seal(preamble()))
        assert self.read() == preamble(LISTENING)
        self.wire = 0
        return self.happened()[0]

    def happened(self) -> tuple[list[Any], str | None]:
        happened, fault = self.connection.happened(0)
        return [event for _, event in happened if type(event) in (Certified, Received)], fault


@pytest.fixture
def link(folder: Path) -> Iterator[Link]:
    near, far = socket.socketpair()
    with near, far:
        yield Link(folder, near, far)


def test_the_role_is_reported_once_after_the_handshake(link: Link) -> None:
    assert link.happened() == ([], None) and not link.connection.waits
    assert [event.role for event in link.shake_hands()] == [NODE]
    assert link.happened() == ([], None)


def test_a_packet_that_comes_alone_is_returned_at_once(link: Link) -> None:
    link.shake_hands()
    sealed = link.client.seal(encode(Ping(), 5))
    assert link.connection.received(sealed[:-1]) is None and not link.connection.waits
    assert link.connection.received(sealed[-1:]) == (Ping(), 5)


@pytest.mark.parametrize('count', [1, limits.PACKETS_PER_TURN + 1])
def test_packets_before_a_damaged_record_are_delivered_first(link: Link, count: int) -> None:
    link.shake_hands()
    assert link.connection.received(link.client.seal(encode(Ping(), 5) * count) + DAMAGED) is None
    events, fault = link.happened()
    if count > 1:
        assert fault is None
        more, fault = link.happened()
        events += more
    assert len(events) == count and str(fault).endswith(BAD_RECORD)
    link.read()
    assert 'the other side refused' in str(link.client.fault)


def test_a_packet_does_not_hide_the_alert_that_follows_it(link: Link) -> None:
    link.shake_hands()
    packet, alert = link.client.seal(encode(Ping(), 5)), link.client.open(DAMAGED)[1]
    assert link.connection.received(packet + alert) is None
    events, fault = link.happened()
    assert len(events) == 1 and 'the other side refused' in str(fault)


def test_a_protocol_error_is_reported(link: Link) -> None:
    link.shake_hands()
    link.connection.received(link.client.seal(b'\xff' * 64))
    assert link.happened()[1] is not None


def test_small_frames_share_a_record(link: Link) -> None:
    link.shake_hands()
    frames = [bytes([number]) * 10 for number in range(100)]
    for frame in frames:
        link.connection.send(frame)
    assert link.read() == b''.join(frames) and link.wire < 1100


@pytest.mark.parametrize('sizes', [[3 * PIECE + 1], [PIECE // 3] * 10])
def test_only_one_piece_is_sealed_ahead_of_the_socket(link: Link, sizes: list[int]) -> None:
    link.shake_hands()
    frames = list(map(Random(1).randbytes, sizes))
    for frame in frames:
        link.connection.send(frame)
    for _ in range(2):
        link.connection.flush()
        assert 0 < sum(map(len, link.connection.output)) <= PIECE
    assert link.read() == b''.join(frames)


def test_a_frame_leaves_at_once_unless_it_would_overtake_another(link: Link) -> None:
    link.shake_hands()
    assert link.connection.send_now(b'first')
    link.connection.send(b'second')
    assert not link.connection.send_now(b'third')
    assert link.read() == b'firstsecondthird'


@pytest.mark.parametrize('size, is_sealed', [(PIECE, True), (PIECE + 1, False)])
def test_a_frame_is_sealed_at_once_only_if_it_is_one_piece(link: Link, size: int,
                                                           is_sealed: bool) -> None:
    link.shake_hands()
    assert not link.connection.send_now(bytes(size))
    assert bool(link.connection.output) == is_sealed
    assert link.read() == bytes(size)


def test_a_caller_sends_no_frame_before_the_listener_has_spoken(folder: Path) -> None:
    client, server = sessions(folder)
    near, far = socket.socketpair()
    with near, far:
        connection = Secured(7, near, client, lambda: None)

        def exchange() -> bytes:
            connection.flush()
            opened, reply = server.open(far.recv(PIECE))
            connection.received(reply)
            return opened
        assert exchange() == exchange() == b''
        assert not connection.send_now(b'frame')
        connection.received(server.seal(preamble(LISTENING)))
        assert exchange() == preamble() + b'frame'


def test_nothing_is_queued_on_a_broken_connection(link: Link) -> None:
    link.shake_hands()
    link.far.close()
    link.connection.send(bytes(2 * PIECE))
    link.connection.flush()
    link.connection.send(b'more')
    assert not link.connection.waits and not list(link.connection.frames())
