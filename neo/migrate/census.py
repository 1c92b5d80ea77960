"""Finds objects that the iterator of a ZEO server yields, but the server does not have.

A wrong bit in the oid of an old record invents such an object, and takes a revision from another.
A client cannot see the pointers between records, but it can compare the numbers of objects."""
from ZODB.interfaces import IStorage, IStorageRecordInformation
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ..copying.oid_sets import OidSet
from ..copying.sides import not_indexed


class Census:
    """`storage` is a ZEO client, with any wrappers."""

    def __init__(self, name: str, storage: IStorage) -> None:
        self._name, self._storage = name, storage
        # In this order, so that a commit in between cannot make the index seem too small.
        self._last: bytes = storage.lastTransaction()
        self._indexed: int = _length(storage)
        self._oids = OidSet()

    def note(self, record: IStorageRecordInformation) -> None:
        if record.tid <= self._last:
            self._oids.update([u64(record.oid)])

    def check(self) -> None:
        """Raise DamagedSource.  Only a surplus of objects costs any request."""
        if len(self._oids) <= self._indexed:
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


def _length(storage: IStorage) -> int:
    """Ask the server: `len` returns what it has said when the client connected."""
    call = getattr(storage, '_call', None)          # a wrapper may hide it
    return call('get_info')['length'] if call else len(storage)
