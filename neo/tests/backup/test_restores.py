"""Restores into a cluster: exact copies, their verification, and resuming."""
import io
import os
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from ZODB.utils import u64

from neo.cli.progress import Progress
from neo.client.blobs.record import parse
from neo.client.history.iteration import chunks
from neo.client.packing.deletions import Change, deletion, return_of
from neo.copying.backup.into_cluster import ClusterRestore
from neo.copying.backup.restore import Restore
from neo.copying.errors import Differ
from neo.history.errors import Interrupted
from neo.history.pages import RecordsWithChunks
from neo.protocol.limits import BLOB_CHUNK, OID_MARGIN, MiB
from neo.protocol.packets import Truncate
from neo.protocol.types import CHUNKS, MAX_TID, Encoding, Incomplete

from ..buckets import use_bucket
from ..daemons import Cluster
from ..migrate.endpoints import backup_source, restored_cluster
from ..transfers import carry_out
from .handmade import Format1Writer, entries_of
from .media import on_both_media
from .sites import Site, address, contents, fails, succeeds


@pytest.fixture
def other() -> Iterator[Cluster]:
    with Cluster(storages=2, partitions=5, admin=True) as cluster:
        yield cluster


def stored(cluster: Cluster) -> tuple[list[Any], list[Any]]:
    """Return the metadata without ttids, and the records with the chunks of blobs."""
    with closing(cluster.client()) as storage:
        history = storage._history
        pages = chunks(storage._access, lambda core, partitions, position: core.attempt(
            RecordsWithChunks(None, MAX_TID, partitions, position)), history.groups(), (0, None))
        return ([it._replace(ttid=0) for it in history.stored_metadata(0, MAX_TID)],
                sorted([record for page in pages for record in page]))


def restore(site: Site, cluster: Cluster, stop: Callable[[], bool] = lambda: False,
            point: int = 0, logical: bool = False, **options: Any) -> Any:
    """Restore with a checkpoint after each batch."""
    spool = str(site.directory)
    with site.open().reading() as folder, closing(
            restored_cluster(cluster.client(), spool, lambda _: None)) as destination:
        branch = folder.branches[-1]
        wishes = {name: options.pop(name) for name in ('compress', 'standby') if name in options}
        sides = backup_source(folder, branch, point or branch.last, spool, **wishes), destination
        options['on_copy'] = lambda: destination.mark(Incomplete.RESTORE)
        done = (Restore(*sides, Progress(io.StringIO()), stop, **options) if logical else
                ClusterRestore(*sides, Progress(io.StringIO()), stop, segment=1, **options))
        carry_out(done)
        destination.unmark(Incomplete.RESTORE, done.last)
        return done


def interrupt(site: Site, cluster: Cluster) -> None:
    """Stop once there is a checkpoint: by the tenth batch at the latest."""
    with pytest.raises(Interrupted), closing(restored_cluster(cluster.client(), '')) as side:
        restore(site, cluster, lambda: bool(side.note_checkpoint()))


def assert_same(site: Site, cluster: Cluster) -> None:
    with closing(cluster.client()) as storage:
        assert contents(storage, Site.OIDS) == site.contents()


def begin_in_format_1(site: Site) -> None:
    """Make the first backup as NEO 2.1 does."""
    site.cluster.drop_policies()
    site.back_up()
    with site.open().writing() as folder:
        (file, last), = folder.branches[0].chain
        with closing(Format1Writer(folder.contents)) as writer:
            for entry in entries_of(folder, [(file, last)], last):
                writer.add(entry)
            folder.add(writer, file)


@on_both_media
def test_a_restore_is_an_exact_copy(site: Site, other: Cluster) -> None:
    site.storage = site.cluster.client(cache_size=0, compress=True)
    site.commit({3: b'x' * 1000, 0: b'root 1 2'}, {1: os.urandom(3 * MiB), 2: b''})
    site.commit({}, undo=site.commit({3: b'y' * 1000}, {1: b'replaced'}))
    site.commit({3: None})
    # A pack deletes two chunks, and finds that one is needed after all.
    access = site.storage._access
    first, *_, last = [it for it in stored(site.cluster)[1] if it.oid >= CHUNKS]
    deleted, _ = Change(access, access.core.past,
                        [deletion(it.oid, it.tid) for it in (first, last)]).end()
    assert deleted
    Change(access, access.core.past,
           [return_of(first.oid, deleted, first.encoding, first.data)]).end()
    site.back_up()
    succeeds('--restore', site.folder, *address(other))
    assert stored(other) == stored(site.cluster)
    assert Encoding.ZLIB in {record.encoding for record in stored(other)[1]}

    other.ask(Truncate(0))
    succeeds('--restore', site.folder, *address(other), '--compress', 'no')
    assert Encoding.ZLIB not in {record.encoding for record in stored(other)[1]}
    assert_same(site, other)
    assert u64(other.client().new_oid()) >= OID_MARGIN      # the source may have used more


