"""Monitoring says whether the present data has a backup, and reports failed jobs."""
import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import ZODB
from ZODB.Connection import TransactionMetaData
from ZODB.utils import p64

from neo.admin import alert_problems, prometheus
from neo.cluster.monitoring import health
from neo.history.errors import Interrupted

from ..advice import advised
from ..daemons import Cluster, wait_for
from .sites import Site, address, fails, succeeds

IMPORTED = 'the present data has no backup, because data was imported after the last backup'
ROLLED_BACK = 'the present data has no backup, because the cluster was rolled back'


@pytest.fixture
def watched(tmp_path: Path) -> Iterator[Site]:
    with Cluster(admin=True, masters=3, start=False) as cluster:
        cluster.admin = cluster.daemon('neoadmin', 'admin', '--bind', cluster.admin_port,
                                       '--backup-max-age', '26h')
        cluster.start()
        cluster.wait_running()
        yield Site(cluster, tmp_path)


def described(cluster: Cluster) -> Any:
    def running() -> Any:
        description = cluster.describe()
        return health.check(description)[0] != health.CRITICAL and description
    return wait_for(running, 'the cluster runs')


def problems(cluster: Cluster) -> dict[str, str]:
    return {subject: text for subject, text in health.problems(described(cluster))
            if subject in ('backup', health.BACKUP_CHECK, health.MIGRATION)}


def advice(cluster: Cluster) -> str:
    return ' '.join(health.advice(described(cluster)))


def assert_lasts(cluster: Cluster) -> None:
    """Assert that a failover and a restart change no problem."""
    before = problems(cluster)
    other = 'M2' if cluster.describe().primary == 'M1' else 'M1'
    wait_for(lambda: cluster.ctl('set', 'primary', other)[1] == 0, 'another master leads')
    assert problems(cluster) == before
    cluster.restart()
    cluster.wait_running()
    assert problems(cluster) == before


def file_storage(directory: Path) -> str:
    path = str(directory / 'Data.fs')
    with closing(ZODB.DB(path)) as db, db.transaction() as connection:
        connection.root.site = 'ten years of work'
    return path


def neomigrate(source: str, cluster: Cluster) -> list[str]:
    return [sys.executable, '-m', 'neo.scripts.neomigrate', '-s', source, '-d', cluster.masters,
            '-c', cluster.name]


def test_only_a_backup_of_the_present_data_counts(watched: Site) -> None:
    site, cluster = watched, watched.cluster
    site.back_up()
    first = site.commit({1: b'one'})
    site.commit({1: b'two'})
    assert not problems(cluster)
    site.back_up()
    site.truncate(first)
    assert ROLLED_BACK in problems(cluster)['backup']
    site.truncate(0)
    succeeds('--restore', site.folder, '--branch', 1, *address(cluster), '--at', hex(first))
    assert ROLLED_BACK in problems(cluster)['backup']
    site.back_up()                      # of a tid that a truncation had removed
    assert not problems(cluster)
    assert_lasts(cluster)


@pytest.mark.release
def test_a_migration_is_reported_until_it_ends_and_then_needs_a_backup(watched: Site) -> None:
    site, cluster = watched, watched.cluster
    site.back_up()
    command = neomigrate(file_storage(site.directory), cluster)

    def kill_migration() -> None:
        with subprocess.Popen([*command, '--follow']) as process:
            try:
                wait_for(lambda: cluster.describe().last_tid, 'something is copied')
            finally:
                process.kill()
        assert problems(cluster)[health.MIGRATION] == health.MIGRATING

    kill_migration()
    abandon = advised(advice(cluster), 'of the cluster, run `neoctl truncate 0x0`', 'health.py')
    assert cluster.ctl(*abandon)[1] == 0
    wait_for(lambda: not described(cluster).last_tid, 'the cluster is empty')
    assert not problems(cluster)
    kill_migration()
    assert_lasts(cluster)
    subprocess.run(command, check=True)
    assert problems(cluster) == {'backup': IMPORTED + ': run neobackup'}
    assert 'none of the present data' in cluster.ctl('print', 'summary')[0]
    site.back_up()
    assert not problems(cluster)


@pytest.mark.release
def test_commits_after_an_unfinished_migration_are_never_to_be_truncated(tmp_path: Path) -> None:
    with Cluster(admin=True) as cluster:
        site = Site(cluster, tmp_path)
        with subprocess.Popen([*neomigrate(file_storage(tmp_path), cluster), '--follow']) as copy:
            try:
                wait_for(lambda: cluster.describe().last_tid, 'something is copied')
            finally:
                copy.kill()
        site.back_up()
        assert problems(cluster) == {health.MIGRATION: health.MIGRATING}
        assert 'truncate' in str(health.advice(described(cluster)))
        tid = site.commit({1: b'an order'})
        assert problems(cluster) == {health.MIGRATION: health.MIGRATION_IN_USE}
        transaction = TransactionMetaData()             # a later import does not hide the commit
        site.storage.tpc_begin(transaction, p64(tid + 1))
        site.storage.restore(p64(1), p64(tid + 1), b'imported', '', None, transaction)
        site.storage.tpc_vote(transaction)
        site.storage.tpc_finish(transaction)
        assert problems(cluster)[health.MIGRATION] == health.MIGRATION_IN_USE
        assert 'truncate' not in str(health.advice(described(cluster)))
        site.back_up()
        assert not problems(cluster)


