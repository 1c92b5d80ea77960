"""Blobs are copied between two FileStorages."""
import filecmp
import os
import shutil
import time
from pathlib import Path

import pytest
import ZODB
from ZODB.FileStorage import FileStorage

from ...copying.filestorage import FileSide, NewFileSide
from ...copying.migration import Differ, Migration, survey
from ...copying.sides import StorageSide
from ...history.errors import MigrationError
from ..full_disk import SmallDisk
from . import databases
from .copies import migrate, records, silence


def test_blobs(tmp_path, destination):
    source, blob_dirs = str(tmp_path / 'blobs.fs'), [str(tmp_path / name) for name in 'ab']
    databases.with_blobs(source, blob_dirs[0])
    with pytest.raises(MigrationError, match='the source has blobs: specify .* --blob-dir'):
        migrate(source, destination)
    assert not os.path.exists(destination)
    from_, to = FileSide(source, blob_dirs[0]), NewFileSide(destination, blob_dirs[1])
    job = Migration(from_, to, silence())
    job.run()
    job.check()
    job.verify()
    to.close()
    assert records(source) == records(destination)
    assert not filecmp.dircmp(*blob_dirs).diff_files


def test_lost_blobs(tmp_path, destination):
    """An empty folder in place of the right one is nothing to go on with, unless that is wanted."""
    source, files, none = (str(tmp_path / name) for name in ('blobs.fs', 'files', 'none'))
    databases.with_blobs(source, files)
    os.mkdir(none)
    from_, to = FileSide(source, none), NewFileSide(destination, str(tmp_path / 'copies'))
    from_.may_lack_files = False
    with pytest.raises(MigrationError, match='blob 0x1 .* is missing in .* --lost-blobs'):
        Migration(from_, to, silence()).run()
    from_.may_lack_files = True
    survey(from_, silence(), time.time())
    job = Migration(from_, to, silence())
    job.run()
    job.check()
    to.close()
    assert records(source) == records(destination) and len(from_.lost) == 20 + 9 + 1


@pytest.mark.parametrize('open_side', [
    FileSide, lambda path, files: StorageSide('zconfig:it', FileStorage(path, blob_dir=files))])
def test_lost_blobs_are_found_first(tmp_path, open_side):
    """That of an undo too, whose record has no data of its own."""
    source, files = str(tmp_path / 'blobs.fs'), str(tmp_path / 'files')
    databases.with_blobs(source, files)
    side = open_side(source, files)
    side.may_lack_files = False
    survey(side, silence(), time.time())
    tid = '0x' + records(source)[-1][0].hex()
    undone, = Path(files).rglob(tid + '.blob')
    undone.unlink()
    with pytest.raises(MigrationError, match='has 1 blob without a file: 0xa in transaction %s. '
                       'Nothing was copied.* --lost-blobs' % tid):
        survey(side, silence(), time.time())
    shutil.rmtree(files)
    with pytest.raises(MigrationError, match='has 30 blobs without a file: 0x1 in transaction 0x'
                       r'\w+, 0x2 in transaction 0x\w+, 0x3 in transaction 0x\w+ and others. '):
        survey(side, silence(), time.time())
    side.close()


def test_a_folder_that_is_in_use(tmp_path, destination):
    """Its files are somebody else's."""
    file = tmp_path / 'precious'
    file.write_text('data')
    with pytest.raises(MigrationError, match='is not empty'):
        NewFileSide(destination, str(tmp_path))
    assert os.listdir(tmp_path) == ['precious'] and file.read_text() == 'data'


def test_a_folder_that_is_not_there(tmp_path):
    with pytest.raises(MigrationError, match='there is no directory %s/backup$' % tmp_path):
        NewFileSide(str(tmp_path / 'backup' / 'Data.fs'))


def test_a_full_disk_for_blobs(tmp_path, destination):
    """It is named, and keeps nothing that is not whole."""
    source, files = str(tmp_path / 'blobs.fs'), str(tmp_path / 'files')
    databases.with_blobs(source, files)
    disk = SmallDisk(tmp_path / 'small', 1 << 20)
    try:
        to = NewFileSide(destination, disk.folder)
        with pytest.raises(OSError, match='No space left') as info:
            Migration(FileSide(source, files), to, silence()).run()
        to.close()
        assert info.value.filename == os.path.join(disk.folder, 'tmp')
        assert os.listdir(info.value.filename) == []
    finally:
        disk.close()


def test_no_place_for_blobs(tmp_path, destination):
    """A storage that a URI has opened."""
    source, files = str(tmp_path / 'blobs.fs'), str(tmp_path / 'files')
    databases.with_blobs(source, files)
    to = StorageSide('file://it', FileStorage(destination)).to_write()
    with pytest.raises(MigrationError, match='file://it cannot store blobs'):
        Migration(FileSide(source, files), to, silence()).run()
    to.close()


def test_a_blob_that_differs(tmp_path, destination):
    source, blob_dirs = str(tmp_path / 'blobs.fs'), [str(tmp_path / name) for name in 'ab']
    databases.with_blobs(source, blob_dirs[0])
    shutil.copy(source, destination)
    shutil.copytree(blob_dirs[0], blob_dirs[1])
    path = max((path for path in Path(blob_dirs[1]).rglob('*.blob')), key=os.path.getsize)
    path.chmod(0o600)
    path.write_bytes(path.read_bytes()[:-1] + b'!')
    to = NewFileSide(destination, blob_dirs[1])
    with pytest.raises(Differ, match='blob 0x14 has 1650732 bytes'):
        Migration(FileSide(source, blob_dirs[0]), to, silence()).run()
    to.close()


def test_text_that_looks_like_a_blob(tmp_path, destination):
    source = str(tmp_path / 'source.fs')
    db = ZODB.DB(FileStorage(source))
    with db.transaction() as connection:
        connection.root()['not a blob'] = 'ZODB.blob'
    db.close()
    migrate(source, destination)
