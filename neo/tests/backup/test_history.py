"""Backups go on after whatever happens to the cluster, and offer only what they have."""
import signal
import time
from collections.abc import Callable
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.FileStorage import FileStorage
from ZODB.serialize import ObjectWriter
from ZODB.utils import u64

from neo.backup.source.chunks import BATCH
from neo.backup.source.holes import Holes
from neo.backup.source.source import State
from neo.backup.store.entries import REMOVED
from neo.backup.store.errors import BackupError
from neo.backup.store.file_format import Hole
from neo.cluster.ids import moment, tid_at, time_of
from neo.cluster.table.facts import Facts
from neo.formats.backups import RECORD, TRANSACTION
from neo.history.errors import Interrupted
from neo.protocol.limits import BLOB_CHUNK
from neo.protocol.types import StoredMetadata

from ..daemons import Cluster, wait_for
from ..migrate.endpoints import backup_source
from .media import on_both_media
from .sites import Site, address, contents, fails, succeeds


def at_call(number: int, action: Callable[[], object]) -> Callable[[], bool]:
    """For `back_up_with`: call 0 is before anything is read, each other one after a transaction."""
    calls = count()

    def meanwhile() -> bool:
        if next(calls) == number:
            action()
        return False
    return meanwhile


@pytest.mark.essential
def test_later_runs_add_files_and_change_none(site: Site) -> None:
    assert 'is empty' in site.back_up() and not site.files()
    first = site.commit({0: b'one'}, {1: b'a' * (2 * BLOB_CHUNK + 1)})
    then = site.contents()
    assert '1 transaction added' in site.back_up()
    before = {path: path.read_bytes() for path in site.files()}
    assert sum(map(len, before.values())) < BLOB_CHUNK // 10
    assert '0 transactions added' in site.back_up() and len(site.files()) == 1
    last = site.commit({0: b'two'})
    site.back_up()
    assert before.items() < {path: path.read_bytes() for path in site.files()}.items()
    assert site.restored() == site.contents()
    assert site.restored('--at', moment(last - 200)) == then
    assert site.cluster.describe().backup.last.tid == last
    assert 'does not have the state' in site.refused('--at', hex(first - 1))
    assert 'does not have the state' in site.refused('--at', '2100-01-01 UTC')


def test_no_clock_says_what_followed_the_last_transaction(site: Site) -> None:
    """The cluster lags behind its source, as a standby or the target of a migration does."""
    def imported(seconds_ago: int) -> int:
        tid = tid_at(time.time() - seconds_ago)
        list(site.storage.import_transactions([[(tid, ' ', b'', b'', b'', [(0, b'data', None)])]]))
        return tid
    first = imported(3600)
    site.back_up()
    second = imported(1800)
    for when in hex(second), moment(second + 200):
        assert 'use --at %#018x' % first in site.refused('--at', when)
    site.back_up()
    assert site.restored('--at', hex(second - 1))[0][0] == first
    assert site.restored('--at', hex(second))[0][0] == second


def test_a_hole_within_a_hole_counts_as_packed(site: Site) -> None:
    tid = site.commit({0: b'data'})
    site.back_up()
    with site.open().writing() as folder, folder.new_file() as writer:
        first, = folder.intact.values()
        for number in range(1, 8):
            writer.add((TRANSACTION, tid + number, ' ', b'', b'', b'', ()))
        writer.add((RECORD, 0, b'undone', tid + 5))
        folder.add(writer, first._replace(
            name=first.name._replace(after=tid, last=tid + 7), facts=Facts(tid + 6),
            holes=(Hole(tid + 1, tid + 6, True), Hole(tid + 2, tid + 3, True))))
        side = backup_source(folder, folder.branches[0], tid + 7, str(site.directory))
        restored = list(side.transactions())
        assert ''.join(past.status for past in restored) == 'ppppppp '
        assert restored[-1].revisions == [(0, b'undone', None)]


def test_a_pack_removes_only_what_was_not_backed_up(site: Site) -> None:
    saved = site.commit({0: b'root 1 2', 1: b'one', 2: b'two', 3: b'garbage'})
    then = site.contents()
    site.back_up()
    lost = site.commit({0: b'root 1', 1: b'more', 2: None})
    site.commit({1: b'most'})
    site.pack()
    site.back_up()
    assert site.restored('--at', hex(saved)) == then
    assert 'Nearest: %#018x' % (lost - 1) in site.refused('--at', hex(lost))
    assert site.restored() == site.contents() and set(site.contents()) == {0, 1}


