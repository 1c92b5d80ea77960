"""The site's user can write the index of a FileStorage, so it must not run any code."""
import os
import pickle
from contextlib import closing
from pathlib import Path

import pytest
import ZODB
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.utils import u64, z64

from ...copying.readers import FileReader
from ...history.index_files import open_filestorage
from ...migrate.damaged import IndexedSide
from ...migrate.uris import URISide
from ...standby.rescue import verify
from .jobs import copy_to_file


class Trace:
    """Unpickling it creates a directory."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def __reduce__(self) -> tuple[object, tuple[str]]:
        return os.mkdir, (str(self.path),)


@pytest.fixture
def trace(tmp_path: Path) -> Trace:
    return Trace(tmp_path / 'trace')


@pytest.fixture
def path(tmp_path: Path) -> Path:
    ZODB.DB(str(tmp_path / 'Data.fs')).close()
    return tmp_path / 'Data.fs'


def plant(path: Path, trace: Trace) -> None:
    Path('%s.index' % path).write_bytes(pickle.dumps({'pos': trace}, 3))


def uri(kind: str, path: Path) -> str:
    FileStorage(changes := str(path.with_name('Changes.fs'))).close()
    config = path.with_name('storage.conf')
    config.write_text('<filestorage>\npath %s\n</filestorage>' % path)
    return {'file': 'file://%s' % path, 'zconfig': 'zconfig:%s' % config,
            'demo': 'demo:(file://%s)/(file://%s)' % (path, changes)}[kind]


def test_zodb_would_run_it_and_a_real_index_is_used(path: Path, trace: Trace) -> None:
    with closing(open_filestorage(str(path))) as storage:
        assert storage._used_index
    plant(path, trace)
    FileStorage(str(path)).close()
    assert trace.path.exists()


@pytest.mark.parametrize('history', [True, False])
@pytest.mark.parametrize('kind', ['path', 'file', 'zconfig', 'demo'])
def test_of_a_source_and_of_a_target(path: Path, trace: Trace, kind: str, history: bool) -> None:
    copy = path.with_name('Copy.fs')
    plant(path, trace)
    plant(copy, trace)
    report = copy_to_file(path if kind == 'path' else uri(kind, path), copy, history=history)
    assert report.transactions == 1
    assert not trace.path.exists()


@pytest.mark.parametrize('kind', ['file', 'zconfig'])
def test_of_a_target_with_a_uri(path: Path, trace: Trace, kind: str) -> None:
    plant(path, trace)
    with closing(URISide(uri(kind, path), read_only=False)) as side:
        assert len(side.storage) == 1
    assert not trace.path.exists()


def test_of_rescued_transactions(path: Path, trace: Trace) -> None:
    with closing(FileStorage(str(path), blob_dir=str(path.with_name('blobs')))) as original:
        plant(path, trace)
        verify(original, 0, u64(original.lastTransaction()), str(path.parent))
    assert not trace.path.exists()


def test_the_extension_of_a_damaged_file_is_not_run_either(path: Path, trace: Trace) -> None:
    extension = pickle.dumps({'key': trace}, 3)
    with closing(FileStorage(str(path))) as storage:
        storage.tpc_begin(commit := TransactionMetaData(extension=extension))
        storage.store(storage.new_oid(), z64, storage.load(z64)[0], '', commit)
        storage.tpc_vote(commit)
        storage.tpc_finish(commit)
        side = IndexedSide(str(path), None, reader := FileReader(str(path)), False)
    with closing(reader):
        side.sync()
        assert list(side.transactions())[-1].extension == extension
    assert not trace.path.exists()
