"""Loading revisions of objects, as ZODB asks for them."""
from collections import deque
from contextlib import closing
from itertools import islice
from struct import Struct

from ZODB.POSException import POSKeyError
from ZODB.utils import maxtid, p64

from ...protocol.checksum import matches
from ...protocol.limits import BLOB_CHUNKS_AHEAD, PREFETCHED_AT_ONCE
from ...protocol.types import MAX_ID, MAX_OID, Encoding
from ...runtime.system import clock
from ...runtime.system.forks import here
from ..blobs import record as blob_record
from ..cache.cache import MAX_USES
from ..core.client import Client
from ..encoding.compression import decompress
from ..encoding.ids import SIZE, bound, oid_to_read, serial_to_read
from ..exception import BrokenData, NoBlobFile, NoObject, NoRevision
from . import blob_reads
from .loads import LoadObject
from .reader_loads import ReaderLoads

from_bytes = int.from_bytes
pack = Struct('>Q').pack


class Reads:
    """`restoring` are transactions that are waited for (a Restoring)."""

    def __init__(self, access, restoring):
        self._access = access
        self._restoring = restoring
        self.from_readers = ReaderLoads()

    def load(self, oid):
        found = self.load_before(oid, maxtid)
        if found is None:
            raise POSKeyError(oid)
        return found[:2]

    def load_before(self, oid, tid):
        if self._restoring.under_way:
            self._restoring.settle()
        number, before = from_bytes(oid, 'big'), from_bytes(tid, 'big')
        if len(oid) != SIZE or len(tid) != SIZE or number > MAX_OID or before > MAX_ID:
            number, before = oid_to_read(oid), bound(tid)
        session, began = self._access.session, None
        if here[0] and session.threads.end is None:     # else any call sees to something first
            core = session.core
            at_hand = core.at_hand(number, before)
            if at_hand is None:
                began = clock.now()
                at_hand = self.from_readers.load(session, number, before, began)
            if at_hand is not None:
                entry, found, next_tid, encoding, expected, data = at_hand
                if expected is None or matches(data, expected):
                    if entry is not None:
                        entry.checksum = None
                    if began is not None:
                        pass                            # it was counted as a miss
                    elif entry.uses == MAX_USES:
                        core.cache.hits += 1
                    elif core.cache.use(entry):
                        self.from_readers.used(entry)
                    if core.outcomes.era:
                        self._check_snapshot(tid)
                    return (data if encoding == 0 else decompress(encoding, data), pack(found),
                            None if next_tid is None else pack(next_tid))
        try:
            data, found, next_tid = self._access.repeat(self._load, number, before, began)
        except NoRevision:
            self._access.prepare_retry(MAX_ID)      # ZODB raises ReadConflictError
            self._check_snapshot(tid)
            self._access.connections.check(tid)
            return None
        except NoObject:
            self._check_snapshot(tid)
            self._access.connections.check(tid)
            raise POSKeyError(oid)
        core = self._access.session.core
        if core.outcomes.era:
            self._check_snapshot(tid)
        if found > core.last_tid:
            self._hear_of(found)
        return data, pack(found), None if next_tid is None else pack(next_tid)

    def _check_snapshot(self, start):
        """Called after a load, since the timeline can change while that waits."""
        delivery = self._access.delivery
        delivery.notice_timeline()
        delivery.snapshots.check(start)

    def load_serial(self, oid, serial):
        if self._restoring.under_way:
            self._restoring.settle()
        expected = serial_to_read(oid, serial)
        try:
            data, tid, _ = self._access.repeat(self._load, oid_to_read(oid), expected + 1)
        except (NoObject, NoRevision):
            raise POSKeyError(oid)
        if tid != expected:
            raise POSKeyError(oid)
        return data

    def has(self, oid, serial, data):
        """Is there such a revision, with these data?"""
        try:
            return self.load_serial(oid, serial) == data
        except POSKeyError:
            return False

    def revision(self, oid, tid):
        """The data of this revision, of which one storage has given broken ones; BrokenData."""
        return self._access.repeat(self._load, oid, tid + 1)[0]

    def prefetch(self, oids, tid):
        numbers, before = (int.from_bytes(oid, 'big') for oid in oids), bound(tid)
        while some := list(islice(numbers, PREFETCHED_AT_ONCE)):  # others wait for each call
            self._access.call(lambda core, *args: core.prefetch(*args), some, before)

    def _load(self, session, oid, before, began=None):
        """`(data, tid, next tid or None)`."""
        may_guess = began is not None and before < MAX_ID
        guesses = self.from_readers.guesses(session, oid, before) if may_guess else None
        if guesses is None:
            load = session.threads.run(Client.load_before, session.core, oid, before, began)
        else:
            load = session.threads.run(Client.load_with, session.core, guesses, oid, before, began)
            if type(load) is LoadObject and load.entry is not None:
                self.from_readers.used(load.entry)
        if load.result[3] is not None:
            load = _whole(session, load, oid, before)
        tid, next_tid, kind, _, data, _ = load.result
        return data if kind == 0 else decompress(kind, data), tid, next_tid

    def blob(self, oid, tid):
        """The `Blob` that this revision is; POSKeyError if it is none."""
        try:
            found, kind, data = self._access.repeat(_blob_record, oid, tid + 1)
        except (NoObject, NoRevision):
            raise POSKeyError(p64(oid))
        if found != tid or data is None:
            raise POSKeyError(p64(oid))
        if kind != Encoding.BLOB:
            raise NoBlobFile(p64(oid))
        return blob_record.parse(data)

    def is_packed_away(self, oid, tid):
        """Return whether a pack removes this revision.  The cache may still have it."""
        packed = self._access.ready().core.table.packed
        if tid > packed:
            return False
        try:
            self._access.run(lambda core: core.load_before(oid, MAX_ID))       # or it was collected
            kept = self._access.run(lambda core: core.object_history(oid, packed + 1, 1))
        except NoObject:
            return True
        return not kept or kept[0].tid != tid

    def chunks(self, session, oids, tid):
        """The bytes of each of these chunks of a blob, as of `tid`; some are asked for ahead."""
        coming, before = deque(), tid + 1

        def oldest():
            oid, found, load = coming.popleft()
            return found.data if found else _arrived(session, oid, load, before)

        with closing(blob_reads.revisions(session, oids, before)) as revisions:
            for oid, found in revisions:
                load = None if found else session.call(session.core.load_before, oid, before)
                coming.append((oid, found, load))
                while coming and (coming[0][1] or len(coming) == BLOB_CHUNKS_AHEAD):
                    yield oldest()
        while coming:
            yield oldest()

    def _hear_of(self, tid):
        """Nobody sees a transaction that lastTransaction does not know yet."""
        if tid > self._access.core.heard:
            self._access.run(lambda core: core.sync())
        self._access.delivery.deliver_until(tid)


