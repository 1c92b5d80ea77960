"""The example deploy/plone/downloads.  tools/test-plone-downloads installs Plone and runs this."""
import base64
import os
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
import ZODB
from ZODB.blob import Blob
from ZODB.DemoStorage import DemoStorage

from ...local.ports import Port
from ..buckets import server, use_bucket
from ..daemons import Cluster, wait_for
from ..fetching import Response, fetch
from ..servers.s3_server import ADMINISTRATOR
from ..zodb.blob_calls import commit, files
from .plone import JSON, SITE, Plone
from .zope import USER

EXAMPLE = Path(__file__).parents[3] / 'deploy' / 'plone' / 'downloads'
LOGIN = {'Authorization': 'Basic ' + base64.b64encode(':'.join(USER).encode()).decode()}
NAME = 'L\'été "à" Noël; 100%.svg'
DATA = os.urandom(1_000_000)
ADD_ON = '''
from io import BytesIO
from plone.subrequest import subrequest

class Hex:
    def __call__(self):
        if self.request['way'] == 'call':
            data = b''.join(self.context.restrictedTraverse('@@download')())
        else:
            path = self.context.absolute_url_path() + '/@@download'
            data = subrequest(path, stdout=BytesIO()).getBody()
        return data.hex()

class LinkedFile:
    fieldname = 'file'

    def __init__(self, link):
        self.value = link.aq_parent[link.title].file
'''
ADD_ON_ZCML = '''<page xmlns="http://namespaces.zope.org/browser" name="hex" for="*"
    class="add_on.Hex" permission="zope2.View" />
<adapter factory="add_on.LinkedFile" for="plone.app.contenttypes.interfaces.ILink"
    provides="plone.rfc822.interfaces.IPrimaryFieldInfo" />'''
VIRTUAL_HOST = 'rewrite ^(.*)$ /VirtualHostBase/http/$http_host/VirtualHostRoot$1 break;\n'
NGINX = '''
user nobody nogroup;
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path temp;
    proxy_temp_path temp;
    fastcgi_temp_path temp;
    scgi_temp_path temp;
    uwsgi_temp_path temp;
    proxy_cache_path cache keys_zone=pages:1m;
    server {
        listen %s;
        proxy_cache $http_x_cache_zone;
        %s
    }
}
'''


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    server()
    with Cluster(admin=True) as cluster:
        use_bucket(cluster, above=1000)
        yield cluster


@pytest.fixture(scope='module')
def plone(cluster: Cluster) -> Plone:
    source = shutil.copytree(EXAMPLE, cluster.directory / 'example')
    packages = cluster.directory / 'packages'
    subprocess.run([sys.executable, '-m', 'pip', 'install', '--quiet', '--target', packages,
                    source], check=True)
    (packages / 'add_on.py').write_text(ADD_ON)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv('PYTHONPATH', str(packages))
        plone = Plone(cluster, 'plone')
        zcml = plone.folder / 'etc' / 'site.zcml'
        zcml.write_text(zcml.read_text().replace('</configure>', ADD_ON_ZCML + '</configure>'))
        plone.start().wait()
    plone.ask('POST', '@sites/classic', site_id=SITE, title='A site', description='',
              default_language='en', portal_timezone='UTC', setup_content=False)
    plone.ask('POST', SITE + '/@addons/plone.app.caching/install')
    plone.ask('PATCH', SITE + '/@registry', **{
        'plone.caching.interfaces.ICacheSettings.enabled': True,
        'plone.caching.interfaces.ICacheSettings.operationMapping': {
            'plone.content.file': 'plone.app.caching.strongCaching'}})
    plone.ask('POST', SITE, id='private', title='Private', **{'@type': 'Folder'})
    add_file(plone, SITE, 'public', DATA)
    add_file(plone, SITE, 'small', b'small')
    add_file(plone, SITE + '/private', 'secret', DATA[1:])
    add_file(plone, SITE, 'large', DATA * 200, 'video/mp4')
    return plone


def add_file(plone: Plone, folder: str, id: str, data: bytes, type: str = 'image/svg+xml') -> None:
    file = {'data': base64.b64encode(data).decode(), 'encoding': 'base64', 'filename': NAME,
            'content-type': type}
    plone.ask('POST', folder, id=id, file=file, **{'@type': 'File'})


@pytest.fixture(scope='module')
def nginx(plone: Plone, tmp_path_factory: Any) -> Iterator[str]:
    locations = VIRTUAL_HOST + (EXAMPLE / 'nginx.conf').read_text()
    with running_nginx(plone, tmp_path_factory.mktemp('nginx'), locations) as host:
        yield host


