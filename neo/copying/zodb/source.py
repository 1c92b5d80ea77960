"""Any ZODB storage with an iterator as a source, such as ZEO or RelStorage.  Neither the end of its
iterator nor its back-pointers are taken on trust."""
import logging
from collections.abc import Callable, Generator, Iterator

from ZODB.interfaces import IStorageTransactionInformation
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64, z64

from ...cli.console import Console
from ...client.blobs.detection import blob_files_of, has_blob_class
from ...client.importing.other_storages import records_of, transactions_of
from ...cluster.table.facts import Facts
from ...history.errors import MigrationError
from ...history.file_limits import is_file
from ...history.records import Past, Revision, extension_of
from ..endpoints import Gap, Identity, Reader
from ..errors import DamagedSource, OidTooHigh, not_indexed, reading
from ..filestorage.reader import FileReader
from ..limits import Limits
from ..marks import has_placeholders
from ..plan import Plan
from .blobs import BlobFinder
from .census import Census
from .guards import ZEO_KINDS
from .iterated import IteratedSource
from .missing_blobs import MissingFiles
from .reader import SingleReader, StorageReader
from .revision_lookups import FileLookup, Lookup, lookup_in
from .sql_readers import RelStorageReader, unwrapped
from .uris import OpenStorage, backend_settings
from .writers import NOT_CHECKED, may_have_older_file, other_sessions, relstorage_writers

# These serve the records of their FileStorage as they are, or only decompress them.
TRANSPARENT = {'file', 'filestorage', 'blobstorage', 'zlibstorage', 'serverzlibstorage'}


