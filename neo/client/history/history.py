"""The past, as ZODB asks for it: of one object, and of all."""
from contextlib import suppress
from functools import partial
from itertools import chain, islice
from operator import index
from random import Random

from persistent.TimeStamp import TimeStamp
from ZODB._compat import loads
from ZODB.FileStorage.format import DATA_HDR_LEN, TRANS_HDR_LEN
from ZODB.POSException import POSKeyError
from ZODB.utils import p64

from ...protocol import limits
from ...protocol.types import CHUNKS, MAX_ID, StoredMetadata
from ..blobs import record as blob_record
from ..encoding.ids import bound, oid_to_read
from ..encoding.records import unpack, verify
from ..exception import BrokenData, NoObject, SiteChanged
from .iteration import Asked, Iterator, Objects, Pages, Transactions, chunks, merged
from .scans import Earlier, Regroup
from .sums import SizesChunk

FIRST_PAGE = 20                 # transactions: what Zope shows at once
SIZE_EXACT = 5000               # records; the size of a larger transaction is extrapolated …
SIZE_SAMPLE = 500               # … from so many
SIZE_GAP = 200                  # unwanted records that cost as much to scan as another request


class History:

    def __init__(self, access, restoring, reads):
        self._access = access
        self._restoring = restoring
        self._reads = reads
        self._ask = partial(Asked, access)

    def of_object(self, oid, size):
        number, size, before = oid_to_read(oid), index(size), self.last_tid() + 1
        found = []
        while True:
            # That there is such an object is looked up even if nothing of it is wanted.
            limit = max(1, min(size - len(found), limits.LOAD_WINDOW))
            try:
                page = self._access.repeat(_page, number, before, limit)
            except NoObject:
                if found:
                    return found
                raise POSKeyError(oid)
            found += [_described(*revision) for revision in page][:max(size, 0)]
            if len(found) >= size or len(page) < limit:
                return found
            before = page[-1][0]

    def last_tid(self):
        """The last one that is committed, and known to ZODB."""
        self._restoring.settle()
        self._access.ready()
        self._restoring.deliver()
        self._access.delivery.settled()
        return self._access.core.last_tid

    def iterator(self, start=None, stop=None):
        end = self.last_tid() if stop is None else min(self.last_tid(), bound(stop))
        first = bound(start) if start else 0
        hold = self._access.hold(max(0, first - 1))
        groups = partial(self._groups_at, self._access.core.cluster_id)
        return Iterator(self._ask, groups, self.decode, first, end + 1,
                        packed=self.table().packed, hold=hold)

    def _groups_at(self, cluster_id):
        """Return `groups`, unless the client has left the site at which an iterator began."""
        groups = self.groups()
        if self._access.core.cluster_id != cluster_id:
            raise SiteChanged()
        return groups

    def stored_metadata(self, start, stop):
        """Iterate over the StoredMetadata with start <= tid < stop."""
        return merged(self._ask, self.groups(), Transactions(stop), start)

    def table(self):
        """The partition table in force."""
        return self._access.ready().core.table

    def backwards(self, after=0):
        """StoredMetadata of all transactions above this tid, the last one first."""
        return chain.from_iterable(self.pages_backwards(after))

    def pages_backwards(self, after, last=None, fetch=Transactions):
        stop, count = (self.last_tid() if last is None else last) + 1, FIRST_PAGE
        while True:
            groups = self.groups()
            start = _earlier(self._ask, groups, stop, count)
            if start is None or stop <= after + 1:
                return
            start = max(start, after + 1)
            yield list(merged(self._ask, groups, fetch(stop), start))[::-1]
            stop, count = start, min(2 * count, limits.CHUNK_ROWS)

    def sizes_of(self, page: list[StoredMetadata], tids: set[int]) -> dict[int, int]:
        """Return the bytes of these transactions of a page by tid, as a FileStorage counts them."""
        sizes = {}
        runs: list[list[int]] = [[]]    # of tids that one scan covers
        gap = 0                         # records since the last of them
        for tid, _, _, user, description, extension, oids in page:
            if tid not in tids:
                gap += len(oids)
                continue
            texts = len(user) + len(description) + len(extension)
            sizes[tid] = TRANS_HDR_LEN + texts + DATA_HDR_LEN * len(oids)
            if len(oids) > SIZE_EXACT:
                sizes[tid] += self._access.repeat(_sampled_size, tid, oids)
                runs.append([])
            elif gap > SIZE_GAP:
                runs.append([tid])
            else:
                runs[-1].append(tid)
            gap = 0
        for run in filter(None, runs):
            pages = Pages(partial(SizesChunk, max(run) + 1), MAX_ID)
            with suppress(BrokenData):  # an undo may be the cure, so the log has to work
                for sums in chunks(self._access, pages, self.groups(), (min(run), None)):
                    for tid, size in sums:
                        sizes[tid] = sizes.get(tid, 0) + size
        return sizes

    def last_invalidations(self, size):
        """`[(tid, oids)]` of so many transactions, the last one last."""
        found = [(p64(metadata.tid), [p64(oid) for oid in metadata.oids])
                 for metadata in islice(self.backwards(), size)]
        return found[::-1]

    def objects(self, start):
        """`(oid, tid, data)` of all objects from oid `start` on, in their order, as they are when
        their chunk comes."""
        self.last_tid()
        records = merged(self._ask, self.groups(), Objects(), start)
        for oid, tid, encoding, expected, data, _ in records:
            if data is not None:            # else it was deleted, or is a part of a blob
                yield oid, tid, self.decode(encoding, expected, data, oid, tid)

    def has_chunks(self):
        """Return whether the cluster has blob chunks.  Blobs in a bucket have none."""
        self.last_tid()
        return any(merged(self._ask, self.groups(), Objects(), CHUNKS))

    def chunks(self, expected, data, oid, tid):
        """The oids of the chunks of a record which is a blob; BrokenData."""
        try:
            verify(oid, tid, expected, data)
            return blob_record.chunks_of(data)
        except BrokenData:
            return blob_record.oids_of(self._reads.blob(oid, tid))

    def decode(self, kind, expected, data, oid, tid):
        """The data of a record as the application knows them; BrokenData if no storage has
        them."""
        try:
            return unpack(kind, expected, data, oid, tid)
        except BrokenData:
            return self._reads.revision(oid, tid)

    def groups(self):
        """All rows, grouped by a storage that can read them now."""
        return self._access.repeat(self._groups)

    def _groups(self, _session):
        session = self._access.ready()
        return session.call(session.core.groups)


