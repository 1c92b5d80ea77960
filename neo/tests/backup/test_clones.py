"""A clone of the disks, or an emptied cluster, forks the backup, and a person decides."""
import os
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

import pytest
from ZODB.FileStorage import FileStorage

from neo.cluster.ids import tid_text
from neo.cluster.monitoring import health

from ..advice import advised
from ..daemons import Cluster, wait_for
from .clones import copy_disks, is_undecided, night, restore_in_place, would_diverge
from .media import on_both_media
from .sites import Site, address, contents, fails, succeeds
from .test_monitoring import advice, described


def test_an_idle_clone_does_not_prove_that_production_was_idle(single: Site, clone: Site) -> None:
    single.commit({0: b'not backed up'})
    now = clone.idle_moment()
    clone.back_up()
    assert 'cannot tell' in single.refused('--at', now)


def branches(site: Site) -> list[int]:
    with site.open().reading() as folder:
        return [branch.number for branch in folder.branches]


def has_alert(site: Site) -> bool:
    return health.DIVERGED in dict(health.problems(described(site.cluster)))


def decide_for(site: Site) -> None:
    words = advised(advice(site.cluster), 'Then run `neobackup --make-default`')
    succeeds(*words, site.folder, *address(site.cluster))
    assert not has_alert(site)


def sides(site: Site) -> list[list[int]]:
    with site.open().reading() as folder:
        return [[branch.number for branch in side] for side in folder.sides]


@on_both_media
def test_a_restore_asks_and_the_answer_needs_no_cluster(single: Site, clone: Site) -> None:
    shared = single.contents()
    night(single, clone)
    rejected = single.contents()
    chosen = clone.contents()
    path, blobs = single.directory / 'no.fs', single.directory / 'no.blobs'
    said = single.refused()
    assert not (path.exists() or blobs.exists())
    for site, text in zip([single, clone], said.split('\nbranch ')[1:], strict=True):
        assert 'at %s; backed up on %s' % (site.cluster.masters, socket.gethostname()) in text
        assert '%s, user "anna", description "a change"' % tid_text(site.contents()[0][0]) in text
        assert ' MB' in text
    assert single.restored('--at', hex(shared[0][0])) == shared
    clone.cluster.stop()

    succeeds(*advised(text.partition('To restore this branch')[2], '`neobackup %s`'))
    with closing(FileStorage(str(path), blob_dir=str(blobs), read_only=True)) as storage:
        assert contents(storage, Site.OIDS) == chosen
    assert is_undecided(single)
    assert 'no branch 3' in fails(single.folder, '--make-default', '--branch', 3)
    decision = advised(text, 'To decide for it, run `neobackup --make-default --branch %d %s`')
    assert 'rejected branch 1' in succeeds(*decision)
    assert 'rejected' not in succeeds(*decision, *address(clone.cluster))
    assert single.restored() == chosen
    assert 'only a rejected branch' in single.refused('--at', hex(rejected[0][0]))
    assert single.restored('--branch', 1) == rejected
    assert 'branch 1: full backup, REJECTED' in succeeds('--list', single.folder)
    assert 'If it has the wrong data, it needs a restore' in single.back_up()   # no new commit
    assert has_alert(single)
    assert 'in a rejected branch' in fails('--check', single.folder, *address(single.cluster))
    assert 'restore this cluster' in dict(
        health.problems(described(single.cluster)))[health.DIVERGED]


@pytest.mark.release
def test_a_printed_decision_does_not_reject_later_work(single: Site, clone: Site) -> None:
    night(single, clone)
    decision = advised(clone.refused(),
                       'To decide for it, run `neobackup --make-default --branch %d %s`')
    restore_in_place(clone, '--branch', 1)
    night(clone)
    assert 'decide for --branch 3' in fails(*decision)
    assert is_undecided(clone) and '--make-default --branch 1' not in clone.refused()
    succeeds(clone.folder, '--make-default', '--branch', 3)
    assert 'decide for --branch 3' in fails(*decision)
    assert clone.restored() == clone.contents()
    succeeds(*decision, '-y')
    assert clone.restored() == single.contents()


