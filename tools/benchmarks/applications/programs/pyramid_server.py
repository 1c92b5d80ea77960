"""Serves one view with Pyramid and waitress, and sends it requests over HTTP."""
import threading
from collections.abc import Callable
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection
from typing import Any
from urllib.parse import urlencode

from pyramid.config import Configurator
from waitress import create_server

from ..settings import Settings
from .application import RequestFailed
from .storages import storage_uri

HOST = '127.0.0.1'


class PyramidServer:
    """It has the usual add-ons, and so three attempts without a pause."""

    def __init__(self, settings: Settings, view: Callable[[Any], object], threads: int) -> None:
        config = Configurator(settings={
            'zodbconn.uri': storage_uri(settings, threads),
            'tm.manager_hook': 'pyramid_tm.explicit_manager',
            'tm.annotate_user': 'false',
        })
        config.include('pyramid_tm')
        config.include('pyramid_retry')
        config.include('pyramid_zodbconn')
        config.add_view(view, renderer='json')
        self._server = create_server(config.make_wsgi_app(), host=HOST, port=0, threads=threads)
        threading.Thread(target=self._server.run, daemon=True).start()

    def post(self, **parameters: object) -> None:
        """Raise RequestFailed if the server reports an error."""
        with closing(HTTPConnection(HOST, self._server.effective_port)) as connection:
            connection.request('POST', '/?' + urlencode(parameters, doseq=True))
            status = connection.getresponse().status
        if status != HTTPStatus.OK:
            raise RequestFailed(status)