def _page(session, oid, before, limit):
    """`[(tid, size, metadata)]`; that of all transactions is asked for at once."""
    revisions = session.run(session.core.object_history, oid, before, limit)
    asked = session.call(lambda: [session.core.transaction_info(tid) for tid, _ in revisions])
    return [(tid, size, session.wait(info))
            for (tid, size), info in zip(revisions, asked)]


def _sampled_size(session, tid: int, oids: list[int]) -> int:
    """Estimate the bytes of these records.  Corrupt and packed ones do not count."""
    sample = Random(tid).sample(oids, SIZE_SAMPLE)
    asked = session.call(lambda: [session.core.object_history(oid, tid + 1, 1) for oid in sample])
    total = 0
    for operation in asked:
        with suppress(NoObject, BrokenData):
            for revision in session.wait(operation):
                if revision.tid == tid:
                    total += revision.size or limits.POINTER_SIZE
    return total * len(oids) // SIZE_SAMPLE


def _earlier(ask, groups, before, count):
    """Where to begin, so that there are some transactions up to `before`: about `count` from each
    storage.  None: there are none."""
    starts = []
    fetch = Pages(partial(Earlier, count=count), before)
    for asked in [ask(fetch, rows, before) for rows in groups]:
        found = asked.answer()
        starts.append(_earlier(ask, found.groups, before, count)
                      if type(found) is Regroup else found)
    return max([start for start in starts if start is not None], default=None)


def _described(tid, size, info):
    found = {'user_name': b'', 'description': b''} if info is None else describe(info)
    found.update(time=time_of(tid), tid=p64(tid), size=size)
    return found


def describe(metadata):
    """What ZODB tells of a transaction, as a dictionary: the extension is a part of it."""
    found = _extension(metadata.extension)
    found.update(time=time_of(metadata.tid), user_name=metadata.user,
                 description=metadata.description)
    return found


def time_of(tid):
    """Seconds since 1970."""
    return TimeStamp(p64(tid)).timeTime()


def _extension(data):
    if data:
        try:
            found = loads(data)
            if isinstance(found, dict):
                return found
        except Exception:
            pass                        # it means nothing here
    return {}
