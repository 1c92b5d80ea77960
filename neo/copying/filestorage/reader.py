"""Reads a FileStorage as applications do: through its index, and never by its iterator."""
import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from struct import Struct

from ZODB.FileStorage.FileStorage import read_index
from ZODB.utils import p64, u64

from ...history.index_files import open_filestorage
from ..endpoints import Listed
from ..zodb.reader import StorageReader

_HEADER = Struct('>8sQ18xQ')            # of a record: its oid, its tid, the length of its data


class IndexReader(StorageReader):
    """An open FileStorage, whose index lists its objects."""

    has_headers = True

    def has(self, oid: int) -> bool:
        """Return whether the index has this object, even if it is deleted."""
        return p64(oid) in self.storage._index

    def objects(self, before: int, with_data: bool) -> Iterator[Listed]:
        read = partial(os.pread, self.storage._file.fileno())
        size = self.storage._pos
        for oid, place in self.storage._index.iteritems():
            named, tid, length = _HEADER.unpack(read(_HEADER.size, place).ljust(_HEADER.size))
            if named == oid and tid < before and 0 < length < size - place:
                data = read(length, place + _HEADER.size) if with_data else None
                yield int.from_bytes(oid), tid, data
            else:
                yield from self._resolved(u64(oid), before, with_data)


class FileReader(IndexReader):
    """A FileStorage that another process may append to, or pack.  `sync` opens it."""

    def __init__(self, path: str) -> None:
        super().__init__(None)
        self._path = path

    def close(self) -> None:
        if self.storage is not None:
            self.storage.close()
            self.storage = None

    def sync(self) -> None:
        with _silenced('ZODB.FileStorage'):     # a commit in progress looks like damage
            if self.storage is not None and not self._is_replaced():
                self._read_appended()
            while self.storage is None or self._is_replaced():
                self.close()
                self.storage = open_filestorage(self._path, read_only=True)
                self._open_for_loads()

    def _is_replaced(self) -> bool:
        return not os.path.samestat(os.stat(self._path), os.fstat(self.storage._file.fileno()))

    def _read_appended(self) -> None:
        storage = self.storage
        storage._pos, _, storage._ltid = read_index(
            storage._file, self._path, storage._index, {}, ltid=storage._ltid, start=storage._pos,
            read_only=True)
        storage._files.flush()          # its buffers may hold a transaction that was aborted
        self._open_for_loads()

    def _open_for_loads(self) -> None:
        """ZODB would open the file again at the first load, when a pack may have replaced it."""
        with self.storage._files.get():
            pass


@contextmanager
def _silenced(name: str) -> Iterator[None]:
    logger = logging.getLogger(name)
    was_disabled = logger.disabled
    logger.disabled = True
    try:
        yield
    finally:
        logger.disabled = was_disabled
