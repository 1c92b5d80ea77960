"""Reads all that a restore would read, and measures what it would store.  A file or a blob that
several points in time share is read once."""
from collections.abc import Callable
from typing import NamedTuple

from ...backup.store.branches import Branch
from ...backup.store.directory import Directory
from ...backup.store.entries import CHUNK, METADATA, REMOVED, STORED, Entry
from ...backup.store.errors import DamagedContent
from ...backup.store.file_format import Name, Summary
from ...cli.progress import Progress
from .blob_search import BlobSearch

OVERHEAD = 120                  # bytes with which a database stores and indexes a row


class Size(NamedTuple):
    """Bytes.  The blobs may go to a bucket."""
    records: int = 0
    blobs: int = 0

    def plus(self, other: 'Size') -> 'Size':
        return Size(self.records + other.records, self.blobs + other.blobs)


class Verification:

    def __init__(self, directory: Directory, blobs: BlobSearch, progress: Progress,
                 notify: Callable[[str], None]) -> None:
        self._directory = directory
        self.blobs = blobs
        self._progress = progress
        self._notify = notify
        self._sizes: dict[tuple[Name, int], Size] = {}      # of files, up to a tid
        self._digests: set[bytes] = set()
        self._transactions = 0

    def verify(self, branch: Branch, point: int, doing: str) -> Size:
        """Raises BackupError unless this point in time can be restored."""
        links = [(file, min(last, point)) for file, last in branch.chain if file.name.after < point]
        unread = [file for file, last in links if (file.name, last) not in self._sizes]
        self._transactions = 0
        self._progress.start(doing, 0, sum(file.transactions for file in unread), False)
        size = Size()
        for file, last in links:
            while (file.name, last) not in self._sizes:
                self._try_to_read(file, last)
            size = size.plus(self._sizes[file.name, last])
        self._progress.clear()
        return size

    def _try_to_read(self, file: Summary, last: int) -> None:
        try:
            self._sizes[file.name, last] = self._read(file, last)
        except DamagedContent as error:
            if not self.blobs.can_retry(error):
                raise
            self._notify('%s. Looking for another copy' % error)

    def _read(self, file: Summary, last: int) -> Size:
        records = blobs = 0
        for entry in self.blobs.available(self._directory.stored_entries([(file, last)], last)):
            kind = entry[0]
            if kind == METADATA:
                self._transactions += 1
                self._progress.update(self._transactions, self._transactions)
                records += OVERHEAD + sum(map(len, entry[4:7]))
            elif kind == CHUNK:
                blobs += len(entry[1])
            elif kind != REMOVED:
                is_undo = entry[5] is not None      # it shares the data of an earlier revision
                records += OVERHEAD if is_undo else OVERHEAD + len(entry[4] or b'')
                if kind != STORED and entry[7] is not None:
                    self._read_blob(entry)
                    blobs += 0 if is_undo else entry[6]
        return Size(records, blobs)

    def _read_blob(self, entry: Entry) -> None:
        digest = entry[7]
        if digest not in self._digests:
            for piece in self._directory.contents.read_blob(entry):
                self._progress.add_blobs(len(piece))
                self._progress.update(self._transactions, self._transactions)
            self._digests.add(digest)
