"""Backup files of all formats."""
import zlib
from contextlib import closing

import msgpack
import pytest
import zstandard

from neo.backup.retention import merging
from neo.backup.store.directory import Directory
from neo.backup.store.entries import CHUNK
from neo.backup.store.errors import Damaged
from neo.backup.store.file_format import FORMAT, FRAME, ZSTD
from neo.backup.store.file_reader import _opened
from neo.formats.backups import BLOB, TRANSACTION, ZLIB

from .handmade import Format1Writer, OldWriter, add, entries_of, summary
from .test_contents import begun, blob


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


@pytest.mark.parametrize('format', [1, 2])
def test_old_files_are_merged_into_todays_format(folder: Directory, format: int) -> None:
    for tid in range(1, merging.MANY):
        writer = Format1Writer(folder.contents) if format == 1 else OldWriter(folder.contents, 2)
        with closing(writer):
            for entry in begun(tid), *blob(1, b'old'):
                writer.add(entry)
            folder.add(writer, summary(tid - 1, tid))
    add(folder, summary(tid, tid + 1), [begun(tid + 1), *blob(1, b'new')])
    assert {file.format for file in folder.intact.values()} == {format, FORMAT}
    before = list(entries_of(folder, folder.branches[0].chain, merging.MANY))
    assert [entry[0] for entry in before] == [TRANSACTION, BLOB, CHUNK] * merging.MANY
    list(merging.merge(folder))
    (merged, _), = folder.branches[0].chain
    assert merged.format == FORMAT
    assert list(entries_of(folder, folder.branches[0].chain, merging.MANY)) == before


def test_a_rewritten_blob_of_format_1_stays_in_its_file(folder: Directory) -> None:
    with closing(Format1Writer(folder.contents)) as writer:
        for entry in begun(1), *blob(1, b'old'):
            writer.add(entry)
        folder.add(writer, summary(0, 1))
    entries = list(folder.file_entries(summary(0, 1).name))
    rewritten = add(folder, summary(0, 1, branch=2, copy=2), entries)
    assert list(folder.file_entries(rewritten)) == entries
    assert not list(folder.blobs(rewritten))


def test_a_summary_has_the_key_that_only_neo_2_9_reads(folder: Directory) -> None:
    name = add(folder, summary(0, 3))
    with _opened(folder.medium, name, None) as opened:
        assert msgpack.unpackb(opened.packed_summary)['upto'] == 3
