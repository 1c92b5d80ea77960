"""What all sources share that are read by an iterator of ZODB: each transaction has one revision of
each object, with its blob.  What no cluster accepts is refused before the first write."""
import os
import time
from abc import abstractmethod
from collections.abc import Callable, Iterator

from ZODB.interfaces import IStorageRecordInformation, IStorageTransactionInformation
from ZODB.utils import u64

from ...history.errors import NO_BLOB_DIR, MigrationError
from ...history.records import Past, Revision, past_of
from ...protocol.types import MAX_OID, MAX_TID
from ..endpoints import Destination, Source, Wanted
from ..errors import RESTARTS, DamagedSource, SourcePacked, reading, retry_notice
from ..filestorage.unindexed import check_unindexed
from ..limits import Limits
from ..plan import Verification
from .blobs import BlobFinder, NoFiles

_new = tuple.__new__            # of a named tuple, in half of the time


class IteratedSource(Source):
    """A subclass sets `blobs`, and yields its transactions through `convert`."""

    blobs: BlobFinder
    file: str | None = None     # the path of its FileStorage, which a pack replaces
    files: tuple[str, ...] = ()     # that one, and the base of a DemoStorage
    has_placeholders = False    # `survey` has found the mark of a copy made with --no-blobs
    _indexed_inode = 0          # when `changes` was last called

    @abstractmethod
    def _is_empty(self) -> bool:
        """Return whether it has no transaction."""

    @abstractmethod
    def _scan(self, update: Callable[[int, int], None]) -> Limits | None:
        """Look at the whole history, and refuse what cannot be copied.  Return the highest ids,
        unless they need no check.  `update(position, transactions)` shows the progress."""

    def _inode(self) -> int:
        return os.stat(self.file).st_ino if self.file else 0

    def distrust(self) -> None:
        self.blobs.asks_for_all = True

    def convert(self, transaction: IStorageTransactionInformation,
                records: list[IStorageRecordInformation]) -> Past:
        """A FileStorage can have two records of an object in one transaction.  Only the last one is
        ever read."""
        tid = u64(transaction.tid)
        revisions: dict[int, Revision] = {}
        for record in records:
            if record.tid != transaction.tid:
                raise DamagedSource('%s is damaged: transaction %#018x has a record of %#x'
                                    % (self.name, tid, u64(record.tid)))
            oid = int.from_bytes(record.oid)
            if oid in revisions and revisions[oid].data != record.data:
                self.superseded.add((tid, oid))
            data_tid = record.data_txn and u64(record.data_txn)
            revisions[oid] = _new(Revision, (oid, record.data, data_tid))
        self.blobs.check_recognizable(records)
        return past_of(transaction, list(revisions.values()), self.blobs.find(tid, records))

    # -- the survey -------------------------------------------------------------------------------
    def survey(self, spool: str, destination: Destination) -> None:
        if self._is_empty():
            self._console.notify('%s has no transactions, so it is probably the wrong source'
                                 % self.name)
        if not self.plan.history:
            self._check_unindexed()
            self.prepare_state(spool)
        elif warning := self.survey_history(time.time()):
            self._console.notify(warning)

    def _check_unindexed(self) -> None:
        if self.plan.verification is Verification.NONE:
            return
        with reading(self.name):
            for file in self.files:
                check_unindexed(file)

    def survey_history(self, now: float) -> str | None:
        """Return a warning if its transactions are ahead of `now`, the seconds since 1970."""
        with reading(self.name):
            limits = self._scan_one_file()
        self._console.progress.clear()
        self.cursor.position = 0
        if limits is None:
            return None
        return limits.check_ids(now, self.plan.future)

    def _scan_one_file(self) -> Limits | None:
        """Begin again after an error if a pack has replaced the file: the blob directory, for
        example, then lacks the files of the old revisions."""
        progress = self._console.progress
        restarts = 0
        while True:
            inode = self._inode()
            progress.start('reading', 0, self.cursor.size, self.cursor.in_bytes)
            try:
                return self._scan(progress.update)
            except MigrationError:
                if self._inode() == inode:
                    raise
            packed = SourcePacked('%s was packed while it was read' % self.name)
            if restarts == RESTARTS:
                raise packed
            restarts += 1
            self._console.notify(retry_notice(packed))

    # -- one state --------------------------------------------------------------------------------
    def prepare_state(self, spool: str) -> None:
        """The first pass is the survey.  Only the blobs of the wanted revisions are opened."""
        if self.plan.verification is Verification.FULL:
            self.distrust()
        self.blobs.is_postponing = True

    def changes(self, after: int) -> Iterator[tuple[Past, list[int]]]:
        self.sync()
        self._indexed_inode = self._inode()
        limits = Limits(self.name)
        for past in self._transactions_after(after):
            limits.begin(past.tid)
            limits.check_metadata(past.user, past.description, past.extension)
            for oid, data, _ in past.revisions:
                limits.check_record(oid, len(data or b''))
            if limits.oid > MAX_OID or limits.tid > MAX_TID:
                break                   # refused below
            if past.blobs:
                self._note_blobs()
            yield past, [oid for oid, _, _ in past.revisions]
        warning = limits.check_ids(time.time(), self.plan.future)
        if warning and not after:
            self._console.notify(warning)

    def _note_blobs(self) -> None:
        if self.plan.blobs and isinstance(self.blobs.files, NoFiles):
            raise MigrationError(NO_BLOB_DIR)
        self.may_have_blobs = True

    def revisions(self, after: int, last: int, wanted: Wanted) -> Iterator[Past]:
        for past in self._transactions_after(after):
            if past.tid > last:
                return
            past = past.only(wanted(past.tid))
            if self.plan.blobs and past.blobs:
                past = self._with_files(past)
            yield past

    def _transactions_after(self, tid: int) -> Iterator[Past]:
        return self.transactions(tid + 1 if tid else 0)

    def _with_files(self, past: Past) -> Past:
        blobs = {}
        for oid in past.blobs:
            if blob := self.blobs.open(oid, past.tid, self._may_be_packed):
                blobs[oid] = blob
        return past._replace(blobs=blobs)

    def _may_be_packed(self) -> bool:
        """An unchanged file is not asked: if it is damaged, only its index leads to a record."""
        return self.was_packed() or not self.file

    def is_overtaken(self, after: int, last: int, lacks: bool) -> bool:
        # Each pass has read a consistent file or snapshot.  But an encrypted blob whose file a pack
        # has removed meanwhile looks like any other record.
        return lacks or self.blobs.lookup is not None and self.was_packed()

    def was_packed(self) -> bool:
        return self._indexed_inode != self._inode()
