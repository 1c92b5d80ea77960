"""Blob contents: each is stored and read once, and none is trusted after damage."""
import os
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path
from random import Random
from typing import Any

import pytest

from neo.backup.medium.interface import UNFINISHED
from neo.backup.saving.reuse import Reuse
from neo.backup.source.source import BackupClient
from neo.backup.store.contents import PIECE
from neo.backup.store.directory import Directory
from neo.backup.store.entries import CHUNK, METADATA, REMOVED, STORED, STORED_BLOB, Entry
from neo.backup.store.errors import Damaged
from neo.backup.store.file_writer import CHECKPOINT, INDEXED
from neo.client.blobs import record as blob_record
from neo.protocol.checksum import checksum, record_checksum
from neo.protocol.limits import BLOB_CHUNK, MiB
from neo.protocol.types import CHUNKS, Encoding, StoredRecord

from ..full_disk import SmallDisk
from .handmade import add, entries_of, summary
from .sites import Site, address, fails, succeeds
from .test_folder import flip


def begun(tid: int) -> Entry:
    return METADATA, tid, tid, ' ', b'', b'', b'', ()


def blob(oid: int, data: bytes) -> Iterator[Entry]:
    yield STORED_BLOB, oid, Encoding.PLAIN, checksum(b'blob'), b'blob', None, len(data), None
    for start in range(0, len(data), BLOB_CHUNK):
        yield CHUNK, data[start:start + BLOB_CHUNK]


def files_in(folder: Any) -> list[Path]:
    return sorted(Path(folder).glob('blobs/??/*'))


def path_of(site: Site, data: bytes) -> Path:
    name = sha256(data).hexdigest()
    return site.folder / 'blobs' / name[:2] / name


def chunks_read(site: Site, start: int, copy: int = 1) -> int:
    """Return how many chunks a backup of the transactions from `start` reads from the cluster."""
    source, count = BackupClient('test', site.storage), 0
    with Directory(str(site.folder)).writing() as folder, folder.new_file() as writer:
        reuse = Reuse(folder, writer, copy)
        for _, entries in source.stored_transactions(start, source.read_state().last + 1,
                                                     reuse.digest, reuse.is_likely):
            for entry in entries:
                writer.add(entry)
                count += entry[0] == CHUNK
    return count


@pytest.mark.parametrize('key', [None, b'k' * 32])
def test_any_size_is_stored_once_and_any_damage_is_noticed(folder: Directory,
                                                           key: bytes | None) -> None:
    folder = Directory(folder.path, key)
    blobs = [Random(size).randbytes(size) for size in (0, 1, PIECE, 2 * PIECE + 1)]
    for tid in 1, 2:
        add(folder, summary(tid - 1, tid), [begun(tid), *[
            entry for oid, data in enumerate(2 * blobs) for entry in blob(oid, data)]])
    assert len(files_in(folder.path)) == len(blobs)
    assert not list(Path(folder.path).rglob(UNFINISHED + '*'))
    entries = entries_of(folder, folder.branches[0].chain, 2)
    assert b''.join([it[1] for it in entries if it[0] == CHUNK]) == b''.join(4 * blobs)
    for data in blobs[1:]:
        digest = sha256(data).digest()
        path = Path(folder.path, folder.contents.path(folder.contents.name(digest)))
        whole = path.read_bytes()
        assert (digest.hex() == path.name) == (whole == data) == (key is None)
        with folder.contents.open(digest, len(data)) as file:
            assert file.read() == data
        for changed in (whole[:-1], whole + b'\0', bytes([whole[0] ^ 1]) + whole[1:],
                        whole[:-1] + bytes([whole[-1] ^ 1])):
            path.write_bytes(changed)
            with pytest.raises(Damaged), folder.contents.open(digest, len(data)) as file:
                file.read(len(data))


def test_the_index_has_all_blobs_but_void_ones_and_survives_a_merge(folder: Directory) -> None:
    entries = [entry for oid in range(INDEXED + 1) for entry in blob(oid, b'%d' % (oid % 50))]
    names = [add(folder, summary(0, 1), [begun(1), *entries]), add(folder, summary(1, 2), [
        begun(2), *blob(0, bytes(3 * MiB)), (REMOVED, 0), *blob(1, b'last')])]
    with folder.new_file() as writer:
        for name in names:
            for frame in folder.frames(name):
                writer.add_frame(frame)
        folder.add(writer, summary(0, 2))
    found = list(folder.blobs(summary(0, 2).name))
    assert [(it.tid, it.oid) for it in found] == [*[(1, oid) for oid in range(INDEXED + 1)], (2, 1)]
    assert sorted({it.digest.hex() for it in found}) == list(folder.contents.names())
    assert [it[1] for it in folder.stored_entries(folder.branches[0].chain, 2)
            if it[0] == STORED_BLOB] == [it.oid for it in found]


def test_a_sweep_spares_what_a_writer_relies_on(folder: Directory) -> None:
    blobs = b'before', b'during', b'unused'
    add(folder, summary(0, 1), [begun(1), *[it for data in blobs for it in blob(0, data)]])
    before, during, unused = [sha256(data).digest() for data in blobs]
    with folder.new_file() as writer:
        writer.contents.require(before, 6)
        with folder.contents.sweeping() as remove:
            add(folder, summary(1, 2), [begun(2), *blob(0, b'during')])
            assert [remove(it.hex()) for it in (before, during, unused)] == [0, 0, 6]
        with pytest.raises(Damaged):
            writer.contents.require(unused, 6)


