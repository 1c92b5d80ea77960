"""A FileStorage as a source.  It may be in use, and is never changed.  A damaged history is never
copied; without history, the copy continues with what the index names, as a running site reads it
(docs/design/migration.md, "A damaged FileStorage")."""
import os
from collections.abc import Callable, Iterator
from itertools import starmap

from ZODB.blob import LAYOUT_MARKER, BlobStorageMixin, FilesystemHelper
from ZODB.utils import u64

from ...cli.console import Console
from ...cluster.formatting import count
from ...cluster.table.facts import Facts
from ...history.errors import MigrationError
from ...history.records import Past, Revision
from ..endpoints import Gap, Identity, Reader, paired
from ..errors import DamagedSource, OidTooHigh, not_in_order, not_indexed, reading
from ..latest import Latest
from ..limits import Limits
from ..marks import has_placeholders
from ..plan import Plan, Verification
from ..zodb.blobs import BlobFinder, NoFiles
from ..zodb.iterated import IteratedSource
from ..zodb.missing_blobs import MissingFiles
from ..zodb.revision_lookups import FileLookup
from .data_file import DataFile
from .indexed import IndexedRevisions
from .reader import FileReader


class _BlobDirectory(BlobStorageMixin):
    """Only reads: a FileStorage would add a layout marker, and a directory for uploads."""

    def __init__(self, path: str) -> None:
        if not os.path.isdir(path):
            raise MigrationError('there is no directory %s' % path)
        self.fshelper = FilesystemHelper(path)


class FileSource(IteratedSource):
    """A file cannot know the settings of its site, such as `pack-gc false`."""

    has_file = True

    def __init__(self, path: str, blob_dir: str | None, plan: Plan, console: Console) -> None:
        super().__init__(path, plan, console)
        self.file = path
        self.files = (path,)
        self.blobs = self._find_blobs_in(blob_dir)
        self._data = DataFile(path, plan.checks_oids)
        self.cursor = self._data.cursor
        self._reader = FileReader(path)
        self._indexed: IndexedRevisions | None = None       # once damage has been found

    def _find_blobs_in(self, blob_dir: str | None) -> BlobFinder:
        has_revision = FileLookup(self.name).has
        if blob_dir is None:
            return BlobFinder(self, NoFiles(), None, True, has_revision)
        files = _BlobDirectory(blob_dir)
        # Any other directory would deny that an encrypted record is a blob.
        is_blob_dir = os.path.exists(os.path.join(blob_dir, LAYOUT_MARKER))
        return BlobFinder(self, files, files if is_blob_dir else None, True, has_revision)

    def identity(self) -> Identity:
        return Identity()

    def facts(self) -> Facts:
        return Facts(placeholders=self.has_placeholders)

    def gap(self) -> Gap | None:
        return None

    def unmarked_pack(self, last: int) -> int:
        return 0

    def left_behind(self) -> list[str]:
        if self._indexed is None or not self._indexed.unreadable:
            return []
        oids = self._indexed.unreadable
        return ['%s has %s whose current revision is damaged (%#x, for example). That data is lost'
                % (self.name, count(len(oids), 'object'), min(oids))]

    def reader(self) -> Reader:
        return self._reader

    def close(self) -> None:
        self._reader.close()

    # -- its history ------------------------------------------------------------------------------
    def sync(self) -> None:
        if self._indexed is not None:
            self._indexed.sync()

    def tids(self, start: int = 0) -> Iterator[int]:
        return self._data.tids(start)

    def transactions(self, start: int = 0) -> Iterator[Past]:
        if self._indexed is not None:
            return starmap(self.convert, self._indexed.transactions(start))
        return self._parsed(start)

    def _parsed(self, start: int) -> Iterator[Past]:
        previous = 0
        for transaction in self._data.transactions(start):
            tid = u64(transaction.tid)
            if tid <= previous:
                raise not_in_order(self.name, tid, previous)
            previous = tid
            past = self.convert(transaction, self._data.records(transaction))
            if self.superseded:
                past = past._replace(revisions=list(map(self._with_valid_pointer, past.revisions)))
            yield past

    def _with_valid_pointer(self, revision: Revision) -> Revision:
        """An undo may go back to a superseded record, which only this file has."""
        if (revision.data_tid, revision.oid) in self.superseded:
            return revision._replace(data_tid=None)
        return revision

    # -- looking for damage -----------------------------------------------------------------------
    def _is_empty(self) -> bool:
        return self._indexed is None and not any(self.tids())

    def _scan(self, update: Callable[[int, int], None]) -> Limits:
        limits = Limits(self.name)
        missing = MissingFiles(self.blobs.files)
        outlines = self._data.outlines(with_wrapped=self.blobs.lookup is None)
        for number, (transaction, outline) in enumerate(outlines, 1):
            limits.begin(u64(transaction.tid))
            limits.check_record(outline.highest_oid, 0)
            limits.check_record(outline.largest_oid, outline.largest_size)
            self.has_placeholders |= has_placeholders(transaction.extension_bytes)
            for place in outline.possible_blobs:
                record = self._data.record_at(transaction, place)
                self.blobs.check_recognizable([record])
                missing.check(record)
            update(self.cursor.position, number)
        self.blob_sizes = self.blobs.check_files(missing)
        return limits

    def confirm(self, latest: Latest, point: int) -> None:
        """A wrong bit in an old record can make it look like the latest of another object."""
        if self._indexed is not None or self.plan.verification is Verification.NONE:
            return
        self._reader.sync()
        parsed = ((oid, tid, None) for oid, tid in latest.by_oid())
        for served, found in paired(self._reader.objects(point + 1, False), parsed):
            oid, serial, _ = served
            if serial is not None and served != found:
                raise DamagedSource('%s is damaged: its transactions and its index disagree about'
                                    ' object %#x' % (self.name, oid))
        for oid, _ in latest.by_oid():
            if not self._reader.has(oid) and not self.was_packed():
                raise not_indexed(self.name, oid)

    def recover(self, error: MigrationError) -> bool:
        if isinstance(error, OidTooHigh) and not self._is_indexed(error.oid):
            error = not_indexed(self.name, error.oid)
        if not isinstance(error, DamagedSource):
            return False
        if self.plan.history:
            raise error
        if self._indexed is not None:
            raise MigrationError(error.damage) from error
        self._console.notify('%s. Reading the current objects through its index, as its site does'
                             % error.damage)
        self._indexed = IndexedRevisions(self._data, self._reader, self.plan.lost_blobs)
        # These may stem from the damage.
        self.superseded.clear()
        self.lost_blobs.clear()
        return True

    def _is_indexed(self, oid: int) -> bool:
        with reading(self.name):
            self._reader.sync()
        return self._reader.has(oid)
