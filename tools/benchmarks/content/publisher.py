"""Requests to a Plone in this process, through WSGI.  This runs in Plone's environment."""
import base64
import io
import json
import os
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from wsgiref.util import setup_testing_defaults

import ZODB
import Zope2
from Zope2.Startup.run import make_wsgi_app
from ZPublisher.WSGIPublisher import publish_module

SITE, USER = 'Plone', 'admin'
JSON, HTML = 'application/json', 'text/html'
CONFIGURATION = '''instancehome %s
<zodb_db main>
  <mappingstorage/>
  mount-point /
</zodb_db>
'''


def start_zope(home: Path) -> None:
    os.environ['PLONE_CSRF_DISABLED'] = 'true'
    shutil.copytree(Path(Zope2.__file__).parent / 'utilities' / 'skel' / 'etc', home / 'etc')
    (home / 'var').mkdir()
    path = home / 'etc' / 'zope.conf'
    path.write_text(CONFIGURATION % home)
    make_wsgi_app({}, str(path))


@contextmanager
def serving(storage: Any) -> Iterator[Any]:
    """Serve requests from this storage, and close it afterwards."""
    with closing(ZODB.DB(storage, cache_size=30_000)) as db:
        Zope2.DB = Zope2.bobo_application._db = db
        yield db


def request(path: str, method: str = 'GET', body: bytes = b'', content_type: str = '',
            accept: str = HTML) -> list[bytes]:
    """Return the chunks of the response, which must be a success."""
    credentials = base64.b64encode(('%s:%s' % (USER, USER)).encode()).decode()
    environ = {'PATH_INFO': '/%s/%s' % (SITE, path), 'REQUEST_METHOD': method,
               'CONTENT_TYPE': content_type, 'CONTENT_LENGTH': str(len(body)),
               'HTTP_ACCEPT': accept, 'HTTP_AUTHORIZATION': 'Basic ' + credentials,
               'wsgi.input': io.BytesIO(body)}
    setup_testing_defaults(environ)
    statuses = []
    chunks = list(publish_module(environ, lambda status, headers: statuses.append(status)))
    assert statuses[-1].startswith('2'), (path, statuses, b''.join(chunks)[-1000:])
    return chunks


def rest(method: str, path: str, fields: dict[str, Any] | None = None) -> Any:
    body = json.dumps(fields).encode() if fields else b''
    return json.loads(b''.join(request(path, method, body, JSON, JSON)) or 'null')


def file_form(name: str, data: bytes) -> bytes:
    return (b'--FORMBOUNDARY\r\nContent-Disposition: form-data; name="file"; filename="%s"\r\n\r\n'
            b'%s\r\n--FORMBOUNDARY--\r\n' % (name.encode(), data))


def upload(form: bytes) -> None:
    request('files/@@fileUpload', 'POST', form, 'multipart/form-data; boundary=FORMBOUNDARY')
