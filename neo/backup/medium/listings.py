"""Which files exist, without a request for each."""
import os
import threading
from collections import defaultdict
from hashlib import blake2b

from .interface import Medium

FEW = 20                        # requests that are never worth a listing
PER_REQUEST = 100               # files that a listing yields in the time of one request, roughly


class FileSet:
    """Keeps 8 bytes of the name and size of each file."""

    def __init__(self) -> None:
        self._hashes = defaultdict[bytes, bytearray](bytearray)         # by their first 2 bytes

    def has(self, name: str, size: int) -> bool:
        hashed = _hash(name, size)
        return hashed[2:] in self._hashes.get(hashed[:2], b'')

    def add(self, name: str, size: int) -> bytes:
        """Return the hash of the file."""
        hashed = _hash(name, size)
        self._hashes[hashed[:2]] += hashed[2:]
        return hashed


def _hash(name: str, size: int) -> bytes:
    return blake2b(b'%s %d' % (os.fsencode(name), size), digest_size=10).digest()


class Lookup:
    """Asks a remote medium for single files in and below a `folder`, until that has cost as much
    as a listing of the `expected` number.  From then on, it answers from one: replace it when files
    may have been removed, or added by another process.  Threads may share it."""

    def __init__(self, medium: Medium, folder: str, expected: int) -> None:
        self._medium, self._folder, self.expected = medium, folder, expected
        self._lock, self._asked = threading.Lock(), 0
        self._listed: FileSet | None = None

    def has(self, name: str, size: int) -> bool:
        if self._medium.is_remote and (listed := self._listing()):
            return listed.has(name, size)
        try:
            return self._medium.stat(name).size == size
        except FileNotFoundError:
            return False

    def add(self, name: str, size: int) -> None:
        """Note a file that has been published."""
        with self._lock:
            if self._listed:
                self._listed.add(name, size)

    def _listing(self) -> FileSet | None:
        with self._lock:
            self._asked += 1
            if not self._listed and self._asked > FEW + self.expected // PER_REQUEST:
                listed, self._asked = FileSet(), 0      # if it fails, not every thread tries again
                for file in self._medium.files(self._folder, recursive=True):
                    listed.add(file.name, file.size)
                self._listed = listed
            return self._listed
