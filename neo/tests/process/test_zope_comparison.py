"""What `neoctl install --zope` says about the database that Zope has used."""
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial

import pytest
import ZODB
import ZODB.config

from ...setup.install.application import report_comparison
from ...setup.install.comparison import last_tid_of
from ...setup.install.zope import ZopeConf
from ..advice.__init__ import advised
from ..commands import run_command
from ..daemons import Cluster
from ..forkserver import ROOT
from ..needs import need_package

FILE = '<filestorage>\npath %s\n</filestorage>'
SQLITE = '<relstorage>\nkeep-history false\n<sqlite3>\ndata-dir %s\n</sqlite3>\n</relstorage>'
HAS_DATA, LACKS_DATA = 'The cluster has the last', 'Do not restart Zope yet: the cluster lacks'

Report = Callable[..., str]


def commit(section: str) -> None:
    storage = ZODB.config.storageFromString(section)
    with closing(ZODB.DB(storage)) as db, db.transaction() as connection:
        connection.root.changed = True


def migrate(cluster: Cluster, source: object) -> None:
    run_command('neomigrate', '-s', str(source), '-d', cluster.masters,
                '-c', cluster.name).check_returncode()


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def report(cluster, tmp_path, capsys, monkeypatch) -> Report:
    monkeypatch.setenv('PYTHONPATH', str(ROOT))

    def report(section: str, python: str = sys.executable, timeout: float = 60) -> str:
        path = tmp_path / 'zope.conf'
        path.write_text('%%define HOME %s\n%%define VAR $HOME/var\n%%define OTHER $(NOT_SET)\n'
                        '<zodb_db main>\n%s\nmount-point /\n</zodb_db>\n' % (tmp_path, section))
        zope = ZopeConf(str(path), '/storage.conf')
        has_data = report_comparison(zope, cluster.client,
                                     partial(last_tid_of, zope, python, {}, timeout))
        said = capsys.readouterr().out
        assert has_data == said.startswith(HAS_DATA)
        return said
    return report


def test_zeo_behind_a_wrapper(cluster, report, tmp_path, request):
    need_package('ZEO')
    import ZEO
    path = tmp_path / 'Data.fs'
    address, stop = ZEO.server(str(path))
    request.addfinalizer(stop)
    client = '<zeoclient>\nserver %s:%d\n</zeoclient>' % address
    commit(client)
    migrate(cluster, path)
    wrapped = '<zlibstorage>\n%s\n</zlibstorage>' % client
    assert report(wrapped).startswith(HAS_DATA)
    commit(client)
    assert report(wrapped).startswith(LACKS_DATA)


@pytest.mark.release
def test_relstorage(cluster, report, tmp_path):
    need_package('relstorage')
    section = '%import relstorage\n' + SQLITE % (tmp_path / 'var')
    commit(section)
    (tmp_path / 'source.conf').write_text(section)
    migrate(cluster, 'zconfig:%s/source.conf' % tmp_path)
    assert report(SQLITE % '$VAR').startswith(HAS_DATA)
    commit(section)
    assert report(SQLITE % '$VAR').startswith(LACKS_DATA)
    assert report(SQLITE % '$HOME/missing').startswith('Not checked')
    assert not (tmp_path / 'missing').exists()


def test_what_cannot_be_compared_is_named(report, tmp_path):
    server = '<zeoclient>\nserver $HOME/no.socket\n</zeoclient>'
    for said, reason in [
            (report(FILE % '$HOME/missing.fs'), 'was not found'),
            (report(FILE % '$HOME'), 'not a regular file'),
            (report(FILE % 'var/Data.fs'), 'working directory'),
            (report('<zeoclient>\nserver $OTHER\n</zeoclient>'), 'environment'),
            (report(server, python=str(tmp_path / 'python')), 'cannot be run'),
            (report(server, timeout=.01), 'did not answer')]:
        assert said.startswith('Not checked') and reason in said


def test_the_advised_command_checks_and_copies(cluster, report, tmp_path):
    path = tmp_path / 'Data.fs'
    commit(FILE % path)
    migrate(cluster, path)
    commit(FILE % path)
    conf = tmp_path / 'neoctl.conf'
    conf.write_text('[DEFAULT]\ncluster = %s\nmasters = %s\n' % (cluster.name, cluster.masters))
    words = advised(report(FILE % 'Data.fs'),
                    'stop the site, and run `neomigrate -s SOURCE -f neo-cluster/neoctl.conf`',
                    SOURCE=path)
    run_command('neomigrate', *words[:-1], str(conf)).check_returncode()
    assert report(FILE % path).startswith(HAS_DATA)
