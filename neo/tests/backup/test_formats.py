"""Backup directories that go back and forth between NEO 2.1 and this release."""
import shutil
from contextlib import closing
from pathlib import Path

import pytest
from ZODB.FileStorage import FileStorage

from neo.backup.retention import merging
from neo.backup.store.directory import Directory
from neo.backup.store.entries import BLOB, CHUNK, TRANSACTION
from neo.local.process import Child
from neo.protocol.packets import SetPackMetadata, SetPolicy

from .. import former
from ..daemons import Cluster
from .handmade import add, summary
from .sites import Site, address, contents, succeeds
from .test_contents import begun, blob


def formats(folder: Path) -> list[int]:
    with Directory(str(folder)).reading() as directory:
        return [file.format for _, file in sorted(directory.intact.items())]


@pytest.mark.skipif(not former.is_there(), reason='needs the history of the repository')
def test_a_directory_of_2_1_stays_readable_while_the_cluster_can_be_downgraded(
        tmp_path: Path) -> None:
    with Cluster(admin=True, placement='modulo') as cluster, former.Releases() as start:
        def old(*arguments: object) -> tuple[int, str]:
            log = tmp_path / 'old.log'
            log.write_text('')
            child = start('neo.scripts.neobackup', list(map(str, arguments)), str(tmp_path),
                          str(log))
            assert isinstance(child, Child)
            child._process.wait(60)
            return child.reap(), log.read_text()
        cluster.wait_running()
        cluster.ask(SetPackMetadata(False))
        for policy in 'check-every', 'rebuild-after':
            cluster.ask(SetPolicy(policy, None))
        site = Site(cluster, tmp_path)
        first = site.commit({0: b'root 1'}, {1: b'of 2.1'})
        then = site.contents()
        assert old(site.folder, *address(cluster))[0] == 0
        site.commit({}, undo=site.commit({}, {1: b'undone', 2: b''}))
        site.back_up()
        site.commit({}, {2: b'of 2.1 again'})
        assert old(site.folder, *address(cluster))[0] == 0
        assert formats(site.folder) == [1, 1, 1] and not (site.folder / 'blobs').exists()
        path, blobs = str(tmp_path / 'Data.fs'), str(tmp_path / 'blobs')
        assert old('--restore', site.folder, '--to-filestorage', path, '-b', blobs)[0] == 0
        with closing(FileStorage(path, blob_dir=blobs, read_only=True)) as copy:
            assert contents(copy, Site.OIDS) == site.contents() == site.restored()

        full = shutil.copytree(site.folder, tmp_path / 'full')
        succeeds(full, *address(cluster), '--full')
        assert formats(full) == [1, 1, 1, 2]
        cluster.ask(SetPolicy('check-every', 86400))
        site.commit({}, undo=site.commit({}, {1: b'of 2.2'}))
        site.back_up()
        assert formats(site.folder) == [1, 1, 1, 2]
        assert site.restored() == site.contents() and site.restored('--at', hex(first)) == then
        succeeds('--check', site.folder)

        before = sorted(site.folder.rglob('*'))
        status, said = old(site.folder, *address(cluster), '--full', '--keep', '1h')
        assert status == 1 and 'written by a later release (format 2)' in said
        assert sorted(site.folder.rglob('*')) == before


@pytest.mark.parametrize('newer', [0, 1])
def test_a_merged_file_has_the_latest_format_of_its_parts(folder: Directory, newer: int) -> None:
    for tid in range(1, merging.MANY + 1 - newer):
        with folder.new_file(1) as writer:
            for entry in begun(tid), *blob(1, b'old'):
                writer.add(entry)
            folder.add(writer, summary(tid - 1, tid))
    if newer:
        add(folder, summary(tid, tid + 1), [begun(tid + 1), *blob(1, b'new')])
    before = list(folder.entries(folder.branches[0].chain, merging.MANY))
    assert [entry[0] for entry in before] == [TRANSACTION, BLOB, CHUNK] * merging.MANY
    list(merging.merge(folder))
    (merged, _), = folder.branches[0].chain
    assert merged.format == 1 + newer
    assert list(folder.entries(folder.branches[0].chain, merging.MANY)) == before
