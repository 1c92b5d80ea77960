"""Browsers and others at the port of the page."""
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from urllib.request import urlopen
from types import SimpleNamespace

import pytest

from neo.configuration.options import ADMIN, read
from neo.protocol import limits
from neo.protocol.versions import preamble
from neo.runtime.daemon.loop import Loop
from neo.runtime.network.http import Answer, Page
from neo.scripts import neoadmin

from .toys import Echo, Records


LONG = 20_000_000


class Brief(Page):
    """One whose connections do not last long."""

    __slots__ = ()
    lasts = 3.0


@pytest.fixture
def port(request: pytest.FixtureRequest) -> Iterator[int]:
    def answer(path: str, query: dict[str, str]) -> Answer:
        return Answer('x' * LONG if path == '/long' else '%s %s äöü' % (
            path, sorted(query.items())))
    loop = Loop(Records())
    loop.listen('127.0.0.1', 0)
    _, port = loop.listen('127.0.0.1', 0, partial(
        getattr(request, 'param', Page), answer=answer, hosts=['status.example']))
    thread = threading.Thread(target=loop.run, args=[Echo()], daemon=True)
    thread.start()
    yield port
    loop.stop()
    thread.join(10)


def said(port: int, *parts: bytes) -> bytes:
    """All that is answered to these, which are sent one after the other."""
    with socket.create_connection(('127.0.0.1', port), timeout=20) as connection:
        for part in parts:
            connection.sendall(part)
        with connection.makefile('rb') as file:
            return file.read()


def test_a_page(port: int) -> None:
    with urlopen('http://127.0.0.1:%d/a/b?c=1&d=x%%20y' % port) as answer:
        assert answer.headers['Content-Type'] == 'text/plain; charset=utf-8'
        assert answer.read().decode() == "/a/b [('c', '1'), ('d', 'x y')] äöü"


def test_a_request_in_parts(port: int) -> None:
    assert said(port, b'GET / HT', b'TP/1.1\r\nHost: localhost:1\r', b'\n\r\n').endswith(
        '/ [] äöü'.encode())


def test_who_reads_slowly_gets_all(port: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """A connection lasts as long as it may, and not only as long as a node may take to close one.
    """
    monkeypatch.setattr(limits, 'CLOSE_GRACE', 0.)
    assert said(port, b'GET /long HTTP/1.1\r\n\r\n').endswith(b'\r\n\r\n' + b'x' * LONG)


def test_only_the_head(port: int) -> None:
    answer = said(port, b'HEAD / HTTP/1.1\r\n\r\n')
    assert answer.startswith(b'HTTP/1.1 200 OK\r\n') and answer.endswith(b'\r\n\r\n')


@pytest.mark.parametrize('request_, status', [
    (b'POST / HTTP/1.1\r\n\r\n', 405),
    (b'DELETE /status HTTP/1.1\r\nHost: localhost\r\n\r\n', 405),
    (b'GET http://elsewhere/ HTTP/1.1\r\n\r\n', 400),
    (b'GET /\r\n\r\n', 400),
    (b'\r\n\r\n', 400),
    (b'\xff\x00 \r\n: \r\n\r\n', 400),
    (b'GET /[//]?%ff=%&&= HTTP/1.1\r\n\r\n', 200),
    (b'x' * (limits.MAX_PAGE_REQUEST + 1), 431),
    # A page of somebody else may have a name that leads here.
    (b'GET /status HTTP/1.1\r\nHost: evil.example\r\n\r\n', 421),
    (b'GET /status HTTP/1.1\r\nHost: [::1\r\n\r\n', 421),
    (b'GET /status HTTP/1.1\r\nHost: [::1]:9998\r\n\r\n', 200),
    (b'GET /status HTTP/1.1\r\nHost: Status.example:9998\r\n\r\n', 200),
])
def test_what_is_refused(port: int, request_: bytes, status: int) -> None:
    assert said(port, request_).startswith(b'HTTP/1.1 %d ' % status)


@pytest.mark.parametrize('beginning', [preamble(), b'\x16\x03\x01\x02\x00\x01\x00'])
def test_who_speaks_something_else_need_not_wait(port: int, beginning: bytes) -> None:
    """neoctl with the wrong port, and a browser that wants TLS."""
    assert said(port, beginning).startswith(b'HTTP/1.1 400 ')


def test_who_asks_by_another_name_is_told_what_to_do(port: int) -> None:
    answer = said(port, b'GET /metrics HTTP/1.1\r\nHost: proxy.example\r\n\r\n')
    assert b'Use localhost' in answer and b'A proxy must' in answer


@pytest.mark.parametrize('name, status', [
    (socket.gethostname(), 404), ('DB1.example', 404), ('evil.example', 421),
    ('status.example', 404), ('neo_admin-1', 404), ('admin.neo.svc', 404),
    ('admin.neo.svc.cluster.local.', 404), ('admin.svc.evil.example', 421), ('evilsvc.', 421)])
def test_names_that_the_operator_has_given(name: str, status: int) -> None:
    """That of the machine, and those in its configuration, lead nobody astray."""
    options = read(ADMIN, '', ['-c', 'x', '-m', 'db1.example:1', '--http', '127.0.0.1:0',
                               '--http-hosts', 'other.example Status.example'])
    node, loop = Echo(), Loop(Records())
    node.latest = node.activity = None          # type: ignore
    node.worker = node.sweeper = SimpleNamespace()      # type: ignore
    neoadmin.listen(options, node, loop)
    port = int(node.batch.effects[0].message.rpartition(':')[2].strip('/'))
    thread = threading.Thread(target=loop.run, args=[node], daemon=True)
    thread.start()
    try:
        assert said(port, b'GET /nothing HTTP/1.1\r\nHost: %s:%d\r\n\r\n' % (
            name.encode(), port)).startswith(b'HTTP/1.1 %d ' % status)
    finally:
        loop.stop()
        thread.join(10)


@pytest.mark.long
@pytest.mark.parametrize('port', [Brief], indirect=True)
def test_others_are_served_while_somebody_says_nothing(port: int) -> None:
    with socket.create_connection(('127.0.0.1', port), timeout=20) as mute:
        mute.sendall(b'GET / HTTP/1.1\r\n')
        assert said(port, b'GET / HTTP/1.1\r\n\r\n').startswith(b'HTTP/1.1 200')
        assert mute.recv(100) == b''            # it is closed after a while


def test_many_who_say_nothing(port: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, 'PAGE_TIMEOUT', 1000.)
    monkeypatch.setattr(limits, 'MAX_PAGES', 5)
    with ExitStack() as stack:
        mute = [stack.enter_context(socket.create_connection(('127.0.0.1', port), timeout=20))
                for _ in range(5)]
        assert said(port, b'GET / HTTP/1.1\r\n\r\n').startswith(b'HTTP/1.1 200')
        assert mute[0].recv(100) == b''         # the oldest
        mute[1].sendall(b'GET / HTTP/1.1\r\n\r\n')
        assert mute[1].recv(100).startswith(b'HTTP/1.1 200')