@pytest.mark.release
@pytest.mark.parametrize('has_committed', [False, True])
def test_a_check_before_the_first_backup_from_old_disks(single: Site, clone: Site,
                                                        has_committed: bool) -> None:
    night(single)
    if has_committed:
        clone.commit({0: b'clone'})
    check = '--check', clone.folder, *address(clone.cluster)
    said = fails(*check)
    assert 'old disks' in said and 'this same backup' in said and 'new directory' not in said
    assert 'NOT the default. %s' % health.NEEDS_RESTORE in clone.back_up()
    assert 'compare --branch 2' in fails(*check, '--branch', 1)
    alert = dict(health.problems(described(clone.cluster)))[health.DIVERGED]
    clone.back_up(*advised(alert, 'its data with `neobackup --make-default`'))
    assert not has_alert(clone)
    succeeds(*check)


@pytest.mark.release
def test_a_decision_that_cannot_be_made_names_the_alternative(single: Site) -> None:
    night(single)
    assert 'needs a --branch' in fails(single.folder, '--make-default')
    (single.folder / 'lock').chmod(0o400)
    command = [sys.executable, '-m', 'neo.scripts.neobackup', str(single.folder),
               '--make-default', '--branch', '1']
    if os.geteuid() == 0:
        command = ['setpriv', '--bounding-set=-dac_override', *command]
    result = subprocess.run(command, capture_output=True, text=True)
    assert result.returncode == 1 and '--restore with --branch 1' in result.stderr


@pytest.mark.release
def test_no_kind_of_restore_changes_a_cluster_first(single: Site, clone: Site) -> None:
    with Cluster() as staging:
        command = '--restore', single.folder, *address(staging), '-y'
        succeeds(*command, '--refresh')
        before = single.contents()
        night(single, clone)
        at = '--at', hex(single.contents()[0][0])
        for options in (), ('--refresh',), ('--standby',), ('--object', '0x0', *at):
            assert 'depends on the branch' in fails(*command, *options)
        assert contents(staging.client(), Site.OIDS) == before
        staging.close_clients()
        succeeds(single.folder, '--make-default', '--branch', 2)
        succeeds(*command, '--refresh')
        assert contents(staging.client(), Site.OIDS) == clone.contents()


@pytest.mark.release
@on_both_media
def test_a_rejected_branch_is_continued(single: Site, clone: Site) -> None:
    night(clone, single)
    succeeds(single.folder, '--make-default', '--branch', 2)
    single.back_up()
    assert not has_alert(single)
    before = single.contents()
    night(clone, single)
    rejected = clone.contents()[0][0]
    assert 'only a rejected branch' in single.refused('--at', hex(rejected))
    assert single.restored('--at', hex(rejected + 1)) == before     # no transaction, but a time
    assert 'branch 1 is rejected, but' in single.back_up()
    assert has_alert(single) and single.restored() == single.contents()
    assert single.restored('--branch', 1) == clone.contents()
    kept = clone.contents()[0][0]
    night(clone)
    clone.truncate(kept)
    night(clone)
    single.back_up('--full')
    night(clone)
    assert sides(single) == [[1, 3], [2, 4]]
    night(single)
    assert sides(single) == [[1, 3], [4]] and single.restored() == single.contents()
    decide_for(single)
    night(single)
    assert branches(single) == [4]


@pytest.mark.release
@pytest.mark.parametrize('operation', ['truncation', 'restore'])
def test_the_branch_that_was_left_is_continued(single: Site, clone: Site, operation: str) -> None:
    shared = clone.contents()[0][0]
    clone.commit({0: b'removed'})
    if operation == 'truncation':
        clone.truncate(shared)
    else:
        clone.truncate(0)
        succeeds('--restore', clone.folder, *address(clone.cluster))
    clone.commit({0: b'clone'})
    clone.back_up()
    assert single.restored() == clone.contents()
    night(single)
    assert is_undecided(single) and has_alert(single) and sides(single) == [[1, 2], [3]]
    decide_for(single)
    assert single.restored() == single.contents()


@pytest.mark.release
@pytest.mark.parametrize('restores_rejected', [False, True])
def test_a_restore_in_place_joins_its_side(single: Site, clone: Site,
                                           restores_rejected: bool) -> None:
    night(single, clone)
    own = clone.contents()[0][0]
    night(clone)
    clone.truncate(own)                 # a timeline that `single` has never been on
    night(clone)
    succeeds(single.folder, '--make-default', '--branch', 3)
    single.truncate(0)
    succeeds('--restore', single.folder, *address(single.cluster),
             *['--branch', 1] * restores_rejected)
    single.commit({0: b'restored'})
    single.back_up()
    assert has_alert(single) == restores_rejected
    assert single.restored() == (clone if restores_rejected else single).contents()