class StorageSource(IteratedSource):
    """A client cannot know the settings of its server."""

    def __init__(self, opened: OpenStorage, plan: Plan, console: Console) -> None:
        super().__init__(opened.name, plan, console)
        self.storage = opened.storage
        self.file = opened.file
        self.files = opened.files
        self.has_file = opened.may_be_file
        self.keeps_history = opened.keeps_history
        self.blobs = BlobFinder(self, self.storage, blob_files_of(self.storage),
                                is_file(self.storage), self._has_revision)
        self._opened = opened
        self._lookup: Lookup | None = None

    def identity(self) -> Identity:
        return Identity()

    def facts(self) -> Facts:
        return Facts(placeholders=self.has_placeholders, collects=self._opened.collects)

    def gap(self) -> Gap | None:
        return None

    def unmarked_pack(self, last: int) -> int:
        return 0

    def left_behind(self) -> list[str]:
        return []

    def reader(self) -> Reader:
        if self.file and self._opened.kinds <= TRANSPARENT:
            return FileReader(self.file)    # the open storage sees no later commit
        logging.getLogger('ZEO.asyncio.client').addFilter(_is_not_of_prefetch)
        return reader_of(self._opened)

    @property
    def is_backend_file(self) -> bool:
        return backend_settings(self._opened.uri) is not None

    def writers(self) -> str:
        backend = backend_settings(self._opened.uri)
        if backend is None:
            return ''
        sessions = None
        if 'postgresql' in self._opened.kinds:
            with reading(self.name):
                sessions = other_sessions(self.storage)
        return relstorage_writers(backend, sessions)

    def unseen_writers(self) -> str:
        backend = backend_settings(self._opened.uri)
        if backend is None:
            return ''
        if not backend.is_read_only:    # a Zope without a session connects again when it is used
            return NOT_CHECKED
        if 'postgresql' not in self._opened.kinds or backend.renames_sessions:
            return NOT_CHECKED
        with reading(self.name):
            sessions = other_sessions(self.storage)
        return NOT_CHECKED if may_have_older_file(backend, sessions) else ''

    def close(self) -> None:
        if self._lookup is not None:
            self._lookup.close()
        self._opened.close()

    # -- its history ------------------------------------------------------------------------------
    def sync(self) -> None:
        # Otherwise, a RelStorage without history stays with its snapshot.
        if hasattr(self.storage, 'sync'):
            self.storage.sync()

    def last_tid(self) -> int:
        return int(u64(self.storage.lastTransaction()))

    def iterate(self, start: int) -> Generator[IStorageTransactionInformation]:
        """Yield ZODB's transactions from this tid on.  A ZEO server only logs the damage at which
        its iterator ends."""
        last = self.last_tid() if self.has_file else 0
        reached = start
        for transaction in self._iterator(start):
            reached = u64(transaction.tid)
            yield transaction
        if reached < last and any(u64(later.tid) == last for later in self._iterator(last)):
            raise DamagedSource('%s is damaged after transaction %#018x' % (self.name, reached))

    def _iterator(self, start: int) -> Iterator[IStorageTransactionInformation]:
        return transactions_of(self.storage, p64(start) if start else None)

    def tids(self, start: int = 0) -> Iterator[int]:
        for transaction in self.iterate(start):
            yield u64(transaction.tid)

    def transactions(self, start: int = 0) -> Iterator[Past]:
        for transaction in self.iterate(start):
            records = transaction
            if self.blobs.asks_for_all:
                records = records_of(self.storage, transaction)
            past = self.convert(transaction, list(records))
            self.cursor.position += 1
            for index, revision in enumerate(past.revisions):
                if revision.data_tid is not None and not self._is_valid_pointer(revision):
                    past.revisions[index] = revision._replace(data_tid=None)
            yield past

    def _is_valid_pointer(self, revision: Revision) -> bool:
        """A back-pointer is only a hint: a pack may have removed what it points to."""
        if revision.data is None:
            return True
        oid = p64(revision.oid)
        tid = p64(revision.data_tid)
        try:
            return bool(self.storage.loadSerial(oid, tid) == revision.data)
        except POSKeyError:
            # After a pack, a FileStorage may not find a revision that it has kept.
            return any(record.oid == oid and record.data == revision.data
                       for transaction in self.storage.iterator(tid, tid)
                       for record in transaction)

    def _has_revision(self, oid: int, tid: int) -> bool:
        if self._lookup is None:
            # A FileStorage that is open for reading keeps the file that a pack has replaced.  But
            # the file of a DemoStorage may have only some of its revisions.
            if self.file and 'demostorage' not in self._opened.kinds:
                self._lookup = FileLookup(self.file)
            else:
                self._lookup = lookup_in(self.storage)
        return self._lookup.has(oid, tid)

    # -- the survey -------------------------------------------------------------------------------
    def _is_empty(self) -> bool:
        return not self.last_tid()

    def _scan(self, update: Callable[[int, int], None]) -> Limits | None:
        limits = Limits(self.name)
        missing = MissingFiles(self.storage)
        census = self._census()
        has_unmeasured = False
        number = 0
        for number, transaction in enumerate(self.storage.iterator(), 1):
            extension = extension_of(transaction)
            limits.begin(u64(transaction.tid))
            limits.check_metadata(transaction.user, transaction.description, extension)
            self.has_placeholders |= has_placeholders(extension)
            for record in transaction:
                limits.check_record(u64(record.oid), len(record.data or b''))
                if census is not None:
                    census.note(record)
                self.blobs.check_recognizable([record])
                if self.blobs.is_local:     # others would have to fetch the file
                    missing.check(record)
                elif not has_unmeasured:
                    has_unmeasured = has_blob_class(record.data)
            update(number, number)
        self.cursor.size = number
        sizes = self.blobs.check_files(missing)
        self.blob_sizes = None if has_unmeasured else sizes
        if census is not None:
            census.check()
        return limits

    def _census(self) -> Census | None:
        kinds = self._opened.kinds
        if self.plan.checks_oids and kinds & set(ZEO_KINDS) and 'demostorage' not in kinds:
            return Census(self.name, self.storage)
        return None

    def recover(self, error: MigrationError) -> bool:
        """Raise a better error if the oid that is too high comes from damage."""
        if self.has_file and isinstance(error, OidTooHigh):
            with reading(self.name):
                try:
                    self.storage.loadBefore(p64(error.oid), z64)
                except POSKeyError:
                    raise not_indexed(self.name, error.oid) from None
        return False


def reader_of(opened: OpenStorage) -> Reader:
    """Return the fastest reader that uses this open storage."""
    base, decode = unwrapped(opened.storage)
    package = type(base).__module__.partition('.')[0]
    if package == 'relstorage' and 'oracle' not in opened.kinds:    # its SQL differs
        return RelStorageReader(opened.storage, base, decode)
    if 'pgjsonb' in opened.kinds:
        from .pgjsonb_storage import CompleteStorage, PGJsonbReader
        if isinstance(base, CompleteStorage):
            return PGJsonbReader(opened.storage, base, opened.keeps_history)
    if opened.is_relstorage:
        return SingleReader(opened.storage)
    return StorageReader(opened.storage)


def _is_not_of_prefetch(record: logging.LogRecord) -> bool:
    """ZEO logs a traceback for each object that it cannot prefetch.  The load then says why."""
    return 'prefetch' not in str(record.msg)
