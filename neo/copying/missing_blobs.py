"""Finding missing blob files before anything is changed."""
import os
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from ZODB.POSException import POSKeyError
from ZODB.utils import u64

from ..client.blobs.detection import has_blob_class
from ..protocol.types import MAX_TID
from .blob_sizes import BlobSizes
from .oid_sets import OidSet

NAMED = 3                       # in a message
MEASURED = 1000                 # objects in the blob directory that no blob record names
CHUNK = 1 << 20
NOWHERE = 1 << 63               # behind the end of any file


class MissingFiles:
    """Counts missing files in `number`, and measures the others.  `files.loadBlob` must only locate
    the file."""

    def __init__(self, files: Any) -> None:
        self._files = files
        self.number, self._first = 0, list[str]()
        self._sizes = BlobSizes()
        self._oids = OidSet()

    def check(self, record: Any) -> None:
        """Count this record of a ZODB iterator if it is a blob without a file."""
        if not has_blob_class(record.data):
            return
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
        return '%d blob%s without a file: %s%s' % (
            self.number, 's' * (self.number > 1), ', '.join(self._first),
            ' and others' * (self.number > NAMED))


class Mentions:
    """Finds `text` in a file, much faster than reading records.  `next` is the next offset."""

    def __init__(self, path: str, text: bytes) -> None:
        self._places = _places(path, text)
        self.next = next(self._places, NOWHERE)

    def after(self, place: int) -> int:
        """Return the first occurrence at or after `place`."""
        while self.next < place:
            self.next = next(self._places, NOWHERE)
        return self.next


def _places(path: str, text: bytes) -> Iterator[int]:
    with open(path, 'rb') as file:
        start, data = 0, b''
        while more := file.read(CHUNK):
            data += more
            found = data.find(text)
            while found >= 0:
                yield start + found
                found = data.find(text, found + 1)
            rest = data[1 - len(text):]         # it may begin there
            start, data = start + len(data) - len(rest), rest
