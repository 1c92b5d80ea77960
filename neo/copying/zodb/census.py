"""Finds objects that the iterator of a ZEO server yields, but the server does not have.

A wrong bit in the oid of an old record invents such an object, and takes a revision from another.
A client cannot see the pointers between records, but it can compare the numbers of objects."""
from ZODB.interfaces import IStorage, IStorageRecordInformation
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ..errors import not_indexed
from ..oid_sets import OidSet


class Census:
    """`storage` is a ZEO client, with any wrappers."""

    def __init__(self, name: str, storage: IStorage) -> None:
        self._name = name
        self._storage = storage
        # In this order, so that a commit in between cannot make the index seem too small.
        self._last: bytes = storage.lastTransaction()
        self._indexed = _length(storage)
        self._oids = OidSet()

    def note(self, record: IStorageRecordInformation) -> None:
        if record.tid <= self._last:
            self._oids.update([u64(record.oid)])

    def check(self) -> None:
        """Raise DamagedSource.  Only a surplus of objects costs any request."""
        if self._indexed is None or len(self._oids) <= self._indexed:
            return
        absent = set()
        while oids := self._oids.take(1):
            absent.update([oid for oid in map(p64, oids) if not self._is_indexed(oid)])
        if not absent:                  # some storages only estimate their length
            return
        # A pack may have removed them meanwhile.  Then the iterator no longer yields them either.
        for transaction in self._storage.iterator(None, self._last):
            for record in transaction:
                if record.oid in absent:
                    raise not_indexed(self._name, u64(record.oid))

    def _is_indexed(self, oid: bytes) -> bool:
        try:
            self._storage.history(oid, size=1)      # unlike a load, it finds a deleted object
        except POSKeyError:
            return False
        return True


def _length(storage: IStorage) -> int | None:
    """Ask the server: `len` returns what it has said when the client connected.  Return None for a
    RelStorage, which only estimates its length, and has no records that could be misread."""
    call = getattr(storage, '_call', None)          # a wrapper may hide it
    if call is None:
        return len(storage)
    info = call('get_info')
    if info['name'].startswith('RelStorage'):
        return None
    return int(info['length'])
