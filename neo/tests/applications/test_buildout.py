"""Zope as docs/applications.md and deploy/plone have it configured and built."""
import re
import subprocess
import sys
import venv
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from urllib.request import urlopen

import pytest
import ZODB.config
from persistent.mapping import PersistentMapping
from ZConfig import ConfigurationError
from ZODB.blob import Blob
from ZODB.POSException import ReadOnlyError

from ...configuration.conf_syntax import UsageError
from ...local.ports import Port
from ...local.process import Process
from ...setup import zope_trial
from ...setup.install.zope import ZopeConf
from ..daemons import Cluster
from ..forkserver import Fork
from ..needs import need_root
from ..pages import DOCS, files, text
from .zope import TIMEOUT, Zope

FILES = files('applications.md')
METRICS = files('monitoring.md')['[instance] of buildout.cfg']
BUILDOUT = DOCS.parent / 'deploy/plone/buildout.cfg'


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    with Cluster() as cluster:
        yield cluster


def build(directory: Path) -> None:
    done = subprocess.run([Path(sys.prefix, 'bin', 'buildout'), '-U', '-o', '-c', 'zope.cfg'],
                          cwd=directory, text=True, capture_output=True)
    assert done.returncode == 0, done.stdout + done.stderr


class Built(Zope):
    """The instance of the buildout.cfg, without Plone, which would take long."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.folder = cluster.directory / name
        self.folder.mkdir()
        (self.folder / 'zope.cfg').write_text(
            '[buildout]\nextends = %s\ndirectory = %s\n'
            '[instance]\nhttp-address = 127.0.0.1:0\neggs = neo-zodb\n%s'
            % (BUILDOUT, self.folder, METRICS))
        build(self.folder)
        self.metrics = Port()
        self.process = self.run(cluster, name, 'NEO_MASTERS=' + cluster.masters,
                                'NEO_METRICS=%s' % self.metrics)

    def run(self, cluster: Cluster, name: str, *environment: str) -> Process:
        process = Process(name, 'neo.tests.applications.program', [
            *environment, self.folder / 'bin' / 'instance', 'console'], cluster.directory, Fork)
        cluster.others.append(process)
        return process


class ByHand(Zope):
    """Its zope.conf has the page's lines in place of its own database."""

    MASTERS = '10.0.0.1:10000 10.0.0.2:10000 10.0.0.3:10000'

    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster, name)
        lines = FILES['zope.conf'].replace('/var/cache/zope', str(self.folder / 'var')).replace(
            self.MASTERS, cluster.masters)
        self._edit('zope.conf', r'%import neo.client\n<zodb_db main>.*?</zodb_db>\n', lines)
        self.process = Process(name, 'neo.tests.applications.program', [
            Path(sys.prefix, 'bin', 'runwsgi'), self.folder / 'etc' / 'zope.ini'],
            cluster.directory, Fork)
        cluster.others.append(self.process)


@pytest.mark.release
def test_both_serve_the_same(cluster: Cluster) -> None:
    built = Built(cluster, 'built').start().wait()
    built.post('manage_addProduct/OFSP/manage_addFolder', id='shared')
    by_hand = ByHand(cluster, 'by-hand').start().wait()
    assert 'shared' in by_hand.get('manage_main')
    assert not list(built.folder.glob('**/Data.fs*'))
    with urlopen('http://%s' % built.metrics, timeout=TIMEOUT) as answer:
        assert b'neo_client_connected{cluster="test",storage="1"} 1.0' in answer.read()
    built.metrics.close()

    # Without the variable it says which one is missing.
    without = built.run(cluster, 'without', '-u', 'NEO_MASTERS')
    assert without.start().wait(TIMEOUT) != 0
    assert 'NEO_MASTERS' in without.log()


# A part's options, and where its commits go.
PARTS = {
    'plain': ('', 'cluster'),
    'zlib': ('zlib-storage = active', 'cluster'),
    'public': ('zeo-client = on\nzeo-address = /nonexistent\nread-only = true', None),
    'sql': ('rel-storage =\n type sqlite3\n data-dir /nonexistent\n read-only true', None),
    'before': ('before-storage = now', None),
    'demo': ('demo-storage = on', 'elsewhere'),
    'trial': ('demo-storage = on\ndemo-file-storage = changes/Changes.fs\nbefore-storage = now\n'
              'demo-blob-storage = changes/blobs\nzlib-storage = passive', 'elsewhere')}