@contextmanager
def running_nginx(plone: Plone, directory: Path, locations: str) -> Iterator[str]:
    locations = locations.replace('http://127.0.0.1:8080', plone.process.up)

    def answers() -> bool:
        assert process.poll() is None
        with suppress(ConnectionError):
            return fetch('http://%s/ok' % port).status == 200
        return False
    with closing(Port()) as port:
        (directory / 'nginx.conf').write_text(NGINX % (port, locations))
        process = subprocess.Popen(['setpriv', '--pdeathsig', 'KILL', 'nginx', '-e', 'stderr',
                                    '-p', directory, '-c', 'nginx.conf'])
        try:
            wait_for(answers, 'nginx answers')
            yield 'http://%s' % port
        finally:
            process.kill()
            process.wait()


class Browser:

    def __init__(self, host: str, is_redirected: bool) -> None:
        self.site = '%s/%s/' % (host, SITE)
        self._is_redirected = is_redirected

    def download(self, path: str, login: dict[str, str] | None = None, **headers: str) -> Response:
        """Download a file that the store has to send."""
        response = fetch(self.site + path, {**headers, **(login or {})})
        assert response.headers.get_all('Cache-Control') == ['private, no-store']
        if self._is_redirected:
            assert response.status == 302
            return fetch(response.headers['Location'], headers)
        assert 'X-Amz-Signature' not in str(response.headers)
        return response


@pytest.fixture(params=['redirect', 'nginx'])
def browser(request: Any, plone: Plone, nginx: str) -> Browser:
    is_redirected = request.param == 'redirect'
    return Browser(plone.process.up if is_redirected else nginx, is_redirected)


def evict_blobs(plone: Plone) -> None:
    for path in files(plone.folder):
        path.unlink()


def test_a_range_bypasses_zope(browser: Browser, plone: Plone) -> None:
    plone.post('Control_Panel/Database/main/manage_minimize')        # makes the blob a ghost
    evict_blobs(plone)
    response = browser.download('large/@@download/file', Range='bytes=150000007-150000038')
    assert (response.status, response.body) == (206, DATA[7:39])
    assert response.headers['Content-Range'] == 'bytes 150000007-150000038/200000000'
    assert not files(plone.folder)


def test_a_name_with_quotes_and_accents(browser: Browser) -> None:
    for view, name in ('@@download', NAME), ('@@download/file/%C3%A9%22.svg', 'é".svg'):
        response = browser.download('public/' + view)
        assert (response.status, response.body) == (200, DATA)
        assert response.headers.get_content_disposition() == 'attachment'
        assert response.headers.get_filename() == name
        assert response.headers.get_all('Content-Type') == ['image/svg+xml']


def test_a_private_file_needs_a_login(browser: Browser) -> None:
    for path in 'private/secret/@@download', 'private/secret/@@download/file/name':
        assert browser.download(path, LOGIN).body == DATA[1:]
        response = fetch(browser.site + path)
        assert 'require_login' in response.headers['Location']
        assert b'X-Amz' not in response.headers.as_bytes() + response.body


@pytest.mark.parametrize('is_redirected', [True, False])
def test_downloads_are_routed_past_volto(plone: Plone, tmp_path: Path, is_redirected: bool) -> None:
    locations = (EXAMPLE / 'volto.conf').read_text().replace('/Plone/', '/%s/' % SITE)
    locations += 'location ~ / { return 200 frontend; }\n'
    if not is_redirected:
        streaming = (EXAMPLE / 'nginx.conf').read_text()
        locations = locations.replace('# proxy_set_header', 'proxy_set_header')
        locations += streaming[streaming.index('location @neo_blob'):]
    plone.ask('POST', SITE + '/@addons/plone.restapi/install')
    token = plone.ask('POST', SITE + '/@login', login=USER[0], password=USER[1])['token']
    with running_nginx(plone, tmp_path, locations) as host:
        browser = Browser(host, is_redirected)
        browser.site = host + '/'
        assert fetch(host + '/public').body == b'frontend'
        assert fetch(host + '/small/@@download/file').body == b'small'
        assert browser.download('++api++/public/@@download').body == DATA
        named = browser.download('public/@@download/file/%C3%A9%20%3F.svg')
        assert named.headers.get_filename() == 'é ?.svg'
        secret = 'private/secret/@@download/file'
        for login in {'Cookie': 'auth_token=' + token}, LOGIN:
            assert browser.download(secret, login).body == DATA[1:]
        for stranger in {}, {'Cookie': 'auth_token=expired'}:
            assert fetch(browser.site + secret, stranger).status == 401
        assert fetch(browser.site + secret, LOGIN, 'DELETE').status == 403


