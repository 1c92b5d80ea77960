"""Reads any ZODB storage as applications do: by `loadBefore`, and never by its iterator."""
from collections.abc import Iterator

from ZODB.interfaces import IStorage
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ..endpoints import DAMAGED, Listed, Reader, Served


class StorageReader(Reader):

    def __init__(self, storage: IStorage) -> None:
        self.storage = storage

    def sync(self) -> None:
        if hasattr(self.storage, 'sync'):
            self.storage.sync()

    def last_tid(self) -> int:
        return int(u64(self.storage.lastTransaction()))

    def prefetch(self, oids: list[int], before: int) -> None:
        if hasattr(self.storage, 'prefetch'):
            self.storage.prefetch(list(map(p64, oids)), p64(before))

    def load_before(self, oid: int, before: int) -> Served | None:
        found = self.storage.loadBefore(p64(oid), p64(before))
        if found is None:
            return None
        data, serial, next_serial = found
        return Served(data, u64(serial), next_serial is None)

    def _resolved(self, oid: int, before: int, with_data: bool) -> Iterator[Listed]:
        """Load an object for the list of `objects`, and yield it unless it is deleted."""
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


class SingleReader(StorageReader):
    """RelStorage prefetches only current revisions, into a cache that a live database outruns."""

    def prefetch(self, oids: list[int], before: int) -> None:
        pass
