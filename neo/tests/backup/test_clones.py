"""A clone of the disks, or an emptied cluster, does not take over the backup."""
import shutil
import signal
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from ZODB.FileStorage import FileStorage

from neo.backup.saving.appending import Copying
from neo.backup.source.source import Source
from neo.cluster.monitoring import health
from neo.protocol.types import Cut
from neo.protocol.versions import NEO_2_4

from .. import former
from ..advice import advised
from ..daemons import Cluster, wait_for
from ..zodb import old_programs
from .media import on_both_media
from .sites import Site, address, contents, fails, succeeds
from .test_monitoring import advice, described


def copy_disks(site: Site, cluster: Cluster, pattern: str) -> None:
    """Start `cluster` with copies of these files of the site."""
    site.storage.close()
    site.cluster.stop()
    for path in site.cluster.directory.glob(pattern):
        copy = shutil.copytree if path.is_dir() else shutil.copy
        copy(path, cluster.directory / path.name)
    site.cluster.start()
    site.storage = site.cluster.client(cache_size=0)
    cluster.start()


@pytest.fixture
def clone(single: Site) -> Iterator[Site]:
    """A copy of the disks of `single`, with the same destination for its backups."""
    single.commit({0: b'shared'}, {1: b'blob'})
    single.back_up()
    with Cluster(admin=True, mysql=(), start=False) as cluster:
        copy_disks(single, cluster, 'storage*.sqlite*')
        site = Site(cluster, single.directory)
        site.folder = single.folder
        yield site


def night(*sites: Site) -> None:
    for site in sites:
        site.commit({0: b'edited'}, {1: site.cluster.masters.encode()})
        site.back_up_with(lambda: False, keep=0)


def branches(site: Site) -> list[int]:
    with site.open().reading() as folder:
        return [branch.number for branch in folder.branches]


def has_alert(site: Site) -> bool:
    return health.DIVERGED in dict(health.problems(described(site.cluster)))


def would_diverge(site: Site, forced_at: int = 0, **changes: Any) -> bool:
    """Judge the site as if its state had these changes, or a forced start had cut its history."""
    source = Source('test', site.storage)
    state = source.read_state()._replace(**changes)
    if forced_at:
        cut = Cut(state.history, b'forced', forced_at, state.last, (b'storage',))
        state = state._replace(history=cut.history, cuts=(cut,))
    with site.open().reading() as folder:
        return Copying(folder, source, site.said.append, lambda: False).is_diverged(state)


def decide_for(site: Site) -> None:
    words = advised(advice(site.cluster), 'Then run `neobackup --make-default`')
    succeeds(*words, site.folder, *address(site.cluster))
    assert not has_alert(site)


@on_both_media
def test_both_are_saved_night_after_night(single: Site, clone: Site) -> None:
    for _ in range(3):
        night(single, clone)
    assert 'branch 2, which is NOT the default' in clone.back_up('--full')
    clone.back_up_with(lambda: False, full=True, inform=clone.said.append)
    assert 'making a new full backup' not in clone.said
    assert branches(single) == [1, 2]
    assert single.restored() == single.restored('--at', '2100-01-01-00') == single.contents()
    assert single.restored('--branch', 2) == clone.contents()
    assert 'branch 2: full backup, DIVERGED' in succeeds('--list', single.folder)
    for number, site in enumerate([single, clone], 1):
        assert 'branch %d equals' % number in succeeds('--check', site.folder,
                                                       *address(site.cluster))
        alert = dict(health.problems(described(site.cluster)))[health.DIVERGED]
        assert 'the backup in %s has' % site.open().path in alert

    decide_for(single)
    night(single)
    assert branches(single) == [3]
    night(clone, single)                # its job was not stopped
    assert has_alert(single) and single.restored() == single.contents()


@pytest.mark.release
def test_production_is_alerted_if_the_clone_comes_first(single: Site, clone: Site) -> None:
    night(clone, single)
    assert single.restored('--branch', 2) == single.contents()
    decide_for(single)
    night(clone)
    assert single.restored() == single.contents()


@pytest.mark.release
def test_only_the_truncation_of_production_counts(single: Site, clone: Site) -> None:
    shared = single.contents()[0][0]
    own = clone.commit({0: b'clone'})
    kept = single.commit({0: b'kept'})
    night(single)
    for tid in own, shared:
        clone.commit({0: b'removed'})
        clone.truncate(tid)
        night(clone)
        assert single.restored() == single.contents()
        assert single.restored('--branch', branches(single)[-1]) == clone.contents()
    single.truncate(kept)
    night(single, clone)
    assert single.restored() == single.contents()


