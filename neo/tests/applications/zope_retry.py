"""Zope's publisher retries a request that meets a rival in each attempt.  test_zope.py runs this
with the arguments ZOPE_CONF MASTERS CLUSTER."""
import sys
from functools import partial
from types import SimpleNamespace
from typing import Any

from OFS.Application import Application
from webtest import TestApp
from ZODB.POSException import ConflictError
from Zope2.Startup.run import make_wsgi_app

from ...client.Storage import Storage
from ..zodb.retry_site import Site


def main() -> None:
    conf, masters, name = sys.argv[1:]
    browser = TestApp(make_wsgi_app({}, conf))
    rivals = []

    def edit(self: Any) -> str:
        """Zope publishes only methods with a docstring."""
        counter = self._p_jar.root.a
        counter['value'] += 1
        rivals.append(site.interfere())
        if len(rivals) < 3:
            rivals[-1].result()
        return str(counter['value'])

    Application.edit = edit
    with Site(SimpleNamespace(client=partial(Storage, masters, name))) as site:
        assert browser.get('/edit').text == '201'
        assert isinstance(rivals[2].exception(), ConflictError)
