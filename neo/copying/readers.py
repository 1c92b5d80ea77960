"""Reading objects as applications do, by `loadBefore`.  No reader uses a storage's iterator."""
import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from itertools import takewhile
from operator import attrgetter, itemgetter
from struct import Struct
from typing import Any, NamedTuple

from ZODB.FileStorage.FileStorage import read_index
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ..client.history.iteration import Pages
from ..client.history.scans import Chunk, ObjectsChunk
from ..client.load.failover import Fetcher
from ..client.packing.reference_index import SerialsChunk
from ..history.index_files import open_filestorage
from ..protocol.limits import INDEX_SPAN
from ..protocol.packets import ListCurrent, ListObjects, ListSerials
from ..protocol.types import CHUNKS, MAX_ID
from .cluster import NEOSide

_HEADER = Struct('>8sQ18xQ')            # of a record in a FileStorage: oid, tid, length of its data
# An oid, a serial and, if it was asked for, the data.  The serial is None if all revisions are
# later, and DAMAGED if the record cannot be read.
DAMAGED = -1
Listed = tuple[int, int | None, bytes | None]


class Served(NamedTuple):
    data: bytes
    serial: int
    is_current: bool


class Reader:
    """Any storage of ZODB."""

    def __init__(self, storage: Any) -> None:
        self.storage = storage

    def close(self) -> None:
        """Release what the reader itself has opened."""

    def sync(self) -> None:
        """Serve all that has been committed by now."""
        getattr(self.storage, 'sync', bool)()

    def last_tid(self) -> int:
        return u64(self.storage.lastTransaction())

    def prefetch(self, oids: list[int], before: int) -> None:
        if hasattr(self.storage, 'prefetch'):
            self.storage.prefetch(list(map(p64, oids)), p64(before))

    def load_before(self, oid: int, before: int) -> Served | None:
        """Return None if all revisions are later.  Raises POSKeyError."""
        found = self.storage.loadBefore(p64(oid), p64(before))
        return found and Served(found[0], u64(found[1]), found[2] is None)

    def objects(self, before: int, with_data: bool) -> Iterator[Listed] | None:
        """Return the existing objects by oid, or None if the storage cannot list them cheaply."""
        return None

    def _resolved(self, oid: int, before: int, with_data: bool) -> Iterator[Listed]:
        """Load an object for that list, and yield it unless it is deleted."""
        try:
            served = self.load_before(oid, before)
        except POSKeyError:
            return
        except Exception:               # damage can raise anything
            yield oid, DAMAGED, None
            return
        if served is None:
            yield oid, None, None
        else:
            yield oid, served.serial, served.data if with_data else None


class SingleReader(Reader):
    """RelStorage prefetches only current revisions, into a cache that a live database outruns."""

    def prefetch(self, oids: list[int], before: int) -> None:
        pass


class IndexReader(Reader):
    """An open FileStorage, whose index lists its objects."""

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


class ClusterReader(Reader):
    """`storage` is the cluster's client, with any wrappers."""

    def __init__(self, side: NEOSide) -> None:
        super().__init__(side.storage)
        self._side = side

    def sync(self) -> None:
        self._side.retry(super().sync)

    def prefetch(self, oids: list[int], before: int) -> None:
        self._side.retry(super().prefetch, oids, before)

    def load_before(self, oid: int, before: int) -> Served | None:
        return self._side.retry(super().load_before, oid, before)

    def objects(self, before: int, with_data: bool) -> Iterator[Listed] | None:
        if self._side.retry(self._side.cluster.table).packed >= before:
            return None                 # the list would omit what the pack has removed
        read = self._with_data if with_data else self._serials
        return self._side.resume(partial(read, before), 0, itemgetter(0))

    def _serials(self, before: int, start: int) -> Iterator[Listed]:
        for oid, tid, exists in self._scan(ListSerials, before, start):
            if exists:
                yield oid, tid, None

    def _with_data(self, before: int, start: int) -> Iterator[Listed]:
        decode = self._side.cluster.history.decode
        for oid, tid, encoding, expected, data, _ in self._scan(ListObjects, before, start):
            if data is not None:
                yield oid, tid, decode(encoding, expected, data, oid, tid)

    def _scan(self, request: Any, before: int, start: int) -> Iterator[Any]:
        def page(partitions: tuple[int, ...], start: int) -> Chunk:
            return ObjectsChunk(request(start, before, partitions))

        rows = self._side.cluster.scan(Pages(page, MAX_ID, attrgetter('oid')), start)
        return takewhile(lambda row: row.oid < CHUNKS, rows)


class CopyReader(ClusterReader):
    """A cluster as the copy.  It lists serials from its keys alone, and so with those of deletions.
    A source that lists its objects knows from each header whether a record is a deletion."""

    def _serials(self, before: int, start: int) -> Iterator[Listed]:
        def page(partitions: tuple[int, ...], start: int) -> _Keys:
            return _Keys(ListCurrent(start, before, partitions, False), None)

        return self._side.cluster.scan(Pages(page, CHUNKS, itemgetter(0)), start)


class _Keys(SerialsChunk):
    """Result: `(sorted Listed, next oid or None)`, or Regroup."""

    __slots__ = ()

    def take(self, client: Fetcher, answer: Any) -> None:
        base = self.packet.start - self.packet.start % INDEX_SPAN
        found = [(base + slot, tid, None) for slot, tid in sorted(zip(*self._serials))]
        has_more = answer.next is not None and answer.next < CHUNKS
        self.succeed(client, (found, answer.next if has_more else None))


@contextmanager
def _silenced(name: str) -> Iterator[None]:
    logger = logging.getLogger(name)
    was_disabled, logger.disabled = logger.disabled, True
    try:
        yield
    finally:
        logger.disabled = was_disabled
