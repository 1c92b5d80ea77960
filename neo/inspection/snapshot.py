"""The database as of one transaction: single objects, and their revisions."""
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

from ..client.blobs import record as blob_record
from ..client.encoding.compression import decompress
from ..client.exception import BrokenData, NEOStorageError, NoObject, NoRevision
from ..client.internals import Internals
from ..client.load.reads import stored
from ..cluster.records.references import BLOB, class_name
from ..jobs.collect_every.unreadable_references import Opaque
from ..protocol.limits import LOAD_WINDOW
from ..protocol.types import MAX_OID, Encoding, Revision
from .pickles import Contents, Link, class_of, contents_of
from .pruning import Wanted

CACHED = 256                    # objects: paths share their beginnings
CACHED_RECORD = 64 << 10        # bytes as stored; a larger record is loaded again
FOREIGN = "its record is encrypted, or not in ZODB's format for another reason"
PACKED = 'a pack has removed the state that was being read. Run the command again'
REVERTED = 'the cluster has gone back in time while it was being read. Run the command again'

Stored = tuple[int, bytes]


class Object(NamedTuple):
    """What is known of a revision without unpickling its state."""
    oid: int
    tid: int | None                 # None if it is corrupt
    class_name: str
    bytes: int | None               # as stored, with a blob's file
    blob: blob_record.Blob | None
    problem: str                    # why it is corrupt
    record: Stored | None              # the encoding and the data, if they are small

    @property
    def is_lost_blob(self) -> bool:
        """Return whether it is a blob without a file, as `--lost-blobs` copies it."""
        return self.class_name == BLOB and self.blob is None


class Snapshot:
    """Automatic packs keep this state for as long as the instance exists.  With `holds_history`,
    they keep all earlier states too."""

    def __init__(self, cluster: Internals, holds_history: bool) -> None:
        self.cluster = cluster
        self._hold = cluster.access.hold(0)
        self._past = cluster.access.ready().core.past
        self.tid: int = cluster.history.last_tid()
        if not holds_history:
            self._hold.tid = self.tid
        self.load = lru_cache(CACHED)(self.load_as_of)

    def check(self) -> None:
        """Raise NEOStorageError unless all that was read so far belongs to this state."""
        self.check_timeline()
        if self.cluster.table().packed > self.tid:
            raise NEOStorageError(PACKED)

    def check_timeline(self) -> None:
        """The same, but accept that a pack has removed a part of the history."""
        self.cluster.sync()
        if self.cluster.access.core.past != self._past:
            raise NEOStorageError(REVERTED)

    def load_as_of(self, oid: int, tid: int | None = None) -> Object | None:
        """Return None if the object does not exist at `tid`, by default that of the snapshot."""
        if oid > MAX_OID:
            return None
        before = 1 + (self.tid if tid is None else tid)
        try:
            record = self.cluster.access.repeat(stored, oid, before)
            name = class_name(record.encoding, record.data)
            if not name:                # pickled in a rare form
                name = class_of(decompress(record.encoding, record.data))
            blob = blob_record.parse(record.data) if record.encoding == Encoding.BLOB else None
        except (NoObject, NoRevision):
            return None
        except BrokenData as error:
            return Object(oid, None, '', None, None, str(error), None)
        size = len(record.data) + (blob.size if blob else 0)
        cached = (record.encoding, record.data) if len(record.data) <= CACHED_RECORD else None
        return Object(oid, record.tid, name, size, blob, '', cached)

    def data(self, found: Object) -> bytes:
        """Return the record as the application gets it.  Raise BrokenData."""
        if found.tid is None:
            raise BrokenData(found.problem)
        if found.record is not None:
            return decompress(*found.record)
        try:
            record = self.cluster.access.repeat(stored, found.oid, found.tid + 1)
        except (NoObject, NoRevision):
            raise NEOStorageError(PACKED) from None
        return decompress(record.encoding, record.data)

    def contents(self, found: Object, wanted: Wanted) -> tuple[Contents, str]:
        """Return at least the `wanted` references, or else the reason why they are unknown."""
        try:
            return contents_of(self.data(found), wanted), ''
        except BrokenData as error:
            problem = str(error)
        except Opaque:
            problem = FOREIGN
        return Contents('', [], None), problem

    def links(self, oid: int, wanted: Wanted) -> list[Link]:
        """Return at least the `wanted` references, or none if the object cannot be read."""
        found = self.load(oid)
        if found is None:
            return []
        contents, _ = self.contents(found, wanted)
        return contents.links

    def revisions(self, oid: int, last: int) -> Iterator[Revision]:
        """Yield those up to tid `last`, newest first.  A deletion has the size 0."""
        before = min(last, self.tid) + 1
        while True:
            try:
                page = self.cluster.access.run(
                    lambda core, before: core.object_history(oid, before, LOAD_WINDOW), before)
            except NoObject:
                return
            yield from page
            before = page[-1].tid
