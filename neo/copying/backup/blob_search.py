"""A restore does without a blob only if its bytes are nowhere, and the operator agrees
(docs/design/restore-copying.md, "Restoring from a damaged backup").  bucket_search.py asks the
buckets."""
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import partial
from hashlib import file_digest

from ZODB.blob import is_blob_record
from ZODB.POSException import POSKeyError
from ZODB.utils import p64

from ...backup.store.branches import Branch
from ...backup.store.directory import Directory
from ...backup.store.entries import CHUNK, METADATA, REFERENCED, STORED, STORED_BLOB, Entry
from ...backup.store.errors import BackupError, Damaged, DamagedContent
from ...backup.store.file_format import IndexedBlob, Summary, indexed_blob
from ...client.blobs import record as blob_record
from ...client.exception import BrokenData
from ...cluster.formatting import count
from ...protocol.checksum import checksum
from ...protocol.limits import MiB
from ...protocol.types import Encoding
from ..cluster.restored import RestoredCluster
from ..filestorage.target import RestoredFile
from .bucket_search import READ_FAILURES, BucketSearch, NotFound, ReadContent

RESTARTS = 2                    # of a restore, for one content
EARLIER = 'an earlier run has restored it without its file'
LEFT_OUT = 'it already had no file when it was backed up. An older backup may have it'
BLOB_PICKLE = 100               # bytes, at most.  It is too short to be compressed
USE_OPTION = 'Repair it; if the file is lost, use --lost-blobs to restore all the rest'
NO_SEEDING = ('A standby must be an exact copy: run --check and another backup, which replaces the'
              ' file, and seed it then')


