"""A server whose bucket refuses it, or whose restore from a bucket is killed."""
import os
import re
import signal
from collections.abc import Callable, Iterator
from hashlib import sha256
from pathlib import Path

import pytest
from ZODB.blob import Blob

from ...client.exception import BucketRefused, ClusterUnavailable
from ...cluster.table.blob_settings import url_of
from ...configuration.conf_syntax import UsageError
from ...restoring.generations import Generations
from ...server.backups.own_requests import logging_console
from ...server.backups.weekly_check import check
from ...server.own_cluster import OwnCluster
from ...server.settings import Backup
from ...setup.install.readiness import await_backup
from ..bucket_faults import FaultyStore, Hold, denied
from ..buckets import new_prefix, server
from ..daemons import wait_for
from ..locations import located
from .servers import Server
from .trio import Trio

pytestmark = pytest.mark.release
type NewServer = Callable[..., Server]


@pytest.fixture
def store() -> Iterator[FaultyStore]:
    with FaultyStore(server().endpoint) as store:
        yield store


@pytest.fixture
def variables(store: FaultyStore, tmp_path: Path) -> dict[str, str]:
    (tmp_path / 'key').write_text('0123456789abcdef' * 4)
    return {'BACKUP': url_of(new_prefix()), 'ENCRYPTION_KEY': str(tmp_path / 'key'),
            'AWS_ENDPOINT_URL': store.endpoint}


def generations(variables: dict[str, str]) -> list[int]:
    written = Generations(located(variables['BACKUP']), server().endpoint).written
    return [found.number for found in written]


@pytest.mark.parametrize('method', ['', 'PUT'])
def test_deploy_learns_that_the_bucket_refuses(new_server: NewServer, store: FaultyStore,
                                               variables: dict[str, str], method: str) -> None:
    store.inject(denied, method)
    site = new_server('volume', **variables).start()
    site.wait_status('AccessDenied')
    with pytest.raises(UsageError, match='its backup fails.*AccessDenied'):
        await_backup(str(site.directory), .1)
    store.heal()
    await_backup(str(site.directory), None)


def test_a_check_that_cannot_list_the_bucket_raises_the_alert(
        new_server: NewServer, store: FaultyStore, variables: dict[str, str],
        monkeypatch: pytest.MonkeyPatch) -> None:
    def has_alert() -> bool:
        summary = site.ctl('print', 'summary', status=None)
        return 'check of the backup in %s/1-' % variables['BACKUP'] in summary

    site = new_server('volume', **variables).start()
    site.edit('page')
    wait_for(OwnCluster(str(site.directory)).reported_backups, 'a backup', 90)
    backup = Backup(located(variables['BACKUP']), key_file=variables['ENCRYPTION_KEY'], keep='30d')
    console = logging_console(print)
    with FaultyStore(server().endpoint) as own_way:     # the server's other jobs keep working
        monkeypatch.setenv('AWS_ENDPOINT_URL', own_way.endpoint)
        own_way.inject(denied)
        with pytest.raises(BucketRefused):
            check(backup, str(site.directory), console)
        wait_for(has_alert, 'the alert')
        own_way.heal()
        assert check(backup, str(site.directory), console) == 0
    wait_for(lambda: not has_alert(), 'the end of the alert')


def test_a_killed_restore(new_server: NewServer, store: FaultyStore,
                          variables: dict[str, str]) -> None:
    old = new_server('old', **variables).start()
    old.edit('page')
    with FaultyStore(server().endpoint) as blobs:
        old.ctl('set', 'blob-store', url_of(new_prefix()), '--endpoint', blobs.endpoint,
                '--above', '0')
        content = os.urandom(600_000)
        with old.root() as root:
            root['file'] = Blob(content)
        await_backup(str(old.directory), None)
        wait_for(lambda: generations(variables), 'a backup', 90)
        old.stop()                      # this saves the last commit

        new = new_server('new', **variables).start()
        await_backup(str(new.directory), None)          # a deploy before the restore succeeds
        blobs.inject(hold := Hold(), path=sha256(content).hexdigest())
        with new.popen('neoctl', 'restore', '-y') as restore:
            has_begun = hold.arrived.acquire(timeout=100)
            restore.kill()
        assert has_begun
        blobs.heal()
        with pytest.raises(ClusterUnavailable, match='a restore has not finished'):
            new.storage(read_only=True, wait_timeout=5)
        assert generations(variables) == [1]

        new.ctl('restore', '-y')
        with new.root() as root, root['file'].open() as file:
            assert file.read() == content
        wait_for(lambda: generations(variables) == [1, 2], 'a new generation', 90)


@pytest.mark.parametrize('grows', [False, True])
def test_deploy_finds_no_trouble_on_three_servers(new_server: NewServer, variables: dict[str, str],
                                                  grows: bool) -> None:
    trio = Trio(new_server, **variables)
    if grows:
        first = trio.servers[0]
        first.variables['MASTERS'] = first.variables['BIND']
        first.start().edit('page')
        first.stop()
        first.variables['MASTERS'] = trio.masters
    trio.start()
    for site in trio.servers:
        trio.wait_ready(site)
    for site in trio.servers:
        await_backup(str(site.directory), None)


@pytest.mark.parametrize('members', [1, 3])
def test_a_stop_right_after_the_first_start_saves_the_commits(
        new_server: NewServer, store: FaultyStore, variables: dict[str, str], members: int) -> None:
    store.inject(hold := Hold(), 'PUT', 'leases')       # the job has the right, but cannot save yet
    site: Server | Trio
    if members == 1:
        site = new_server('volume', **variables)
        servers = [site]
    else:
        site = Trio(new_server, **variables)
        servers = site.servers
    site.start().edit('page')
    assert hold.arrived.acquire(timeout=100)
    last, = re.findall(r'last_tid = (\S+)', servers[0].ctl('print', 'ids'))
    for member in servers:
        assert member.process is not None
        member.process.terminate()
    wait_for(lambda: any(re.search('neoserver INFO (waiting until|stopped)', member.log())
                         for member in servers), 'the stop')
    store.heal()
    for member in servers:
        member.stop()
    written = Generations(located(variables['BACKUP']), server().endpoint).written
    assert [found.last for found in written] == [int(last, 16)]


def test_a_short_outage_hides_no_commit_from_a_stop(new_server: NewServer, store: FaultyStore,
                                                    variables: dict[str, str]) -> None:
    """Of three servers that stop together, the first one to leave may cause such an outage."""
    store.inject(hold := Hold(), 'PUT', 'leases')
    site = new_server('volume', **variables).start()
    assert hold.arrived.acquire(timeout=100)
    site.signal('neobackup', signal.SIGSTOP)            # its last look has found no commit
    site.edit('page')
    last, = re.findall(r'last_tid = (\S+)', site.ctl('print', 'ids'))
    site.signal('neomaster')
    site.wait_log('neomaster has exited')
    assert site.process is not None
    site.process.terminate()
    site.signal('neobackup', signal.SIGCONT)
    wait_for(lambda: re.search('neoserver INFO (waiting until|stopped)', site.log()), 'the stop')
    store.heal()
    site.stop()
    written = Generations(located(variables['BACKUP']), server().endpoint).written
    assert [found.last for found in written] == [int(last, 16)]
