"""Reading one file of a backup, in any format that a release has written."""
import errno
import io
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

import msgpack

from ...cluster.records import zstd
from ...cluster.table.facts import Facts
from ...formats import backups as old_formats
from ...protocol.checksum import checksum
from ...protocol.types import Policies
from ..medium.interface import Medium
from ..medium.local import as_medium
from .checksums_and_encryption import TAG, Checksums, Seal, seal_of
from .contents import Contents
from .entries import Entry
from .errors import KEY_SETTING, BackupError, Damaged, NotEncrypted, WrongKey
from .file_format import (FORMAT, FRAME, HEADER, INDEX, LENGTH, MAGIC, START, SUMMARY, ZSTD,
                          Erasure, Hole, IndexedBlob, Loss, Name, Omitted, Summary, index_of)

EDGE = 16384                    # bytes that are read at once from either end of a file


def read_summary(medium: str | Medium, name: Name, key: bytes | None) -> Summary:
    """Return the summary.  Raises Damaged for a torn file, BackupError for a wrong key."""
    with _opened(medium, name, key) as opened:
        return opened.summary


def read_frames(medium: str | Medium, name: Name, key: bytes | None,
                on_damaged_index: Callable[[], None] | None = None) -> Iterator[bytes]:
    """Yield the frames as passed to `Writer.add_frame`.  Raises Damaged, except for an INDEX frame
    if there is `on_damaged_index`."""
    with _opened(medium, name, key) as opened:
        yield from opened.frames(on_damaged_index)


def read_entries(medium: str | Medium, name: Name, key: bytes | None) -> Iterator[Entry]:
    """Yield the entries of a file.  Raises Damaged."""
    return entries_in(name, read_frames(medium, name, key))


def entries_in(name: Name, frames: Iterable[bytes]) -> Iterator[Entry]:
    return old_formats.converted(_unpacked(name, frames))


def _unpacked(name: Name, frames: Iterable[bytes]) -> Iterator[Entry]:
    entries = msgpack.Unpacker(use_list=False, max_buffer_size=0)
    for frame in frames:
        if frame[:1] != INDEX:
            try:
                entries.feed(_decompressed(frame))
            except ValueError as error:
                raise Damaged('%s is damaged: %s' % (name, error))
            yield from entries


def _decompressed(frame: bytes) -> bytes | memoryview:
    kind, data = frame[:1], memoryview(frame)[1:]
    if kind == ZSTD:
        return zstd.decompress(data, FRAME)
    return old_formats.decompressed(kind, data, FRAME)


def read_index(medium: str | Medium, name: Name, key: bytes | None) -> Iterator[IndexedBlob]:
    """Yield the blobs that have a digest, in no particular order.  Raises Damaged."""
    with _opened(medium, name, key) as opened:
        yield from blobs_in(opened.read_index())


def blobs_in(index_frames: Iterable[bytes]) -> Iterator[IndexedBlob]:
    for frame in index_frames:
        yield from index_of(frame)


class Excerpt(NamedTuple):
    """Parts of a file, without their seals."""
    format: int
    summary: bytes
    index_frames: tuple[bytes, ...] | None


def read_excerpt(medium: Medium, name: Name, key: bytes | None, most: int) -> Excerpt:
    """Leave out the index if it has more than so many blobs.  Raises Damaged."""
    with _opened(medium, name, key) as opened:
        index = tuple(opened.read_index()) if opened.summary.blobs <= most else None
        return Excerpt(opened.summary.format, opened.packed_summary, index)


def read_notes(contents: Contents) -> Iterator[IndexedBlob]:
    """Yield the blobs that an interrupted writer has saved."""
    return blobs_in(contents.notes())


class Ranges:
    """Reads parts of a file.  Its two ends are read only once, and a small file is nothing else."""

    def __init__(self, medium: Medium, name: str) -> None:
        self._medium, self._name = medium, name
        self.gap = 2 * FRAME if medium.is_remote else EDGE      # cheaper to read than to skip
        with medium.open(name, 0, EDGE) as stream:
            self.size, self.head = stream.size, stream.read(EDGE)
        self._tail, self._tail_start = self.head, max(0, self.size - EDGE)
        if self._tail_start:
            with medium.open(name, self._tail_start) as stream:
                self._tail = stream.read(EDGE)

    @contextmanager
    def open(self, start: int, stop: int) -> Iterator[Callable[[int], bytes]]:
        if start >= self._tail_start:
            yield io.BytesIO(self._tail[start - self._tail_start:]).read
        else:
            with self._medium.open(self._name, start, stop) as stream:
                yield stream.read

    def read(self, start: int, stop: int) -> bytes:
        with self.open(start, stop) as read:
            return read(stop - start)


