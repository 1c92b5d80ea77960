"""Removing the blob contents that no file names any more.  In doubt, nothing is removed."""
import mmap
import os
from collections.abc import Callable, Iterable, Iterator
from hashlib import blake2b

from ...protocol.limits import MiB
from ..store.directory import Directory
from ..store.file_format import Name

AT_ONCE = 100                   # contents in a bucket: keeping readers out takes three requests


class Named:
    """The names of contents, in a Bloom filter of fixed size.  It may claim a name that was not
    added: 1 in 38,000 with five million blobs.  Each filter errs about other names."""

    BITS = 32 * MiB * 8

    def __init__(self) -> None:
        self._bits, self._salt = mmap.mmap(-1, self.BITS // 8), os.urandom(16)

    def _places(self, name: str) -> list[tuple[int, int]]:
        digest = blake2b(name.encode(), digest_size=16, salt=self._salt).digest()
        return [divmod(number % self.BITS, 8) for number in memoryview(digest).cast('I')]

    def add(self, name: str) -> None:
        for byte, bit in self._places(name):
            self._bits[byte] |= 1 << bit

    def __contains__(self, name: str) -> bool:
        return all(self._bits[byte] >> bit & 1 for byte, bit in self._places(name))

    def add_files(self, directory: Directory, files: Iterable[Name]) -> Iterator[None]:
        """Add what these files name.  This is a chore.  Raises Damaged."""
        for file in files:
            yield
            for blob in directory.blobs(file):
                self.add(directory.contents.name(blob.digest))
                yield


def is_in_doubt(directory: Directory) -> bool:
    """Return whether a file is damaged or missing: once it is replaced, it needs its contents."""
    return bool(directory.damaged) or any(branch.problem for branch in directory.branches)


def sweep(directory: Directory, notify: Callable[[str], None]) -> Iterator[None]:
    """Remove unnamed contents if files were removed since the last sweep.  Raises Damaged."""
    removals, contents = directory.unswept, directory.contents
    if not removals or is_in_doubt(directory):
        return
    count = size = 0
    if next(contents.names(), None):
        with contents.sweeping() as remove:
            directory.sync()            # no removed file may return after a power failure
            directory.refresh()
            if is_in_doubt(directory):
                return
            named, read, turns = Named(), set(directory.intact), directory.turns
            yield from named.add_files(directory, list(directory.intact))
            for unnamed in _unnamed(directory, named):
                yield
                while turns != directory.turns:         # a backup may have reused any of them
                    if is_in_doubt(directory):
                        return
                    new, turns = directory.intact.keys() - read, directory.turns
                    read |= new
                    yield from named.add_files(directory, new)
                if unused := [name for name in unnamed if name not in named]:
                    try:
                        with directory.without_readers():
                            count, size = count + len(unused), size + sum(map(remove, unused))
                    except BlockingIOError:
                        return
    directory.swept(removals)
    if size:
        notify('removed %d old blob%s, %.1f MB' % (count, 's' * (count != 1), size / 1e6))


def _unnamed(directory: Directory, named: Named) -> Iterator[list[str]]:
    """Yield the contents to remove in each step; most steps have none."""
    batch = list[str]()
    for name in directory.contents.names():
        if name not in named:
            batch.append(name)
        if len(batch) >= (AT_ONCE if directory.medium.is_remote else 1):
            yield batch
            batch = []
        else:
            yield []
    if batch:
        yield batch
