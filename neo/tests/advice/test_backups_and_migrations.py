"""What neobackup and neomigrate advise, with real daemons."""
import re
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from ZODB.FileStorage import FileStorage
from ZODB.utils import p64

from neo.cluster.ids import tid_at

from ..backup.sites import Site, address, contents, fails, references, succeeds
from ..backup.test_losses import PICKLE, lose
from ..backup.test_restores import restore
from ..buckets import use_bucket
from ..daemons import Cluster, wait_for
from ..migrate.endpoints import client_target
from ..process.copies import wait_complete
from ..process.test_check import equal
from . import advised


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with Cluster(admin=True, mysql=()) as cluster:
        site = Site(cluster.wait_running(), tmp_path)
        for data in b'old', b'new':
            site.commit({0: b'root 1', 1: data})
        site.back_up()
        yield site


@pytest.fixture
def other(site: Site) -> Iterator[Cluster]:
    """An empty cluster that could become the standby of `site`."""
    with Cluster(name='other', admin=True, start=False) as cluster:
        assert cluster.admin
        cluster.admin.arguments += ['--upstream-cluster', 'test', '--upstream-masters',
                                    site.cluster.masters, '--rescue-dir', site.directory]
        cluster.start()
        yield cluster.wait_running()


def ctl(cluster: Cluster, *words: str) -> str:
    said, status = cluster.ctl(*words)
    assert status == 0, said
    return str(said)


def migrate(cluster: Cluster, *words: Any, status: int = 0) -> str:
    process = cluster.process('migrate%d' % len(cluster.others), 'neo.scripts.neomigrate', *words)
    assert process.wait() == status, process.log()
    return str(process.log())


def data_in(cluster: Cluster) -> Any:
    with closing(cluster.client()) as storage:
        return contents(storage, Site.OIDS)


def data_in_file(path: Path) -> Any:
    with closing(FileStorage(str(path), read_only=True)) as storage:
        return contents(storage, Site.OIDS)


# -- a destination that is not empty --------------------------------------------------------------
def test_a_restore_into_the_cluster_itself(site: Site) -> None:
    expected, restoring = site.contents(), ('--restore', site.folder, *address(site.cluster))
    for options in ['--standby'], ['--no-history', '--no-blobs']:       # meant for another cluster
        assert 'truncate' not in fails(*restoring, *options)
    assert 'lacks' not in fails(*restoring)
    unsaved = site.commit({1: b'after the backup'})
    said = fails(*restoring)
    assert 'up to %#018x' % unsaved in said and 'loses those commits' in said
    ctl(site.cluster, *advised(said, 'of %s: run `neoctl truncate 0x0`'))
    succeeds(*restoring)
    assert data_in(site.cluster) == expected


def test_a_restore_over_other_data(site: Site, other: Cluster) -> None:
    Site(other, site.directory).commit({2: b'its own'})
    restoring = '--restore', site.folder, *address(other)
    ctl(other, *advised(fails(*restoring), 'emptied by `neoctl truncate 0x0`',
                        'copying/cluster/target.py'))
    succeeds(*restoring)
    assert data_in(other) == site.contents()


def test_seeding_over_other_data(site: Site, other: Cluster) -> None:
    Site(other, site.directory).commit({2: b'its own'})
    seeding = '--restore', site.folder, *address(other), '--standby'
    ctl(other, *advised(fails(*seeding), 'emptied by `neoctl truncate 0x0`', 'into_cluster.py'))
    site.commit({1: b'after the backup'})
    summary = advised(succeeds(*seeding), 'standby of cluster %s. `neoctl print summary`')
    wait_for(lambda: ' 0 transactions behind' in ctl(other, *summary), 'it has caught up')
    wait_for(lambda: data_in(other) == site.contents(), 'it has the same data')


@pytest.mark.release
def test_a_restore_over_unfinished_seeding(site: Site, other: Cluster) -> None:
    use_bucket(site.cluster)
    site.commit({}, {2: b'in the bucket'})
    site.back_up()
    restore(site, other, standby=True)      # all but the last step
    restoring = '--restore', site.folder, *address(other)
    ctl(other, *advised(fails(*restoring), 'way, or empty the cluster with `neoctl truncate 0x0`'))
    succeeds(*restoring)
    assert data_in(other) == site.contents()