@pytest.mark.release
@pytest.mark.parametrize('is_continued', [False, True])
def test_production_goes_on_before_a_restored_clone_is_saved(single: Site, clone: Site,
                                                             is_continued: bool) -> None:
    night(single)
    restore_in_place(clone)
    if is_continued:
        night(single)
    night(clone)
    if is_continued:
        assert is_undecided(single)
    else:
        assert single.restored() == clone.contents()


@pytest.mark.release
def test_a_restore_of_a_common_point_leaves_the_rejected_side(single: Site, clone: Site) -> None:
    shared = single.contents()[0][0]
    clone.commit({0: b'rejected'})
    night(single)
    clone.back_up()
    succeeds(single.folder, '--make-default', '--branch', 1)
    restore_in_place(clone, '--at', hex(shared))
    night(clone)
    assert not has_alert(clone) and clone.restored() == clone.contents()


@pytest.mark.release
def test_damage_does_not_move_production_to_an_idle_clone(single: Site, clone: Site) -> None:
    night(single)
    clone.back_up()
    succeeds(single.folder, '--make-default', '--branch', 1)
    with single.open().reading() as folder:
        last = folder.branches[0].files[-1].name
    (single.folder / str(last)).unlink()
    single.back_up()
    assert not has_alert(single) and single.restored() == single.contents()


@pytest.mark.release
@on_both_media
def test_both_are_saved_night_after_night(single: Site, clone: Site) -> None:
    for _ in range(3):
        night(single, clone)
    assert 'branch 2, which is NOT the default' in clone.back_up('--full')
    clone.back_up_with(lambda: False, full=True, inform=clone.said.append)
    assert 'making a new full backup' not in clone.said
    assert branches(single) == [1, 2]
    assert is_undecided(single) and is_undecided(single, '--at', '2100-01-01-00Z')
    assert single.restored('--branch', 1) == single.contents()
    assert single.restored('--branch', 2) == clone.contents()
    assert 'branch 2: full backup, DIVERGED' in succeeds('--list', single.folder)
    for number, site in enumerate([single, clone], 1):
        assert 'branch %d equals' % number in succeeds('--check', site.folder,
                                                       *address(site.cluster))
        alert = dict(health.problems(described(site.cluster)))[health.DIVERGED]
        assert 'the backup in %s has' % site.open().path in alert

    single.back_up('--full')
    night(single)
    assert is_undecided(single) and sides(single) == [[1, 3], [2]]
    decide_for(single)
    night(single)
    assert branches(single) == [3] and single.restored() == single.contents()


@pytest.mark.release
def test_a_decision_before_the_first_backup_of_a_side(single: Site, clone: Site) -> None:
    night(clone)
    single.commit({0: b'production'})
    assert 'rejected branch 1' in single.back_up('--make-default')
    night(clone)
    assert sides(single) == [[1], [2]] and single.restored() == single.contents()


@pytest.mark.release
def test_a_truncation_stays_on_its_side(single: Site, clone: Site) -> None:
    shared = single.contents()[0][0]
    own = clone.commit({0: b'clone'})
    kept = single.commit({0: b'kept'})
    night(single)
    for site, tid in (clone, own), (clone, shared), (single, kept):
        site.commit({0: b'removed'})
        site.truncate(tid)
        night(site)
        assert is_undecided(single)
        assert single.restored('--branch', branches(single)[-1]) == site.contents()
    assert sides(single) == [[1, 4], [2, 3]]


