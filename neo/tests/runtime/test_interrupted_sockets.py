"""A signal handler may raise an OSError just after bytes have left or arrived."""
import errno
import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

import pytest

from neo.protocol.codec import encode
from neo.protocol.packets import Ping
from neo.protocol.versions import LISTENING, preamble
from neo.runtime.network.connection import Connection

FRAME = encode(Ping(), 1)
Link = tuple[Connection, socket.socket]

pytestmark = pytest.mark.parametrize('error', [
    InterruptedError(), TimeoutError(), TimeoutError(errno.ETIMEDOUT, 'too late')], ids=repr)


@pytest.fixture
def link() -> Iterator[Link]:
    near, far = socket.socketpair()
    with near, far:
        near.setblocking(False)
        far.settimeout(30)
        connection = Connection(1, near)
        connection.flush()
        assert far.recv(100) == preamble(LISTENING)
        yield connection, far


@contextmanager
def raised_after(method: str, error: OSError) -> Iterator[None]:
    """Raise the error as a signal handler does when this method returns, and expect it."""
    def profile(frame: FrameType, event: str, function: object) -> None:
        if event == 'c_return' and getattr(function, '__name__', '') == method:
            raise error

    with pytest.raises(type(error)):
        sys.setprofile(profile)
        try:
            yield
        finally:
            sys.setprofile(None)


@pytest.mark.parametrize('is_queued', [False, True])
def test_a_frame_is_sent_once(link: Link, error: OSError, is_queued: bool) -> None:
    connection, far = link
    with raised_after('send', error):
        if is_queued:
            connection.send(FRAME)
            connection.flush()
        else:
            connection.send_now(FRAME)
    connection.flush()
    assert far.recv(100) == FRAME
    assert far.recv(100) == b''


def test_no_received_bytes_are_skipped(link: Link, error: OSError) -> None:
    connection, far = link
    far.sendall(preamble())
    with raised_after('recv_into', error):
        connection.receive(memoryview(bytearray(100)))
