"""A minimal HTTP/1.1 server on a daemon's event loop: GET only, one request per connection."""
import re
from collections.abc import Callable, Collection
from http import HTTPStatus
from ipaddress import ip_address
from socket import socket
from typing import Any, NamedTuple
from urllib.parse import parse_qsl

from ...protocol import limits
from ...protocol.wording import setting
from .connection import Stream

NO_HTTP = 'not an HTTP/1.1 request\n'
UNKNOWN_HOST = ('unknown host name. Use localhost, an IP address or the name of this machine, or'
                ' add the name to %s. A proxy must send one of these in the Host header\n'
                % setting('http-hosts'))
# Service names have these suffixes, or no dot.  They cannot be registered in public DNS.
PRIVATE_DOMAINS = '.svc', '.cluster.local', '.internal', '.localhost'
# A page loads nothing from elsewhere, and no other page may frame it.
POLICY = ("default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline';"
          " connect-src 'self'; img-src data:; frame-ancestors 'none'; base-uri 'none'")


class Answer(NamedTuple):
    body: str
    type: str = 'text/plain'
    status: int = HTTPStatus.OK


class Page(Stream):
    """One HTTP connection; `answer(path, {name: value})` returns an Answer.  To prevent DNS
    rebinding, it accepts only `hosts`, service names and IP addresses."""

    __slots__ = '_request', '_answer', '_hosts'
    lasts = limits.PAGE_TIMEOUT

    def __init__(self, number: int, socket: socket, answer: Callable[[str, dict[str, str]], Answer],
                 hosts: Collection[str]) -> None:
        super().__init__(number, socket)
        self._request = b''
        self._answer, self._hosts = answer, {name.lower() for name in hosts}

    def received(self, data: Any) -> None:
        if not self.ends:
            self._request += data

    def happened(self, now: float) -> tuple[tuple[()], None]:
        if not self.ends:
            head, end, _ = self._request.partition(b'\r\n\r\n')
            if end:
                self._serve(head.decode('latin-1').split('\r\n'))
            elif len(self._request) > limits.MAX_PAGE_REQUEST:
                self._reply(Answer('the request is too long\n', status=431))
            elif not self._request[:4].decode('latin-1').isprintable():     # TLS, or NEO
                self._reply(Answer(NO_HTTP, status=400))
        return (), None

    def _serve(self, lines: list[str]) -> None:
        method, _, rest = lines[0].partition(' ')
        target, _, version = rest.rpartition(' ')
        headers = {name.strip().lower(): value.strip() for name, _, value in
                   [line.partition(':') for line in lines[1:]]}
        if not version.startswith('HTTP/1.') or not target.startswith('/'):
            self._reply(Answer(NO_HTTP, status=400))
        elif method not in ('GET', 'HEAD'):
            self._reply(Answer('this page is read-only\n', status=405))
        elif not self._is_known(headers.get('host', '')):
            self._reply(Answer(UNKNOWN_HOST, status=421))
        else:
            path, _, query = target.partition('?')
            self._reply(self._answer(path, dict(parse_qsl(query))), method == 'HEAD')

    def _is_known(self, host: str) -> bool:
        name = host.rpartition(':')[0] if host.rpartition(':')[2].isdecimal() else host
        name = name.lower()
        if (name in self._hosts or re.fullmatch(r'[\w-]*', name)
                or name.removesuffix('.').endswith(PRIVATE_DOMAINS)):
            return True
        try:
            return bool(ip_address(name.strip('[]')))
        except ValueError:
            return False

    def _reply(self, answer: Answer, only_head: bool = False) -> None:
        body = answer.body.encode()
        self.send('\r\n'.join([
            'HTTP/1.1 %d %s' % (answer.status, HTTPStatus(answer.status).phrase),
            'Content-Type: %s; charset=utf-8' % answer.type,
            'Content-Length: %d' % len(body),
            'Cache-Control: no-store', 'Content-Security-Policy: ' + POLICY,
            'X-Content-Type-Options: nosniff', 'Connection: close', '', '']).encode('latin-1')
            + (b'' if only_head else body))
        self.ends = True
