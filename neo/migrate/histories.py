"""A ZODB storage as the source of a copy without history.  Clusters and backups are in
neo/backup/restoring/without_history.py."""
import os
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, BinaryIO

from ZODB.utils import p64

from ..client.blobs.detection import NO_FILE
from ..client.blobs.imports import ForeignBlob
from ..cluster.table.facts import Facts
from ..copying.filestorage import NoFiles
from ..copying.migration import check_ids
from ..copying.sides import Highest
from ..copying.without_history import History, Wanted
from ..history.errors import NO_BLOB_DIR, MigrationError
from ..history.records import Past
from ..protocol.types import MAX_OID, MAX_TID


class EmptyFiles:
    """Stands in for the blob files of a storage."""

    def openCommittedBlobFile(self, oid: bytes, tid: bytes) -> BinaryIO:
        return open(os.devnull, 'rb')


class SideHistory(History):
    """A FileStorage, or another storage of ZODB.  `warn` receives the warning of `check_ids`."""

    def __init__(self, side: Any, with_blobs: bool, future: bool,
                 warn: Callable[[str], None]) -> None:
        super().__init__(side.name, with_blobs)
        self._side, self._future, self._warn = side, future, warn
        self._files = side.hide_files(EmptyFiles())
        self._inode = 0

    def facts(self) -> Facts:
        return self._side.facts()

    def changes(self, after: int) -> Iterator[tuple[Past, list[int]]]:
        self._side.sync()
        self._inode, highest = self._side.inode(), Highest(self.name)
        for past in self._side.transactions(after and after + 1):
            highest.begin(past.tid)
            highest.describe(past.user, past.description, past.extension)
            for oid, data, _ in past.revisions:
                highest.see(oid, len(data or b''))
            if highest.oid > MAX_OID or highest.tid > MAX_TID:
                break                   # refused below
            if past.blobs and self.with_blobs and isinstance(self._files, NoFiles):
                raise MigrationError(NO_BLOB_DIR)
            if past.blobs:
                self.may_have_blobs = True
            yield past, [oid for oid, _, _ in past.revisions]
        warning = check_ids(self.name, highest, time.time(), self._future)
        if warning and not after:
            self._warn(warning)

    def read(self, after: int, last: int, wanted: Wanted) -> Iterator[Past]:
        for past in self._side.transactions(after and after + 1):
            if past.tid > last:
                return
            past = past.only(wanted(past.tid))
            if self.with_blobs:
                blobs = {oid: blob for oid in past.blobs if (blob := self._blob(oid, past.tid))}
                past = past._replace(blobs=blobs)
            yield past

    def _blob(self, oid: int, tid: int) -> ForeignBlob | None:
        if not hasattr(self._files, 'openCommittedBlobFile'):
            raise MigrationError('object %#x is a blob, but %s does not support blobs'
                                 % (oid, self.name))
        try:
            blob = ForeignBlob(partial(self._files.openCommittedBlobFile, p64(oid), p64(tid)))
        except (*NO_FILE, FileNotFoundError):
            # An unchanged file is not asked: if it is damaged, only its index leads to the record.
            if self.was_packed() or not self._side.file:
                self._side.check_kept(oid, tid)
            self._side._lost_blob(oid, tid)
            return None
        self._side.watch_blob(blob, oid, tid)
        return blob

    def is_overtaken(self, after: int, last: int, lacks: bool) -> bool:
        # Each pass has read a consistent file or snapshot.  But an encrypted blob whose file a pack
        # has removed meanwhile looks like any other record.
        return lacks or self._side.blob_lookup is not None and self.was_packed()

    def was_packed(self) -> bool:
        return self._inode != self._side.inode()