def test_a_large_transaction_resumes_after_its_saved_blobs(folder: Directory) -> None:
    data = bytes(CHECKPOINT // 8)

    def known() -> list[bool]:
        with folder.new_file() as writer:
            reuse = Reuse(folder, writer, 1)
            return [reuse.digest(StoredRecord(oid, tid, 0, checksum(b'blob'), b'blob', None),
                                 len(data)) is not None for tid, oid in ((5, 0), (5, 7), (6, 0))]
    with folder.new_file() as writer:
        for entry in [begun(5), *[it for oid in range(9) for it in blob(oid, data)]]:
            writer.add(entry)
        writer.digest_of(-1, b'', wait=True)
    folder.contents.recover()
    add(folder, summary(0, 4))
    assert known() == [True, True, False]
    add(folder, summary(4, 5))
    assert not list(Path(folder.path).rglob(UNFINISHED + '*'))


def test_records_are_kept_as_the_cluster_stores_them(site: Site) -> None:
    site.storage = site.cluster.client(compress=True)
    first = site.commit({0: b'root 1' + b' ' * 1000}, {1: bytes(BLOB_CHUNK + 1)})
    site.back_up()
    site.commit({}, {1: b''})
    site.pack()
    site.back_up()
    last = BackupClient('test', site.storage).read_state().last
    with Directory(str(site.folder)).reading() as folder:
        entries = list(folder.stored_entries(folder.branches[0].chain, last))
    metadata, root, stored = entries[:3]
    assert metadata[1:] == tuple(BackupClient('test', site.storage).metadata(first) or ())
    assert root[:3] == (STORED, 0, Encoding.ZLIB) and root[3] == record_checksum(root[4])
    chunks = list(blob_record.chunks_of(stored[4]))
    assert len(chunks) == 2 and chunks == [
        it[1] for it in entries if it[0] == STORED and it[1] >= CHUNKS and it[4] is None]
    assert site.restored() == site.contents()


def test_a_blob_is_read_from_the_cluster_once(site: Site) -> None:
    data = Random(0).randbytes(2 * BLOB_CHUNK)
    first = site.commit({0: b'root'}, {1: data, 2: data})
    site.commit({}, undo=site.commit({}, {1: b'small'}))
    assert chunks_read(site, first) == 5
    site.back_up()
    changed = site.commit({}, {1: b'other'})
    site.back_up()
    undone = site.commit({}, undo=changed)
    assert chunks_read(site, undone) == chunks_read(site, first, copy=2) == 0
    site.back_up('--full')
    assert len(files_in(site.folder)) == 3 and site.restored() == site.contents()
    said = succeeds('--list', site.folder)
    assert said.count('0.5 MB, of which 0.5 MB in blobs') == 2 and '0.5 MB in total' in said


def test_the_next_backup_replaces_what_check_has_found(site: Site) -> None:
    site.commit({0: b'root'})
    site.back_up()
    last = site.commit({}, {1: b'changed', 2: b'cut', 3: b'missing', 4: b'by hand'})
    site.back_up()
    flip(path_of(site, b'changed'), 0)
    flip(path_of(site, b'by hand'), 0)
    assert 'is damaged' in site.refused()
    os.truncate(path_of(site, b'cut'), 1)
    path_of(site, b'missing').unlink()
    assert 'blob 0x2' in fails('--list', site.folder) and 'blob 0x2' in site.refused()
    said = fails('--check', site.folder)
    assert 'blob 0x1' in said and 'intact file: 4' in said and 'to %#018x' % last in said
    flip(path_of(site, b'by hand'), 0)
    assert 'replaced' in site.back_up() and 'replaced' not in site.back_up()
    assert 'branch 2' not in succeeds('--check', site.folder)
    assert not list(site.folder.glob('blobs/damaged/*')) and site.restored() == site.contents()


def test_a_full_backup_and_a_new_revision_do_not_inherit_damage(site: Site) -> None:
    site.commit({0: b'root'}, {1: b'one', 2: b'two'})
    site.back_up()
    for path in files_in(site.folder):
        flip(path, 0)
    site.commit({}, {3: b'one'})
    site.back_up()
    assert path_of(site, b'one').read_bytes() == b'one'
    site.back_up('--full')
    succeeds('--check', site.folder)


def test_a_full_disk_keeps_no_content_of_a_discarded_file(site: Site) -> None:
    disk = SmallDisk(site.directory / 'disk', MiB)
    try:
        site.folder = Path(disk.folder, 'backup')
        site.commit({0: b'root'})
        site.back_up()
        with Directory(str(site.folder)).writing() as folder, folder.new_file() as writer:
            for entry in begun(1), *blob(1, bytes(MiB // 2)):
                writer.add(entry)
            writer.sync()
        site.commit({}, {1: b'x' * (MiB // 2)})
        site.back_up()
        assert len(files_in(site.folder)) == 1 and site.restored() == site.contents()
    finally:
        disk.close()


def test_an_object_is_restored_without_reading_other_blobs(site: Site) -> None:
    tid = site.commit({}, {1: b'wanted', 2: b'other'})
    site.commit({}, {1: b'later'})
    site.back_up()
    path_of(site, b'other').unlink()
    succeeds('--restore', site.folder, *address(site.cluster), '-y', '--object', '0x1',
             '--at', hex(tid))
    site.storage.sync()
    assert site.contents()[1][2] == b'wanted'
