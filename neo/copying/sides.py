"""The sides of a copy: what each kind of storage is read and written like.

What is read of any is a `Past`: whole transactions, in tid order.  What is written is taken as it
is: tids, status and pointers to the data of earlier revisions included.  Here are the storages that
ZODB can open; see filestorage.py for files, cluster.py for NEO.
"""
import os
from collections import namedtuple
from collections.abc import Callable
from functools import cached_property, partial
from itertools import takewhile
from typing import BinaryIO

from ZODB.interfaces import IStorageRecordInformation, IStorageRestoreable
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ..cli.progress import UNKNOWN_BLOBS, Blobs
from ..client.blobs.detection import NO_FILE, blob_files_of, has_blob_class, is_blob, may_hide_blobs
from ..client.blobs.imports import ForeignBlob, blobs_of
from ..client.importing.other_storages import records_of, transactions_of
from ..cluster.ids import tid_text
from ..cluster.table.facts import Facts
from ..history.errors import MigrationError
from ..history.file_limits import is_file
from ..history.records import PACKED, Revision, extension_of, past_of
from ..history.writers import StorageWriter
from ..protocol.limits import MAX_METADATA, MAX_OBJECT
from .blob_sizes import BlobSizes
from .marks import has_placeholders
from .missing_blobs import MissingFiles
from .revision_lookups import FileLookup, Lookup, lookup_in

# Transactions that are written together, where the source is after them, and their checksum.
Batch = namedtuple('Batch', 'transactions position digest', defaults=(None,))

WAY_IN = ('If its site still works, name the file itself as the source, and use --no-history: see'
          ' "A damaged Data.fs" in docs/migration.md')


class DamagedSource(MigrationError):
    """The history of a FileStorage cannot be read, although its current state may be intact."""

    def __init__(self, damage: str) -> None:
        super().__init__('%s. %s' % (damage, WAY_IN))
        self.damage = damage


class SourcePacked(MigrationError):
    """A pack has removed what was about to be read.  The source is intact, and its later
    transactions complete the copy."""

    def __init__(self, event: str) -> None:
        super().__init__('%s. Run the same command again' % event)


class Highest:
    """The highest ids that a source has; MigrationError if it has what no cluster takes."""

    def __init__(self, name):
        self.name = name
        self.tid = self.oid = 0

    def begin(self, tid):
        """Its next transaction."""
        if tid <= self.tid:
            raise not_in_order(self.name, tid, self.tid)
        self.tid = tid

    def describe(self, *metadata: bytes) -> None:
        """Note the user, description and extension of that transaction."""
        for name, value in zip(('user name', 'description', 'extension'), metadata):
            if value and len(value) > MAX_METADATA:
                raise MigrationError(
                    'the %s of transaction %#018x has %d bytes in %s: the limit of a cluster is %d.'
                    ' Nothing was copied' % (name, self.tid, len(value), self.name, MAX_METADATA))

    def see(self, oid, size):
        """A record of that transaction, with so many bytes."""
        if oid > self.oid:
            self.oid = oid
        if size > MAX_OBJECT:
            raise MigrationError(
                '%s has an object of %d bytes, %#x in transaction %#018x: the limit of a cluster is'
                ' %d. Nothing was copied' % (self.name, size, oid, self.tid, MAX_OBJECT))


def not_in_order(name, tid, last):
    return DamagedSource('%s is damaged: transaction %#018x comes after %#x' % (name, tid, last))


def not_indexed(name: str, oid: int) -> DamagedSource:
    return DamagedSource('%s is damaged: a record names object %#x, which its index does not have'
                         % (name, oid))


