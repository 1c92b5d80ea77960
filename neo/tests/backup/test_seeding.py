"""`neobackup --restore --standby`."""
import os
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from ZODB.POSException import ReadOnlyError
from ZODB.utils import z64

from neo.bucket.prefix import BucketClient
from neo.client.core.primary_requests import Question
from neo.cluster.ids import tid_at
from neo.cluster.table.blob_settings import pin_of
from neo.jobs.bucket_deletion import pins
from neo.protocol.limits import BLOB_CHUNK
from neo.protocol.packets import DescribeSite, Truncate

from ..advice import advised
from ..buckets import use_bucket
from ..daemons import Cluster, wait_for
from . import installation
from .media import on_both_media
from .sites import Site, address, contents, fails, references, run, succeeds
from .test_restores import restore, stored


@pytest.fixture
def lyon(site: Site, tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(name='lyon', partitions=5, admin=True, start=False) as cluster:
        cluster.admin = cluster.daemon(
            'neoadmin', 'admin', '--bind', cluster.admin_port, '--rescue-dir', tmp_path,
            '--upstream-cluster', site.cluster.name, '--upstream-masters', site.cluster.masters)
        cluster.start()
        cluster.wait_running()
        yield cluster


def seed(site: Site, lyon: Cluster) -> str:
    return succeeds('--restore', site.folder, *address(lyon), '--standby')


def records(cluster: Cluster) -> list[tuple[int, int, bytes]]:
    """Return the revisions with data, including the chunks of blobs."""
    return [(it.oid, it.tid, it.data) for it in stored(cluster)[1] if it.data is not None]


def check_same(site: Site, lyon: Cluster, exactly: bool = True) -> None:
    def has_caught_up() -> bool:
        with closing(lyon.client()) as storage:
            return bool(storage.lastTransaction() == site.storage.lastTransaction())
    wait_for(has_caught_up, 'the standby has caught up')
    if exactly:
        wait_for(lambda: records(lyon) == records(site.cluster), 'both have the same records')
    with closing(lyon.client()) as storage:
        assert contents(storage, site.OIDS) == site.contents()


@on_both_media
def test_a_seeded_standby_follows_from_the_end_of_the_backup(site: Site, lyon: Cluster) -> None:
    site.commit({0: b'root 1 2 3', 1: b'one'}, {2: b'replaced', 3: os.urandom(2 * BLOB_CHUNK + 1)})
    site.back_up()
    site.commit({1: b'two'}, {2: b'current'})
    site.pack()                         # the backup has revisions that the cluster has not
    replaced = site.commit({}, {3: b'small'})
    site.back_up()
    site.commit({}, undo=replaced)      # it names the chunks that the standby has from the backup
    assert 'standby of cluster %s' % site.cluster.name in seed(site, lyon)
    check_same(site, lyon)
    with pytest.raises(ReadOnlyError):
        Site(lyon, site.directory).commit({1: b'refused'})
    said = fails('--restore', site.folder, *address(lyon), '--standby')
    own_backup = site.directory / 'lyon', *address(lyon)
    assert 'drill' not in succeeds(*own_backup)
    assert 'current until' not in succeeds('--list', site.directory / 'lyon')   # it may lag
    assert lyon.ctl(*advised(said, 'To seed it again, run `neoctl drill`'))[1] == 0
    assert succeeds(*own_backup).count('cluster lyon is in a drill') == 1
    conf = site.directory / 'lyon.conf'
    conf.write_text('[DEFAULT]\ncluster = lyon\nmasters = %s\n[admin]\nbind = %s\n'
                    % (lyon.masters, lyon.admin_port))
    lyon.close_clients()
    _, refusal = installation.restore(conf, str(own_backup[0]), '--dry-run')
    assert 'a standby in a drill' in refusal
    assert lyon.ctl(*advised(said, 'run `neoctl drill` and `neoctl truncate 0x0`'))[1] == 0
    words = advised(seed(site, lyon), 'standby of cluster %s. `neoctl print summary`')
    wait_for(lambda: '0 transactions behind' in lyon.ctl(*words)[0], 'it catches up')
    site.commit({1: b'three'}, {3: b'last'})
    site.pack()
    check_same(site, lyon)


@pytest.mark.release
@pytest.mark.parametrize('is_seeded', [True, False])
def test_a_standby_needs_a_backup_after_its_first_copy(site: Site, lyon: Cluster,
                                                       is_seeded: bool) -> None:
    site.commit({0: b'root'})
    own_backup = site.directory / 'lyon', *address(lyon)
    succeeds(*own_backup)
    if is_seeded:
        site.back_up()
        seed(site, lyon)
    else:
        assert lyon.ctl('set', 'cluster', 'STARTING_BACKUP')[1] == 0
    check_same(site, lyon)
    assert 'imported' in lyon.describe().backup.obsolete
    succeeds(*own_backup)
    site.commit({1: b'replicated like any commit'})
    check_same(site, lyon)
    assert lyon.describe().backup.last


@pytest.mark.release
def test_the_upstream_was_truncated_and_packed_after_the_backup(site: Site, lyon: Cluster) -> None:
    kept = site.commit({0: b'root 1 2', 1: b'one', 2: b'garbage'})
    site.commit({1: b'truncated'})
    site.back_up()
    site.truncate(kept)
    site.commit({0: b'root 1'}, {1: b'a blob'})
    site.pack()
    seed(site, lyon)
    check_same(site, lyon)


@pytest.mark.release
def test_the_upstream_has_pruned_past_the_backup(site: Site, lyon: Cluster) -> None:
    """The standby has the chunks of an undo under its tid, and lacks those of no blob."""
    site.commit({0: b'root 1 2 3', 3: b'deleted later'}, {1: b'undone to', 2: b'replaced'})
    site.commit({}, undo=site.commit({}, {1: b'undone'}))
    site.commit({}, {2: b'current'})
    site.storage.pack(time.time() + 1, references, gc=False)
    last = site.commit({0: b'root 1 2'})
    site.back_up()
    assert not site.cluster.ctl('release', 'backup')[1]
    site.commit({3: None})
    site.commit({0: b'root 2 1'})
    site.pack()
    assert site.storage._history.table().pruned > last
    seed(site, lyon)
    check_same(site, lyon, exactly=False)


@pytest.mark.release
@on_both_media
def test_references_are_kept_and_pinned(site: Site, lyon: Cluster) -> None:
    bucket = use_bucket(site.cluster)
    assert not site.cluster.ctl('set', 'blob-grace', '1h')[1]
    old = tid_at(time.time() - 7200)
    list(site.storage.import_transactions([[(old, ' ', b'', b'', b'', [(2, b'old', None)])]]))
    site.commit({0: b'root 1'}, {1: b'in the bucket'})
    site.back_up()
    assert site.cluster.admin
    site.cluster.admin.stop()           # which would pin the standby later
    restoring = '--restore', site.folder, *address(lyon)
    with closing(BucketClient(bucket)) as client:
        with closing(lyon.client()) as storage:
            name = pin_of(storage._access.ready().core.cluster_id)
        Site(lyon, site.directory).commit({1: b'its own'})
        assert 'not empty' in fails(*restoring, '--standby') and not pins.read(client, name)
        lyon.close_clients()
        lyon.ask(Truncate(0))
        pins.confirm(client, name, 'when it was a standby before', 5, ())
        assert 'older than the blob-grace' in succeeds(*restoring, '--standby', '--at', hex(old))
        pin = pins.read(client, name)
        assert pin and not pin.round
    check_same(site, lyon)


@pytest.mark.release
def test_a_plain_restore_does_not_keep_the_references(site: Site, lyon: Cluster) -> None:
    use_bucket(site.cluster)
    site.commit({0: b'root 1'}, {1: b'in the bucket'})
    site.back_up()
    restore(site, lyon, standby=True)       # all but the last step
    assert 'begun with --standby' in fails('--restore', site.folder, *address(lyon))
    assert 'blob-grace' not in seed(site, lyon)
    check_same(site, lyon)


def test_refusals(site: Site) -> None:
    site.commit({0: b'root'})
    site.back_up()
    seeding = '--restore', site.folder, *address(site.cluster), '--standby'
    assert '--no-history is not an option of --standby' in run(*seeding, '--no-history')[1]
    assert '--standby is an option of --restore' in run(*seeding[1:])[1]
    site.truncate(0)
    assert 'itself' in fails(*seeding)


@pytest.mark.release
def test_the_backup_of_another_cluster_is_refused_first(site: Site, lyon: Cluster) -> None:
    """That of an earlier standby, for example."""
    with Cluster(name='nice') as nice:
        other = Site(nice, site.directory)
        other.commit({0: b'root'})
        other.back_up()
    with closing(lyon.client()) as storage:
        wait_for(lambda: storage._access.run(lambda core: core.attempt(
            Question(DescribeSite()))).report.watches, 'the admin node reaches the other site')
        assert 'name another cluster' in fails('--restore', other.folder, *address(lyon),
                                               '--standby')
        assert storage.lastTransaction() == z64


def test_a_client_is_refused_before_anything_is_copied(single: Site, tmp_path: Path) -> None:
    single.commit({0: b'root'})
    single.back_up()
    (tmp_path / 'client').write_text('client: known to applications')
    (tmp_path / 'all').write_text('node: known to nodes only\nclient: known to applications')
    with Cluster(name='lyon', admin=True, tls={'secret_file': str(tmp_path / 'all')}) as lyon:
        assert 'of an operator' in fails('--restore', single.folder, *address(lyon), '--standby',
                                         '--secret-file', tmp_path / 'client')
        assert not lyon.wait_running().describe().last_tid