# -- lost records ---------------------------------------------------------------------------------
def check_and_repair(cluster: Cluster, check: list[str], intact: str) -> None:
    """Two copies have no majority, so the operator has to name the intact one."""
    ctl(cluster, *check)
    cluster.wait_log(cluster.master, 'has finished')
    command = re.search(r'neoctl (check \S*):STORAGE', cluster.master.log())
    assert command, cluster.master.log()
    damaged, replicated = cluster.storages[0], 'all partitions are up to date'
    before = damaged.log().count(replicated)
    ctl(cluster, *('%s:%s' % (command[1], intact)).split())
    cluster.wait_log(damaged, replicated, before + 1)
    wait_for(lambda: equal(cluster), 'it is replicated again')


@pytest.mark.release
@pytest.mark.parametrize('is_backed_up', [False, True])
def test_a_record_that_only_a_stopped_storage_has(tmp_path: Path, is_backed_up: bool) -> None:
    with Cluster(storages=2, replicas=1, partitions=1, admin=True, mysql=()) as cluster:
        site = Site(cluster.wait_running(), tmp_path)
        site.commit({0: b'root 1', 1: b'one'})
        expected = site.contents()
        if is_backed_up:
            site.back_up()
        lose(site, 'oid = 1')
        wait_complete(cluster)
        cluster.kill(cluster.storages[1])
        wait_for(lambda: 'DOWN' in ctl(cluster, 'print', 'node', 'storage'), 'it is down')
        intact, = re.findall(r'(S\d).*DOWN', ctl(cluster, 'print', 'node', 'storage'))
        if is_backed_up:
            check = advised(fails('--check', site.folder, *address(cluster)),
                            'keep this backup, run `neoctl check`')
            site.folder = tmp_path / 'new'
        else:
            check = advised(fails(site.folder, *address(cluster)),
                            'storage that is down, and run `neoctl check`', 'store/errors.py')
        cluster.start()
        wait_complete(cluster)
        check_and_repair(cluster, check, intact)
        cluster.kill(cluster.storages[1])
        site.back_up()
        assert site.restored() == expected


def test_a_record_that_no_copy_has(site: Site) -> None:
    site.commit({1: b'parent 2', 2: b'lost 3', 3: b'only the lost one refers to it'})
    expected, path = site.contents(), site.directory / 'Data.fs'
    del expected[2]
    lose(site, 'oid = 2')
    copying = '-s', site.cluster.masters, '-c', 'test', '-d', path, '--no-history'
    assert 'neoctl pack --no-gc' in migrate(site.cluster, *copying, status=1)
    said = fails(site.folder, *address(site.cluster))
    ctl(site.cluster, *advised(said, 'has the record, `neoctl pack --no-gc --days %.2f`'))
    site.back_up()
    migrate(site.cluster, *copying)
    assert site.restored() == data_in_file(path) == expected


def test_accepting_a_loss_keeps_the_later_history(tmp_path: Path) -> None:
    with Cluster(admin=True, mysql=()) as cluster:
        site = Site(cluster.wait_running(), tmp_path)
        tids = [tid_at(time.time() - hours * 3600) for hours in (50, 49, 48, 47)]
        list(site.storage.import_transactions([
            [(tid, ' ', b'', b'', b'', [(0, b'%d' % tid, None), (1, b'one', None)], {})]
            for tid in tids]))
        lose(site, 'oid = 1 AND tid = %d' % tids[1])
        said = fails(site.folder, *address(cluster))
        ctl(cluster, *advised(said, 'has the record, `neoctl pack --no-gc --days %.2f`'))
        assert len(site.storage.history(p64(0), 9)) == 3
        site.back_up()
        assert site.restored() == site.contents()


@pytest.mark.release
@pytest.mark.parametrize('damage', ['DELETE FROM obj', pytest.param(
    "UPDATE obj SET data = x'00'", marks=pytest.mark.release)], ids=['lost', 'corrupt'])
