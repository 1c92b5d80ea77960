"""A server whose bucket refuses it."""
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from ...client.exception import BucketRefused
from ...cluster.table.blob_settings import url_of
from ...configuration.conf_syntax import UsageError
from ...server.backups.own_requests import logging_console
from ...server.backups.weekly_check import check
from ...server.own_cluster import OwnCluster
from ...server.settings import Backup
from ...setup.install.readiness import await_backup
from ..bucket_faults import FaultyStore, denied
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