class Side:
    """`position` and `size` say how far reading is: bytes, or transactions if not `in_bytes`.

    `superseded` are the (tid, oid) read of which there was an earlier revision with other data in
    the same transaction.  A FileStorage may have both; only the last one is ever read.  `lost` are
    those of blobs whose file is not there, which is an error unless it `may_lack_files`."""

    file: str | None = None     # the path of its FileStorage, which a pack replaces
    files = None            # a storage that has the files of its blobs
    blob_lookup = None      # a storage that is asked which records have a file
    asks_for_all = False    # for the file of every record, and whether each deletion is one
    may_lack_objects = False    # in a bucket; finding out takes a download of each blob
    placeholders = False    # `survey` has found the mark of a copy made with --no-blobs
    checks_oids = True      # `survey` looks for records that name the wrong object
    keeps_history = True
    hides_packs = False     # its copy counts as packed further than it does itself
    replacement = 'a new file or database'      # if it cannot be continued as a destination
    in_bytes = False
    position = 0
    size = None             # not known
    blob_sizes: BlobSizes | None = None     # known, if at all, after `survey`
    _is_file = False

    def __init__(self, name, may_lack_files=True):
        self.name = name
        self.may_lack_files = may_lack_files
        self._hidden_files = None
        self.superseded = set()
        self.lost = set()

    @cached_property
    def listed_oids(self) -> set[bytes]:
        """The objects in the blob directory, if this side has one."""
        if not (self._is_file and hasattr(self.blob_lookup, 'fshelper')):
            return set()
        return {oid for oid, _ in self.blob_lookup.fshelper.listOIDs()}

    def close(self):
        """Release what is open."""

    def sync(self):
        """What has been committed by now is read from here on."""

    def inode(self) -> int:
        """Return a number that changes when a pack replaces its file; 0 without a file."""
        return os.stat(self.file).st_ino if self.file else 0

    def rewind(self, position: int = 0) -> None:
        """Count the progress of the next reading from here."""
        self.position = position

    def blob_progress(self, tid: int) -> Blobs:
        """Return the bytes of the blobs up to this transaction, and of all."""
        if self.blob_sizes is None:
            return UNKNOWN_BLOBS
        return self.blob_sizes.progress_at(tid)

    def distrust(self) -> None:
        """From now on, ask for the file of every record, and whether each deletion is one."""
        self.asks_for_all = True

    def hide_files(self, stand_in: object) -> object:
        """Read blobs from `stand_in` from now on.  Return the storage that has the real files."""
        if self._hidden_files is None:
            self._hidden_files = self.files
        self.files = stand_in
        return self._hidden_files

    def facts(self):
        """Return the Facts of its history, apart from what the status of transactions says."""
        return Facts(placeholders=self.placeholders)

    def branch_points(self):
        """Return how many truncations and forced starts it remembers."""
        return 0

    def read(self, transaction, records):
        """The `Past` of a transaction as ZODB's iterators give it."""
        tid, revisions, records = u64(transaction.tid), {}, list(records)
        for record in records:
            if record.tid != transaction.tid:
                raise DamagedSource('%s is damaged: transaction %#018x has a record of %#x' % (
                    self.name, tid, u64(record.tid)))
            self.check_recognizable(record)
            oid = u64(record.oid)
            if oid in revisions and revisions[oid].data != record.data:
                self.superseded.add((tid, oid))
            revisions[oid] = Revision(oid, record.data, record.data_txn and u64(record.data_txn))
        blobs = [record for record in records if is_blob(
            record, self.blob_lookup, self.asks_for_all or record.oid in self.listed_oids)]
        found = blobs_of(self.files, blobs, self._missing_blob, self.may_lack_objects)
        if self.listed_oids and self._hidden_files is None:
            # Only its file shows that an encrypted record is a blob, and a pack may have taken it.
            for record in records:
                if record.oid in self.listed_oids and record.data and u64(record.oid) not in found:
                    self.check_kept(u64(record.oid), tid)
        for oid, blob in found.items():
            self.watch_blob(blob, oid, tid)
        return past_of(transaction, list(revisions.values()), found)

    def watch_blob(self, blob: ForeignBlob, oid: int, tid: int) -> None:
        """Have the blob raise SourcePacked if a pack removes its file before it is read."""
        blob.open = partial(self._open_blob, blob.open, oid, tid)

    def _open_blob(self, open_file: Callable[[], BinaryIO], oid: int, tid: int) -> BinaryIO:
        try:
            return open_file()
        except (*NO_FILE, FileNotFoundError):
            self.check_kept(oid, tid)
            raise

    def check_kept(self, oid: int, tid: int) -> None:
        """Raise SourcePacked if this revision, whose file was not found, no longer exists."""
        if not self.has_revision(oid, tid):
            event = 'was packed' if self.keeps_history else 'has changed'
            raise SourcePacked('%s %s during the copy, and no longer has the revision %#018x of'
                               ' blob %#x' % (self.name, event, tid, oid))

    def has_revision(self, oid: int, tid: int) -> bool:
        """Return whether it has this revision now, whatever an open iterator still sees."""
        return self._revisions.has(oid, tid)

    @cached_property
    def _revisions(self) -> Lookup:
        assert self.file is not None
        return FileLookup(self.file)

    def verify_objects(self, past):
        """Read the blobs of this transaction that a comparison knows only by their names."""

    def check_recognizable(self, record) -> None:
        """Raise MigrationError if blobs could be left behind unnoticed."""
        if self.blob_lookup is None and not self.may_lack_files and may_hide_blobs(record):
            raise MigrationError(
                '%s has encrypted or unreadable records, which may be blobs. Specify its blob'
                ' directory, which has a file named .layout, with --blob-dir or in the URI. If it'
                ' has no blobs, use --lost-blobs' % self.name)

    def check_files(self, missing):
        """MigrationError if these MissingFiles must not be missing.  Keep the others' sizes."""
        if missing.number and not self.may_lack_files:
            raise MigrationError('%s has %s. Nothing was copied. Check --blob-dir; if the files are'
                                 ' lost, use --lost-blobs' % (self.name, missing))
        self.blob_sizes = missing.sizes(self.listed_oids)

    def _missing_blob(self, oid: int, tid: int) -> None:
        self.check_kept(oid, tid)
        self._lost_blob(oid, tid)

    def _lost_blob(self, oid, tid):
        if not self.may_lack_files:
            raise MigrationError('the file of blob %#x of transaction %#018x is missing in %s.'
                                 ' Check --blob-dir; if the file is lost, use --lost-blobs' % (
                                     oid, tid, self.name))
        self.lost.add((tid, oid))


