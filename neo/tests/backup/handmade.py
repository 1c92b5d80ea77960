"""Backup files that are written without a cluster.  Tids are small numbers."""
import os
import shutil
import zlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from neo.backup.store.checksums_and_encryption import Checksums, seal_of
from neo.backup.store.contents import Contents
from neo.backup.store.directory import Directory
from neo.backup.store.entries import CHUNK, LOST, METADATA, REFERENCED, STORED, STORED_BLOB, Entry
from neo.backup.store.file_format import HEADER, MAGIC, START, Name, Summary
from neo.backup.store.file_writer import Writer
from neo.client.encoding.compression import decompress
from neo.cluster.ids import without_chunks
from neo.formats.backups import BLOB, RECORD, SEAL_HASHES, TRANSACTION, ZLIB, converted
from neo.protocol.checksum import checksum
from neo.protocol.types import CHUNKS


def logical(entries: Iterable[Entry],
            read: Callable[[Entry], Iterable[bytes]]) -> Iterator[Entry]:
    """Yield entries as format 1 would have them.  `read(entry)` returns the bytes of a blob that
    has a digest."""
    for entry in entries:
        kind = entry[0]
        if kind == STORED:
            _, oid, encoding, _, data, data_tid = entry
            if oid < CHUNKS:
                yield RECORD, oid, data and decompress(encoding, data), data_tid
        elif kind == METADATA:
            yield TRANSACTION, entry[1], *entry[3:7], without_chunks(entry[7])
        elif kind in (STORED_BLOB, REFERENCED, LOST):
            _, oid, encoding, _, data, data_tid, _, digest = entry
            yield BLOB, oid, decompress(encoding, data), data_tid
            if digest is not None:
                for chunk in read(entry):
                    yield CHUNK, chunk
        else:
            yield entry


def entries_of(folder: Directory, chain: Any, point: int,
               with_contents: bool = True) -> Iterator[Entry]:
    return logical(folder.stored_entries(chain, point),
                   folder.contents.read_blob if with_contents else lambda _: ())


class OldWriter(Writer):
    """Writes the header, the seals and the frames of format 1 or 2."""

    def __init__(self, contents: Contents, format: int) -> None:
        super().__init__(contents)
        salt = os.urandom(32)
        self._seal = seal_of(salt, contents.key)
        if contents.key is None and format in SEAL_HASHES:
            self._seal = Checksums(salt, SEAL_HASHES[format])
        header = HEADER.pack(MAGIC, format, contents.key is not None, salt, self._seal.key_check)
        self._file.discard()
        self._file = contents.medium.create()
        self._file.write(header + checksum(header))

    def _sealed(self, number: int, kind: bytes | None, data: bytes) -> bytes:
        if kind is None:
            return super()._sealed(number, ZLIB, zlib.compress(data))
        return super()._sealed(number, kind, data)


class Format1Writer(OldWriter):
    """Writes a file as NEO 2.1 did."""

    def __init__(self, contents: Contents) -> None:
        super().__init__(contents, 1)

    def add(self, entry: Entry) -> None:
        for part in logical([entry], self._contents.read_blob):
            self._waiting += self._pack(part)
            self._cut()


def summary(after: int, last: int, branch: int = 1, copy: int = 1, **fields: Any) -> Summary:
    return Summary(
        Name(copy, branch, after, last), 'test', b'cluster', b'history', parent=0, fork=0,
        first=after + 1, transactions=last - after, blobs=0, holes=(), packed=0, complete=True,
        began=0.0, time=0.0, level=0)._replace(**fields)


def begun(tid: int) -> Entry:
    return TRANSACTION, tid, ' ', b'', b'', b'', ()


def add(folder: Directory, file: Summary, entries: Iterable[Entry] | None = None) -> Name:
    """By default, the file has an empty transaction for each of its tids."""
    if entries is None:
        entries = map(begun, range(file.name.after + 1, file.name.last + 1))
    with folder.new_file() as writer:
        for entry in converted(entries):
            writer.add(entry)
        folder.add(writer, file)
    return file.name


def path_of(folder: Directory, name: Any) -> Path:
    return Path(folder.path, str(name))


def on_disk(folder: Directory) -> set[Name]:
    return set(filter(None, [Name.parse(path.name) for path in Path(folder.path).iterdir()]))


def corrupt(folder: Directory, name: Name) -> None:
    """Change a byte of the first frame.  The summary stays readable."""
    data = bytearray(path_of(folder, name).read_bytes())
    data[START + 5] ^= 1
    path_of(folder, name).write_bytes(data)


def fetch(vault: Path, place: Path) -> None:
    """As `rsync --ignore-existing` does."""
    def copy_if_missing(source: str, target: str) -> None:
        if not os.path.exists(target):
            shutil.copy2(source, target)

    shutil.copytree(vault, place, dirs_exist_ok=True, copy_function=copy_if_missing)
