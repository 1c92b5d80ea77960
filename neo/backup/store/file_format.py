"""One file of a backup: a header, frames and a summary (docs/design/backup-format.md)."""
import errno
import io
import os
import re
import struct
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any, NamedTuple

import msgpack

from ...bucket.names import Reference
from ...client.blobs import record as blob_record
from ...cluster.records import zstd
from ...cluster.table.facts import Facts
from ...formats import backups as old_formats
from ...protocol.checksum import checksum
from ...protocol.limits import MiB
from ...protocol.types import Encoding, Policies
from ..medium.interface import Medium
from ..medium.local import as_medium
from .checksums_and_encryption import TAG, Checksums, Seal, seal_of
from .contents import Additions, Contents, NewContent
from .entries import CHUNK, LOST, METADATA, REMOVED, STORED_BLOB, Entry
from .errors import KEY_SETTING, BackupError, Damaged, NotEncrypted, WrongKey
from .workers import Workers

MAGIC = b'NEO backup\n'
FORMAT = 3
ZSTD_LEVEL = 3
HEADER = struct.Struct('>11sB?32s16s')  # magic, version, encrypted, salt, key check; a checksum
START = HEADER.size + TAG               # where frames begin
LENGTH = struct.Struct('>I')
FRAME = MiB                     # bytes of entries in a frame
SUMMARY = (1 << 64) - 1         # the frame number of the summary
INDEX, ZSTD = b'\2', b'\3'      # the first byte of a frame
CHECKPOINT = 32 * MiB           # bytes of blobs in one transaction, after which they are saved
INDEXED = 4096                  # blobs in an INDEX frame
EDGE = 16384                    # bytes that are read at once from either end of a file
NAME = re.compile(r'(\d{4,})-(\d{4,})-([0-9a-f]{16})-([0-9a-f]{16})(?:\.r([1-9]\d*))?\.neobackup')
DISCARDED = 0                   # replaces the number of a full backup: see Extent
EXTENT = re.compile(r'0000-(\d{4,})-(\d{4,})-([0-9a-f]{16})\.extent')


class Name(NamedTuple):
    """The file has the transactions above `after`, up to `last`."""
    copy: int                   # the first branch of its full backup
    branch: int
    after: int
    last: int
    rewrite: int = 0            # above 0, it replaces files with a lower number: consolidation.py

    def __str__(self) -> str:
        return '%04d-%04d-%016x-%016x%s.neobackup' % (
            *self[:4], '.r%d' % self.rewrite if self.rewrite else '')

    @classmethod
    def parse(cls, text: str) -> 'Name | None':
        found = NAME.fullmatch(text)
        return found and cls(int(found[1]), int(found[2]), int(found[3], 16), int(found[4], 16),
                             int(found[5] or 0))


class Extent(NamedTuple):
    """The name of an empty file: this branch has reached `last`.  It sorts before all other files,
    so a copy of the directory that was cut short has it.  With the copy DISCARDED, the branch was
    removed at that point."""
    copy: int
    branch: int
    last: int

    def __str__(self) -> str:
        return '0000-%04d-%04d-%016x.extent' % self

    @classmethod
    def parse(cls, text: str) -> 'Extent | None':
        found = EXTENT.fullmatch(text)
        return found and cls(int(found[1]), int(found[2]), int(found[3], 16))


class Hole(NamedTuple):
    """The points in time with start <= tid < stop cannot be restored."""
    start: int
    stop: int
    packed: bool                # otherwise a truncation caused the hole


LOST_METADATA, LOST_RECORD, LOST_BLOB, LOST_CHUNKS = range(4)


