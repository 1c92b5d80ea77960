"""Backup directories across releases."""
import time
import zlib
from contextlib import closing
from pathlib import Path

import pytest
import zstandard
from ZODB.FileStorage import FileStorage

from neo.backup.retention import merging
from neo.backup.store.directory import Directory
from neo.backup.store.entries import BLOB, CHUNK, TRANSACTION
from neo.backup.store.errors import Damaged
from neo.backup.store.file_format import FRAME, ZLIB, ZSTD
from neo.protocol.versions import NEO_2_2

from .. import former
from ..daemons import Cluster, wait_for
from ..former import NEO_2_1
from ..zodb import old_programs
from .damage import KEY, OnDisk
from .handmade import Format1Writer, add, entries_of, summary
from .sites import Site, address, contents, succeeds
from .test_contents import begun, blob

pytestmark = pytest.mark.formats


def formats(folder: Path, key: bytes | None = None) -> list[int]:
    with Directory(str(folder), key).reading() as directory:
        return [file.format for _, file in sorted(directory.intact.items())]


def test_a_directory_of_2_1_is_restored_continued_and_expired(tmp_path: Path) -> None:
    folder = tmp_path / 'backup'
    old = former.Releases(NEO_2_1)
    with Cluster(admin=True, spawn=old) as cluster:
        def neobackup(releases: former.Releases, *arguments: object) -> tuple[int, str]:
            return old_programs.run(releases, cluster, 'neo.scripts.neobackup', *arguments)
        first = old_programs.commit(old, cluster, {0: b'root 1 2'}, {1: b'first', 2: b'stays'})
        assert neobackup(old, folder, *address(cluster))[0] == 0
        second = old_programs.commit(old, cluster, {}, {1: b'second'})
        assert neobackup(old, folder, *address(cluster))[0] == 0
        old_programs.upgrade(old, cluster)
        site = Site(cluster, tmp_path)
        succeeds('--check', folder)
        assert formats(folder) == [1, 1] and site.restored() == site.contents()

        site.commit({}, undo=second)
        site.back_up()
        assert formats(folder) == [1, 1, 2] and site.restored() == site.contents()
        assert site.restored('--at', hex(second))[1][2] == b'second'
        before = sorted(folder.rglob('*'))
        status, said = neobackup(old, '--check', folder)
        assert status == 1 and 'written by a later release (format 2)' in said
        assert sorted(folder.rglob('*')) == before

        site.pack()
        site.commit({}, {3: b'third'})
        site.back_up()
        site.expire(time.time())
        assert 'does not have the state' in site.refused('--at', hex(first))
        succeeds('--check', folder)
        path, blobs = str(tmp_path / 'Data.fs'), str(tmp_path / 'blobs')
        previous = former.Releases(NEO_2_2)
        status, said = neobackup(previous, '--restore', folder, '--to-filestorage', path,
                                 '-b', blobs)
        assert status == 0, said
        with closing(FileStorage(path, blob_dir=blobs, read_only=True)) as copy:
            assert contents(copy, Site.OIDS) == site.contents() == site.restored()


