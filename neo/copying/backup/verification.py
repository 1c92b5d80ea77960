"""Reads all that a restore would read, and measures what it would store.  A file or a blob that
several points in time share is read once."""
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import dropwhile
from typing import NamedTuple

from ...backup.store.branches import Branch
from ...backup.store.directory import Directory
from ...backup.store.entries import (CHUNK, METADATA, REMOVED, STORED, STORED_BLOB, Entry,
                                     by_transaction, selected)
from ...backup.store.errors import DamagedContent
from ...backup.store.file_format import Name, Summary
from ...cli.progress import Progress
from ...client.blobs.temporary_directory import spool_directory
from ...protocol.limits import BLOB_CHUNK, MiB
from ..latest import Latest
from .blob_search import BlobSearch
from .changes import changes_in

OID = 8                         # bytes
ENTRY = 48                      # bytes of an entry in a backup file, beside its data
PLACE = 128                     # bytes with which a blob's record may name its place in a bucket
BLOCK = 4096                    # bytes to which a file system pads a file
STRETCH = MiB                   # bytes


class Stretch(NamedTuple):
    """Consecutive records and metadata: how many, and about how many bytes."""
    rows: int
    length: int


@dataclass
class Size:
    """What a restore would store.  The counters map a length in bytes to how often it occurs."""
    records: Counter[int] = field(default_factory=Counter)
    metadata: Counter[int] = field(default_factory=Counter)     # of transactions
    blobs: Counter[int] = field(default_factory=Counter)
    stretches: list[Stretch] = field(default_factory=list)      # in the order of the history
    most_records: int = 0       # in one transaction
    most_bytes: int = 0         # of the records of one transaction
    in_files: int = 0           # bytes in backup files
    contents: int = 0           # bytes in a backup's files of blobs

    def add(self, other: 'Size') -> None:
        self.records.update(other.records)
        self.metadata.update(other.metadata)
        self.blobs.update(other.blobs)
        self.stretches += other.stretches
        self.most_records = max(self.most_records, other.most_records)
        self.most_bytes = max(self.most_bytes, other.most_bytes)
        self.in_files += other.in_files
        self.contents += other.contents


