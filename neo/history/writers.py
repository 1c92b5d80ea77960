"""Writing transactions into a ZODB storage exactly as they are: with their tids, their status,
their back-pointers and their blobs.  What root creates belongs to the owner of its directory."""
import os
import shutil
from collections.abc import Iterable
from contextlib import suppress
from errno import ENOSPC
from typing import Any

from ZODB.blob import LAYOUT_MARKER, FilesystemHelper
from ZODB.Connection import TransactionMetaData
from ZODB.interfaces import IBlobStorageRestoreable
from ZODB.utils import p64

from ..client.blobs.imports import ForeignBlob
from ..disk import makedirs_as_owner, mkstemp_as_owner, open_as_owner, precreate_as_owner
from ..protocol.limits import MiB
from .errors import NO_BLOB_DIR, MigrationError
from .file_limits import check_format, fitted, is_file, may_be_file
from .index_files import open_filestorage
from .records import Past

_NEW_INDEX = '.index.index_tmp'         # ZODB writes the index there, and renames it
# A revision, followed by its blob or None.
WithBlob = tuple[int, Any, int | None, ForeignBlob | None]


class StorageWriter:
    """Writes into a storage that provides IStorageRestoreable."""

    def __init__(self, name: str, storage: Any) -> None:
        self.name = name
        self.storage = storage
        self.shortened: dict[int, str] = {}     # by tid: the metadata that did not fit, in words
        self._has_file_tree = is_file(storage) and hasattr(storage, 'fshelper')

    def fit(self, past: Past) -> Past:
        """Return the transaction as this storage can keep it."""
        if not may_be_file(self.storage):
            return past
        past, lost = fitted(past)
        if lost:
            self.shortened[past.tid] = ', and '.join(lost)
        return past

    def restore(self, past: Past, records: Iterable[WithBlob]) -> None:
        """Commit these records with the metadata of `past`."""
        tid = p64(past.tid)
        transaction = TransactionMetaData(past.user, past.description, past.extension)
        self.storage.tpc_begin(transaction, tid, past.status)
        try:
            paths = self._store(records, tid, transaction)
        except MigrationError:          # the copy may be resumed through this storage
            self.storage.tpc_abort(transaction)
            raise
        self.storage.tpc_vote(transaction)
        self.storage.tpc_finish(transaction)
        for path in filter(os.path.exists, paths):      # RelStorage does not take them
            os.remove(path)

    def _store(self, records: Iterable[WithBlob], tid: bytes,
               transaction: TransactionMetaData) -> list[str]:
        """Store the records, and return the paths of their temporary files."""
        paths = []
        for oid, data, data_tid, blob in records:
            pointer = None if data_tid is None else p64(data_tid)
            if blob is None:
                self.storage.restore(p64(oid), tid, data, '', pointer, transaction)
                continue
            path = self._temporary_copy(blob)
            paths.append(path)
            if self._has_file_tree:
                makedirs_as_owner(self.storage.fshelper.getPathForOID(p64(oid)))
            self.storage.restoreBlob(p64(oid), tid, data, path, pointer, transaction)
        return paths

    def _check_takes_blobs(self) -> None:
        # A ZEO client provides the interfaces of its server, but lacks the method.
        is_declared = IBlobStorageRestoreable.providedBy(self.storage)
        if not (is_declared and hasattr(self.storage, 'restoreBlob')):
            raise MigrationError('%s cannot store blobs, but the source has some' % self.name)

    def _temporary_copy(self, blob: ForeignBlob) -> str:
        """Return the path of a file that the storage may take."""
        self._check_takes_blobs()
        directory = self.storage.temporaryDirectory()
        with blob.open() as file:
            descriptor, path = mkstemp_as_owner('', 'tmp', directory)
            try:
                with open(descriptor, 'wb') as copy:
                    shutil.copyfileobj(file, copy, MiB)
            except Exception as error:
                os.remove(path)
                if isinstance(error, OSError) and error.errno == ENOSPC:
                    error.filename = directory      # a full disk does not say which one it is
                raise
        return path


class FileWriter(StorageWriter):
    """Opens or creates a FileStorage."""

    def __init__(self, path: str, blob_dir: str | None = None) -> None:
        directory = os.path.dirname(os.path.abspath(path))
        if not os.path.isdir(directory):
            raise MigrationError('%s: there is no directory %s' % (path, directory))
        if os.path.exists(path) and os.path.getsize(path):
            check_format(path)
        if blob_dir is not None and not os.path.exists(path):
            _create_without_blobs(path, blob_dir)
        _precreate(path, blob_dir)
        super().__init__(path, open_filestorage(path, blob_dir))
        self.blob_dir = blob_dir

    def close(self) -> None:
        """Leave no empty index.  ZODB refuses one, or fails if a pack has emptied the first
        transactions, and no other was copied yet."""
        is_empty = not len(self.storage)
        with suppress(OSError):         # ZODB, too, closes without an index if it has to
            precreate_as_owner(self.name + _NEW_INDEX)
        self.storage.close()
        if is_empty:
            with suppress(FileNotFoundError):
                os.remove(self.name + '.index')

    def _check_takes_blobs(self) -> None:
        if self.blob_dir is None:
            raise MigrationError(NO_BLOB_DIR)


def _create_without_blobs(path: str, blob_dir: str) -> None:
    """If ZODB creates the file, it removes the whole blob directory, whatever is in it."""
    if os.path.isdir(blob_dir) and os.listdir(blob_dir):
        raise MigrationError('%s is not empty, but %s is new: specify an empty blob directory'
                             % (blob_dir, path))
    FileWriter(path).close()


def _precreate(path: str, blob_dir: str | None) -> None:
    """Create for the owners of the directories what ZODB would create for root."""
    for suffix in '', '.lock', '.tmp', _NEW_INDEX:
        precreate_as_owner(path + suffix)
    if blob_dir is None:
        return
    files = FilesystemHelper(blob_dir)
    marker = os.path.join(blob_dir, LAYOUT_MARKER)
    makedirs_as_owner(blob_dir)
    if not os.path.exists(marker):
        with open(marker, 'w', opener=open_as_owner) as file:
            file.write(files.layout_name)
    makedirs_as_owner(files.temp_dir)