class Loss(NamedTuple):
    """What no storage had intact, so that the operator has let the backup do without it."""
    tid: int
    kind: int
    oid: int = 0                # of a record or a blob

    def __str__(self) -> str:
        names = {LOST_METADATA: 'the metadata', LOST_RECORD: 'object %#x' % self.oid,
                 LOST_BLOB: 'blob %#x' % self.oid}
        return '%s of transaction %#018x' % (names.get(self.kind, 'some blob data'), self.tid)

    @property
    def is_revision(self) -> bool:
        return self.kind in (LOST_RECORD, LOST_BLOB)


class Omitted(NamedTuple):
    """What a rewritten file lacks, compared with the files that were read from the cluster."""
    records: tuple[tuple[int, int], ...] = ()   # each survey that has omitted any, and how many
    survey: int = 0             # the number of the survey by which it was written
    before: int = 0             # earlier surveys must have omitted so many from earlier files
    done: int = 0               # it has ended the consolidation up to this tid


class Erasure(NamedTuple):
    """A consolidation that leaves nothing of what packs have removed: retention/deadline.py."""
    number: int
    time: float                 # it covers the packs up to then, which had these Facts:
    packed: int = 0
    collected: int = 0
    pruned: int = 0
    is_finished: bool = False   # only in its last file
    omitted: int = 0            # records that the chain lacked when it was finished


class Summary(NamedTuple):
    name: Name
    cluster: str
    cluster_id: bytes
    history: bytes
    parent: int                 # the branch that covers everything up to `fork`; 0: none
    fork: int
    first: int                  # tid of its first transaction; 0: it has none
    transactions: int
    blobs: int
    holes: tuple[Hole, ...]
    packed: int                 # up to where the cluster was packed
    complete: bool              # `last` was the last transaction at `time`, and can be restored
    began: float                # `time` of the first file that was merged into it
    time: float
    level: int                  # how often it was merged
    facts: Facts | None = None  # of the cluster after the file was read; None: unknown
    pruned: int = 0             # how far the cluster itself had pruned when this branch began
    omitted: Omitted = Omitted()
    losses: tuple[Loss, ...] = ()
    format: int = FORMAT        # from the header: `Writer.finish` ignores it
    incomplete_after: int | None = None     # later points of the branch have only part of the data
    diverged: bool = False      # its branch began during a fork: see sides.py
    follows: tuple[int, ...] = ()       # the last branches of its side before its own: sides.py
    hosts: tuple[str, ...] = ()         # the one that has made the backup, and then the masters
    erasure: Erasure | None = None          # the last one that has rewritten any part of it
    unconfirmed: bool = False   # a clone may have begun its branch: see Directory.unconfirmed


class IndexedBlob(NamedTuple):
    """A blob in the index of a file."""
    tid: int
    oid: int
    checksum: bytes             # BLAKE2b of its record, whichever checksum that has itself
    size: int
    digest: bytes
    included: bool              # it has a content file; otherwise it is only referenced
    reference: Reference | None     # its object, if the cluster has it in a bucket
    lost: bool = False          # that object could not be included


def indexed_blob(tid: int, entry: Entry) -> IndexedBlob:
    kind, oid, encoding, _, data, _, size, digest = entry
    reference = blob_record.parse(data).reference if encoding == Encoding.BLOB else None
    return IndexedBlob(tid, oid, checksum(data), size, digest, kind == STORED_BLOB, reference,
                       kind == LOST)


