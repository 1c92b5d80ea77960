"""Loads as ZODB asks for them, with its ids and its exceptions.  loader.py has the procedure."""
from _thread import get_ident
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice
from struct import Struct

from ZODB.POSException import POSKeyError
from ZODB.utils import maxtid

from ...protocol.limits import PREFETCHED_AT_ONCE
from ...protocol.types import MAX_ID, MAX_OID, Encoding
from ...runtime.system.forks import here
from ..blobs import record as blob_record
from ..cache.cache import Entry, StoredRevision
from ..encoding.compression import decompress
from ..encoding.ids import SIZE, bound, oid_to_read, serial_to_read
from ..exception import NoBlobFile, NoObject, NoRevision
from ..importing.ledger import ImportLedger
from ..session.access import Session
from ..session.threads import ThreadAccess
from .loader import Loader

from_bytes = int.from_bytes
pack = Struct('>Q').pack


class Reads:
    """Reads wait for the transactions that are being restored."""

    def __init__(self, access: ThreadAccess, restoring: ImportLedger) -> None:
        self._access = access
        self._restoring = restoring
        self.loader = Loader(get_ident)
        self.chunks = self.loader.chunks

    def load(self, oid: bytes) -> tuple[bytes, bytes]:
        found = self.load_before(oid, maxtid)
        if found is None:
            raise POSKeyError(oid)
        data, tid, _ = found
        return data, tid

    def load_before(self, oid: bytes, tid: bytes) -> tuple[bytes, bytes, bytes | None] | None:
        if self._restoring.under_way:
            self._restoring.settle()
        number = from_bytes(oid)
        before = from_bytes(tid)
        if len(oid) != SIZE or len(tid) != SIZE or number > MAX_OID or before > MAX_ID:
            number = oid_to_read(oid)
            before = bound(tid)
        access = self._access
        found: Entry | StoredRevision | None = None
        if here[0]:                     # else the session belongs to the parent process
            found = self.loader.cached(access.session, number, before)
        if found is None or not (data := found.data):
            try:
                found = self.loader.load_before(access, number, before)
            except NoRevision:
                access.prepare_retry(MAX_ID)        # ZODB raises ReadConflictError
                self._check_snapshot(tid)
                access.connections.check(tid)
                return None
            except NoObject:
                self._check_snapshot(tid)
                access.connections.check(tid)
                raise POSKeyError(oid)
            data = found.data
        if access.session.core.outcomes.era:
            self._check_snapshot(tid)
        if found.encoding:
            data = decompress(found.encoding, data)
        if found.next_tid is None:
            return data, pack(found.tid), None
        return data, pack(found.tid), pack(found.next_tid)

    def _check_snapshot(self, start: bytes) -> None:
        """Called after a load, since the timeline can change while that waits."""
        delivery = self._access.delivery
        delivery.notice_timeline()
        delivery.snapshots.check(start)

    def load_serial(self, oid: bytes, serial: bytes) -> bytes:
        if self._restoring.under_way:
            self._restoring.settle()
        found = self._exactly(oid_to_read(oid), serial_to_read(oid, serial))
        return decompress(found.encoding, found.data)

    def blob(self, oid: int, tid: int) -> blob_record.Blob:
        """Return the Blob that this revision is, or raise POSKeyError."""
        found = self._exactly(oid, tid)
        if found.encoding != Encoding.BLOB:
            raise NoBlobFile(pack(oid))
        return blob_record.parse(found.data)

    def _exactly(self, oid: int, tid: int) -> StoredRevision:
        with suppress(NoObject, NoRevision):
            found = self._access.repeat(self.loader.load, oid, tid + 1)
            if found.tid == tid:
                return found
        raise POSKeyError(pack(oid))

    def has(self, oid: bytes, serial: bytes, data: bytes) -> bool:
        """Return whether there is such a revision, with this data."""
        try:
            return self.load_serial(oid, serial) == data
        except POSKeyError:
            return False

    def revision(self, oid: int, tid: int) -> bytes:
        """Return the data of a revision of which one copy is corrupt, or raise BrokenData."""
        found = self._access.repeat(self.loader.load, oid, tid + 1)
        return decompress(found.encoding, found.data)

    def prefetch(self, oids: Iterable[bytes], tid: bytes) -> None:
        numbers = map(from_bytes, oids)
        before = bound(tid)
        while some := list(islice(numbers, PREFETCHED_AT_ONCE)):  # others wait for each call
            self._access.call(lambda core: core.prefetch(some, before))

    def is_packed_away(self, oid: int, tid: int) -> bool:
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


def stored(session: Session, oid: int, before: int) -> StoredRevision:
    """Load a revision for a caller that has no Reads."""
    return Loader().load(session, oid, before)
