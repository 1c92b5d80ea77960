"""One Zope behind waitress.  This runs in Plone's environment."""
import json
import logging
import socket
import sys
from typing import Any

import waitress
import Zope2
from ZPublisher.httpexceptions import HTTPExceptionHandler
from ZPublisher.HTTPRequest import WSGIRequest
from ZPublisher.WSGIPublisher import publish_module

THREADS = 2
logger = logging.getLogger('bench')
retried: list[str] = []         # paths


class Request(WSGIRequest):
    """Logs and counts its retries.  It must have no annotated attribute: Plone caches in a
    request's `__annotations__`, which all requests would then share."""

    def delay_retry(self) -> None:
        path = self.environ['PATH_INFO']
        retried.append(path)
        logger.info('attempt %d of %s %s failed: %s', self.retry_count + 1, self.method, path,
                    sys.exception())
        super().delay_retry()


def counters() -> dict[str, int]:
    found = {'retries': len(retried)}
    storage = Zope2.DB.storage
    if hasattr(storage, 'statistics'):
        statistics = storage.statistics()
        for outcome, count in statistics.get('reservations', {}).items():
            found['reservations ' + outcome] = count
        for reason, count in statistics.get('unreserved_retries', {}).items():
            if count:
                found['unreserved, ' + reason] = count
    return found


def application(environ: dict[str, Any], start_response: Any) -> Any:
    if environ['PATH_INFO'] == '/counters':
        start_response('200 OK', [])
        return [json.dumps(counters()).encode()]
    return publish_module(environ, start_response, _request_factory=Request)


def serve(listener: socket.socket) -> None:
    waitress.serve(HTTPExceptionHandler(application), sockets=[listener], threads=THREADS)
