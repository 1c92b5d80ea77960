"""On which results of a migration <NEOStorageFromEnvironment/> starts."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import ZODB.config

from ...client.exception import NEOStorageError
from ...scripts import neomigrate
from ..backup.sites import run, succeeds
from ..daemons import Cluster
from .test_backends import ON_NEO

VARIABLE = 'RELSTORAGE_READ_ONLY'


def start() -> None:
    ZODB.config.storageFromString(ON_NEO).close()


def commit(cluster: Cluster) -> None:
    with closing(ZODB.DB(cluster.client())) as application, application.transaction() as connection:
        connection.root()['page'] = 'edited'


def migrate(cluster: Cluster, directory: Path, *options: str) -> None:
    source = str(directory / 'Data.fs')
    ZODB.DB(source).close()
    status, said = run('-s', source, '-d', cluster.masters, '-c', cluster.name, *options,
                       main=neomigrate.main)
    assert status == 0, said


def mark_unfinished(cluster: Cluster) -> None:
    with closing(cluster.client()) as client:
        client.internals.imports.report_migration(finished=False)


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    with Cluster(name='main', admin=True) as cluster:
        cluster.wait_running()
        monkeypatch.setenv('NEO_MASTERS', cluster.masters)
        monkeypatch.delenv(VARIABLE, raising=False)
        yield cluster


def test_each_stage_of_a_move(cluster: Cluster, tmp_path: Path,
                              monkeypatch: pytest.MonkeyPatch) -> None:
    start()
    monkeypatch.setenv(VARIABLE, 'on')
    with pytest.raises(NEOStorageError, match='the cluster is empty'):
        start()
    with monkeypatch.context() as under_plones_chart:
        under_plones_chart.setenv('USE_NEO', 'on')
        with pytest.raises(NEOStorageError, match='Keep USE_NEO off until'):
            start()
    migrate(cluster, tmp_path)
    for value in 'on', '':
        monkeypatch.setenv(VARIABLE, value)
        start()
    mark_unfinished(cluster)
    for value, advice in ('on', 'Keep RELSTORAGE_DSN'), ('', 'Repeat it until'):
        monkeypatch.setenv(VARIABLE, value)
        with pytest.raises(NEOStorageError, match=advice):
            start()
    output, status = cluster.ctl('resume', '--accept-data', '-y')
    assert status == 0, output
    start()


def test_a_copy_without_history_is_open(cluster: Cluster, tmp_path: Path) -> None:
    migrate(cluster, tmp_path, '--no-history')
    start()


def test_a_site_that_went_live_too_early_starts_after_a_restore(cluster: Cluster,
                                                                tmp_path: Path) -> None:
    migrate(cluster, tmp_path)
    mark_unfinished(cluster)
    with closing(cluster.client()) as client:
        migrated = client.lastTransaction()
    commit(cluster)
    start()
    arguments = tmp_path / 'backup', '-m', cluster.masters, '-c', cluster.name
    succeeds(*arguments)
    output, status = cluster.ctl('truncate', '0x' + migrated.hex(), '-y')
    assert status == 0, output
    cluster.wait_running()
    start()
    succeeds('--restore', *arguments)
    start()