class Writer:
    """A new file in the directory of these `contents`.  `close` removes it unless it was finished.
    Other threads compress and seal its frames, and write the contents of its blobs.

    `size` counts the bytes written so far, without contents."""

    def __init__(self, contents: Contents) -> None:
        salt, key = os.urandom(32), contents.key
        self._contents = contents
        self._medium, self._seal = contents.medium, seal_of(salt, key)
        self._file = self._medium.create()
        header = HEADER.pack(MAGIC, FORMAT, key is not None, salt, self._seal.key_check)
        self._file.write(header + checksum(header))
        self.size = START
        self._pack = msgpack.Packer().pack
        self._workers = Workers(self._medium.is_remote)
        self.contents = Additions(contents, self._workers)
        self._tid = 0
        self._blob: tuple[Entry, NewContent] | None = None      # its chunks are arriving
        # An entry waits for the digest of its blob, and the packed entries after it wait too.
        self._delayed: deque[tuple[int, Entry, Future[tuple[int, bytes]], bytearray]] = deque()
        self._waiting = self._end = bytearray()     # for the next frame; where entries are added
        self._frames = 0
        self._sealing: deque[tuple[int, bool, Future[bytes]]] = deque()
        self._indexed: list[IndexedBlob] = []
        self._index: list[tuple[int, int]] = []     # the number and offset of each INDEX frame
        self._digests: dict[tuple[int, bytes], bytes] = {}      # by oid and checksum of the record
        self._unsaved: list[IndexedBlob] = []       # new blobs of one transaction
        self._unsaved_size = 0

    def add(self, entry: Entry) -> None:
        """Add an entry (entries.py).  Raises Damaged if it names a content file that the directory
        lacks."""
        kind = entry[0]
        if self._blob is not None:
            if kind == CHUNK:
                if self._delayed and self._delayed[0][2].done():
                    self._resolve(len(self._delayed) - 1)
                return self._blob[1].add(entry[1])
            self._end_blob(kind in (REMOVED, LOST) and entry[1] == self._blob[0][1])
        if kind < STORED_BLOB:
            if kind == METADATA:
                self._tid = entry[1]
        elif entry[6] is None:
            entry = old_formats.unconverted_blob(entry)
        elif entry[7] is None:
            self._blob = entry, self.contents.new()
            return
        else:
            if kind == STORED_BLOB:
                self.contents.require(entry[7], entry[6])
            self._add_to_index(self._tid, entry)
        self._end += self._pack(entry)
        if len(self._end) >= FRAME:
            self._resolve(0)

    def add_stored(self, entries: Iterable[Entry]) -> list[int]:
        """Add STORED entries, faster than one by one.  Return their oids."""
        if self._blob is not None:
            self._end_blob()
        oids, pack = [], self._pack
        for entry in entries:
            oids.append(entry[1])
            self._end += pack(entry)
            if len(self._end) >= FRAME:
                self._resolve(0)
        return oids

    def _end_blob(self, is_void: bool = False) -> None:
        assert self._blob is not None
        (entry, content), self._blob = self._blob, None
        if is_void:
            return content.discard()
        self._end = bytearray()
        self._delayed.append((self._tid, entry, content.end(), self._end))
        self._resolve(self._workers.limit)

    def _resolve(self, most: int) -> None:
        """Pass on delayed entries until at most so many blobs are left."""
        while len(self._delayed) > most:
            tid, entry, content, following = self._delayed.popleft()
            entry = *entry[:6], *content.result()
            self._checkpoint(self._add_to_index(tid, entry))
            self._waiting += self._pack(entry)
            self._waiting += following
        if not self._delayed:
            self._end = self._waiting
        self._cut()

    def _checkpoint(self, blob: IndexedBlob) -> None:
        """Save the blobs of a large transaction from time to time, for `read_notes`."""
        if self._unsaved and self._unsaved[0].tid != blob.tid:
            self._unsaved, self._unsaved_size = [], 0
        self._unsaved.append(blob)
        self._unsaved_size += blob.size
        if self._unsaved_size >= CHECKPOINT:
            self.contents.publish()
            self._contents.add_note(blob.tid, INDEX + self._pack(self._unsaved))
            self._unsaved, self._unsaved_size = [], 0

    def digest_of(self, oid: int, of_record: bytes, wait: bool) -> bytes | None:
        """Return the digest of a blob that was added with this oid and checksum.  `wait` also
        finds the last ones, whose chunks must all have been added."""
        if wait and (oid, of_record) not in self._digests:
            if self._blob is not None:
                self._end_blob()
            self._resolve(0)
        return self._digests.get((oid, of_record))

    def _add_to_index(self, tid: int, entry: Entry) -> IndexedBlob:
        blob = indexed_blob(tid, entry)
        self._indexed.append(blob)
        self._digests[blob.oid, blob.checksum] = blob.digest
        if len(self._indexed) == INDEXED:
            self._write_index()
        return blob

    def _write_index(self) -> None:
        self._submit(INDEX, self._pack(self._indexed))
        self._indexed = []

    def _cut(self, least: int = FRAME) -> None:
        while len(self._waiting) >= least:
            self._submit(None, bytes(memoryview(self._waiting)[:FRAME]))
            del self._waiting[:FRAME]

    def _flush(self) -> None:
        if self._blob is not None:
            self._end_blob()
        self._resolve(0)
        self._cut(1)
        if self._indexed:
            self._write_index()

    def add_frame(self, frame: bytes) -> None:
        """Add a frame of another file.  Add all of its frames, in order."""
        self._flush()
        if frame[:1] == INDEX:
            for blob in _index_of(frame):
                if blob.included:
                    self.contents.hold(blob.digest)
        self._submit(frame[:1], frame[1:])

    def _submit(self, kind: bytes | None, data: bytes) -> None:
        self._sealing.append((self._frames, kind == INDEX,
                              self._workers.submit(self._sealed, self._frames, kind, data)))
        self._frames += 1
        self._write(self._workers.limit)

    def _sealed(self, number: int, kind: bytes | None, data: bytes) -> bytes:
        frame = _compressed(data) if kind is None else kind + data
        return self._seal.seal(number, frame)

    def _write(self, most: int) -> None:
        """Write the frames that are sealed, and wait until at most so many others are left."""
        while self._sealing and (len(self._sealing) > most or self._sealing[0][2].done()):
            number, is_index, sealing = self._sealing.popleft()
            sealed = sealing.result()
            if is_index:
                self._index.append((number, self.size))
            self._file.write(LENGTH.pack(len(sealed)))
            self._file.write(sealed)
            self.size += LENGTH.size + len(sealed)
            if number % 8 == 7:
                self._workers.submit(self._file.start_saving)

    def sync(self) -> None:
        """Make durable what was added, so that `finish` takes no time."""
        self._flush()
        self._write(0)
        self.contents.publish()
        self._file.save()

    def finish(self, summary: Summary) -> None:
        """Make the contents durable, then the file, then its name: only then does it count."""
        self._flush()
        self._write(0)
        fields = {**summary._asdict(), 'end': self.size, 'index': self._index}
        fields['upto'] = summary.name.last      # NEO 2.9 requires this key
        del fields['format'], fields['diverged']
        if summary.diverged:
            fields['diverged'] = summary.complete, summary.incomplete_after
        if not summary.erasure:
            del fields['erasure']
        if not summary.unconfirmed:
            del fields['unconfirmed']
        if not summary.losses:
            del fields['losses']
        if not summary.name.rewrite:
            fields['name'] = summary.name[:4]
            del fields['omitted']
        sealed = self._seal.seal(SUMMARY, self._pack(fields))
        self._file.write(sealed + LENGTH.pack(len(sealed)))
        self.contents.publish()
        self._medium.coordination.confirm()
        self._file.finish(str(summary.name))
        self._medium.publish([self._file])
        self._contents.remove_notes(summary.name.last)

    def close(self) -> None:
        self._workers.close()
        self.contents.close()
        self._file.discard()


def _compressed(data: bytes) -> bytes:
    return ZSTD + zstd.compress(data, ZSTD_LEVEL, with_checksum=True)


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
        yield from _index_of(frame)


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


def _index_of(frame: bytes) -> list[IndexedBlob]:
    return [IndexedBlob._make((*row[:6], row[6] and Reference(*row[6]), any(row[7:8])))
            for row in msgpack.unpackb(frame[1:])]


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
