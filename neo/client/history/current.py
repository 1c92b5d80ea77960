"""The current revisions of all objects, one by one, as `IStorageCurrentRecordIteration` has it.

Who iterates says only where to go on.  What was begun for it is kept until then, so that records
come in chunks and not one by one; who goes on somewhere else begins anew there.  What comes ahead
may have been written again, or deleted, before it is asked for: it is looked up once more if
anything was committed meanwhile.
"""
from collections.abc import Iterator
from typing import NamedTuple

from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ..encoding.ids import oid_to_read

KEPT = 16                       # iterations of several threads, or of some that were given up


class Begun(NamedTuple):
    """An iteration that waits to be gone on with."""
    next_oid: bytes
    record: tuple                   # of that object: (oid, tid, data)
    rest: Iterator
    last_tid: int                   # all of it is as of this one


class CurrentRecords:

    def __init__(self, history, reads):
        self._history = history
        self._reads = reads
        self._begun = []                # of Begun, the last one last

    def record(self, next_oid):
        """`(oid, tid, data, next oid or None)`; ValueError if there is none."""
        begun = self._take(next_oid) or self._begin(next_oid)
        oid, tid, data = begun.record
        following = next(begun.rest, None)
        if following is None:
            return p64(oid), p64(tid), data, None
        next_oid = p64(following[0])
        self._begun.append(begun._replace(next_oid=next_oid, record=following))
        del self._begun[:-KEPT]
        return p64(oid), p64(tid), data, next_oid

    def _take(self, next_oid):
        """The last one that has come to this place, which is that of who asks, or not older."""
        for begun in reversed(list(self._begun)):
            if begun.next_oid == next_oid:
                try:
                    self._begun.remove(begun)
                except ValueError:
                    continue            # another thread has taken it
                return self._renewed(begun)

    def _renewed(self, begun):
        """The same with the record as it is now; None if it was deleted."""
        if self._history.last_tid() == begun.last_tid:
            return begun
        try:
            data, tid = self._reads.load(begun.next_oid)
        except POSKeyError:
            return None
        return begun._replace(record=(begun.record[0], u64(tid), data))

    def _begin(self, next_oid):
        last_tid = self._history.last_tid()
        records = self._history.objects(0 if next_oid is None else oid_to_read(next_oid))
        record = next(records, None)
        if record is None:
            raise ValueError('there is no object' if next_oid is None else
                             'there is no object with oid %r or higher' % next_oid)
        return Begun(next_oid, record, records, last_tid)
