"""The current revisions of a FileStorage whose history is damaged.  Only what the index names is
read, and no object is left out without the operator's consent."""
import pickletools
import sqlite3
from collections.abc import Iterator
from contextlib import closing, suppress
from io import StringIO
from itertools import groupby
from operator import itemgetter

from ZODB.BaseStorage import DataRecord, TransactionRecord
from ZODB.POSException import POSKeyError
from ZODB.utils import maxtid, p64, u64

from ...history.errors import MigrationError, reason
from ...history.records import PACKED
from .data_file import DataFile
from .reader import FileReader

NEEDS_REPAIR = ('If its site is running, stop that normally, so that it saves the index, and repeat'
                ' the command. Otherwise, the file needs a repair: see fsrecover in ZODB')


class IndexedRevisions:
    """Unless `may_lack`, a revision that cannot be read is an error.  Otherwise, its object is
    listed in `unreadable`."""

    def __init__(self, data: DataFile, reader: FileReader, may_lack: bool) -> None:
        self.unreadable: set[int] = set()
        self._data = data
        self._reader = reader
        self._may_lack = may_lack

    def sync(self) -> None:
        """Read the index, and refuse one that does not lead to the end of the file."""
        path = self._data.path
        try:
            self._reader.sync()
        except OSError:
            raise
        except Exception as error:      # damage can raise anything
            raise MigrationError('%s cannot be opened: %s. %s'
                                 % (path, reason(error), NEEDS_REPAIR))
        end = self._reader.storage._pos
        if not self._data.is_unfinished(end):       # ZODB takes such damage for the end of the file
            raise MigrationError('%s is damaged at byte %d, which its index does not cover. %s'
                                 % (path, end, NEEDS_REPAIR))

    def transactions(self, start: int) -> Iterator[tuple[TransactionRecord, list[DataRecord]]]:
        """Yield the transactions from this tid on that have a current record, with those."""
        with closing(sqlite3.connect('')) as spool:     # a temporary file
            spool.execute('CREATE TABLE current (tid BLOB, place, oid BLOB, begin)')
            spool.executemany('INSERT INTO current VALUES (?, ?, ?, ?)', self._current())
            rows = spool.execute('SELECT tid, oid, begin FROM current WHERE tid >= ?'
                                 ' ORDER BY tid, place', [p64(start)])
            for tid, group in groupby(rows, itemgetter(0)):
                own = list(group)
                records = [record for _, oid, _ in own if (record := self._load(oid, tid))]
                _, _, begin = own[0]
                yield self._metadata(tid, begin), records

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

    def _load(self, oid: bytes, tid: bytes) -> DataRecord | None:
        try:
            data, _, _ = self._reader.storage.loadBefore(oid, maxtid)
        except POSKeyError:
            data = None                 # a deletion
        except Exception as error:
            self._lose(oid, error)
            return None
        return DataRecord(oid, tid, data, None)

    def _metadata(self, tid: bytes, place: int) -> TransactionRecord:
        """Return what can be read of a transaction's header."""
        with suppress(Exception):
            header = self._reader.storage._read_txn_header(place, tid)
            if header.ext:
                # This raises if the pickle is malformed.  Loading it could run any code.
                pickletools.dis(header.ext, StringIO())
            return TransactionRecord(tid, PACKED, header.user, header.descr, header.ext)
        return TransactionRecord(tid, PACKED, b'', b'', b'')

    def _lose(self, oid: bytes, error: Exception) -> None:
        if not self._may_lack:
            raise MigrationError(
                'the current revision of object %#x is damaged in %s: %s. To copy all other'
                ' objects, add --lost-blobs' % (u64(oid), self._data.path, reason(error)))
        self.unreadable.add(u64(oid))
