"""No blob is left behind unnoticed, and none is called lost that a pack of its source has removed
(docs/design/migration.md, "Finding the blobs")."""
import os
from collections.abc import Callable, Iterable
from functools import cached_property, partial
from typing import BinaryIO, NoReturn

from ZODB.interfaces import IBlobStorage, IStorageRecordInformation
from ZODB.utils import p64, u64

from ...client.blobs.detection import is_blob, may_hide_blobs, means_no_file
from ...client.blobs.imports import ForeignBlob, blobs_of
from ...history.errors import NO_BLOB_DIR, MigrationError
from ..blob_sizes import BlobSizes
from ..endpoints import Source
from ..errors import SourcePacked
from .missing_blobs import MissingFiles


class NoFiles:
    """Stands in for blob files whose directory is unknown."""

    def loadBlob(self, oid: bytes, tid: bytes) -> NoReturn:
        raise MigrationError(NO_BLOB_DIR)

    openCommittedBlobFile = loadBlob


class _EmptyFiles:

    def openCommittedBlobFile(self, oid: bytes, tid: bytes) -> BinaryIO:
        return open(os.devnull, 'rb')


class BlobFinder:
    """Finds the blobs among the records of `source`, and notes its lost ones.

    `files` opens them.  `lookup`, unless it is None, is asked which records have a file, and
    `is_local` says that it has them in a directory.  `has_revision(oid, tid)` answers as of now,
    whatever an open iterator still sees."""

    def __init__(self, source: Source, files: IBlobStorage, lookup: IBlobStorage | None,
                 is_local: bool, has_revision: Callable[[int, int], bool]) -> None:
        self.files = files
        self.lookup = lookup
        self.is_local = is_local
        self.may_lack_files = source.plan.lost_blobs
        self.may_lack_objects = False   # in a bucket; finding out takes a download of each blob
        self.asks_for_all = False       # even for a record that does not look like a blob
        self.is_postponing = False      # `find` returns empty blobs, and `open` the real ones
        self._source = source
        self._has_revision = has_revision

    @cached_property
    def listed_oids(self) -> set[bytes]:
        """The objects in the blob directory, if there is one."""
        if not self.is_local:           # RelStorage warns if it is asked for its `fshelper`
            return set()
        directory = getattr(self.lookup, 'fshelper', None)
        if directory is None:
            return set()
        return {oid for oid, _ in directory.listOIDs()}

    def find(self, tid: int, records: list[IStorageRecordInformation]) -> dict[int, ForeignBlob]:
        """Return the blobs among the records of a transaction, by oid."""
        listed = self.listed_oids
        blobs = [record for record in records
                 if is_blob(record, self.lookup, self.asks_for_all or record.oid in listed)]
        files = _EmptyFiles() if self.is_postponing else self.files
        found: dict[int, ForeignBlob] = blobs_of(files, blobs, self._note_missing,
                                                 self.may_lack_objects)
        if listed and not self.is_postponing:
            # Only its file shows that an encrypted record is a blob, and a pack may have taken it.
            for record in records:
                if record.oid in listed and record.data and u64(record.oid) not in found:
                    self._check_kept(u64(record.oid), tid)
        for oid, blob in found.items():
            self._watch(blob, oid, tid)
        return found

    def open(self, oid: int, tid: int, may_be_packed: Callable[[], bool]) -> ForeignBlob | None:
        """Return a blob that was postponed, or None if it is lost."""
        if not hasattr(self.files, 'openCommittedBlobFile'):
            raise MigrationError('object %#x is a blob, but %s does not support blobs'
                                 % (oid, self._source.name))
        try:
            blob = ForeignBlob(partial(self.files.openCommittedBlobFile, p64(oid), p64(tid)))
        except Exception as error:
            if not _is_gone(error):
                raise
            if may_be_packed():
                self._check_kept(oid, tid)
            self._note_lost(oid, tid)
            return None
        self._watch(blob, oid, tid)
        return blob

    def check_recognizable(self, records: Iterable[IStorageRecordInformation]) -> None:
        """Raise MigrationError if a record shows that blobs could be left behind unnoticed."""
        if self.lookup is None and not self.may_lack_files and any(map(may_hide_blobs, records)):
            raise MigrationError(
                '%s has encrypted or unreadable records, which may be blobs. Specify its blob'
                ' directory, which has a file named .layout, with --blob-dir or in the URI. If it'
                ' has no blobs, use --lost-blobs' % self._source.name)

    def check_files(self, missing: MissingFiles) -> BlobSizes | None:
        """Raise MigrationError if files are missing that must not be.  Return the sizes of the
        others, if they are known."""
        if missing.number and not self.may_lack_files:
            raise MigrationError('%s has %s. Nothing was copied. Check --blob-dir; if the files are'
                                 ' lost, use --lost-blobs' % (self._source.name, missing))
        return missing.sizes(self.listed_oids)

    def _watch(self, blob: ForeignBlob, oid: int, tid: int) -> None:
        """Have the blob raise SourcePacked if a pack removes its file before it is read."""
        blob.open = partial(self._open_watched, blob.open, oid, tid)

    def _open_watched(self, open_file: Callable[[], BinaryIO], oid: int, tid: int) -> BinaryIO:
        try:
            return open_file()
        except Exception as error:
            if _is_gone(error):
                self._check_kept(oid, tid)
            raise

    def _check_kept(self, oid: int, tid: int) -> None:
        """Raise SourcePacked if this revision, whose file was not found, no longer exists."""
        if not self._has_revision(oid, tid):
            event = 'was packed' if self._source.keeps_history else 'has changed'
            raise SourcePacked('%s %s during the copy, and no longer has the revision %#018x of'
                               ' blob %#x' % (self._source.name, event, tid, oid))

    def _note_missing(self, oid: int, tid: int) -> None:
        self._check_kept(oid, tid)
        self._note_lost(oid, tid)

    def _note_lost(self, oid: int, tid: int) -> None:
        if not self.may_lack_files:
            raise MigrationError('the file of blob %#x of transaction %#018x is missing in %s.'
                                 ' Check --blob-dir or the bucket; if the file is lost, use'
                                 ' --lost-blobs' % (oid, tid, self._source.name))
        self._source.lost_blobs.add((tid, oid))


def _is_gone(error: Exception) -> bool:
    return isinstance(error, FileNotFoundError) or means_no_file(error)
