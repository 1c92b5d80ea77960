"""A cluster with TLS: daemons, neoctl, applications and neomigrate, with files of `neoctl cert`."""
import os
import re
import shutil
import signal
from collections.abc import Iterator
from contextlib import closing
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest
import ZODB
from ZODB.config import databaseFromString
from ZODB.POSException import ReadOnlyError
from zodburi import resolve_uri

from neo.client.exception import ClusterRefused
from neo.client.Storage import Storage
from neo.cluster.monitoring import health
from neo.cluster.monitoring.summary import summary
from neo.configuration.certificates import issue
from neo.local.cluster import LocalCluster
from neo.runtime.security.tls import Certificates
from neo.scripts import neoctl

from ..commands import run_command
from ..daemons import Cluster, wait_for
from ..forkserver import Fork
from .copies import wait_complete


def files(folder: Path, name: str) -> dict[str, str]:
    return {'ca': str(folder / 'ca.crt'), 'cert': str(folder / (name + '.crt')),
            'key': str(folder / (name + '.key'))}


@pytest.fixture(scope='module')
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp('certificates')
    for typed in ('init', 'node node', 'client zope', 'client report --read-only', 'operator anna',
                  'monitor nagios'):
        assert neoctl.main(['cert', *typed.split(), '--dir', str(folder)]) == 0
    return folder


