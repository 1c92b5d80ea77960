"""An HTTP proxy on loopback that makes a real S3 server misbehave.

    with FaultyStore(server().endpoint) as store:
        bucket = new_prefix()._replace(endpoint=store.endpoint)
        store.inject(slow_down, 'PUT', times=2)

A fault is a function of an Exchange.  It changes the request or the answer, or answers itself."""
import http.client
import re
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import urlsplit


class Exchange:
    """A request, and its answer: the server's, unless a fault sets `status`."""

    def __init__(self, upstream: str, method: str, path: str, headers: Any, body: bytes) -> None:
        self._upstream, self.method, self.path = upstream, method, path
        self.headers, self.body = headers, body
        self.status, self.answer = 0, b''
        self.answer_headers: dict[str, str] = {}        # names are in lower case
        self.sent: int | None = None    # bytes of the answer before a cut; -1: not even headers
        self.after_headers: Callable[[], object] = int
        self.rate = 0                   # bytes per second for the answer's body, if limited

    def forward(self) -> None:
        if self.status or self.sent == -1:
            return
        connection = http.client.HTTPConnection(self._upstream, timeout=60)
        try:
            connection.request(self.method, self.path, self.body, {
                name: value for name, value in self.headers.items() if name.lower() != 'expect'})
            answer = connection.getresponse()
            self.status, self.answer = answer.status, answer.read()
            self.answer_headers = {name.lower(): value for name, value in answer.getheaders()}
        finally:
            connection.close()


Fault = Callable[[Exchange], object]


def error(status: int, code: str) -> Fault:
    def fault(exchange: Exchange) -> None:
        exchange.status, exchange.answer_headers = status, {'content-type': 'application/xml'}
        exchange.answer = b'<Error><Code>%s</Code><Message>injected</Message></Error>' % (
            code.encode())
    return fault


slow_down = error(503, 'SlowDown')
full = error(507, 'XMinioStorageFull')
denied = error(403, 'AccessDenied')


def away(exchange: Exchange) -> None:
    """Close the connection without an answer."""
    exchange.sent = -1


def lose_answer(exchange: Exchange) -> None:
    exchange.forward()
    away(exchange)


def cut(exchange: Exchange) -> None:
    """Close the connection in the middle of the answer's body."""
    exchange.forward()
    exchange.sent = len(exchange.answer) // 2


def limited_to(rate: int) -> Fault:
    return lambda exchange: setattr(exchange, 'rate', rate)


def corrupt_answer(exchange: Exchange) -> None:
    exchange.forward()
    exchange.answer = _flipped(exchange.answer)


def corrupt_request(exchange: Exchange) -> None:
    exchange.body = _flipped(exchange.body)


def unsorted(exchange: Exchange) -> None:
    """Shuffle each page of a listing."""
    exchange.forward()
    entry = re.compile(rb'<Contents>.*?</Contents>', re.DOTALL)
    entries = entry.findall(exchange.answer)
    shuffled = entries[::2] + entries[1::2]
    exchange.answer = entry.sub(lambda _: shuffled.pop(), exchange.answer)


def years_later(exchange: Exchange) -> None:
    exchange.forward()
    exchange.answer = exchange.answer.replace(b'<LastModified>20', b'<LastModified>21')


def _flipped(data: bytes) -> bytes:
    return data and data[:-1] + bytes([data[-1] ^ 1])


class Hold:
    """The fault of a slow store: requests wait until `release`.  `arrived` counts them."""

    def __init__(self) -> None:
        self.arrived, self._released = threading.Semaphore(0), threading.Event()

    def __call__(self, exchange: Exchange) -> None:
        self.arrived.release()
        self._released.wait(120)

    def release(self) -> None:
        self._released.set()


class HoldBody(Hold):
    """The answer's headers are sent at once."""

    def __call__(self, exchange: Exchange) -> None:
        exchange.after_headers = partial(super().__call__, exchange)


@dataclass
class Rule:
    fault: Fault
    method: str
    path: str
    times: float


class FaultyStore:
    """`requests` lists `(method, path)` of all that have arrived."""

    def __init__(self, upstream: str) -> None:
        self.upstream = urlsplit(upstream).netloc
        assert self.upstream.startswith('127.'), upstream
        self.requests: list[tuple[str, str]] = []
        self._rules: list[Rule] = []
        self._lock = threading.Lock()
        self._server = Server(('127.0.0.1', 0), Handler)
        self._server.store = self
        self.endpoint = 'http://127.0.0.1:%d' % self._server.server_port
        threading.Thread(target=self._server.serve_forever, args=(.02,), daemon=True).start()

    def __enter__(self) -> 'FaultyStore':
        return self

    def __exit__(self, *_: object) -> None:
        self.heal()
        self._server.shutdown()
        self._server.server_close()

    def inject(self, fault: Fault, method: str = '', path: str = '',
               times: float = float('inf')) -> None:
        """Apply a fault to the next requests with this method whose path or query has `path`."""
        with self._lock:
            self._rules.append(Rule(fault, method, path, times))

    def heal(self) -> None:
        with self._lock:
            rules, self._rules = self._rules, []
        for rule in rules:
            if isinstance(rule.fault, Hold):
                rule.fault.release()

    def count(self, method: str, path: str = '') -> int:
        return sum([it[0] == method and path in it[1] for it in self.requests])

    def serve(self, exchange: Exchange) -> None:
        with self._lock:
            self.requests.append((exchange.method, exchange.path))
            rules = [rule for rule in self._rules if rule.times > 0
                     and rule.method in ('', exchange.method) and rule.path in exchange.path]
            for rule in rules:
                rule.times -= 1
        for rule in rules:
            rule.fault(exchange)
        exchange.forward()


class Server(ThreadingHTTPServer):
    request_queue_size = 128
    store: FaultyStore


class Handler(BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    disable_nagle_algorithm = True
    server: Server

    def handle(self) -> None:
        with suppress(OSError):         # the client has given up
            super().handle()

    def relay(self) -> None:
        size, store = int(self.headers.get('content-length', 0)), self.server.store
        exchange = Exchange(store.upstream, self.command, self.path, self.headers,
                            self.rfile.read(size))
        if len(exchange.body) < size:
            exchange.sent = -1
        else:
            store.serve(exchange)
        if exchange.sent != -1:
            headers = exchange.answer_headers
            headers.pop('transfer-encoding', None)
            if self.command != 'HEAD':
                headers['content-length'] = str(len(exchange.answer))
            self.send_response_only(exchange.status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            exchange.after_headers()
            if self.command != 'HEAD':
                self.send_body(exchange.answer[:exchange.sent], exchange.rate)
        if exchange.sent is not None:
            self.close_connection = True
            self.connection.shutdown(socket.SHUT_RDWR)

    def send_body(self, body: bytes, rate: int) -> None:
        step = rate // 20
        while rate and len(body) > step:
            self.wfile.write(body[:step])
            body = body[step:]
            time.sleep(step / rate)
        self.wfile.write(body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = relay
