"""The whole history, transaction by transaction, in bounded memory.

Metadata and records come from several storages, in chunks, each in the order of tids; they are
merged here.  While the application looks at one chunk, the next one is on its way.  Records are
only asked for where somebody iterates over a transaction.
"""
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from heapq import merge
from itertools import count, islice, repeat
from operator import itemgetter
from struct import Struct
from typing import Any, NamedTuple

from ZODB.BaseStorage import DataRecord, TransactionRecord

from ...protocol.limits import ITERATION_MEMORY
from ...protocol.types import CHUNKS, MAX_ID, Encoding
from ..exception import ClientReplaced, NEOStorageError
from .scans import PLACE, Regroup

RECORD_OVERHEAD = 100           # bytes that are kept of a record beside its data
OID = itemgetter(0)
p64 = Struct('>Q').pack         # as that of ZODB, in half of the time


class ClusterRecord(DataRecord):
    """A record of an iterator.  `is_blob` is known even if a wrapper has encrypted the data."""

    is_blob = False


class Stream:
    """An iterator that, once it has failed, fails again: its end is an end, and nothing else."""

    def __init__(self, items):
        self._items = items
        self._failure = None

    def __iter__(self):
        return self

    def __next__(self):
        if self._failure is not None:
            raise NEOStorageError('this iterator has failed; create a new one: %s' % self._failure)
        try:
            return next(self._items)
        except StopIteration:
            raise
        except BaseException as error:
            self._failure = '%s: %s' % (type(error).__name__, error)
            raise


class Asked:
    """A chunk that is requested ahead of its use, by the operation `fetch(core, rows, position)`.
    If that fails before anyone waits for it, `answer` requests the chunk again."""

    def __init__(self, access, fetch, rows, position):
        self.rows, self.position = rows, position
        self._access, self._fetch = access, fetch
        self._session = self._operation = None
        with suppress(NEOStorageError):
            self._session, self._operation = access.repeat(self._ask)

    def _ask(self, session):
        return session, session.call(self._fetch, session.core, self.rows, self.position)

    def answer(self):
        """Wait for `(items, next position or None)`, or for a Regroup."""
        if self._session is not None:
            with suppress(ClientReplaced):
                return self._session.run(self._awaited, self._session.core)
        return self._access.run(self._fetch, self.rows, self.position)

    def _awaited(self, core):
        operation = self._operation
        if operation.error is not None:
            return self._fetch(core, self.rows, self.position)
        if not operation.done:
            operation.waited = 0.0      # its timeout starts now
            core.operations.wait_for(core, operation)
        return operation


def merged(ask, groups, fetch, position):
    """All items of these groups of rows from a position on, in order.  `ask(fetch, rows, position)`
    gives an Asked."""
    if fetch.stop > (position if isinstance(position, int) else position[0]):
        coming = [ask(fetch, rows, position) for rows in groups]
        yield from merge(*[stream(ask, fetch, one) for one in coming], key=fetch.order)


def stream(ask, fetch, coming):
    """All from this chunk on.  Rows that one storage can't read any more are split."""
    while coming is not None:
        found, rows = coming.answer(), coming.rows
        if type(found) is Regroup:
            yield from merged(ask, found.groups, fetch, coming.position)
            return
        found, position = found
        found = iter(found)
        yield from islice(found, 1)     # who wants no more has nothing else asked for
        coming = None if position is None else ask(fetch, rows, position)
        yield from found


def chunks(access, fetch, groups, position):
    """Yield all chunks of these groups of partitions from `position`; only each group is ordered.
    Every storage prepares its next chunk while the caller processes the last one."""
    asked = deque([Asked(access, fetch, group, position) for group in groups])
    while asked:
        one = asked.popleft()
        found = one.answer()
        if type(found) is Regroup:
            asked.extend([Asked(access, fetch, group, one.position) for group in found.groups])
            continue
        items, position = found
        if position is not None:
            asked.append(Asked(access, fetch, one.rows, position))
        yield items


class Pages(NamedTuple):
    """How to fetch anything from a core: `page(partitions, position)` returns the read."""
    page: Callable[[tuple[int, ...], Any], Any]
    stop: int
    order: Callable[[Any], Any] = PLACE

    def __call__(self, core: Any, partitions: tuple[int, ...], position: Any) -> Any:
        return core.attempt(self.page(partitions, position))


class Transactions:
    """How to fetch metadata from a core; a position is a tid."""

    order = itemgetter(0)               # tid

    def __init__(self, stop):
        self.stop = stop

    def __call__(self, core, rows, position):
        return core.list_transactions(rows, position, self.stop)