def test_an_undo_whose_target_no_copy_has(site: Site, damage: str) -> None:
    target = site.commit({1: PICKLE + b'first'})
    changed = site.commit({1: PICKLE})
    site.back_up()
    site.commit({2: b'not backed up yet'}, undo=changed)
    expected, cluster = site.contents(), address(site.cluster)
    lose(site, 'oid = 1 AND tid = %d' % target, by=damage)
    said = fails(site.folder, *cluster)
    ctl(site.cluster, *advised(said, 'is down, and run `neoctl check`', 'store/errors.py'))
    replace = advised(said, '`neobackup --restore DIR --object OID --at TIME`', OID='0x1',
                      TIME=hex(changed), DIR=site.folder)
    assert '1 object would be restored' in succeeds(*replace, *cluster, '-n')
    succeeds(*replace, *cluster)
    expected[1] = site.cluster.describe().last_tid, PICKLE, None
    ctl(site.cluster, *advised(said, 'can read it, `neoctl pack --no-gc`'))
    site.back_up()
    assert site.restored() == data_in(site.cluster) == expected
    wait_for(lambda: 'corrupt data' not in ctl(site.cluster, 'print', 'node'), 'the warning ends')


# -- migrations -----------------------------------------------------------------------------------
@pytest.fixture
def source(site: Site) -> Path:
    path = site.directory / 'Data.fs'
    succeeds('--restore', site.folder, '--to-filestorage', path, '-b', site.directory / 'blobs')
    return path


def into(cluster: Cluster, source: Path) -> tuple[Any, ...]:
    return cluster, '-s', source, '-d', cluster.masters, '-c', cluster.name


@pytest.mark.release
def test_a_copy_that_cannot_be_continued(site: Site, other: Cluster, source: Path) -> None:
    migrate(*into(other, source), '--no-history')
    said = migrate(*into(other, source), status=1)
    ctl(other, *advised(said, 'emptied by `neoctl truncate 0x0`', 'copying/cluster/target.py'))
    migrate(*into(other, source))
    assert len(other.client().history(p64(1), 5)) == 2

    with closing(FileStorage(str(source))) as storage:
        storage.pack(time.time() + 1, lambda data, oids=None: references(data))
    said = migrate(*into(other, source), status=1)
    ctl(other, *advised(said, 'emptied by `neoctl truncate 0x0`', 'copying/cluster/target.py'))
    migrate(*into(other, source))
    assert data_in(other) == site.contents()


def test_a_policy_that_waits_for_the_application(other: Cluster, source: Path) -> None:
    ctl(other, 'set', 'keep-history', '0', '-y')
    assert 'keep-history' not in migrate(*into(other, source))
    assert 'waits for the first commit after the migration' in ctl(other, 'print', 'summary')


def test_the_policies_of_the_source(site: Site, other: Cluster) -> None:
    other.drop_policies()
    ctl(site.cluster, 'set', 'keep-history', '7d', '-y')
    ctl(site.cluster, 'set', 'collect-every', '90min', '-y')
    policies = site.cluster.describe().table.policies
    for line in client_target('other', other.client()).adopt_policies(policies):
        ctl(other, *advised(line, 'after the migration, run `neoctl set %s %s`'))
    assert other.describe().table.policies == policies


def test_the_examples_in_the_help(site: Site, other: Cluster, source: Path) -> None:
    conf, copy = site.directory / 'neo.conf', site.directory / 'Copy.fs'
    conf.write_text('[DEFAULT]\ncluster = other\nmasters = %s\n' % other.masters)
    ours = {'Data.fs': source, 'blobs': site.directory / 'blobs', 'Copy.fs': copy, 'test': 'other',
            '127.0.0.1:10000': other.masters, '/etc/neo/neo.conf': conf,
            '/backup/test': site.directory / 'example'}

    def adapted(words: list[str]) -> list[Any]:
        return [ours.get(word, word) for word in words]

    text = migrate(other, '--help')
    for words in (advised(text, 'neomigrate -s Data.fs --blob-dir blobs -d 127.0.0.1:10000'
                          ' -c test'),
                  advised(text, 'neomigrate -s 127.0.0.1:10000 -d Copy.fs -c test'),
                  advised(text, 'neomigrate -s Data.fs -f /etc/neo/neo.conf')):
        migrate(other, *adapted(words))
    assert data_in_file(copy) == site.contents()

    ours['2026-12-19 22:00 UTC'] = hex(other.describe().last_tid)
    text = succeeds('--help')
    succeeds(*adapted(['/backup/test', '-f', '/etc/neo/neo.conf']))
    assert 'from 0x' in succeeds(*adapted(advised(text, 'neobackup --list /backup/test')))
    ctl(other, 'truncate', '0x0')
    succeeds(*adapted(advised(text, 'neobackup --restore /backup/test -m 127.0.0.1:10000 -c test'
                              " --at '2026-12-19 22:00 UTC'")))
    assert data_in(other) == site.contents()