def test_zope_answers_the_rest(browser: Browser) -> None:
    small = fetch(browser.site + 'small/@@download')
    assert (small.status, small.body) == (200, b'small')
    assert 'max-age=86400' in small.headers['Cache-Control']        # the caching rule is active
    head = fetch(browser.site + 'public/@@download', method='HEAD')
    assert (head.status, head.headers['Content-Length']) == (200, str(len(DATA)))
    assert fetch(browser.site + 'public/@@download/unknown', JSON).status == 404


@pytest.mark.parametrize('way', ['call', 'subrequest'])
def test_an_add_on_gets_the_content(plone: Plone, way: str) -> None:
    response = fetch('%s/%s/public/@@hex?way=%s' % (plone.process.up, SITE, way))
    assert response.status == 200
    assert response.body.endswith(DATA.hex().encode())      # a subrequest streams headers too


def test_an_add_on_provides_the_primary_field(plone: Plone) -> None:
    plone.ask('POST', SITE, id='link', title='small', remoteUrl='/small', **{'@type': 'Link'})
    response = fetch('%s/%s/link/@@download' % (plone.process.up, SITE), LOGIN)
    assert (response.status, response.body) == (200, b'small')


def test_head_through_a_cache(nginx: str) -> None:
    """A cache asks Plone with GET, and gets a URL that is signed for GET."""
    head = fetch('%s/%s/public/@@download' % (nginx, SITE), {'X-Cache-Zone': 'pages'}, 'HEAD')
    assert (head.status, head.headers['Content-Length']) == (200, str(len(DATA)))


def test_the_first_byte_arrives_ten_times_sooner(browser: Browser, plone: Plone) -> None:
    """`@@display-file` inherits the streaming of Plone's own `@@download`."""
    direct, through_zope = [], []
    for _ in range(5):
        evict_blobs(plone)
        began = time.monotonic()
        assert browser.download('large/@@download', Range='bytes=0-31').body == DATA[:32]
        direct.append(time.monotonic() - began)
        began = time.monotonic()
        response = fetch(browser.site + 'large/@@display-file', {'Range': 'bytes=0-31'})
        through_zope.append(time.monotonic() - began)
        assert response.body == DATA[:32]
    fast, slow = statistics.median(direct), statistics.median(through_zope)
    print('\nfirst byte: %.0f ms; through Zope: %.0f ms' % (1000 * fast, 1000 * slow))
    assert slow >= 10 * fast


def test_blobs_that_get_no_url(cluster: Cluster, monkeypatch: Any, caplog: Any) -> None:
    monkeypatch.syspath_prepend(EXAMPLE)

    def url(blob: Any) -> Any:
        return import_module('neodownloads').signed_url(blob, 'name', 'text/plain')
    commit(cluster.client(), file=DATA)
    with ZODB.DB(cluster.client()).transaction() as connection:
        blob, new = connection.root.file, Blob(DATA)
        assert fetch(url(blob)).body == DATA
        assert blob._p_status == 'ghost'
        assert url(None) is url(new) is None
        connection.add(new)
        assert url(new) is None
        with blob.open('w') as file:
            file.write(DATA[2:])
        assert url(blob) is None
        connection.transaction_manager.savepoint()
        assert url(blob) is None
    with ZODB.DB(DemoStorage(base=cluster.client())).transaction() as connection:
        assert url(connection.root.file) is None
    for name in ADMINISTRATOR.environment:
        monkeypatch.delenv(name)
    with ZODB.DB(cluster.client()).transaction() as connection:
        assert url(connection.root.file) is None
    assert 'Give this process AWS credentials' in caplog.text


def test_an_old_revision_with_a_name_from_python_2(cluster: Cluster, monkeypatch: Any) -> None:
    monkeypatch.syspath_prepend(EXAMPLE)
    db = ZODB.DB(cluster.client())
    with db.transaction() as connection:
        connection.root.old = Blob(DATA)
    tid = db.lastTransaction()
    with db.transaction() as connection, connection.root.old.open('w') as file:
        file.write(DATA[3:])
    with closing(db.open(at=tid)) as past:
        url = import_module('neodownloads').signed_url(past.root.old, NAME.encode(), b'text/plain')
    response = fetch(url)
    assert (response.body, response.headers.get_filename()) == (DATA, NAME)
    assert response.headers['Content-Type'] == 'text/plain'
