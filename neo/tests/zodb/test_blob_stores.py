"""Storing blobs: files that vanish or change, full disks, links and aborts."""
import os
from pathlib import Path
from typing import Any

import pytest
import transaction
import ZODB
from ZODB.blob import Blob
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import ConflictError
from ZODB.utils import u64, z64

from ...client.blobs.transfer import _store_chunk
from ...client.exception import NEOStorageError
from ...client.packing.deletions import Change, return_of
from ...protocol.types import CHUNKS, Encoding
from ..alarms import before_line
from ..daemons import Cluster
from ..full_disk import SmallDisk
from .blob_calls import LARGE, files, read


def refused(storage: Any, path: Path, match: str) -> None:
    """It can't be stored, and nothing is left of that."""
    objects, txn = len(storage), TransactionMetaData()
    storage.tpc_begin(txn)
    with pytest.raises(NEOStorageError, match=match):
        storage.storeBlob(storage.new_oid(), z64, b'pickle', str(path), '', txn)
    storage.tpc_abort(txn)
    assert len(storage) == objects and not os.listdir(storage.temporaryDirectory())


def test_a_file_that_has_gone(cluster: Cluster, tmp_path: Path) -> None:
    refused(cluster.client(), tmp_path / 'nowhere', 'nowhere cannot be stored: .*No such file')


def test_a_full_blob_dir(cluster: Cluster, tmp_path: Path) -> None:
    """The file is ours, and nobody else removes it."""
    disk, path = SmallDisk(tmp_path / 'blobs', 100 << 10), tmp_path / 'file'
    try:
        path.write_bytes(LARGE)
        refused(cluster.client(blob_dir=disk.folder), path, 'cannot be stored: .*No space left')
        assert not path.exists()
    finally:
        disk.close()


def test_an_oid_that_can_be_none(cluster: Cluster, tmp_path: Path) -> None:
    storage, path, txn = cluster.client(), tmp_path / 'file', TransactionMetaData()
    path.write_bytes(LARGE)
    storage.tpc_begin(txn)
    with pytest.raises(ValueError, match='is not an oid'):
        storage.storeBlob(b'\xff' * 8, z64, b'pickle', str(path), '', txn)
    storage.tpc_abort(txn)
    assert path.exists() and not os.listdir(storage.temporaryDirectory())


def test_a_chunk_whose_oid_is_in_use_conflicts(cluster: Cluster, tmp_path: Path) -> None:
    storage, path, txn = cluster.client(), tmp_path / 'file', TransactionMetaData()
    oid, access = storage.new_oid(), cluster.client()._access
    chunk = return_of(CHUNKS + u64(oid) + 1, 0, Encoding.CHUNK, b'data')
    Change(access, access.core.past, [chunk]).end()
    path.write_bytes(LARGE)
    storage.tpc_begin(txn)
    storage.storeBlob(oid, z64, b'pickle', str(path), '', txn)
    with pytest.raises(ConflictError):
        storage.tpc_vote(txn)
    storage.tpc_abort(txn)


def test_a_folder_that_is_lost_before_the_end(cluster: Cluster, tmp_path: Path) -> None:
    """The transaction is committed, or aborted, all the same."""
    storage, path = cluster.client(blob_dir=tmp_path / 'blobs'), tmp_path / 'file'
    temporary = Path(storage.temporaryDirectory())
    for end in storage.tpc_finish, storage.tpc_abort:
        oid, txn = storage.new_oid(), TransactionMetaData()
        path.write_bytes(LARGE)
        storage.tpc_begin(txn)
        storage.storeBlob(oid, z64, b'pickle', str(path), '', txn)
        storage.tpc_vote(txn)
        temporary.rename(tmp_path / 'former')
        temporary.touch()                       # now it can neither be read nor written to
        tid = end(txn)
        temporary.unlink()
        (tmp_path / 'former').rename(temporary)
        if tid is not None:
            assert read(storage, (oid, tid)) == LARGE


def test_a_link(cluster: Cluster, tmp_path: Path) -> None:
    """It is consumed; the file that it leads to stays as it is, and the blob too."""
    storage, file, link = cluster.client(), tmp_path / 'file', tmp_path / 'link'
    file.write_bytes(LARGE)
    file.chmod(0o600)
    link.symlink_to(file)
    oid, txn = storage.new_oid(), TransactionMetaData()
    storage.tpc_begin(txn)
    storage.storeBlob(oid, z64, b'pickle', str(link), '', txn)
    storage.tpc_vote(txn)
    tid = storage.tpc_finish(txn)
    assert file.read_bytes() == LARGE and not link.is_symlink()
    assert file.stat().st_mode & 0o777 == 0o600
    file.write_bytes(b'other')
    assert read(storage, (oid, tid)) == LARGE


def test_a_file_that_changes(cluster: Cluster, tmp_path: Path) -> None:
    storage, path = cluster.client(), tmp_path / 'file'
    path.write_bytes(LARGE)
    with open(path, 'ab', 0) as file, before_line(
            1, _store_chunk.__code__.__eq__, lambda: file.write(b'more')):
        refused(storage, path, 'changed while it was being stored')


def test_an_abort_leaves_nothing(cluster: Cluster, tmp_path: Path) -> None:
    db = ZODB.DB(cluster.client(blob_dir=tmp_path))
    connection = db.open()
    connection.root()['blob'] = Blob(LARGE)
    transaction.savepoint()
    transaction.abort()
    connection.root()['blob'] = Blob(LARGE)
    transaction.abort()
    assert not files(tmp_path) and not os.listdir(db.storage.temporaryDirectory())
    connection.close()