class Verification:

    def __init__(self, directory: Directory, blobs: BlobSearch, progress: Progress,
                 notify: Callable[[str], None]) -> None:
        self._directory = directory
        self.blobs = blobs
        self._progress = progress
        self._notify = notify
        self._sizes: dict[tuple[Name, int, int], Size] = {}     # of files, between two tids
        self._states: dict[tuple[int, int], Size] = {}          # by branch and point
        self._digests: set[bytes] = set()
        self._transactions = 0

    def verify(self, branch: Branch, point: int, doing: str, after: int = 0) -> Size:
        """Measure the transactions above `after`, up to this point in time.  Raises BackupError
        unless they can be restored."""
        parts = [(file, max(after, file.name.after), last)
                 for file, last in _links(branch, point) if last > after]
        unread = [file for file, start, last in parts
                  if (file.name, start, last) not in self._sizes]
        self._transactions = 0
        self._progress.start(doing, 0, sum(file.transactions for file in unread), False)
        packed = max([hole.stop for hole in branch.packed_holes()], default=0)
        size = Size()
        for file, start, last in parts:
            while (file.name, start, last) not in self._sizes:
                self._try_to_read(file, start, last, packed)
            size.add(self._sizes[file.name, start, last])
        self._progress.clear()
        return size

    def state_size(self, branch: Branch, point: int) -> Size:
        """Measure the latest revisions at this point in time.  Raises BackupError unless they can
        be restored."""
        while (branch.number, point) not in self._states:
            with self._looking_for_copies():
                self._states[branch.number, point] = self._read_state(branch, point)
        return self._states[branch.number, point]

    def _read_state(self, branch: Branch, point: int) -> Size:
        """This reads the files twice, and keeps an index of the objects in a temporary file."""
        links = _links(branch, point)
        self._transactions = 0
        total = 2 * sum(file.transactions for file, _ in links)
        self._progress.start('verifying the state without history', 0, total, False)

        def entries() -> Iterator[Entry]:
            return self._counted(self._directory.stored_entries(links, point))

        with spool_directory() as spool, Latest(spool) as latest:
            # Garbage counts as present: whether its pack has finished does not matter much.
            for past, oids in changes_in(entries(), collected=0):
                latest.add(past.tid, oids)
            latest.complete()
            wanted = self._with_blobs_read(selected(entries(), latest.oids_of))
            size = _measure(wanted, packed=point, lists_oids=False)
        self._progress.clear()
        size.in_files = min(size.in_files, self._directory.size([file.name for file, _ in links]))
        return size

    def _try_to_read(self, file: Summary, after: int, last: int, packed: int) -> None:
        entries = self._counted(self._directory.stored_entries([(file, last)], last))
        wanted = dropwhile(lambda entry: entry[0] != METADATA or entry[1] <= after, entries)
        with self._looking_for_copies():
            size = _measure(self._with_blobs_read(wanted), packed)
            # The file is compressed, but it may also have other transactions.
            size.in_files = min(size.in_files, self._directory.size([file.name]))
            self._sizes[file.name, after, last] = size

    @contextmanager
    def _looking_for_copies(self) -> Iterator[None]:
        """Leave the block early if another attempt may find a damaged blob elsewhere."""
        try:
            yield
        except DamagedContent as error:
            if not self.blobs.can_retry(error):
                raise
            self._notify('%s. Looking for another copy' % error)

    def _with_blobs_read(self, entries: Iterable[Entry]) -> Iterator[Entry]:
        for entry in self.blobs.available(entries):
            if entry[0] >= STORED_BLOB and entry[7] is not None:
                self._read_blob(entry)
            yield entry

    def _counted(self, entries: Iterable[Entry]) -> Iterator[Entry]:
        for entry in entries:
            if entry[0] == METADATA:
                self._transactions += 1
                self._progress.update(self._transactions, self._transactions)
            yield entry

    def _read_blob(self, entry: Entry) -> None:
        digest = entry[7]
        if digest not in self._digests:
            for piece in self._directory.contents.read_blob(entry):
                self._progress.add_blobs(len(piece))
                self._progress.update(self._transactions, self._transactions)
            self._digests.add(digest)


def _links(branch: Branch, point: int) -> list[tuple[Summary, int]]:
    return [(file, min(last, point)) for file, last in branch.chain if file.name.after < point]


def _measure(entries: Iterable[Entry], packed: int, lists_oids: bool = True) -> Size:
    """Measure entries, without regard to compression.  An undo shares the blob of an earlier
    revision only if that is above `packed`.  Unless the metadata `lists_oids` as they will be
    stored, a transaction lists only its records among the entries."""
    size = Size()
    rows = stretch = 0
    for metadata, own in by_transaction(entries):
        count = length = 0
        for entry in own:
            kind = entry[0]
            if kind == CHUNK:           # of a blob that has no size
                size.blobs[len(entry[1])] += 1
                size.contents += len(entry[1]) + BLOCK
                continue
            data = 0
            if kind != REMOVED and entry[4] is not None:
                data = len(entry[4])    # an undo has its own copy
            if kind > STORED:
                data += PLACE
                is_shared = entry[5] is not None and entry[5] > packed
                if entry[7] is not None and not is_shared:
                    data += OID * (entry[6] // BLOB_CHUNK)
                    size.blobs[entry[6]] += 1
                    if kind == STORED_BLOB:
                        size.contents += entry[6] + BLOCK
            size.records[data] += 1
            count += 1
            length += data
            rows += 1
            stretch += ENTRY + data
            if stretch >= STRETCH:
                size.stretches.append(Stretch(rows, stretch))
                rows = stretch = 0
        oids = max(count, len(metadata.oids)) if lists_oids else count
        texts = len(metadata.user) + len(metadata.description) + len(metadata.extension)
        size.metadata[texts + OID * oids] += 1
        size.most_records = max(size.most_records, count)
        size.most_bytes = max(size.most_bytes, length)
        size.in_files += ENTRY + texts + OID * oids + ENTRY * count + length
        rows += 1
        stretch += ENTRY + texts
    size.stretches.append(Stretch(rows, stretch))
    return size