class StorageSide(Side):
    """A storage of ZODB that has an iterator, as a source; and as a destination if it restores."""

    def __init__(self, name, storage, may_lack_files=True):
        super().__init__(name, may_lack_files)
        self.storage = self.files = storage
        self.blob_lookup = blob_files_of(storage)
        self._writer = StorageWriter(name, storage)
        self.shortened = self._writer.shortened
        self._is_file = is_file(storage)

    @cached_property
    def _revisions(self) -> Lookup:
        # A FileStorage that is open for reading keeps the file that a pack has replaced.
        return FileLookup(self.file) if self.file else lookup_in(self.storage)

    def close(self):
        if '_revisions' in vars(self):
            self._revisions.close()
        self.storage.close()

    def sync(self):
        # A RelStorage without history stays with its snapshot else.
        getattr(self.storage, 'sync', bool)()

    def to_write(self):
        """Itself, if transactions can be copied there."""
        if not IStorageRestoreable.providedBy(self.storage):
            self.close()
            raise MigrationError('%s cannot preserve the original transaction ids' % self.name)
        return self

    def last_tid(self):
        return u64(self.storage.lastTransaction())

    def fit(self, past):
        """As it can be written here."""
        return self._writer.fit(past)

    def adopt_settings(self, facts):
        """Adopt the Facts that do not depend on transactions.  Return those that it cannot keep, in
        words."""
        dropped = []
        if facts.next_oid:
            dropped.append('the record of allocated oids: it may reuse those below %#x that no'
                           ' stored object has, which is harmless unless another database refers'
                           ' to them' % facts.next_oid)
        if not facts.collects:
            dropped.append('the setting `pack-gc false`: add it to the configuration of this'
                           ' storage before the next pack')
        return dropped

    def adopt_pack(self, facts):
        """Adopt the pack of the source, once the copy is complete.  Return what it cannot keep."""
        packed = takewhile(lambda it: u64(it.tid) <= facts.packed, self._iterate(0))
        if facts.packed and any(transaction.status != PACKED for transaction in packed):
            return ['the pack up to %s: an undo of an older transaction can lose objects. Pack it'
                    ' as well' % tid_text(facts.packed)]
        return []

    def survey(self, update):
        """Look at all there is, refuse what can't be copied, and give the highest ids: before
        anything is changed.  `update(position, transactions)` shows how far that is."""
        highest, count = Highest(self.name), 0
        missing = MissingFiles(self.files)
        has_unmeasured = False
        for transaction in self.storage.iterator():
            count += 1
            highest.begin(u64(transaction.tid))
            extension = extension_of(transaction)
            highest.describe(transaction.user, transaction.description, extension)
            self.placeholders |= has_placeholders(extension)
            for record in transaction:
                highest.see(u64(record.oid), len(record.data or b''))
                self._note_surveyed(record)
                self.check_recognizable(record)
                if self._is_file:       # others may have to fetch it
                    missing.check(record)
                elif not has_unmeasured:
                    has_unmeasured = has_blob_class(record.data)
            update(count, count)
        self.size = count
        self.check_files(missing)
        if has_unmeasured:
            self.blob_sizes = None
        return highest

    def _note_surveyed(self, record: IStorageRecordInformation) -> None:
        """Let a subclass look at each record of the survey."""

    def tids(self, start=0):
        for transaction in self._iterate(start):
            yield u64(transaction.tid)

    def transactions(self, start=0):
        """All from this tid on."""
        for transaction in self._iterate(start):
            records = records_of(self.storage, transaction) if self.asks_for_all else transaction
            past = self.read(transaction, records)
            self.position += 1
            for index, revision in enumerate(past.revisions):
                if revision.data_tid is not None:
                    past.revisions[index] = self._known(*revision)
            yield past

    def _iterate(self, start):
        # It is a read of the whole past: nothing starts before the first one.
        return transactions_of(self.storage, start and p64(start) or None)

    def _known(self, oid, data, data_tid):
        """Where other storages say that data come from is a hint: it may have been packed away."""
        if data_tid is not None and data is not None and not self._has(oid, data_tid, data):
            data_tid = None
        return Revision(oid, data, data_tid)

    def _has(self, oid, tid, data):
        try:
            return self.storage.loadSerial(p64(oid), p64(tid)) == data
        except POSKeyError:
            # After a pack, a FileStorage may not find what is there all the same.
            return any(record.oid == p64(oid) and record.data == data
                       for transaction in self.storage.iterator(p64(tid), p64(tid))
                       for record in transaction)

    def write(self, batches):
        """Restore the transactions of these, and give each batch when it is there."""
        for batch in batches:
            for past in batch.transactions:
                self.listed_oids.update(map(p64, past.blobs))
                self._writer.restore(past, [(*it, past.blobs.get(it[0])) for it in past.revisions])
            yield batch