@pytest.mark.release
def test_a_standby_gets_the_metadata_of_packed_transactions(site: Site, other: Cluster) -> None:
    site.cluster.drop_policies()
    site.commit({0: b'root 1 2', 1: b'one'}, {2: b'first'})
    site.commit({0: b'root 2'}, {2: b'second'})
    site.pack()
    site.back_up()
    restore(site, other, standby=True)
    assert stored(other) == stored(site.cluster)

    other.ask(Truncate(0))
    restore(site, other, logical=True)
    with pytest.raises(Differ, match='not an exact copy'):
        restore(site, other, standby=True)


@pytest.mark.release
def test_resuming_reads_only_what_is_left(site: Site, other: Cluster) -> None:
    for oid in range(1, 12):
        site.commit({0: b'root'}, {oid: os.urandom(MiB)})
        if oid == 1:
            site.back_up()
            done = [*site.files(), *site.folder.glob('blobs/*/*')]
    site.back_up()
    interrupt(site, other)
    for path in done:
        with path.open('r+b') as file:
            file.seek(100)
            file.write(b'damaged')
    other.close_clients()
    resumed = restore(site, other)
    assert resumed.skipped and resumed.copied and resumed.total == 11
    assert stored(other) == stored(site.cluster)
    # Once it has finished, the same command compares everything.
    assert 'damaged' in fails('--restore', site.folder, *address(other))


@pytest.mark.release
def test_the_checkpoint_of_another_backup_proves_nothing(site: Site, other: Cluster) -> None:
    for oid in range(11):
        site.commit({oid: os.urandom(MiB)})
    site.back_up()
    interrupt(site, other)
    other.close_clients()
    site.folder = site.directory / 'another'
    site.back_up()
    resumed = restore(site, other)
    assert resumed.compared and not resumed.skipped


@pytest.mark.release
def test_the_backup_of_a_new_cluster_records_its_restore(single: Site, other: Cluster) -> None:
    last = single.commit({0: b'root'})
    single.back_up()
    succeeds('--restore', single.folder, *address(other))
    single.folder = single.directory / 'new'
    succeeds(single.folder, *address(other))
    assert [end.last for end in single.open().timelines.read().restores] == [last]


@pytest.mark.release
def test_resuming_refuses_what_others_have_committed(site: Site, other: Cluster) -> None:
    for oid in range(11):
        site.commit({oid: os.urandom(MiB)})
    site.back_up()
    interrupt(site, other)
    with closing(other.client()) as storage:
        tid = u64(storage.lastTransaction()) + 1
        list(storage.import_transactions([[(tid, ' ', b'', b'', b'', [(9, b'foreign', None)])]]))
    assert '%#018x is not part of this restore' % tid in fails(
        '--restore', site.folder, *address(other))


@pytest.mark.release
def test_the_storages_verify_the_data(site: Site, tmp_path: Path) -> None:
    site.commit({0: b'root'}, {1: b'a blob that a disk will damage' * 200})
    site.back_up()
    with Cluster(mysql=(), directory=str(tmp_path)) as other:
        succeeds('--restore', site.folder, *address(other))
        other.kill()
        with closing(sqlite3.connect(other.database(1))) as database, database:
            assert database.execute('UPDATE large SET data = ZEROBLOB(LENGTH(data))').rowcount == 1
        other.start()
        assert 'is corrupt' in fails('--restore', site.folder, *address(other))


