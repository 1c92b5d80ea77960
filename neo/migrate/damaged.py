"""The current state of a FileStorage whose history is damaged (docs/design/migration.md)."""
import pickletools
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from io import StringIO
from itertools import groupby
from operator import itemgetter
from typing import Any

from ZODB.BaseStorage import DataRecord, TransactionRecord
from ZODB.POSException import POSKeyError
from ZODB.utils import maxtid, p64, u64

from ..copying.filestorage import FileSide
from ..copying.latest import Latest
from ..copying.readers import FileReader
from ..copying.sides import DamagedSource, not_indexed
from ..copying.witness import paired
from ..history.errors import MigrationError, reason
from ..history.records import PACKED, Past
from .histories import SideHistory


class FileHistory(SideHistory):
    """A FileStorage that is read from end to end, and compared with its index before the first
    write: a wrong bit in an old record can make it look like the latest of another object."""

    def __init__(self, side: FileSide, reader: FileReader, with_blobs: bool, future: bool,
                 warn: Callable[[str], None]) -> None:
        super().__init__(side, with_blobs, future, warn)
        self._reader = reader

    def confirm(self, latest: Latest, point: int) -> None:
        self._reader.sync()
        found = ((oid, tid, None) for oid, tid in latest.by_oid())
        for served, read in paired(self._reader.objects(point + 1, False), found):
            if served[1] is not None and served != read:
                raise DamagedSource('%s is damaged: its transactions and its index disagree about'
                                    ' object %#x' % (self.name, served[0]))
        index = self._reader.storage._index
        unknown = next((oid for oid, _ in latest.by_oid() if p64(oid) not in index), None)
        if unknown is not None and not self.was_packed():
            raise not_indexed(self.name, unknown)


class IndexedSide(FileSide):
    """Has only the revisions that the index names, as a running site reads them.  Unless
    `may_lack_files`, a revision that cannot be read is an error; otherwise, its object is listed in
    `unreadable`."""

    def __init__(self, path: str, blob_dir: str | None, reader: FileReader,
                 may_lack_files: bool) -> None:
        super().__init__(path, blob_dir, may_lack_files)
        self._reader = reader
        self.unreadable: set[int] = set()

    def sync(self) -> None:
        advice = ('If its site is running, stop that normally, so that it saves the index, and'
                  ' repeat the command. Otherwise, the file needs a repair: see fsrecover in ZODB')
        try:
            self._reader.sync()
        except OSError:
            raise
        except Exception as error:      # damage can raise anything
            raise MigrationError('%s cannot be opened: %s. %s' % (self.name, reason(error), advice))
        end = self._reader.storage._pos
        if not self._unfinished(end):   # ZODB takes such damage for the end of the file
            raise MigrationError('%s is damaged at byte %d, which its index does not cover. %s'
                                 % (self.name, end, advice))

    def transactions(self, start: int = 0) -> Iterator[Past]:
        with closing(sqlite3.connect('')) as spool:     # a temporary file
            spool.execute('CREATE TABLE current (tid BLOB, place, oid BLOB, begin)')
            spool.executemany('INSERT INTO current VALUES (?, ?, ?, ?)', self._current())
            rows = spool.execute('SELECT tid, oid, begin FROM current WHERE tid >= ?'
                                 ' ORDER BY tid, place', [p64(start)])
            for tid, group in groupby(rows, itemgetter(0)):
                own = list(group)
                records = [record for _, oid, _ in own if (record := self._load(oid, tid))]
                yield self.read(self._metadata(tid, own[0][2]), records)

    def _current(self) -> Iterator[tuple[bytes, int, bytes, int]]:
        """Yield the tid, place and oid of each current record, and the place of its transaction."""
        storage = self._reader.storage
        for oid, place in storage._index.iteritems():
            try:
                header = storage._read_data_header(place, oid)
                if place + header.recordlen() > storage._pos:
                    raise ValueError('its record exceeds the file')
            except Exception as error:
                self._lose(oid, error)
            else:
                yield header.tid, place, oid, min(header.tloc, place)

    def _load(self, oid: bytes, tid: bytes) -> Any:
        try:
            data, _, _ = self._reader.storage.loadBefore(oid, maxtid)
        except POSKeyError:
            data = None                 # a deletion
        except Exception as error:
            self._lose(oid, error)
            return None
        return DataRecord(oid, tid, data, None)

    def _metadata(self, tid: bytes, place: int) -> Any:
        """Return what can be read of a transaction's header."""
        metadata = b'', b'', b''
        with suppress(Exception):
            header = self._reader.storage._read_txn_header(place, tid)
            if header.ext:
                # This raises if the pickle is malformed.  Loading it could run any code.
                pickletools.dis(header.ext, StringIO())
            return TransactionRecord(tid, PACKED, header.user, header.descr, header.ext)
        return TransactionRecord(tid, PACKED, *metadata)

    def _lose(self, oid: bytes, error: Exception) -> None:
        if not self.may_lack_files:
            raise MigrationError(
                'the current revision of object %#x is damaged in %s: %s. To copy all other'
                ' objects, add --lost-blobs' % (u64(oid), self.name, reason(error)))
        self.unreadable.add(u64(oid))