@pytest.mark.release
def test_a_failed_check_is_reported_until_one_passes(watched: Site) -> None:
    site, cluster = watched, watched.cluster
    check = '--check', site.folder, *address(cluster)
    site.back_up()
    fails(*check)                       # there is nothing to back up yet
    assert not problems(cluster)
    site.commit({1: b'data'})
    fails(*check)                       # nothing is damaged or lost: the backup is still empty
    site.back_up()
    assert not problems(cluster)
    file = site.files()[0]
    intact = file.read_bytes()
    file.write_bytes(intact[:-1])
    fails(*check)
    text = problems(cluster)[health.BACKUP_CHECK]
    assert text.startswith('the check of the backup in %s failed at 20' % site.folder)
    assert_lasts(cluster)
    output, status = cluster.ctl('print', 'summary', '--check')
    assert status == 1 and text in output
    assert 'trouble    ' + text in cluster.ctl('print', 'summary')[0]
    assert json.loads(cluster.ctl('--json', 'print', 'summary')[0])['jobs'] == {
        'backup check': text}
    description = described(cluster)
    assert (health.BACKUP_CHECK, '') in alert_problems.problems(description)
    assert [samples for name, _, samples in prometheus.gauges(description)
            if name == 'neo_job_trouble'] == [[({'job_name': 'backup check'}, 1)]]
    file.write_bytes(intact)
    succeeds(*advised(advice(cluster), 'Run `neobackup --check`', 'health.py'), site.folder,
             *address(cluster))
    assert not problems(cluster)
    fails('--check', site.directory / 'mistyped', *address(cluster))
    assert not problems(cluster)
    succeeds(site.directory / 'not mounted', *address(cluster))
    (site.directory / 'not mounted').rename(site.directory / 'elsewhere')
    fails('--check', site.directory / 'not mounted', *address(cluster))
    fails(*check, '--encryption-key', site.directory / 'missing.key')
    assert str(site.folder) + ' failed' in problems(cluster)[health.BACKUP_CHECK]
    succeeds(*check)
    text = problems(cluster)[health.BACKUP_CHECK]
    assert 'not mounted' in text and str(site.folder) + ' failed' not in text


@pytest.mark.release
def test_a_vanished_mirror_is_reported(watched: Site) -> None:
    site, cluster = watched, watched.cluster
    site.commit({1: b'data'})
    site.back_up()
    mirror = shutil.copytree(site.folder, site.directory / 'mirror')
    succeeds('--check', mirror, *address(cluster))
    assert_lasts(cluster)
    shutil.rmtree(mirror)
    fails('--check', mirror, *address(cluster))
    site.back_up()
    assert str(mirror) in problems(cluster)[health.BACKUP_CHECK]
    shutil.copytree(site.folder, mirror)
    succeeds('--check', mirror, *address(cluster))
    assert not problems(cluster)


@pytest.mark.release
def test_the_check_of_an_unfinished_first_backup_leaves_no_alert(watched: Site) -> None:
    site, cluster = watched, watched.cluster
    for oid in range(5):
        site.commit({oid: b'data'})
    calls = iter([False] * 2)
    with pytest.raises(Interrupted):
        site.back_up_with(lambda: next(calls, True))
    assert site.files()
    assert 'no backup was completed' in fails('--check', site.folder, *address(cluster))
    site.back_up()
    assert not problems(cluster)


@pytest.mark.release
def test_an_export_does_not_hide_the_age_of_the_backup(watched: Site) -> None:
    site, cluster = watched, watched.cluster
    saved = site.commit({1: b'one'})
    site.back_up()
    site.commit({1: b'two'})
    for _ in 'a new file', 'nothing to add':
        export = cluster.process('export', 'neo.scripts.neomigrate', '-s', cluster.masters, '-c',
                                 cluster.name, '-d', site.directory / 'Data.fs')
        assert export.wait() == 0
        assert described(cluster).backup.last.tid == saved


def test_the_backup_of_another_cluster_raises_no_alert(watched: Site) -> None:
    watched.commit({1: b'data'})
    watched.back_up()
    with Cluster(name='other', admin=True) as other:
        ZODB.DB(other.wait_running().client()).close()
        for job in ['--expire', '--keep', '9d'], [], ['--check']:
            assert 'backup of ' in fails(*job, watched.folder, *address(other))
            assert not problems(other), job