class Opened(NamedTuple):
    file: Ranges
    seal: Seal
    summary: Summary
    end: int                    # of its frames
    index_frames: tuple[tuple[int, int], ...]
    packed_summary: bytes

    def frames(self, on_damaged_index: Callable[[], None] | None) -> Iterator[bytes]:
        number, place = 0, START
        with self.file.open(place, self.end) as read:
            while place < self.end:
                try:
                    frame, place = self._frame(read, number, place)
                except Damaged:
                    if not (on_damaged_index and (place := self._after_index(number, place))):
                        raise
                    on_damaged_index()
                else:
                    yield frame
                number += 1

    def _after_index(self, number: int, place: int) -> int:
        """Return the end of a damaged frame if it can be skipped, otherwise 0.  Its length may be
        wrong: the seal of the next frame shows that, unless it seems to be the last one."""
        start = place + LENGTH.size
        stop = start + int.from_bytes(self.file.read(place, start))
        if (number, place) not in self.index_frames or stop > min(self.end, start + 2 * FRAME):
            return 0
        skipped = self.file.read(start, stop) if stop == self.end else b''
        ends_with_frame = any(LENGTH.unpack_from(skipped, at)[0] == len(skipped) - at - LENGTH.size
                              for at in range(len(skipped) - LENGTH.size - TAG))
        return 0 if ends_with_frame else stop

    def read_index(self) -> Iterator[bytes]:
        """Yield the INDEX frames.  A merged file has many, close to each other."""
        runs: list[list[tuple[int, int]]] = []
        for number, place in self.index_frames:
            if not runs or place - runs[-1][-1][1] > self.file.gap:
                runs.append([])
            runs[-1].append((number, place))
        for run in runs:
            reached, stop = run[0][1], min(self.end, run[-1][1] + LENGTH.size + 2 * FRAME)
            with self.file.open(reached, stop) as read:
                for number, place in run:
                    read(place - reached)
                    frame, reached = self._frame(read, number, place)
                    yield frame

    def _frame(self, read: Callable[[int], bytes], number: int, place: int) -> tuple[bytes, int]:
        """Return the next frame, and the offset of its end."""
        length = int.from_bytes(read(LENGTH.size), 'big')
        stop = place + LENGTH.size + length
        fits = length <= 2 * FRAME and stop <= self.end
        frame = self.seal.open(number, read(length)) if fits else None
        if frame is None:
            raise Damaged('%s is damaged after byte %d' % (self.summary.name, place))
        return frame, stop


@contextmanager
def _opened(medium: str | Medium, name: Name, key: bytes | None) -> Iterator[Opened]:
    with _read_errors_as_damage(name):
        file = Ranges(as_medium(medium), str(name))
        yield _read_summary(file, name, *_read_header(file.head, name, key))


def matching_key(medium: Medium, name: Name, keys: Iterable[bytes]) -> bytes | None:
    """Return the one of these keys with which the file is encrypted, if any.  Raises Damaged."""
    with _read_errors_as_damage(name), medium.open(str(name), 0, START) as stream:
        head = stream.read(START)
    for key in keys:
        try:
            _read_header(head, name, key)
        except Damaged:
            raise
        except BackupError:
            continue
        return key
    return None


@contextmanager
def _read_errors_as_damage(name: Name) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno not in (errno.EIO, errno.ENOENT):
            raise
        raise Damaged('%s cannot be read: %s' % (name, error.strerror))


def _read_header(head: bytes, name: Name, key: bytes | None) -> tuple[Seal, int]:
    header = head[:HEADER.size]
    if head[HEADER.size:START] != checksum(header) or not header.startswith(MAGIC):
        raise Damaged('%s is damaged at its beginning' % (name,))
    _, version, encrypted, salt, key_check = HEADER.unpack(header)
    if not 1 <= version <= FORMAT:
        raise BackupError('%s was written by a later release (format %d): upgrade neobackup'
                          % (name, version))
    if encrypted and key is None:
        raise WrongKey('the backup is encrypted: specify its key with ' + KEY_SETTING)
    if not encrypted and key is not None:
        raise NotEncrypted('%s is not encrypted, but %s gives a key. Remove that setting, or begin'
                           ' an encrypted backup in an empty place' % (name, KEY_SETTING))
    if key is None and version in old_formats.SEAL_HASHES:
        seal: Seal = Checksums(salt, old_formats.SEAL_HASHES[version])
    else:
        seal = seal_of(salt, key)
    if seal.key_check != key_check:
        raise WrongKey('%s was encrypted with a different key. Specify that key with %s. A new key'
                       ' needs a new backup, in an empty place' % (name, KEY_SETTING))
    return seal, version


def _read_summary(file: Ranges, name: Name, seal: Seal, format: int) -> Opened:
    stop = file.size - LENGTH.size
    end = stop - int.from_bytes(file.read(stop, file.size), 'big')
    data = None
    if START <= end and stop - end <= 16 * FRAME:
        data = seal.open(SUMMARY, file.read(end, stop))
    found = data and _fields_of(data)
    if not data or not found or found['end'] != end:
        raise Damaged('%s is truncated, or damaged at its end' % (name,))
    if Name(*found['name']) != name:
        raise Damaged('%s was renamed: its original name is %s' % (name, Name(*found['name'])))
    return Opened(file, seal, summary_of(data, format), end, found['index'], data)


def _fields_of(packed: bytes) -> dict[str, Any]:
    return {**old_formats.SUMMARY_DEFAULTS, **msgpack.unpackb(packed, use_list=False)}


def summary_of(packed: bytes, format: int) -> Summary:
    found = _fields_of(packed)
    found.update(name=Name(*found['name']), format=format,
                 omitted=Omitted(*found.get('omitted', ())),
                 holes=tuple([Hole(*hole) for hole in found['holes']]))
    facts = found['facts']
    found['facts'] = facts and _facts_of(facts)
    erasure = found.get('erasure')
    found['erasure'] = erasure and Erasure(*erasure[:len(Erasure._fields)])
    found.setdefault('unconfirmed', False)
    if 'diverged' in found:
        found['complete'], found['incomplete_after'] = found['diverged']
    found['diverged'] = 'diverged' in found
    found['losses'] = tuple([Loss(*loss) for loss in found.get('losses', ())])
    return Summary(*[found[field] for field in Summary._fields])


def _facts_of(values: tuple[Any, ...]) -> Facts:
    """Ignore what a later release has appended."""
    facts = Facts(*values[:len(Facts._fields)])
    policies: Any = facts.policies
    return facts._replace(policies=policies and Policies.of(policies[:len(Policies._fields)]))
