"""Backup directories that NEO 2.1 has begun."""
import time
from contextlib import closing
from pathlib import Path

import pytest
from ZODB.FileStorage import FileStorage

from neo.backup.retention import merging
from neo.backup.store.directory import Directory
from neo.backup.store.entries import BLOB, CHUNK, TRANSACTION
from neo.protocol.versions import NEO_2_2

from .. import former
from ..daemons import Cluster
from ..former import NEO_2_1
from ..zodb import old_programs
from .handmade import Format1Writer, add, summary
from .sites import Site, address, contents, succeeds
from .test_contents import begun, blob


def formats(folder: Path) -> list[int]:
    with Directory(str(folder)).reading() as directory:
        return [file.format for _, file in sorted(directory.intact.items())]


@pytest.mark.skipif(not former.is_there(), reason='needs the history of the repository')
def test_a_directory_of_2_1_is_restored_continued_and_expired(tmp_path: Path) -> None:
    folder = tmp_path / 'backup'
    with former.Releases(NEO_2_1) as old, Cluster(admin=True, spawn=old) as cluster:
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
        with former.Releases(NEO_2_2) as previous:
            status, said = neobackup(previous, '--restore', folder, '--to-filestorage', path,
                                     '-b', blobs)
        assert status == 0, said
        with closing(FileStorage(path, blob_dir=blobs, read_only=True)) as copy:
            assert contents(copy, Site.OIDS) == site.contents() == site.restored()


@pytest.mark.parametrize('newer', [0, 1])
def test_a_merged_file_has_the_latest_format(folder: Directory, newer: int) -> None:
    for tid in range(1, merging.MANY + 1 - newer):
        with closing(Format1Writer(folder.contents)) as writer:
            for entry in begun(tid), *blob(1, b'old'):
                writer.add(entry)
            folder.add(writer, summary(tid - 1, tid))
    if newer:
        add(folder, summary(tid, tid + 1), [begun(tid + 1), *blob(1, b'new')])
    before = list(folder.entries(folder.branches[0].chain, merging.MANY))
    assert [entry[0] for entry in before] == [TRANSACTION, BLOB, CHUNK] * merging.MANY
    list(merging.merge(folder))
    (merged, _), = folder.branches[0].chain
    assert merged.format == 2
    assert list(folder.entries(folder.branches[0].chain, merging.MANY)) == before