@pytest.mark.parametrize('key', [None, pytest.param(KEY, marks=pytest.mark.long, id='encrypted')])
def test_neo_2_2_shares_a_backup_until_finalize(tmp_path: Path, key: bytes | None) -> None:
    (tmp_path / 'key').write_bytes(KEY)
    options = ('--encryption-key', tmp_path / 'key') if key else ()
    restore = '--restore', '--to-filestorage', tmp_path / 'Data.fs', '-b', tmp_path / 'blobs'
    old = former.Releases(NEO_2_2)
    with Cluster(admin=True, cluster_version='2.2') as cluster:
        def previous(*arguments: object) -> tuple[int, str]:
            return old_programs.run(old, cluster, 'neo.scripts.neobackup', site.folder, *options,
                                    *arguments)
        site = Site(cluster, tmp_path)
        site.commit({0: b'root 1 2'}, {1: b'first', 2: b'stays'})
        site.back_up(*options)
        before = site.commit({}, {1: b'second'})
        for arguments in address(cluster), restore:
            status, said = previous(*arguments)
            assert status == 0, said
        site.back_up(*options)
        assert formats(site.folder, key) == [2, 2]

        wait_for(lambda: cluster.ctl('finalize')[1] == 0, 'the cluster is finalized')
        site.commit({3: b'new'}, {1: b'third'})
        site.back_up(*options)
        assert formats(site.folder, key) == [2, 2, 3]
        files = OnDisk(site.folder).read()
        for arguments in ('--check',), restore, (*address(cluster), '--full', '--keep', '1d'):
            status, said = previous(*arguments)
            assert status == 1 and 'later release (format 3): upgrade' in said, said
        assert OnDisk(site.folder).read() == files
        succeeds('--check', site.folder, *address(cluster), *options)
        assert site.restored(*options) == site.contents()
        assert site.restored(*options, '--at', hex(before))[1][2] == b'second'


@pytest.mark.release
def test_a_running_backup_changes_its_format_with_the_next_file(tmp_path: Path) -> None:
    with Cluster(admin=True, cluster_version='2.2') as cluster:
        site = Site(cluster, tmp_path)
        site.commit({0: b'root 1'}, {1: b'old'})
        follower = cluster.process('backup', 'neo.scripts.neobackup', site.folder,
                                   *address(cluster), '--follow')
        wait_for(site.files, 'the first file')
        wait_for(lambda: cluster.ctl('finalize')[1] == 0, 'the cluster is finalized')
        site.commit({}, {1: b'new'})
        wait_for(lambda: site.files()[1:], 'the second file')
        assert follower.stop() == 0 and formats(site.folder) == [2, 3]
        site.pack()
        site.commit({2: b'last'})
        site.back_up()
        site.expire(time.time())
        assert set(formats(site.folder)) == {3} and site.restored() == site.contents()


def bad_frames() -> dict[str, bytes]:
    large = bytes(FRAME + 1)
    undeclared = zstandard.ZstdCompressor(write_content_size=False)
    return {'large zlib': ZLIB + zlib.compress(large), 'no zlib': ZLIB + b'other',
            'large zstd': ZSTD + zstandard.compress(large), 'no zstd': ZSTD + b'other',
            'undeclared size': ZSTD + undeclared.compress(large),
            'cut short': ZSTD + zstandard.compress(b'data')[:-1], 'unknown kind': b'\x7f'}


@pytest.mark.parametrize('kind', bad_frames())
def test_a_frame_that_was_corrupt_before_it_was_sealed(folder: Directory, kind: str) -> None:
    with folder.new_file() as writer:
        writer.add_frame(bad_frames()[kind])
        folder.add(writer, summary(0, 1))
    with pytest.raises(Damaged, match='neobackup is damaged'):
        list(folder.file_entries(summary(0, 1).name))


@pytest.mark.parametrize('newer', [0, 2, 3])
def test_a_merged_file_has_the_latest_format(folder: Directory, newer: int) -> None:
    for tid in range(1, merging.MANY + 1 - bool(newer)):
        with closing(Format1Writer(folder.contents)) as writer:
            for entry in begun(tid), *blob(1, b'old'):
                writer.add(entry)
            folder.add(writer, summary(tid - 1, tid))
    if newer:
        add(folder, summary(tid, tid + 1, format=newer), [begun(tid + 1), *blob(1, b'new')])
    before = list(entries_of(folder, folder.branches[0].chain, merging.MANY))
    assert [entry[0] for entry in before] == [TRANSACTION, BLOB, CHUNK] * merging.MANY
    list(merging.merge(folder))
    (merged, _), = folder.branches[0].chain
    assert merged.format == (newer or 2)
    assert list(entries_of(folder, folder.branches[0].chain, merging.MANY)) == before
