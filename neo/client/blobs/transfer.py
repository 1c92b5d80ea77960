"""Blobs, as ZODB stores and loads them: files here, and chunks in the cluster or objects in a
bucket (docs/design/client.md)."""
import logging
import os
import weakref
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from ZODB.blob import BlobFile
from ZODB.POSException import POSKeyError
from ZODB.utils import p64

from ...protocol.checksum import matches, record_checksum
from ...protocol.limits import BLOB_CHUNK
from ...protocol.types import CHUNKS, Encoding, Record
from ...runtime.system.locks import reentrant_lock
from ..encoding.ids import oid_to_read, oid_to_write, serial_to_read, serial_to_write
from ..exception import BrokenData, MissingObject, NEOStorageError, TimelineChanged
from ..session.timeline_change import CHANGED
from . import record as blob_record
from .buckets import Buckets, target_of
from .digests import Digest, digest_of, is_intact
from .directory import discard
from .downloads import Downloads
from .uploads import TransactionUploads

ATTEMPTS = 10           # to open a file that others remove


@dataclass
class Upload:
    """A file that goes into the cache if its transaction is committed."""
    era: int                        # in which it was stored
    oid: int
    path: str
    digest: bytes | None = None     # of the chunks that were sent; None for a bucket


class Blobs:
    """`folder` is a BlobDir."""

    def __init__(self, access, commits, reads, folder, log):
        self._access = access
        self._commits = commits
        self._reads = reads
        self._log = log
        self.folder = folder
        self.buckets = Buckets(access)
        self._downloads = Downloads(self.buckets)
        self._turns = weakref.WeakValueDictionary()     # (process, place) -> lock
        self._era = 0                   # in which the files that the folder knows were checked

    # -- storing --------------------------------------------------------------------------------
    def upload(self, transaction, oid, path, base=None):
        """Store the file `path`, which is ours from now on, for the blob `oid`.  Returns what makes
        the Record of the blob from that of its pickle.  `base` is the serial that it replaces."""
        commit, oid = self._commits.commit_for(transaction), oid_to_write(oid)
        # ZODB passes the committed file where it does not find that of a savepoint.
        if base and path == self.place(oid, serial_to_write(base)):
            raise NEOStorageError('the new contents of blob %#x are lost: a savepoint file was'
                                  ' removed from %s' % (oid, self.folder.path))
        try:
            file = self.folder.take(path)
            upload = Upload(self._access.core.outcomes.era, oid, file)
            commit.at_end.append(partial(self._ended, upload))
            target = target_of(commit.pin_table(), os.stat(file).st_size)
            if target is not None:
                blob = self._uploads(commit).add(file, target)
                commit.at_end.append(partial(self._remember, oid, blob.content.digest))
                return blob.wrap
            size, chunks, upload.digest = self._upload(commit, file)
        except OSError as error:
            discard(path)               # it is still there if it could not be taken
            raise NEOStorageError('the blob file %s cannot be stored: %s' % (path, error))
        return lambda record: blob_record.wrap(record, size, BLOB_CHUNK, chunks)

    def _uploads(self, commit):
        if commit.uploads is None:
            commit.uploads = TransactionUploads(self, commit)
            commit.at_end.insert(0, commit.uploads.ended)
        return commit.uploads

    def _upload(self, commit, path):
        """`(bytes, oids of the chunks, digest)`."""
        size, oids = 0, []              # of what was stored so far
        digest = Digest()
        with open(path, 'rb', 0) as file:
            before = os.fstat(file.fileno())
            while data := file.read(BLOB_CHUNK):
                oids.append(_store_chunk(commit, path, size, data))
                size += len(data)
                digest.update(data)
            after = os.fstat(file.fileno())
        if size != before.st_size or before.st_mtime_ns != after.st_mtime_ns:
            raise NEOStorageError('the blob file changed while it was being stored')
        return size, oids, digest.digest()

    def _ended(self, upload, tid):
        """The transaction was committed as `tid`; None: it was not."""
        place = None if tid is None else self.place(upload.oid, tid)
        if place is None or upload.era != self._access.core.outcomes.era:
            discard(upload.path)
            return
        try:
            self.folder.put(upload.path, place, upload.digest)
        except OSError as error:
            discard(upload.path)
            self._log(logging.WARNING, 'cannot cache a blob in %s: %s' % (self.folder.path, error))

    def _remember(self, oid, digest, tid):
        if tid is not None:
            self._downloads.remember(digest, self.place(oid, tid))

    # -- loading --------------------------------------------------------------------------------
    def load(self, oid, serial):
        """The path of the file of this revision; POSKeyError if it is no blob."""
        oid, tid = oid_to_read(oid), serial_to_read(oid, serial)
        era = self._current_era()
        while True:
            place = self.place(oid, tid)
            try:
                if not self.folder.is_known(place):
                    self._fetch_once(era, oid, tid, place)
            except (POSKeyError, BrokenData, MissingObject) as error:
                self._check_era(era)
                if not isinstance(error, POSKeyError) and self._reads.is_packed_away(oid, tid):
                    raise POSKeyError(p64(oid)) from error
                raise
            if self._is_still_at(era, oid, tid, place):
                return place

    def url(self, oid: bytes, serial: bytes, expires: float, headers: dict[str, str]) -> str | None:
        """Return a signed URL for this revision, or None if it is not in a bucket."""
        number, tid = oid_to_read(oid), serial_to_read(oid, serial)
        era = self._current_era()
        try:
            reference = self._reads.blob(number, tid).reference
            if reference is None:
                return None
            if self._reads.is_packed_away(number, tid):         # its grace period may have begun
                raise POSKeyError(oid)
            return self.buckets.signed_url(reference, expires, headers)
        finally:
            self._check_era(era)

    def place(self, oid, tid):
        """Return where the file of this revision belongs."""
        core = self._access.core
        if not core.lineage.directory:
            core = self._access.ready().core
        return self.folder.place(core.lineage.directory_of(core.outcomes.era, tid), oid, tid)

    def _current_era(self):
        """Return the era in which the caller has read the serial, as far as that is known."""
        delivery = self._access.delivery
        era = self._access.core.outcomes.era if delivery.db is None else delivery.snapshots.era
        self._check_era(era)
        if era != self._era:
            self.folder.forget_known()
            self._era = era
        return era

    def _check_era(self, era):
        if self._access.core.outcomes.era != era:
            raise TimelineChanged(CHANGED)

    def _is_still_at(self, era, oid, tid, place):
        """Return whether the revision belongs at `place`: the client can move during any wait."""
        current = self.place(oid, tid)
        self._check_era(era)
        return current == place

    def _fetch_once(self, era, oid, tid, place):
        # Several threads may want it at once, or a signal handler that has come in between.
        with self._turns.setdefault((os.getpid(), place), reentrant_lock()):
            if self.folder.is_known(place):
                return
            blob = self._reads.blob(oid, tid)
            original = partial(self._access.repeat, self._original_digest, blob, tid)
            if self.folder.is_whole(place, blob.size, partial(is_intact, place, blob, original)):
                return
            fetch = partial(self._fetch, era, oid, tid, place, blob.size)
            if blob.reference is None:
                return fetch(partial(self._access.repeat, self._write, blob, tid))
        self._downloads.fetch(era, place, blob.reference, blob.size, fetch)

    def _original_digest(self, session, blob, tid):
        return digest_of(self._reads.chunks(session, blob_record.oids_of(blob), tid))

    def _fetch(self, era, oid, tid, place, size, write):
        """`write(file)` verifies what it writes, and returns its digest; None for a bucket."""
        if self.folder.is_known(place):
            return                      # another thread's download has just ended
        try:
            self.folder.make_room(size)
            with self.folder.new_file() as (file, path):
                digest = write(file)
                file.close()
                if self._is_still_at(era, oid, tid, place):
                    self.folder.put(path, place, digest)
                else:
                    discard(path)
        except OSError as error:
            raise NEOStorageError('a blob cannot be written to %s: %s' % (
                self.folder.path, error.strerror))

    def _write(self, session, blob, tid, file):
        """From the beginning, also if another session was lost meanwhile."""
        if file.tell():                 # ext4 writes a truncated file to the disk when it is closed
            file.seek(0)
            file.truncate()
        digest = Digest()
        for data in self._reads.chunks(session, blob_record.oids_of(blob), tid):
            file.write(data)
            digest.update(data)
        if file.tell() != blob.size:
            raise BrokenData('a blob is corrupt: it has %d bytes instead of %d' % (
                file.tell(), blob.size))
        return digest.digest()

    def open(self, oid, serial, blob=None):
        """The same, open for reading: as a BlobFile if it is for a Blob."""
        for _ in range(ATTEMPTS):
            path = self.load(oid, serial)
            with suppress(FileNotFoundError):   # it was removed in this very moment
                return open(path, 'rb') if blob is None else BlobFile(path, 'r', blob)
        raise NEOStorageError(
            '%s keeps being evicted before it can be opened: increase blob-cache-size' % path)


def _store_chunk(commit, path, place, data):
    """Its oid."""
    oid = CHUNKS + commit.session.run(commit.core.new_oid)
    record = Record(oid, 0, commit.imposed, Encoding.CHUNK, record_checksum(data), data,
                    None)
    commit.store_chunk(record, partial(_chunk_again, path, place, record._replace(data=None)))
    return oid


def _chunk_again(path, place, record):
    """The Record of a chunk, whose data are not in memory any more."""
    with open(path, 'rb', 0) as file:
        file.seek(place)
        data = file.read(BLOB_CHUNK)
    if not matches(data, record.checksum):
        raise NEOStorageError('the blob file changed while it was being stored')
    return record._replace(data=data)
