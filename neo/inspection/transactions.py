"""The transactions of a snapshot, newest first, and what each one wrote."""
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import groupby, islice
from typing import Any, NamedTuple

from ..client.blobs import record as blob_record
from ..client.exception import BrokenData
from ..client.history.background import CORRUPT, SkippingRecords, background_metadata
from ..client.history.iteration import Pages
from ..client.history.sums import RevisionSums, size_with_blob
from ..cluster.records.references import class_name
from ..protocol.types import CHUNKS, Encoding, StoredMetadata
from .snapshot import Snapshot


class Transaction(NamedTuple):
    """`objects` and `bytes` are what packs have left; they are None if a record is corrupt."""
    tid: int
    user: str
    description: str
    objects: int | None = None
    bytes: int | None = None


class Written(NamedTuple):
    """A record.  An undo has no bytes of its own: it `restores` an earlier revision."""
    oid: int
    class_name: str
    bytes: int | None               # None if it is corrupt
    is_deleted: bool = False
    restores: int | None = None


class Search(NamedTuple):
    first: int                      # tids, inclusive
    last: int
    oid: int | None
    user: str | None
    text: str | None

    def matches(self, transaction: Transaction) -> bool:
        """Zope writes the user's name after the path of its user folder.  Both may contain spaces,
        so this rather lists a namesake than misses the user."""
        if self.text is not None and self.text.casefold() not in transaction.description.casefold():
            return False
        user = ' ' + transaction.user.strip().casefold()
        return self.user is None or user.endswith(' ' + self.user.strip().casefold())


class Log:

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot, self._cluster = snapshot, snapshot.cluster
        self.corrupt = 0                # transactions whose metadata could not be read

    def search(self, search: Search, limit: int,
               watch: Callable[[int], None]) -> Iterator[list[Transaction]]:
        """Yield up to `limit` matches, a few at a time.  `watch` gets the tid that was reached."""
        for page in self._pages(search):
            for is_match, group in groupby(page, search.matches):
                if is_match:
                    run = self._measured(list(islice(group, limit)))
                    yield run
                    limit -= len(run)
                    if not limit:
                        return
            if page:
                watch(page[-1].tid)

    def _pages(self, search: Search) -> Iterator[list[Transaction]]:
        """Yield lists of consecutive transactions."""
        last = min(search.last, self._snapshot.tid)
        if search.oid is None:
            for page in self._cluster.history.pages_backwards(search.first - 1, last,
                                                              background_metadata):
                yield [self._described(metadata) for metadata in page]
            return
        for tid, _ in self._snapshot.revisions(search.oid, last):
            if tid < search.first:
                return
            yield [self.transaction(tid) or Transaction(tid, '', '')]

    def transaction(self, tid: int) -> Transaction | None:
        if tid > self._snapshot.tid:
            return None
        partition = self._cluster.table().placement.of_tid(tid)
        found = self._cluster.scan(background_metadata(tid + 1), tid, (partition,))
        return next(map(self._described, found), None)

    def measured(self, tid: int) -> Transaction | None:
        """Return the transaction with its size."""
        found = self.transaction(tid)
        return found and self._measured([found])[0]

    def _described(self, metadata: StoredMetadata) -> Transaction:
        self.corrupt += metadata.status == CORRUPT
        return Transaction(metadata.tid, metadata.user.decode(errors='replace'),
                           metadata.description.decode(errors='replace'))

    def _measured(self, run: list[Transaction]) -> list[Transaction]:
        """Add the sizes of consecutive transactions, which one scan covers."""
        stop = run[0].tid + 1
        pages = Pages(lambda partitions, at: RevisionSums(partitions, at[0], at[1], stop), stop)
        objects, sizes = Counter[int](), Counter[int]()
        try:
            for found in self._cluster.scan(pages, (run[-1].tid, None)):
                objects[found.tid] += found.records
                sizes[found.tid] += size_with_blob(found)
        except BrokenData:
            return run if len(run) == 1 else [self._measured([one])[0] for one in run]
        return [one._replace(objects=objects[one.tid], bytes=sizes[one.tid]) for one in run]

    def records(self, tid: int) -> Iterator[Written]:
        """Yield what a transaction wrote, by oid."""
        def page(partitions: tuple[int, ...], position: Any) -> SkippingRecords:
            return SkippingRecords(partitions, position, tid + 1)
        for oid, _, encoding, _, data, data_tid in self._cluster.scan(Pages(page, tid + 1),
                                                                      (tid, None)):
            if oid >= CHUNKS:
                continue
            if encoding is None:
                yield Written(oid, '', None)
            elif data is None:
                yield Written(oid, self._class_before(oid, tid), 0, is_deleted=True)
            elif data_tid is not None:
                yield Written(oid, class_name(encoding, data), 0, restores=data_tid)
            else:
                yield Written(oid, class_name(encoding, data), _size(encoding, data))

    def _class_before(self, oid: int, tid: int) -> str:
        found = self._snapshot.load_as_of(oid, tid - 1)
        return found.class_name if found else ''


def _size(encoding: int, data: bytes) -> int | None:
    with suppress(BrokenData):
        return len(data) + (blob_record.parse(data).size if encoding == Encoding.BLOB else 0)
    return None