def open_database(directory: Path, part: str) -> ZODB.DB:
    conf = (directory / 'parts' / part / 'etc/zope.conf').read_text()
    section = re.search('<zodb_db main>(.*)mount-point /\n', conf, re.S)[1]
    return ZODB.config.databaseFromString('<zodb>%s</zodb>' % section)


@pytest.mark.release
@pytest.mark.parametrize('method', ['recipe', pytest.param('switch', marks=pytest.mark.release)])
def test_the_options_keep_their_meaning(cluster: Cluster, tmp_path: Path, method: str) -> None:
    included = tmp_path / 'storage.conf'
    included.write_text('%%import neo.client\n<NEOStorage>\nmaster_nodes %s\nname %s\n</NEOStorage>'
                        % (cluster.masters, cluster.name))
    parts = dict(PARTS)
    recipe = ''
    if method == 'recipe':
        recipe = re.search('storage-wrapper =[^`]*', text('replace-zeo.md'))[0]
        read_only = re.findall('`(read-only [$].*?)`', text('applications.md'))[0]
        recipe = recipe.replace('%s', read_only + '\n        %s')
        recipe = recipe.replace('/etc/neo/clients/main', str(tmp_path))
        parts.update(file=('read-only = true', None), empty=('file-storage =', None))
    (tmp_path / 'zope.cfg').write_text(
        '[buildout]\nparts = %s\n[base]\nrecipe = plone.recipe.zope2instance\neggs =\nuser = a:b\n'
        'zodb-temporary-storage = on\nread-only = false\n%s' % (' '.join(parts), recipe)
        + ''.join('[%s]\n<= base\n%s\n' % (part, options) for part, (options, _) in parts.items()))
    build(tmp_path)
    if parts.pop('empty', None):
        with pytest.raises(ConfigurationError, match='remove the empty option'):
            open_database(tmp_path, 'empty')
    with closing(ZODB.DB(cluster.client())) as db, db.transaction() as connection:
        connection.root.file = Blob(b'contents')
        connection.root.pages = {part: PersistentMapping() for part in parts}
    for part, (_, destination) in parts.items():
        if method == 'switch':
            ZopeConf(str(tmp_path / 'parts' / part / 'etc/zope.conf'), str(included)).switch()
        with closing(open_database(tmp_path, part)) as db:
            assert ('ZlibStorage' in type(db.storage).__name__) == (part == 'zlib')
            assert where_it_commits(db, cluster, part) == destination, part
    assert not list(tmp_path.glob('**/Data.fs*'))
    assert (tmp_path / 'var/changes/Changes.fs').stat().st_size > 100


@pytest.mark.release
def test_the_connection_is_tried_with_the_eggs(cluster: Cluster, tmp_path: Path) -> None:
    """The interpreter itself has NEO, but no ZODB."""
    need_root()
    venv.create(tmp_path / 'bare', symlinks=True)
    packages, = tmp_path.glob('bare/lib/*/site-packages')
    (packages / 'neo.pth').write_text(str(DOCS.parent))
    (tmp_path / 'zope.cfg').write_text('[buildout]\nparts = instance\n[instance]\n'
                                       'recipe = plone.recipe.zope2instance\neggs =\nuser = a:b\n')
    included = tmp_path / 'storage.conf'
    connect = partial(zope_trial.connect, zope_trial.Account('root'),
                      str(tmp_path / 'bare/bin/python'),
                      tmp_path / 'parts/instance/bin/interpreter', str(included))
    assert not connect()
    build(tmp_path)
    with pytest.raises(UsageError, match='cannot connect.*storage.conf'):
        connect()
    included.write_text('%%import neo.client\n<NEOStorage>\nmaster_nodes %s\nname %s\n</NEOStorage>'
                        % (cluster.masters, cluster.name))
    assert connect()


def where_it_commits(db: ZODB.DB, cluster: Cluster, part: str) -> str | None:
    try:
        with db.transaction() as connection:
            with connection.root.file.open() as file:
                assert file.read() == b'contents'
            connection.root.pages[part]['text'] = 'changed'
    except ReadOnlyError:
        return None
    with closing(cluster.client()) as live:
        return 'cluster' if live.lastTransaction() == db.lastTransaction() else 'elsewhere'