@pytest.mark.release
def test_what_is_imported_in_between_is_noticed(site: Site, other: Cluster) -> None:
    tid = site.commit({0: os.urandom(MiB)})
    for oid in range(1, 4):
        site.commit({oid: os.urandom(MiB)})
    site.back_up()
    calls = count()

    def import_another() -> bool:
        if not next(calls):
            with closing(other.client()) as storage:
                list(storage.import_transactions([[(tid - 1, ' ', b'', b'', b'', [])]]))
        return False
    with pytest.raises(Differ, match='differs from what was copied'):
        restore(site, other, import_another)
    # Later segments were intact, but their checkpoint would cover the first one.
    with closing(restored_cluster(other.client(), '')) as target:
        assert not target.note_checkpoint()


@pytest.mark.release
@on_both_media
def test_a_resumed_restore_deletes_what_a_pack_has_removed(site: Site, other: Cluster) -> None:
    site.cluster.drop_policies()
    site.commit({0: b'root 2 3', 1: b'deleted', 2: b'kept', 9: b'highest'})
    for _ in range(11):
        site.commit({}, {3: os.urandom(MiB)})
    site.back_up()
    site.commit({1: None, 9: None})
    site.pack()
    site.back_up()
    interrupt(site, other)
    assert restore(site, other).skipped
    assert_same(site, other)
    assert 1 not in site.contents()


@pytest.mark.release
@on_both_media
def test_a_branch_may_mix_both_formats(site: Site, other: Cluster) -> None:
    for oid in range(1, 5):
        replaced = site.commit({0: b'root'}, {oid % 3 + 1: os.urandom(4 * BLOB_CHUNK + 5000)})
    begin_in_format_1(site)
    assert site.cluster.ctl('set', 'pack-metadata', 'true')[1] == 0
    site.commit({}, undo=replaced)
    site.commit({}, {5: os.urandom(MiB)})
    site.back_up()
    with site.open().reading() as folder:
        assert [file.format for file in folder.branches[0].files] == [1, 3]
    restore(site, other, point=replaced)
    resumed = restore(site, other)
    assert (resumed.compared, resumed.copied) == (4, 2)
    oids = [record.oid for record in stored(other)[1] if record.oid >= CHUNKS]
    assert len(oids) == len(set(oids))
    assert_same(site, other)


@pytest.mark.release
def test_a_restore_continues_another_kind_of_copy(site: Site, other: Cluster) -> None:
    first = site.commit({0: b'root'}, {1: b'first'})
    site.commit({}, {2: b'second'})
    site.back_up()
    restore(site, other, point=first, logical=True)
    succeeds('--restore', site.folder, *address(other))
    assert_same(site, other)


@pytest.mark.release
def test_a_restore_survives_a_restart_of_the_cluster(site: Site, other: Cluster) -> None:
    for oid in range(6):
        site.commit({}, {oid: os.urandom(MiB)})
    site.back_up()
    calls = count()

    def restart() -> bool:
        if next(calls) == 4:
            other.kill()
            other.start()
        return False
    assert restore(site, other, restart).total == 6
    assert stored(other) == stored(site.cluster)


@pytest.mark.release
def test_blobs_go_where_the_destination_wants_them(site: Site, other: Cluster) -> None:
    def in_bucket() -> list[int]:
        return [it.oid for it in stored(other)[1]
                if it.encoding == Encoding.BLOB and parse(it.data).reference]

    for oid in range(1, 6):
        half = site.commit({}, {oid: os.urandom(MiB), oid + 5: b'small'})
    site.commit({}, undo=site.commit({}, {1: b'replaced'}))
    site.back_up()
    use_bucket(other, above=100)
    restore(site, other, point=half)
    assert restore(site, other).compared == 5
    assert in_bucket() == [1, 1, 2, 3, 4, 5]
    assert_same(site, other)

    # And back into chunks.
    succeeds(site.directory / 'second', *address(other))
    expected = site.contents()
    site.truncate(0)
    succeeds('--restore', site.directory / 'second', *address(site.cluster))
    assert site.contents() == expected

    # Objects that the bucket has are neither read nor uploaded.
    other.ask(Truncate(0))
    for path in site.folder.glob('blobs/*/*'):
        if path.stat().st_size == MiB:
            path.write_bytes(bytes(MiB))
    restore(site, other)
    assert_same(site, other)


def test_the_progress_of_an_earlier_point_ends_complete(single: Site) -> None:
    first = single.commit({0: b'restored'})
    single.commit({0: b'in the same file'})
    single.back_up()
    said = succeeds('--restore', single.folder, '--at', hex(first), '--to-filestorage',
                    single.directory / 'Data.fs')
    assert 'copying  100.0%  1 of 1 ' in said