class Revisions:
    """How to fetch records from a core; a position is (tid, oid or None)."""

    order = itemgetter(1, 0)            # tid, oid

    def __init__(self, stop, **options):
        self.stop, self._options = stop, options

    def __call__(self, core, rows, position):
        return core.list_records(rows, *position, self.stop, **self._options)


class Objects:
    """How to fetch the current revision of each object; a position is an oid.  Each chunk is as of
    when it is asked for: a pack may have removed what was current before."""

    stop = MAX_ID
    order = itemgetter(0)               # oid

    def __call__(self, core, rows, position):
        return core.list_objects(rows, position, core.last_tid + 1)


class Records:
    """Those of the transactions of an iterator, up to `stop`.  The last ones are kept, up to `keep`
    bytes, for who looks at them again.  More are asked for each time, and come by oid."""

    def __init__(self, ask, groups, decode, stop, keep):
        self._ask = ask
        self._groups = groups
        self._decode = decode
        self._stop = stop
        self._keep = keep
        # The transaction that is expected next, the stream that comes to its records (None: none
        # is under way), and what was taken from that already, of a later transaction.  Whoever uses
        # it takes it away: other threads, and signal handlers, ask for theirs alone meanwhile.
        self._place = deque([(0, None, None)], maxlen=1)
        self._last = None, None         # the last transaction, and its records

    def few(self, number, tid):
        """Those of a transaction as a list, or None if they are many."""
        last, found = self._last
        if last == number:
            return found
        try:
            expected, coming, record = self._place.pop()
        except IndexError:
            expected = None
        follows = number == expected
        if not follows or coming is None:
            # Who leaves some out may do so again: one transaction is asked for alone.
            coming = self._from(tid, self._stop if follows else tid + 1)
            record = next(coming, None)
        found, size = [], 0
        while record is not None and record[1] <= tid:
            oid, at, _, _, data, _ = record
            if at == tid and oid < CHUNKS:              # else no application knows it
                found.append(record)
                size += RECORD_OVERHEAD if data is None else RECORD_OVERHEAD + len(data)
                if size > self._keep:
                    found, follows = None, False
                    break
            record = next(coming, None)
        self._place.append((number + 1, coming, record) if follows else (number + 1, None, None))
        self._last = number, found
        return found

    def forget(self):
        self._place.clear()
        self._last = None, None

    def all(self, tid):
        """Those of a transaction, one after another."""
        return (record for record in self._from(tid, tid + 1) if record.oid < CHUNKS)

    def _from(self, tid, stop):
        return merged(self._ask, self._groups(), Revisions(stop), (tid, None))

    def read(self, record):
        """As ZODB knows it."""
        oid, tid, encoding, checksum, data, data_tid = record
        if data is not None:
            data = self._decode(encoding, checksum, data, oid, tid)
        found = ClusterRecord(p64(oid), p64(tid), data, None if data_tid is None else p64(data_tid))
        if encoding == Encoding.BLOB and data is not None:
            found.is_blob = True
        return found


class Iterator(Stream):
    """What `Storage.iterator` gives: transactions with start <= tid < stop.

    `ask` as in `merged`; `groups()` are all rows, grouped by a storage that can read them now;
    `decode(encoding, checksum, data, oid, tid)` makes data as the application knows them; `keep` as
    in Records.  Transactions up to `packed` have the status 'p', as in a FileStorage.
    """

    def __init__(self, ask, groups, decode, start, stop, keep=ITERATION_MEMORY, packed=0,
                 hold=None):
        self._records = Records(ask, groups, decode, stop, keep)
        self._records.hold = hold       # for as long as a transaction can read its records
        super().__init__(map(Transaction, repeat(self._records), count(),
                             merged(ask, groups(), Transactions(stop), start), repeat(packed)))

    def close(self) -> None:
        self._items = iter(())
        self._records.forget()
        self._records.hold = None


class Transaction(TransactionRecord):
    """One transaction; may be iterated over again and again."""

    def __init__(self, source, number, metadata, packed):
        # Without `super().__init__`, which costs as much as all of this.
        tid, _, self.status, self.user, self.description, self.extension_bytes, oids = metadata
        if tid <= packed:
            self.status = 'p'
        self.tid = p64(tid)
        self._tid = tid
        self._source = source           # Records
        self._number = number
        self._oids = oids               # as they were stored
        self._many = False

    def __iter__(self):
        source = self._source
        records = None if self._many else source.few(self._number, self._tid)
        self._many = records is None
        if records and len(records) > 1 and tuple(map(OID, records)) != self._oids:
            by_oid = dict(zip(map(OID, records), records))
            records = [by_oid.pop(oid) for oid in self._oids if oid in by_oid]
            records += by_oid.values()
        return Stream(map(source.read, source.all(self._tid) if self._many else records))