@on_both_media
def test_a_blob_is_packed_away_while_it_is_read(site: Site) -> None:
    site.commit({0: b'root 1'})
    old = site.commit({}, {1: bytes(BATCH * BLOB_CHUNK + 1)})     # more than is read ahead
    site.commit({}, {1: b'new'})
    site.back_up_with(at_call(1, site.pack))    # the records of all three have come by then
    assert site.restored() == site.contents()
    site.refused('--at', hex(old))


def test_a_run_goes_on_if_a_pack_overtakes_it(site: Site) -> None:
    site.commit({0: b'old'})

    def overtake() -> None:
        site.commit({0: b'new'})
        site.commit({})
        site.pack()
    site.back_up_with(at_call(0, overtake))
    assert site.restored() == site.contents()


def test_an_undo_points_to_what_another_copy_has_packed(site: Site) -> None:
    site.commit({0: b'data'})
    site.back_up()
    with site.open().writing() as folder, folder.new_file() as writer:
        first, = folder.intact.values()
        tid = first.name.last
        for entry in [(TRANSACTION, tid + 1, ' ', b'', b'', b'', (1,)), (REMOVED, 1),
                      (TRANSACTION, tid + 2, ' ', b'', b'', b'', (1,)),
                      (RECORD, 1, b'undone', tid + 1)]:
            writer.add(entry)
        folder.add(writer, first._replace(name=first.name._replace(after=tid, last=tid + 2),
                                          holes=(Hole(tid + 1, tid + 2, True),)))
    site.truncate(0)
    succeeds('--restore', site.folder, *address(site.cluster))
    assert site.contents()[1] == (tid + 2, b'undone', None)


def test_a_record_is_missing_that_no_pack_has_removed() -> None:
    state = State(0.0, b'', b'', None, 9, (), packed=4, collected=4)
    holes = Holes(state, None)
    holes.see(StoredMetadata(5, 5, ' ', b'', b'', b'', (7,)))
    holes.removed(7)
    with pytest.raises(BackupError, match='is missing object 0x7'):
        holes.end(state, True)


@on_both_media
def test_a_truncation_begins_a_branch(site: Site) -> None:
    kept = site.commit({0: b'kept'})
    removed = site.commit({0: b'removed'})
    then = site.contents()
    site.back_up()
    site.truncate(kept)
    assert 'branch 2 continues from' in site.back_up()
    assert site.restored() == site.contents() != then
    site.commit({1: b'later'})
    site.back_up()
    assert site.restored() == site.contents()
    assert site.restored('--at', hex(removed)) == site.restored('--branch', 1) == then
    assert 'branch 2: continues from branch 1' in succeeds('--list', site.folder)


@on_both_media
def test_a_truncation_while_it_reads(site: Site) -> None:
    kept = site.commit({0: b'kept'})
    site.commit({0: b'removed'})
    site.back_up_with(at_call(2, lambda: site.truncate(kept)))
    assert site.restored() == site.contents()


def test_garbage_stays_away_whose_deletion_is_truncated(site: Site) -> None:
    first = site.commit({0: b'root', 1: b'garbage'})
    kept = site.commit({0: b'kept'})
    site.back_up()
    site.pack(time_of(first) + 1e-5)
    site.truncate(kept)
    site.back_up()
    assert site.restored() == site.contents() and 1 not in site.contents()


def test_a_collection_after_a_truncation_needs_no_full_backup(site: Site) -> None:
    first = site.commit({0: b'root 1', 1: b'garbage'})
    site.pack(time_of(first) + 1e-5)
    kept = site.commit({0: b'root'})
    site.back_up()
    site.commit({0: b'drill'})
    site.truncate(kept)
    later, then = site.commit({0: b'later'}), site.contents()
    site.pack(time_of(kept) + 1e-5)
    assert 'branch 2 continues' in site.back_up()
    assert site.restored() == site.contents() and 1 not in site.contents()
    assert site.restored('--at', hex(later)) == then