@pytest.mark.release
def test_a_cluster_that_fits_both_sides_begins_a_third(
        single: Site, clone: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr('neo.backup.saving.appending.FILE_SIZE', 1)
    shared = single.contents()[0][0]
    night(single, clone)
    clone.commit({0: b'removed'})
    clone.truncate(shared)
    night(clone)
    assert sides(single) == [[1], [2], [3]]


@pytest.mark.release
def test_a_clone_that_is_rolled_back_before_its_first_backup(single: Site, clone: Site) -> None:
    shared = single.contents()[0][0]
    clone.commit({0: b'removed'})
    night(single)
    clone.truncate(shared)
    night(clone)
    assert is_undecided(single)


@pytest.mark.release
@pytest.mark.parametrize('drops_commits', [False, True])
def test_a_forced_start_from_a_copy_of_one_disk(tmp_path: Path, drops_commits: bool) -> None:
    with Cluster(storages=2, replicas=1, admin=True, mysql=()) as cluster, Cluster(
            admin=True, mysql=(), start=False) as other:
        original = Site(cluster, tmp_path)
        night(original)
        copy_disks(original, other, 'storage1.sqlite*')
        wait_for(lambda: not other.ctl('start', '--force')[1], 'the start is forced')
        forced = Site(other, tmp_path)
        if not drops_commits:
            night(forced)
            assert original.restored() == forced.contents()
        night(original, forced, forced)
        assert is_undecided(original) and has_alert(forced)


@pytest.mark.release
def test_neither_a_later_cut_nor_pruning_excuses_a_clone(single: Site, clone: Site) -> None:
    missed = single.commit({0: b'production'})
    night(single)
    assert would_diverge(clone, forced_at=missed) and not would_diverge(single, forced_at=missed)
    night(clone, single)
    assert would_diverge(clone, pruned=clone.commit({0: b'clone'}))


def prune_past_the_backup(site: Site) -> None:
    """A backup elsewhere ends the hold of the site's own."""
    site.commit({0: b'replaced 1 2'})
    site.commit({0: b'root 1 2'})
    succeeds(tempfile.mkdtemp(dir=site.directory), *address(site.cluster))
    site.pack()


@pytest.mark.release
def test_a_pruned_clone_or_moved_site_expires_nothing(single: Site, clone: Site) -> None:
    last = single.commit({0: b'production'})
    single.back_up()
    prune_past_the_backup(clone)
    night(clone, clone)
    assert 'or from a clone' in clone.said[-1] and has_alert(clone)
    with single.open().reading() as folder:
        assert folder.branches[-1].files[-1].unconfirmed    # a merge keeps only this summary
    assert branches(single) == [1, 2]
    assert single.restored() == clone.contents()
    assert single.restored('--at', hex(last)) == single.contents()
    assert 'or from a clone' not in clone.back_up('--make-default')
    assert not has_alert(clone)
    night(clone)
    assert branches(single) == [2]


@pytest.mark.release
def test_a_pruned_clone_is_known_by_a_commit_of_its_own(single: Site, clone: Site) -> None:
    clone.commit({2: b'clone'})
    night(single)
    prune_past_the_backup(clone)
    night(clone)
    assert is_undecided(single)


@pytest.mark.release
@pytest.mark.parametrize('has_moved', [False, True])
def test_production_is_known_after_a_pause(single: Site, has_moved: bool) -> None:
    single.commit({2: b'live'})
    if not has_moved:
        single.commit({0: b'pruned'})   # so only its place identifies it
    single.back_up()
    with Cluster(admin=True, mysql=(), start=False) as elsewhere:
        site = single
        if has_moved:
            copy_disks(single, elsewhere, 'storage*.sqlite*')
            site = Site(elsewhere, single.directory)
        site.commit({1: b'live'})
        prune_past_the_backup(site)
        night(site, site)
        assert branches(site) == [2]
        assert 'clone' not in ' '.join(site.said)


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
    assert has_alert(single) and is_undecided(single)
    if is_restored:
        single.truncate(0)
        assert 'has not changed' in fails(single.folder, *address(single.cluster), '--make-default')
        succeeds('--restore', single.folder, *address(single.cluster), '--branch', 1)
        assert single.contents() == before
        night(single)
        assert is_undecided(single) and sides(single) == [[1, 3], [2]]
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
    assert branches(single) == [1, 2] and is_undecided(single)


def test_a_backup_does_not_start_among_live_data(single: Site, tmp_path: Path) -> None:
    blobs = tmp_path / 'blobstorage'
    FileStorage(str(tmp_path / 'Data.fs'), blob_dir=str(blobs)).close()
    for path in single.cluster.directory, blobs, blobs / 'backup':
        assert 'a directory of its own' in fails(path, *address(single.cluster))
        assert not (path / 'lock').exists()
    night(single)
    (single.folder / '.layout').write_text('bushy')
    single.back_up()                    # an existing backup continues
