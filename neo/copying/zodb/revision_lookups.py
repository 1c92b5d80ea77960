"""Whether a source has a revision now, whatever an open iterator still sees.

An iterator reads a snapshot, but blob files are not in it.  A pack removes a record before its
file, so a missing file is a loss only if the record is found after the file was not.  No answer
here comes from a snapshot or a cache.  Any thread may ask.
"""
import os
from contextlib import closing
from threading import Lock
from typing import Protocol

from ZODB.FileStorage import FileIterator
from ZODB.interfaces import IStorage
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

HEADER = 16                     # bytes that identify a transaction in a file: tid and length


class Lookup(Protocol):

    def has(self, oid: int, tid: int) -> bool: ...

    def close(self) -> None: ...


class FileLookup:
    """Continues at the previous transaction, so that many lost files cost one pass in all."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._lock = Lock()
        self._place = 0                 # of the transaction that was found last
        self._header = b''
        self._oids: set[int] = set()
        self._question: tuple[int, ...] = ()    # which `_oids` answers: a tid, and the file's state

    def has(self, oid: int, tid: int) -> bool:
        with self._lock:
            status = os.stat(self._path)
            question = tid, status.st_ino, status.st_size, status.st_mtime_ns
            if question != self._question:
                self._oids = self._oids_of(p64(tid))
                self._question = question
            return oid in self._oids

    def _oids_of(self, tid: bytes) -> set[int]:
        with closing(FileIterator(self._path)) as transactions:
            descriptor = transactions._file.fileno()
            has_moved = os.pread(descriptor, HEADER, self._place) != self._header
            if not has_moved and self._header[:len(tid)] <= tid:
                transactions._pos = self._place
            for transaction in transactions:
                if transaction.tid > tid:
                    break
                if transaction.tid == tid:
                    self._place = transaction._tpos
                    self._header = os.pread(descriptor, HEADER, self._place)
                    return {u64(record.oid) for record in transaction}
        return set()

    def close(self) -> None:
        pass


class StorageLookup:
    """ZEO, or another storage whose `loadSerial` has no cache."""

    def __init__(self, storage: IStorage) -> None:
        self._storage = storage

    def has(self, oid: int, tid: int) -> bool:
        try:
            self._storage.loadSerial(p64(oid), p64(tid))
        except POSKeyError:
            # After a pack, a FileStorage may not find a revision that it has kept.
            return any(record.oid == p64(oid)
                       for transaction in self._storage.iterator(p64(tid), p64(tid))
                       for record in transaction)
        return True

    def close(self) -> None:
        pass


class RelStorageLookup:
    """Has its own connection, because the storage must keep its snapshot during a pass."""

    def __init__(self, storage: IStorage) -> None:
        self._adapter = storage._adapter
        self._connection = type(storage._load_connection)(self._adapter.connmanager)    # lazy
        self._lock = Lock()

    def has(self, oid: int, tid: int) -> bool:
        with self._lock:
            try:
                state = self._adapter.mover.load_revision(self._connection.cursor, oid, tid)
            finally:
                self._connection.rollback_quietly()
        return state is not None

    def close(self) -> None:
        self._connection.drop()


def relstorage_in(storage: IStorage) -> 'IStorage | None':
    inner = storage
    while hasattr(inner, 'base') and not hasattr(inner, 'changes'):     # a wrapper, no DemoStorage
        inner = inner.base
    if type(inner).__module__.partition('.')[0] == 'relstorage':
        return inner
    return None


def lookup_in(storage: IStorage) -> Lookup:
    relstorage = relstorage_in(storage)
    if relstorage is not None:
        return RelStorageLookup(relstorage)
    return StorageLookup(storage)