def test_a_forced_start_that_loses_transactions(tmp_path: Path) -> None:
    with Cluster(storages=2, replicas=1, admin=True) as cluster:
        site = Site(cluster, tmp_path)
        site.commit({0: b'kept'})
        cluster.kill(cluster.storages[1])
        site.commit({0: b'lost'})
        then = site.contents()
        site.back_up()
        cluster.close_clients()
        cluster.kill()
        cluster.start([cluster.master, cluster.storages[1], cluster.admin])
        wait_for(lambda: not cluster.ctl('start', '--force')[1], 'the start is forced')
        site.storage = cluster.client(cache_size=0)
        site.commit({1: b'later'})
        assert 'branch 2 diverged' in site.back_up() and 'has forked' in site.refused()
        succeeds(site.folder, '--make-default', '--branch', 2)
        assert site.restored() == site.contents() and site.contents()[0][1] == b'kept'
        assert site.restored('--branch', 1) == then


@pytest.mark.release
def test_databases_that_were_put_back_to_older_copies(site: Site) -> None:
    """The history has the same id."""
    cluster = site.cluster

    def stopped() -> list[Path]:
        site.storage.close()
        cluster.stop()
        return list(cluster.directory.glob('storage*.sqlite*'))

    def start() -> None:
        cluster.start()
        site.storage = cluster.client(cache_size=0)

    site.commit({0: b'kept'})
    copies = {path: path.read_bytes() for path in stopped()}
    start()
    oid = u64(site.storage.new_oid())
    lost = site.commit({0: b'lost', oid: ObjectWriter().serialize(PersistentMapping())})
    then = site.contents()
    site.back_up()
    for path in stopped():
        path.unlink()
    for path, data in copies.items():
        path.write_bytes(data)
    start()
    assert u64(site.storage.new_oid()) == oid
    site.commit({oid: b'another object'})
    assert 'a different database' in fails('--restore', site.folder, *address(cluster),
                                       '-y', '--object', hex(oid), '--at', hex(lost))
    assert 'branch 2 diverged' in site.back_up()
    assert 'has forked' in site.refused()
    site.back_up('--make-default')
    assert site.restored() == site.contents()
    assert site.restored('--at', hex(lost), '--branch', 1) == then


@pytest.mark.release
@on_both_media
def test_a_restore_into_the_same_cluster(site: Site) -> None:
    early = site.commit({0: b'one'}, {1: b'blob'})
    then = site.contents()
    site.commit({}, undo=site.commit({0: b'two'}, {1: b'other'}))
    late = site.commit({0: b'three'})
    latest = site.contents()
    site.back_up()
    restore = '--restore', site.folder, *address(site.cluster)
    assert 'is not empty' in fails(*restore)
    site.truncate(0)
    assert 'is empty' in site.back_up()
    with site.open().writing():
        assert 'another neobackup' in fails(*restore)
    succeeds(*restore, '--at', hex(early))
    assert site.contents() == then
    site.back_up()                      # as cron would, after an interruption
    assert '--branch' in fails(*restore)
    assert '4 transactions' in succeeds(*restore, '--branch', 1)
    assert site.contents() == latest
    assert 'is not empty' in fails(*restore, '--at', hex(early), '--branch', 1)
    site.back_up()
    assert site.restored('--at', hex(late), '--branch', 2) == latest


@pytest.mark.essential
def test_another_cluster_of_the_same_name(site: Site) -> None:
    site.commit({0: b'root'})
    lost = site.commit({0: b'lost', 5000: b'removed'})
    site.commit({0: b'root 1', 5000: None}, {1: b'blob'})
    site.pack()
    site.back_up()
    with Cluster() as other:
        succeeds('--restore', site.folder, *address(other))
        assert contents(other.client(), Site.OIDS) == site.contents()
        assert u64(other.client().new_oid()) > 5000     # older backups have that object
        assert 'another cluster, also named test' in fails(site.folder, *address(other))
        # Its backup has the same hole.
        site.folder = site.directory / 'other'
        succeeds(site.folder, *address(other))
    assert site.restored() == site.contents()
    site.refused('--at', hex(lost))


def test_an_interrupted_run_goes_on(site: Site) -> None:
    for number in range(5):
        site.commit({number: b'data'})
    calls = iter([False, False])
    with pytest.raises(Interrupted):
        site.back_up_with(lambda: next(calls, True))
    assert site.cluster.describe().backup is None
    assert 'no backup was completed' in site.refused()
    (site.folder / '.unfinished-00').write_bytes(b'of a run that was killed')
    assert '3 transactions added' in site.back_up()
    assert site.restored() == site.contents() and not list(site.folder.glob('.*'))