@pytest.mark.release
def test_a_clone_that_is_rolled_back_before_its_first_backup(single: Site, clone: Site) -> None:
    shared = single.contents()[0][0]
    clone.commit({0: b'removed'})
    night(single)
    clone.truncate(shared)
    night(clone)
    assert single.restored() == single.contents()


@pytest.mark.release
@pytest.mark.parametrize('is_clone', [False, True])
def test_a_forced_start_from_a_copy_of_one_disk(tmp_path: Path, is_clone: bool) -> None:
    """Only a clone commits while the original still does."""
    with Cluster(storages=2, replicas=1, admin=True, mysql=()) as cluster, Cluster(
            admin=True, mysql=(), start=False) as other:
        original = Site(cluster, tmp_path)
        night(original)
        copy_disks(original, other, 'storage1.sqlite*')
        wait_for(lambda: not other.ctl('start', '--force')[1], 'the start is forced')
        forced = Site(other, tmp_path)
        if is_clone:
            forced.commit({0: b'clone'})
        night(original, forced, forced)
        assert original.restored() == (original if is_clone else forced).contents()


@pytest.mark.release
def test_neither_a_later_cut_nor_pruning_excuses_a_clone(single: Site, clone: Site) -> None:
    missed = single.commit({0: b'production'})
    night(single)
    assert would_diverge(clone, forced_at=missed) and not would_diverge(single, forced_at=missed)
    night(clone, single)
    assert would_diverge(clone, pruned=clone.commit({0: b'clone'}))


@pytest.mark.long
def test_a_transaction_that_the_backup_has_left_out_is_not_foreign(single: Site) -> None:
    single.commit({0: b'root 1', 1: b'live'})
    single.back_up()
    emptied = single.commit({0: b'root 1'})
    single.commit({0: b'root 1'})
    single.pack()
    single.back_up('--full')
    assert not would_diverge(single, forced_at=emptied)


@pytest.mark.parametrize('is_restored', [False, True])
def test_an_emptied_cluster(single: Site, is_restored: bool) -> None:
    night(single)
    before = single.contents()
    single.truncate(0)
    night(single, single)
    assert has_alert(single) and single.restored() == before
    if is_restored:
        single.truncate(0)
        assert 'has not changed' in fails(single.folder, *address(single.cluster), '--make-default')
        assert 'branch 2 diverged' in succeeds('--restore', single.folder, *address(single.cluster))
        assert single.contents() == before
    else:
        decide_for(single)
    night(single)
    assert not has_alert(single) and single.restored() == single.contents()


@pytest.mark.release
def test_a_clone_with_a_continuous_backup(single: Site, clone: Site) -> None:
    night(single)
    follower = clone.cluster.process('backup', 'neo.scripts.neobackup', clone.folder,
                                     *address(clone.cluster), '--follow', '--full')
    wait_for(lambda: has_alert(clone), 'the alert')
    tid = clone.commit({0: b'clone'})
    wait_for(lambda: list(clone.folder.glob('0002-*-%016x.*' % tid)), 'the file')
    follower.signal(signal.SIGTERM)
    assert follower.wait() == 0
    assert branches(single) == [1, 2] and single.restored() == single.contents()


@pytest.mark.release
def test_neo_2_4_keeps_the_default_too(single: Site, clone: Site, tmp_path: Path) -> None:
    def old_neobackup(*arguments: object) -> str:
        status, said = old_programs.run(former.Releases(NEO_2_4), single.cluster,
                                        'neo.scripts.neobackup', single.folder, *arguments)
        assert status == 0, said
        return str(said)

    single.commit({0: b'production'})
    old_neobackup(*address(single.cluster))
    night(clone, clone)
    assert 'nothing expires' in old_neobackup('--expire', '--keep', '1h', '-y')
    for name, site, options in ('default', single, ()), ('clone', clone, ('--branch', 2)):
        path, blobs = str(tmp_path / name), str(tmp_path / (name + '.blobs'))
        old_neobackup('--restore', '--to-filestorage', path, '-b', blobs, *options)
        with closing(FileStorage(path, blob_dir=blobs, read_only=True)) as storage:
            assert contents(storage, Site.OIDS) == site.contents()


def test_a_backup_does_not_start_among_live_data(single: Site, tmp_path: Path) -> None:
    blobs = tmp_path / 'blobstorage'
    FileStorage(str(tmp_path / 'Data.fs'), blob_dir=str(blobs)).close()
    for path in single.cluster.directory, blobs, blobs / 'backup':
        assert 'a directory of its own' in fails(path, *address(single.cluster))
        assert not (path / 'lock').exists()
    night(single)
    (single.folder / '.layout').write_text('bushy')
    single.back_up()                    # an existing backup continues
