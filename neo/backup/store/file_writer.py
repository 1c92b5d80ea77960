"""Writing one file of a backup."""
import os
from collections import deque
from collections.abc import Iterable
from concurrent.futures import Future

import msgpack

from ...cluster.records import zstd
from ...formats import backups as old_formats
from ...protocol.checksum import checksum
from ...protocol.limits import MiB
from .checksums_and_encryption import seal_of
from .contents import Additions, Contents, NewContent
from .entries import CHUNK, LOST, METADATA, REMOVED, STORED_BLOB, Entry
from .file_format import (FORMAT, FRAME, HEADER, INDEX, LENGTH, MAGIC, START, SUMMARY, ZSTD,
                          IndexedBlob, Summary, index_of, indexed_blob)
from .workers import Workers

ZSTD_LEVEL = 3
CHECKPOINT = 32 * MiB           # bytes of blobs in one transaction, after which they are saved
INDEXED = 4096                  # blobs in an INDEX frame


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
            for blob in index_of(frame):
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