@pytest.fixture(scope='module')
def cluster(folder: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    with LocalCluster(tmp_path_factory.mktemp('cluster'), storages=2, replicas=1,
                      tls=files(folder, 'node'), spawn=Fork) as cluster:
        yield cluster


def test_applications(cluster: Any, folder: Path) -> None:
    ours = files(folder, 'zope')
    storage, _ = resolve_uri('neos://test@%s?%s' % (
        cluster.masters, '&'.join(['%s=%s' % item for item in ours.items()])))
    configured = '''
        %%import neo.client
        <zodb>
          <NEOStorage>
            master_nodes %s
            name test
            %s
          </NEOStorage>
        </zodb>''' % (cluster.masters, '\n'.join(['%s %s' % item for item in ours.items()]))
    # One after the other: who is open hears of the commits of others a little later.
    for open_it in (lambda: ZODB.DB(Storage(cluster.masters, 'test', **ours)),
                    lambda: ZODB.DB(storage()), lambda: databaseFromString(configured)):
        db = open_it()
        with db.transaction() as connection:
            connection.root()['count'] = connection.root().get('count', 0) + 1
            connection.root()['large'] = b'x' * 3_000_000
            found = connection.root()['count']
        db.close()
    assert found == 3
    with pytest.raises(ClusterRefused, match='the other side uses TLS'):
        Storage(cluster.masters, 'test')
    with pytest.raises(ValueError, match='requires the TLS files ca, cert and key'):
        resolve_uri('neos://test@%s' % cluster.masters)


def arguments_of(files: dict[str, str]) -> list[str]:
    return [part for key, file in files.items() for part in ('--' + key, file)]


@pytest.mark.release
def test_commands(cluster: Any, folder: Path, tmp_path: Path) -> None:
    options, admin = arguments_of(files(folder, 'anna')), ['-a', str(cluster.admin_port)]
    assert 'RUNNING' in run_command('neoctl', *admin, *options, 'print', 'cluster').stdout
    refused = run_command('neoctl', *admin, 'print', 'cluster')
    assert refused.returncode == 1 and 'the other side uses TLS' in refused.stderr
    assert run_command('neoctl', *admin, *options, 'pack').returncode == 0
    assert 'Classes by bytes' in run_command('neoctl', *admin, 'top', *options).stdout
    assert run_command('neoctl', *admin, 'inspect', '--dangling', *options).returncode == 0
    copied = run_command('neomigrate', '-s', cluster.masters, '-d', tmp_path / 'copy.fs', '-c',
                         'test', *options)
    assert copied.returncode == 0, copied.stderr
    assert (tmp_path / 'copy.fs').stat().st_mode & 0o007 == 0       # others can't read it
    saved = run_command('neobackup', tmp_path / 'backup', '-m', cluster.masters, '-c', 'test',
                        *arguments_of(files(folder, 'report')))
    assert (saved.returncode, saved.stderr) == (
        0, 'neobackup: starting a new backup in %s\n' % (tmp_path / 'backup'))
    assert (tmp_path / 'backup').stat().st_mode & 0o007 == 0


def test_a_monitor_looks_and_does_nothing_else(cluster: Any, folder: Path, capsys: Any) -> None:
    ours = files(folder, 'nagios')
    general = ['-a', str(cluster.admin_port), *arguments_of(ours)]
    for typed in 'print summary', 'print node', 'print pt', 'print ids', 'print pack':
        assert neoctl.main([*general, *typed.split()]) == 0
    capsys.readouterr()
    neoctl.main([*general, 'print', 'summary', '--check'])
    assert capsys.readouterr().out.startswith(('OK', 'WARNING'))
    before = cluster.describe().table
    for typed in ('truncate -y 0x0', 'stop', 'set replicas 0 -y', 'kill S1', 'check :', 'pack',
                  'top', 'log', 'inspect 0', 'inspect --dangling'):
        assert neoctl.main([*general, *typed.split()]) == 1
        assert 'a monitor' in capsys.readouterr().err.splitlines()[-1]
    with pytest.raises(ClusterRefused, match='this is that of a monitor'):
        Storage(cluster.masters, 'test', **ours)
    assert cluster.describe().table == before


def test_who_may_only_read(cluster: Any, folder: Path) -> None:
    """Whatever the application asks for."""
    with closing(ZODB.DB(Storage(cluster.masters, 'test', **files(folder, 'zope')))) as db:
        with db.transaction() as connection:
            connection.root()['for all'] = 1
        assert not db.storage.isReadOnly()
    with closing(ZODB.DB(Storage(cluster.masters, 'test', **files(folder, 'report')))) as db:
        assert db.storage.isReadOnly()
        with db.transaction() as connection:
            assert connection.root()['for all'] == 1
        with pytest.raises(ReadOnlyError, match='certificate is read-only'):
            with db.transaction() as connection:
                connection.root()['for all'] = 2
        with pytest.raises(ReadOnlyError, match='certificate is read-only'):
            db.pack()
        db.storage.report_backup(db.lastTransaction())
        assert cluster.describe().backup.last.tid == int.from_bytes(db.lastTransaction(), 'big')
        with db.transaction() as connection:            # it goes on
            assert connection.root()['for all'] == 1


@pytest.mark.parametrize('order', ['print summary', 'set replicas 0'])
def test_applications_give_no_orders(cluster: Any, folder: Path, order: str) -> None:
    refused = run_command('neoctl', '-a', cluster.admin_port, *arguments_of(files(folder, 'zope')),
                          *order.split())
    assert refused.returncode == 1
    assert 'neoctl needs the certificate or secret of an operator' in refused.stderr


@pytest.mark.release
def test_a_cluster_that_runs_gets_tls(folder: Path) -> None:
    """Node by node, in three rounds; who commits notices nothing."""
    node, ours = files(folder, 'node'), files(folder, 'zope')
    with Cluster(storages=2, replicas=1, masters=3, admin=True) as cluster:
        wait_complete(cluster)

        def round(stage: str, **options: str) -> str:
            """Gives what `neoctl print summary` says then."""
            with closing(ZODB.DB(cluster.client(**options))) as db:
                for daemon in cluster.daemons:
                    daemon.arguments += [*arguments_of(node), '--tls', stage]
                    assert daemon.stop() == 0, daemon.log()
                    daemon.start()
                    for _ in range(2):
                        with db.transaction() as connection:
                            connection.root()['count'] = connection.root().get('count', 0) + 1
                    wait_complete(cluster)
                return summary(cluster.describe())['security']
        assert re.search(r'set NEO_TLS=connect .* on A\d .*, M1 .*, M2 .*, M3 .*, S1 .*, S2',
                         round('accept'))
        assert re.search(r': give certificates to C\d+( \([^)]*\))?$', round('connect'))
        cluster.tls = node
        assert round('only', **ours) == 'TLS'
        with closing(ZODB.DB(cluster.client(**ours))) as db, db.transaction() as connection:
            assert connection.root()['count'] == 6 * len(cluster.daemons)
        with pytest.raises(ClusterRefused, match='the other side uses TLS'):
            cluster.client()


def test_certificates_that_end_soon_are_told(folder: Path, tmp_path: Path) -> None:
    """… by who asks how the cluster is; and SIGHUP tells of new files that are of no use."""
    issue(folder, 'short', 'node', [], 365, False, datetime.now(timezone.utc) - timedelta(345))
    ours = {key: str(shutil.copy(file, tmp_path)) for key, file in files(folder, 'short').items()}
    with LocalCluster(tmp_path / 'cluster', storages=1, tls=ours, spawn=Fork) as cluster:
        said = ours['cert'] + ' expires on '
        wait_for(lambda: said in summary(cluster.describe())['trouble'].get('S1', ''), 'S1',
                 interval=.1)
        wait_for(lambda: 'WARNING ' + said in cluster.master.log(), 'the log of the master')
        Path(ours['key']).write_text('')
        for daemon in cluster.daemons:
            daemon.signal(signal.SIGHUP)
        wait_for(lambda: all('cannot load the new certificate: ' in daemon.log()
                             for daemon in cluster.daemons), 'all tell it')
        assert 'is gone' not in cluster.master.log()        # no connection has ended for that


@pytest.mark.release
def test_an_application_certificate_is_reported_until_it_is_renewed(
        cluster: Any, folder: Path, tmp_path: Path) -> None:
    issue(folder, 'shop', 'client', [], 365, False, datetime.now(timezone.utc) - timedelta(345))
    ours = {key: str(shutil.copy(file, tmp_path)) for key, file in files(folder, 'shop').items()}

    def named() -> list[str]:
        return [node.id for node in cluster.describe().nodes if '"shop"' in node.condition]

    with closing(ZODB.DB(Storage(cluster.masters, 'test', **ours))) as db:
        db.storage.sync()
        client, = wait_for(named, 'the warning', interval=.1)
        status, why = health.check(cluster.describe())
        assert status == health.WARNING
        assert 'application certificate "shop" (pid %d at ' % os.getpid() in why
        issue(folder, 'shop', 'client', [], 365, True, datetime.now(timezone.utc))
        for file in 'shop.crt', 'shop.key':
            shutil.copy(folder / file, tmp_path)
        wait_for(lambda: not named(), 'the end of the warning', interval=.1)
        assert client in [node.id for node in cluster.describe().nodes]     # it did not reconnect


def test_only_a_usable_certificate_counts_as_renewed(folder: Path, tmp_path: Path) -> None:
    ours = {key: str(shutil.copy(file, tmp_path)) for key, file in files(folder, 'zope').items()}
    application, other = Certificates(**ours), tmp_path / 'other'
    verified = application.verified()
    assert verified is not None and verified.name == 'zope'
    for typed in 'init', 'client zope':
        assert neoctl.main(['cert', *typed.split(), '--dir', str(other)]) == 0
    for file in 'zope.crt', 'zope.key':         # first with the old key, then from another CA
        shutil.copy(other / file, tmp_path)
        assert application.verified() is None


def test_a_secret_instead(tmp_path: Path) -> None:
    """Nodes know all secrets, others one."""
    secrets = {'node': 'known to nodes only', 'client': 'known to applications',
               'read-only client': 'known to who reads', 'monitor': 'known to monitoring'}
    for name, secret in secrets.items():
        (tmp_path / name).write_text('%s: %s' % (name, secret))
    (tmp_path / 'all').write_text('\n'.join(['%s: %s' % item for item in secrets.items()]))
    with LocalCluster(tmp_path / 'cluster', storages=2, replicas=1,
                      tls={'secret_file': str(tmp_path / 'all')}, spawn=Fork) as cluster:
        def open_db(name: str, **more: Any) -> Any:
            return closing(ZODB.DB(Storage(cluster.masters, 'test', wait_timeout=5, **more,
                                           secret_file=str(tmp_path / name))))
        with open_db('client') as db, db.transaction() as connection:
            connection.root()['count'] = 1
        with open_db('read-only client') as db:
            assert db.storage.isReadOnly()
            with db.transaction() as connection:
                assert connection.root()['count'] == 1
            with pytest.raises(ReadOnlyError), db.transaction() as connection:
                connection.root()['count'] = 2
        with pytest.raises(ClusterRefused, match='the other side uses a secret'):
            Storage(cluster.masters, 'test')
        asked = '-a', str(cluster.admin_port), 'print', 'cluster', '--secret-file'
        assert run_command('neoctl', *asked, tmp_path / 'node').stdout == 'RUNNING\n'
        assert 'of an operator' in run_command('neoctl', *asked, tmp_path / 'client').stderr
        assert run_command('neoctl', *asked, tmp_path / 'monitor').stdout == 'RUNNING\n'
        assert 'a monitor can only look' in run_command(
            'neoctl', *asked[:2], 'stop', '--secret-file', tmp_path / 'monitor').stderr
        (tmp_path / 'wrong').write_text('client: known to nobody at all')
        with pytest.raises(ClusterRefused, match='a different secret') as refused:
            open_db('wrong')
        shown = [str(refused.value), *[daemon.log() for daemon in cluster.daemons], *[
            Path('/proc/%d/cmdline' % daemon.pid).read_text() for daemon in cluster.daemons]]
        assert 'known to' not in ''.join(shown)


def test_an_admin_node_warns_of_its_upstream_certificate(folder: Path) -> None:
    """It does so although its own cluster has no TLS, and follows nothing yet."""
    issue(folder, 'lyon', 'read-only client', [], 365, False,
          datetime.now(timezone.utc) - timedelta(345))
    ours = files(folder, 'lyon')
    with Cluster(admin=True, start=False) as cluster:
        cluster.admin = cluster.daemon(
            'neoadmin', 'admin', '--bind', cluster.admin_port, '--upstream-cluster', 'paris',
            '--upstream-masters', cluster.masters,
            *[word for key, file in ours.items() for word in ('--upstream-' + key, file)])
        cluster.start()
        cluster.wait_running()
        wait_for(lambda: 'upstream: %s expires on ' % ours['cert'] in summary(
            cluster.describe())['trouble'].get('A1', ''), 'the warning', interval=.1)
