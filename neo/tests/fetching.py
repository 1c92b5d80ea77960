"""One HTTP request, without proxies, redirects or exceptions for a status."""
from contextlib import closing
from http.client import HTTPConnection, HTTPMessage
from typing import NamedTuple

TIMEOUT = 120.0


class Response(NamedTuple):
    status: int
    headers: HTTPMessage
    body: bytes


def fetch(url: str, headers: dict[str, str] | None = None, method: str = 'GET') -> Response:
    host, _, path = url.removeprefix('http://').partition('/')
    with closing(HTTPConnection(host, timeout=TIMEOUT)) as connection:
        connection.request(method, '/' + path, headers=headers or {})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())
