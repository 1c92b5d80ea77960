"""Decides whether an oid names the same object in the past and in the live database.

That is so in a backup, and not in an unrelated database.  After a rollback, or if an application
has written to an unfinished migration, it is so only for the objects from before the two parted.
"""
from contextlib import suppress
from typing import Any

from ZODB.Connection import Connection
from ZODB.POSException import POSKeyError
from ZODB.utils import get_pickle_metadata

from ..exception import BrokenData
from .past import check_same_database
from .transactions import RepairError

ALL = 1 << 30                   # revisions


class Lineage:

    def __init__(self, live: Connection, past: Connection) -> None:
        self._live = live
        self._past = past
        self._storage = live.db().storage
        self._copy = past.db().storage
        last = self._copy.lastTransaction()
        self._is_earlier = self._storage is self._copy or _has(self._storage, last)
        # Then a pack may have removed the proof that the past is an earlier state.
        self._is_packed = not self._is_earlier and _is_packed_after(self._storage, last)
        self.is_related = True          # they have a transaction in common
        try:
            check_same_database(live, past, ())
        except RepairError:
            self.is_related = False

    def is_same(self, oid: bytes) -> bool:
        """Return False also if the live database lacks the object."""
        with suppress(POSKeyError, BrokenData):
            data, serial = self._live._storage.load(oid)
            if self._is_earlier:
                return True
            old_data, old_serial = self._past._storage.load(oid)
            if serial == old_serial:
                return True
            if _has(self._storage, _oldest(self._copy, oid)):
                return True
            if _has(self._copy, _oldest(self._storage, oid)):
                return True
            has_same_class = get_pickle_metadata(data) == get_pickle_metadata(old_data)
            return self.is_related and self._is_packed and has_same_class
        return False


def _has(storage: Any, tid: bytes) -> bool:
    return any(True for _ in storage.iterator(tid, tid))


def _is_packed_after(storage: Any, tid: bytes) -> bool:
    for transaction in storage.iterator(tid):
        return bool(transaction.status == 'p')
    return False


def _oldest(storage: Any, oid: bytes) -> bytes:
    return bytes(storage.history(oid, size=ALL)[-1]['tid'])
