"""Finding missing blob files before anything is changed."""
from collections.abc import Iterator
from typing import Any

from ZODB.POSException import POSKeyError
from ZODB.utils import u64

from ..client.blobs.detection import has_blob_class

NAMED = 3                       # in a message
CHUNK = 1 << 20
NOWHERE = 1 << 63               # behind the end of any file


class MissingFiles:
    """Counts missing files in `number`.  `files.loadBlob` must only locate the file."""

    def __init__(self, files: Any) -> None:
        self._files = files
        self.number, self._first = 0, list[str]()

    def check(self, record: Any) -> None:
        """Count this record of a ZODB iterator if it is a blob without a file."""
        if not has_blob_class(record.data):
            return
        try:
            self._files.loadBlob(record.oid, record.tid)
        except POSKeyError:
            self.number += 1
            if self.number <= NAMED:
                self._first.append('%#x in transaction %#018x' % (
                    u64(record.oid), u64(record.tid)))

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