class BlobSearch:
    """Looks for each content in the backup, in the buckets, and in what is already restored.

    With `may_lack`, a blob that is in none becomes a plain record, as in a migration.  `lost` has
    the reason, by tid and oid.  A restore `for_standby` needs no content that is in a bucket."""

    def __init__(self, directory: Directory, buckets: BucketSearch, may_lack: bool,
                 for_standby: bool = False) -> None:
        self._directory = directory
        self._contents = directory.contents
        self._buckets = buckets
        self._may_lack = may_lack
        self._for_standby = for_standby
        self.verifies_first = may_lack          # each content, which is then read twice
        self.lost: dict[tuple[int, int], str] = {}
        self._restored = 0                      # the target's last tid
        self._failures = Counter[str]()         # by the name of the content
        self._intact: set[bytes] = set()        # digests
        self._elsewhere: dict[bytes, ReadContent] = {}
        self._absences: dict[tuple[object, ...], str] = {}
        self._replaced: set[bytes] = set()      # the backup should have had them
        # By oid: the last tid of each blob that was stored without a file, and whether it still is.
        self._left_out: dict[int, tuple[int, bool]] = {}
        self._contents.read_referenced = self._read

    def begin(self, branch: Branch, point: int, target: RestoredFile | RestoredCluster,
              needs_all: bool, kept: int = 0) -> None:
        """Note the losses of earlier runs.  If the restore `needs_all` blobs, search for those that
        are known to be missing, so that it fails before it writes.  The transactions up to `kept`
        are not restored.  Raises BackupError."""
        self.forget()
        self._target = target
        self._restored = target.last_tid()
        earlier = self.lost
        self.lost = {}
        links = [(file, last) for file, last in branch.chain if last > kept]
        for file, last in links if needs_all or self._restored else ():
            for blob in blobs_in_file(self._directory, file, min(last, point)):
                revision = blob.tid, blob.oid
                if blob.tid <= kept:
                    continue
                if self._for_standby and blob.reference:
                    if blob.lost:
                        self._lose_in_bucket(blob)
                elif blob.tid <= self._restored and target.lacks_file(blob.oid, blob.tid):
                    self._lose_again(blob, earlier.get(revision, EARLIER))
                elif needs_all and self._is_suspect(blob):
                    self._search(blob)

    def forget(self) -> None:
        """Rely neither on the target, nor on what an earlier attempt has found."""
        self._restored = 0
        self._intact.clear()
        self._elsewhere.clear()

    def can_retry(self, error: DamagedContent) -> bool:
        """Note that a content has failed while it was being restored.  Return whether to resume."""
        self.verifies_first = True
        self._failures[error.name] += 1
        return self._failures[error.name] <= RESTARTS

    def available(self, entries: Iterable[Entry]) -> Iterator[Entry]:
        """Yield stored entries as they can be restored.  Raises BackupError."""
        tid = 0
        for entry in entries:
            if entry[0] == METADATA:
                tid = entry[1]
            elif entry[0] == STORED and _is_blob_pickle(entry[4]):
                self._note_revision(entry[1], tid, is_left_out=True)
            elif self._left_out and entry[0] != CHUNK and entry[1] in self._left_out:
                self._note_revision(entry[1], tid, is_left_out=False)
            if entry[0] >= STORED_BLOB and entry[7] is not None:
                entry = self._restorable(tid, entry)
            yield entry

    def _note_revision(self, oid: int, tid: int, is_left_out: bool) -> None:
        known, _ = self._left_out.get(oid, (0, False))
        if tid >= known:                # a restore reads entries more than once
            self._left_out[oid] = tid, is_left_out

    def add_earlier_losses(self) -> None:
        """Count as lost the blobs that an earlier restore or a migration has left without a file,
        and that have none since.  They need no consent, so call this only for the report."""
        for oid, (tid, is_left_out) in self._left_out.items():
            if is_left_out:
                self.lost.setdefault((tid, oid), LEFT_OUT)

    def warnings(self) -> Iterator[str]:
        for (tid, oid), why in sorted(self.lost.items()):
            yield 'lost: blob %#x of transaction %#018x: %s' % (oid, tid, why)
        for name in sorted(self._directory.damaged_indexes):
            yield '%s has a damaged index of blobs, which a restore does not need' % (name,)
        if self._replaced:
            yield ('the backup is damaged: %s had to be read from elsewhere. Run --check'
                   % count(len(self._replaced), 'blob file'))

    def _restorable(self, tid: int, entry: Entry) -> Entry:
        kind, oid, encoding, expected, data, data_tid, size, digest = entry
        blob = indexed_blob(tid, entry)
        if self._for_standby and blob.reference:
            return entry
        if self.verifies_first or blob.lost:
            self._search(blob)
        is_lost = (tid, oid) in self.lost
        if is_lost != ((data_tid, oid) in self.lost):
            data_tid = None             # an undo cannot point to a record of the other kind
        if is_lost:
            if encoding == Encoding.BLOB:
                record = blob_record.parse(data)
                encoding = record.encoding
                data = record.data
            return STORED, oid, encoding, checksum(data), data, data_tid
        if digest in self._elsewhere:
            kind = REFERENCED
        return kind, oid, encoding, expected, data, data_tid, size, digest

    def _is_suspect(self, blob: IndexedBlob) -> bool:
        is_missing = blob.included and not self._contents.is_present(blob.digest, blob.size)
        return is_missing or blob.lost or self._contents.name(blob.digest) in self._failures

    def _search(self, blob: IndexedBlob) -> None:
        """Find an intact content, or give the blob up.  A restore can read an entry several times,
        and must find the same."""
        digest = blob.digest
        if digest in self._intact or digest in self._elsewhere or (blob.tid, blob.oid) in self.lost:
            return
        places = digest, blob.reference, blob.tid <= self._restored
        if why := self._absences.get(places) or self._absence(blob):
            if not self._may_lack:
                raise BackupError('cannot restore blob %#x of transaction %#018x: %s. %s' % (
                    blob.oid, blob.tid, why, NO_SEEDING if self._for_standby else USE_OPTION))
            self.lost[blob.tid, blob.oid] = self._absences[places] = why

    def _absence(self, blob: IndexedBlob) -> str | None:
        """Note where the content is intact, or return why it is nowhere."""
        try:
            self._contents.verify(blob.digest, blob.size)
            self._intact.add(blob.digest)
            return None
        except Damaged as error:
            why = (str(error) if blob.included else
                   'it was backed up without its file' if blob.lost else 'it is only referenced')
        try:
            self._elsewhere[blob.digest] = self._in_target(blob) or self._buckets.find(blob)
        except NotFound as error:
            return ', and '.join([why, *error.args])
        if blob.included:
            self._replaced.add(blob.digest)
        return None

    def _in_target(self, blob: IndexedBlob) -> ReadContent | None:
        if blob.tid > self._restored:
            return None
        open_file = partial(self._target.storage.openCommittedBlobFile,
                            p64(blob.oid), p64(blob.tid))

        def read() -> Iterator[bytes]:
            with open_file() as file:
                if file_digest(file, 'sha256').digest() != blob.digest:
                    raise BrokenData('its restored file is corrupt')
                file.seek(0)
                yield from iter(partial(file.read, MiB), b'')
        try:
            next(read(), None)
        except (POSKeyError, *READ_FAILURES):
            return None
        return read

    def _lose_again(self, blob: IndexedBlob, why: str) -> None:
        if not self._may_lack:
            raise BackupError(
                '%s already has blob %#x of transaction %#018x without its file. To continue that'
                ' restore, use --lost-blobs; if the file was repaired, restore into an empty'
                ' destination' % (self._target.name, blob.oid, blob.tid))
        self.lost[blob.tid, blob.oid] = why

    def _lose_in_bucket(self, blob: IndexedBlob) -> None:
        """Report a blob of a standby, which shares the object with its upstream."""
        if why := self._buckets.fault(blob):
            self.lost[blob.tid, blob.oid] = why

    def _read(self, entry: Entry) -> Iterator[bytes]:
        """Yield the verified bytes of a REFERENCED or LOST entry.  Raises DamagedContent."""
        size, digest = entry[6:]
        try:
            if digest in self._elsewhere:
                yield from self._elsewhere[digest]()
            elif digest in self._intact or self._contents.is_present(digest, size):
                yield from self._contents.read(digest, size)
            else:
                yield from self._buckets.read(blob_record.parse(entry[4]).reference, size)
        except READ_FAILURES as error:
            raise DamagedContent('blob %#x cannot be read: %s' % (entry[1], error),
                                 self._contents.name(digest))


def _is_blob_pickle(data: bytes | None) -> bool:
    return data is not None and len(data) <= BLOB_PICKLE and bool(is_blob_record(data))


def blobs_in_file(directory: Directory, file: Summary, last: int) -> Iterator[IndexedBlob]:
    """Yield the blobs of a file up to `last`.  If its index is damaged, the entries are read, and
    some blobs may come twice.  Raises Damaged."""
    if not file.blobs or file.name.after >= last:
        return
    try:
        yield from (blob for blob in directory.blobs(file.name) if blob.tid <= last)
    except Damaged:
        tid = 0
        for entry in directory.stored_entries([(file, last)], last):
            if entry[0] == METADATA:
                tid = entry[1]
            elif entry[0] >= STORED_BLOB and entry[7] is not None:
                yield indexed_blob(tid, entry)