def stored(session, oid, before):
    """The result of `Client.load_before`, once it is known to be what was stored."""
    load = session.threads.run(Client.load_before, session.core, oid, before)
    return _whole(session, load, oid, before).result


def _blob_record(session, oid, before):
    """Return `(tid, encoding, data)` from the cache, or else from a reader if possible."""
    if session.core.at_hand(oid, before) is None:
        (_, found), = blob_reads.revisions(session, [oid], before)
        if found:
            return found.tid, found.encoding, found.data
    tid, _, encoding, _, data, _ = stored(session, oid, before)
    return tid, encoding, data


def _arrived(session, oid, load, before):
    """The data of a chunk that was asked for.  If a pack had deleted it, and has brought it back,
    they are there with a later tid: they never change."""
    try:
        load = session.threads.run(lambda core: load, session.core)
    except (NoObject, NoRevision):
        if before == MAX_ID:
            raise BrokenData('blob chunk %#x is missing' % oid)
        return _arrived(session, oid, session.call(session.core.load_before, oid, MAX_ID), MAX_ID)
    return _whole(session, load, oid, before).result[4]


def _whole(session, load, oid, before):
    """`load`, or another one of the same from a storage where the data are not broken."""
    _, _, _, expected, data, _ = load.result
    if expected is not None:
        while not matches(data, expected):
            load = session.threads.run(Client.load_elsewhere, session.core, load, oid, before)
            _, _, _, expected, data, _ = load.result
        if type(load) is LoadObject and load.entry is not None and load.entry.data is data:
            load.entry.checksum = None          # else that one has come with another answer
    return load
