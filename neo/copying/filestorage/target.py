"""A FileStorage as a target.  Nothing that its file or its blob directory had is ever removed."""
import os
from collections.abc import Iterator
from functools import partial

from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ...backup.store.entries import Assembly
from ...cli.console import Console
from ...client.blobs.imports import ForeignBlob
from ...disk import make_directories
from ...history.records import Past, past_of
from ...history.writers import FileWriter
from ..endpoints import Reader
from ..zodb.target import StorageTarget
from ..zodb.uris import OpenStorage
from .reader import IndexReader


class FileTarget(StorageTarget):

    is_file = True

    def __init__(self, path: str, blob_dir: str | None, console: Console) -> None:
        self._file = FileWriter(path, blob_dir)
        super().__init__(OpenStorage(path, self._file.storage), console)
        self._writer = self._file

    def reader(self, may_list_deleted: bool = False) -> Reader:
        return IndexReader(self.storage)

    def close(self) -> None:
        self._file.close()


class RestoredFile(FileTarget):
    """Gets its directory if that is missing.  It is read back as a backup is: large records wait in
    the directory `spool`, and blobs are recognized by their files alone."""

    def __init__(self, path: str, blob_dir: str | None, console: Console, spool: str) -> None:
        make_directories(os.path.dirname(os.path.abspath(path)))
        super().__init__(path, blob_dir, console)
        self._spool = spool

    def transactions(self, start: int = 0) -> Iterator[Past]:
        for transaction in self._contents.iterate(start):
            assembly = Assembly(self._spool)
            blobs = {}
            for record in transaction:
                oid = u64(record.oid)
                assembly.add(oid, record.data, record.data_txn and u64(record.data_txn))
                if path := self._blob_path(record.oid, record.tid):
                    blobs[oid] = ForeignBlob(partial(open, path, 'rb'))
            yield past_of(transaction, assembly.revisions(), blobs)

    def lacks_file(self, oid: int, tid: int) -> bool:
        """Return whether it has this revision, but no blob file for it."""
        if self._blob_path(p64(oid), p64(tid)):
            return False
        try:
            return bool(self.storage.loadSerial(p64(oid), p64(tid)))
        except POSKeyError:
            return False

    def _blob_path(self, oid: bytes, tid: bytes) -> str | None:
        if self._file.blob_dir is None:
            return None
        path: str = self.storage.fshelper.getBlobFilename(oid, tid)
        return path if os.path.exists(path) else None
