"""FileStorages as sides of a migration."""
import os
import struct
from collections import OrderedDict
from contextlib import closing, suppress

from ZODB.blob import LAYOUT_MARKER, BlobStorageMixin, FilesystemHelper
from ZODB.FileStorage import FileIterator, packed_version
from ZODB.FileStorage.format import DATA_HDR_LEN, CorruptedError
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ..history.errors import NO_BLOB_DIR, MigrationError
from ..history.file_limits import check_format
from ..history.records import Revision
from ..history.writers import FileWriter
from .marks import has_placeholders
from .missing_blobs import Mentions, MissingFiles
from .revision_chains import RevisionChains
from .sides import DamagedSource, Highest, Side, SourcePacked, StorageSide, not_in_order

_OID = struct.Struct('>Q26xQ')          # of the header of a record: its oid, the length of its data
_POINTER = 8                            # what stands there if it has no data
_FIRST = len(packed_version)            # the place of the first transaction
_PLACES = 10_000                        # transactions whose places are remembered
# What ZODB raises if a header, or a pointer to earlier data, makes no sense.  A wrong pointer can
# make it read any bytes as a length.
_NONSENSE = CorruptedError, ValueError, OverflowError, MemoryError, POSKeyError


class FileSide(Side):
    """The file of a FileStorage, read without index and lock: it may be in use.  What was committed
    when reading started is there."""

    in_bytes = _is_file = True

    def __init__(self, path, blob_dir=None, may_lack_files=True):
        super().__init__(path, may_lack_files)
        self.file = path
        self.files = NoFiles() if blob_dir is None else Files(blob_dir)
        if blob_dir is not None and os.path.exists(os.path.join(blob_dir, LAYOUT_MARKER)):
            self.blob_lookup = self.files
        check_format(path)
        self.size = os.path.getsize(path)
        self._places = OrderedDict()    # tid: (place, length), of those that were read last

    def survey(self, update):
        """Refuse what can't be copied, and give the highest ids: before anything is changed.  Only
        headers of records are read, and those that may be blobs."""
        highest, count = Highest(self.name), 0
        missing, mentions = MissingFiles(self.files), Mentions(self.name, b'ZODB.blob')
        with open(self.name, 'rb') as file:
            chains = RevisionChains(file)
            for transaction in self._read():
                highest.begin(u64(transaction.tid))
                self.placeholders |= has_placeholders(transaction.extension_bytes)
                for place in self._look_at(file, transaction, highest.see, mentions, chains):
                    record = self._record(transaction, place)
                    self.check_recognizable(record)
                    missing.check(record)
                count += 1
                update(self.position, count)
        self.check_files(missing)
        return highest

    def check_intact(self) -> None:
        """Raise MigrationError where ZODB's iterators would only log the damage, and end early,
        or would not notice it."""
        with open(self.name, 'rb') as file:
            chains = RevisionChains(file)
            for transaction in self._read():
                records = iter(transaction)
                with suppress(*_NONSENSE):
                    for record in records:
                        if not self.checks_oids:
                            continue
                        file.seek(record.pos)
                        if not chains.add(file.read(DATA_HDR_LEN), record.pos, transaction._tpos):
                            raise self._broken_chain(record.pos)
                if records._pos != records._tend:
                    raise self._damaged(records._pos)

    def _look_at(self, file, transaction, see, mentions, chains):
        """`see(oid, size)` is called for the record with the highest oid, and for the largest.
        Gives the places of those that may be blobs: they are `mentions`, or undo something; and
        of those that `check_recognizable` may refuse."""
        place, end, highest, largest = transaction._pos, transaction._tend, 0, (0, 0)
        seek, read, unpack = file.seek, file.read, _OID.unpack
        mentioned, blobs = mentions.next, []
        while place < end:
            seek(place)
            header = read(DATA_HDR_LEN)
            if len(header) < DATA_HDR_LEN:
                raise self._damaged(place)
            oid, length = unpack(header)
            start, place = place, place + DATA_HDR_LEN + (length or _POINTER)
            if place > end:
                raise self._damaged(start)
            if self.checks_oids and not chains.add(header, start, transaction._tpos):
                raise self._broken_chain(start)
            if oid > highest:
                highest = oid
            if length > largest[1]:
                largest = oid, length
            may_be_wrapped = self.blob_lookup is None and (not oid or read(1) == b'.')
            if mentioned < place or not length or may_be_wrapped:
                blobs.append(start)
                mentioned = mentions.after(place)
        if place != end:
            raise self._damaged(place)
        see(highest, 0)
        see(*largest)
        return blobs

    def _record(self, transaction, place):
        """That at this place."""
        records = iter(transaction)
        records._pos = place
        try:
            return next(records)
        except (*_NONSENSE, StopIteration):
            raise self._damaged(place)

    def tids(self, start=0):
        for transaction in self._read(start):
            yield u64(transaction.tid)

    def transactions(self, start=0):
        """All from this tid on."""
        last = 0
        for transaction in self._read(start):
            if u64(transaction.tid) <= last:
                raise not_in_order(self.name, u64(transaction.tid), last)
            records = iter(transaction)
            try:
                found = list(records)
            except _NONSENSE:
                raise self._damaged(records._pos)
            if records._pos != records._tend:       # it only logs that, and ends
                raise self._damaged(records._pos)
            past = self.read(transaction, found)
            last = past.tid
            if self.superseded:
                past = past._replace(revisions=[self._kept(*r) for r in past.revisions])
            yield past

    def _kept(self, oid, data, data_tid):
        """The data that an undo goes back to may be those that only the file has."""
        return Revision(oid, data, None if (data_tid, oid) in self.superseded else data_tid)

    def _read(self, start=0):
        """Transactions from this tid on; `position` is where each ends."""
        transactions = FileIterator(self.name)
        self.size, places = transactions._file_size, self._places
        inode = os.fstat(transactions._file.fileno()).st_ino
        place, length = places.get(start, (_FIRST, 0))
        # The tid alone is in each of its records, too.
        if os.pread(transactions._file.fileno(), 16, place) != p64(start) + p64(length):
            place = _FIRST              # a pack has replaced the file
        transactions._pos = place
        try:
            for transaction in transactions:
                self.position, tid = transactions._pos, u64(transaction.tid)
                if tid >= start:
                    start = 0           # one that goes back is not to be passed over
                    places[tid] = place, transaction._tend - place
                    if len(places) > _PLACES:
                        places.popitem(last=False)
                    yield transaction
                place = self.position
        except _NONSENSE:
            pass                # a header that is not whole: maybe one on its way
        finally:
            transactions.close()
        if place < self.size and not self._unfinished(place):
            if self.inode() != inode:   # the place means nothing in the new file
                raise SourcePacked('%s was packed during the copy' % self.name)
            raise self._damaged(place)
        self.position = self.size

    def _unfinished(self, place):
        """Is there only a transaction that was on its way when the file was opened?"""
        with open(self.name, 'rb') as file:
            file.seek(place + 16)
            # A header that is not whole, or one with the mark of a transaction before its end.
            if file.read(1) in (b'', b'c'):
                return True
        with closing(FileIterator(self.name, pos=place)) as again, suppress(*_NONSENSE):
            return next(again, None) is not None        # it has ended meanwhile
        return False

    def _damaged(self, place):
        return DamagedSource('%s is damaged at byte %d' % (self.name, place))

    def _broken_chain(self, place: int) -> DamagedSource:
        return DamagedSource('%s is damaged: the record at byte %d does not point to the previous'
                             ' revision of its object' % (self.name, place))


class Files(BlobStorageMixin):
    """The files of the blobs of a FileStorage, which may be in use."""

    def __init__(self, blob_dir):
        if not os.path.isdir(blob_dir):
            raise MigrationError('there is no directory %s' % blob_dir)
        self.fshelper = FilesystemHelper(blob_dir)


class NoFiles:
    """In place of these where it is not known where they are."""

    def loadBlob(self, oid, tid):
        raise MigrationError(NO_BLOB_DIR)

    openCommittedBlobFile = loadBlob


class NewFileSide(StorageSide):
    """A FileStorage that is written."""

    def __init__(self, path, blob_dir=None):
        writer = FileWriter(path, blob_dir)
        super().__init__(path, writer.storage)
        self._writer, self.shortened = writer, writer.shortened
        self._has_files = blob_dir is not None

    def close(self):
        self._writer.close()
