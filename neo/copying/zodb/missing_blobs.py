"""All missing files of a blob directory are found before anything is changed."""
import os
from contextlib import suppress

from ZODB.interfaces import IBlobStorage, IStorageRecordInformation
from ZODB.POSException import POSKeyError
from ZODB.utils import u64

from ...client.blobs.detection import has_blob_class
from ...cluster.formatting import count
from ...protocol.types import MAX_TID
from ..blob_sizes import BlobSizes
from ..oid_sets import OidSet

NAMED = 3                       # in a message
MEASURED = 1000                 # objects in the blob directory that no blob record names


class MissingFiles:
    """Counts missing files in `number`, and measures the others.  `files.loadBlob` must only locate
    the file."""

    def __init__(self, files: IBlobStorage) -> None:
        self._files = files
        self.number = 0
        self._first: list[str] = []
        self._sizes = BlobSizes()
        self._oids = OidSet()
        self._blob_records: tuple[bytes, ...] = ()      # the last one, if any

    def check(self, record: IStorageRecordInformation) -> None:
        """Count this record of a ZODB iterator if it is a blob without a file."""
        # A blob has no state, so nearly all have the same record, which is slow to unpickle.
        if record.data not in self._blob_records:
            if not has_blob_class(record.data):
                return
            self._blob_records = (record.data,)
        self._oids.update([u64(record.oid)])
        try:
            size = os.path.getsize(self._files.loadBlob(record.oid, record.tid))
        except (POSKeyError, FileNotFoundError):
            self.number += 1
            if self.number <= NAMED:
                self._first.append('%#x in transaction %#018x' % (
                    u64(record.oid), u64(record.tid)))
        else:
            self._sizes.add(u64(record.tid), size)

    def sizes(self, listed_oids: set[bytes]) -> BlobSizes | None:
        """Return the sizes of all files, given the objects in the blob directory.  Some have no
        record that was recognized: they are new, left over, or encrypted.  If they are many, return
        None instead of delaying the copy."""
        others = [oid for oid in listed_oids if u64(oid) not in self._oids]
        if len(others) > MEASURED:
            return None
        for oid in others:
            with suppress(OSError), os.scandir(self._files.fshelper.getPathForOID(oid)) as files:
                self._sizes.add(MAX_TID, sum(file.stat().st_size for file in files))
        return self._sizes

    def __str__(self) -> str:
        text = '%s without a file: %s' % (count(self.number, 'blob'), ', '.join(self._first))
        if self.number > NAMED:
            text += ' and others'
        return text