def test_no_moment_is_left_of_a_backup_in_the_middle_of_a_packed_import(site: Site) -> None:
    def imported(*tids: int) -> None:
        list(site.storage.import_transactions(
            [[(tid, 'p', b'', b'', b'', [(tid, b'data', None)]) for tid in tids]]))
    imported(1)
    site.back_up()
    imported(2, 3)
    calls = iter([False])
    with pytest.raises(Interrupted):
        site.back_up_with(lambda: next(calls, True))
    assert 'Nothing can be restored' in site.refused()


def test_following_beside_a_new_full_copy_and_through_a_truncation(site: Site) -> None:
    kept = site.commit({0: b'kept'})
    site.back_up()
    follower = site.cluster.process('backup', 'neo.scripts.neobackup', site.folder,
                                    *address(site.cluster), '--follow', '--full')

    def wait(branch: int, tid: int) -> None:
        wait_for(lambda: list(site.folder.glob('0002-%04d-*-%016x.*' % (branch, tid))), 'the file')
    wait(2, kept)
    wait(2, site.commit({0: b'removed'}))
    site.truncate(kept)
    wait(3, site.commit({1: b'later'}))
    assert site.restored() == site.contents() and follower.runs


def test_following_obeys_sigterm_while_the_cluster_is_away(site: Site) -> None:
    site.commit({0: b'root'})
    follower = site.cluster.process('backup', 'neo.scripts.neobackup', site.folder,
                                    *address(site.cluster), '--follow')
    wait_for(site.files, 'the file')
    site.cluster.kill(site.cluster.master)
    site.cluster.wait_log(follower, 'giving up in')
    began = time.monotonic()
    follower.signal(signal.SIGTERM)
    assert follower.wait() == 0, follower.log()
    assert time.monotonic() - began < 15 and 'is complete up to' in follower.log()


@pytest.mark.release
def test_following_outlasts_another_cluster_at_the_address(site: Site) -> None:
    cluster = site.cluster
    site.commit({0: b'root'})
    follower = cluster.process('backup', 'neo.scripts.neobackup', site.folder, *address(cluster),
                               '--follow')
    wait_for(site.files, 'the file')
    cluster.kill(cluster.master)
    other = cluster.process('other', 'neo.scripts.neomaster', '-c', 'other', '-b', cluster.port)
    wait_for(lambda: 'neobackup: trying again' in follower.log() or not follower.runs, 'a refusal')
    other.kill()
    cluster.start()
    site.commit({0: b'later'})
    last = cluster.client().lastTransaction().hex()
    wait_for(lambda: list(site.folder.glob('*-%s.*' % last)) or not follower.runs, 'the next file')
    assert follower.runs, follower.log()


@pytest.mark.release
def test_following_while_nodes_are_killed(tmp_path: Path) -> None:
    folder = tmp_path / 'backup'
    with Cluster(storages=2, replicas=1, masters=3, admin=True) as cluster:
        db = ZODB.DB(cluster.client())
        follower = cluster.process('backup', 'neo.scripts.neobackup', folder, *address(cluster),
                                   '--follow')

        def commit(value: int) -> None:
            for attempt in connection.transaction_manager.attempts(10):
                with attempt:
                    connection.root()['value'] = value
            wait_for(lambda: list(folder.glob('*-%s.*' % db.lastTransaction().hex())), 'the file')

        connection = db.open()
        commit(1)
        assert 'another neobackup' in fails(folder, *address(cluster))
        primary, = [it.name for it in cluster.describe().nodes
                    if it.id == cluster.describe().primary]
        cluster.kill(*[daemon for daemon in cluster.master_daemons if daemon.name == primary])
        commit(2)
        cluster.kill(cluster.storages[0])
        commit(3)
        follower.signal(signal.SIGTERM)
        assert follower.wait() == 0, follower.log()
        db.close()
    succeeds('--restore', folder, '--to-filestorage', tmp_path / 'Data.fs')
    with closing(ZODB.DB(FileStorage(str(tmp_path / 'Data.fs')))) as db:
        assert db.open().root()['value'] == 3
