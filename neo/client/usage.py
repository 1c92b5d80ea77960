"""Space usage: bytes by class, and the largest transactions.

Records are read in pages, within the storages' background share, and only counted; no pickle is
loaded. docs/design/operators.md explains why the client does this."""
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from heapq import heappush, heappushpop
from itertools import groupby
from operator import attrgetter
from typing import Any, NamedTuple

from ..cluster.partition_table import PartitionTable
from ..cluster.references import class_name
from ..protocol.limits import TOP_CLASSES
from ..protocol.types import CHUNKS, Encoding, StoredRecord, as_label
from .access import Access
from .blobs import record as blob_record
from .core.client import Client
from .history import History
from .iteration import Asked, Objects, Revisions, merged

OTHERS = '(others)'             # the name of all classes beyond TOP_CLASSES
SHOWN_EVERY = 500               # records
BLOB = Encoding.BLOB

# Called with the number of records read so far, and the last record.
Watcher = Callable[[int, StoredRecord], None]


@dataclass(slots=True)
class ClassUsage:
    """Sizes are in bytes as stored, including blobs."""
    objects: int = 0                # that exist now …
    current: int = 0                # … and their bytes
    former_objects: int = 0         # the same at the time `since`
    former: int = 0
    revisions: int = 0              # all that are stored …
    stored: int = 0                 # … their bytes …
    growth: int = 0                 # … and the bytes of those from `since` on


class Written(NamedTuple):
    """The stored size of a transaction."""
    bytes: int
    tid: int
    objects: int
    main_class: str                 # the class with the most bytes


class Usage:
    """Usage as of the last transaction at its creation.  Each `count_…` scans the cluster, sets its
    fields in `classes`, and may raise NEOStorageError.  An unknown class has an empty name."""

    def __init__(self, access: Access, history: History) -> None:
        self._access, self._history = access, history
        self.last_tid: int = history.last_tid()
        self.classes: dict[str, ClassUsage] = {}
        self._largest: list[Written] = []               # a heap

    def count_current(self, watch: Watcher) -> None:
        for usage, size in self._objects(self.last_tid + 1, watch):
            usage.objects += 1
            usage.current += size

    def count_former(self, since: int, watch: Watcher) -> None:
        """Count the objects as they were before tid `since`; meaningless after a later pack."""
        for usage, size in self._objects(min(since, self.last_tid + 1), watch):
            usage.former_objects += 1
            usage.former += size

    def count_history(self, start: int, since: int, keep: int, watch: Watcher) -> None:
        """Count the revisions from tid `start` on.  Those from `since` on count as growth, and the
        `keep` largest of their transactions are kept."""
        records = self._scan(Revisions(self.last_tid + 1, background=True), (start, None), watch)
        for tid, written in groupby(records, attrgetter('tid')):
            objects, sizes = 0, dict[str, int]()
            for record in written:
                if record.oid >= CHUNKS:
                    continue
                objects += 1
                # Neither a deletion nor an undo has bytes of its own.
                if record.data is not None and record.data_tid is None:
                    name, usage, size = self._measure(record)
                    usage.revisions += 1
                    usage.stored += size
                    sizes[name] = sizes.get(name, 0) + size
            if tid >= since and sizes:
                for name, size in sizes.items():
                    self.classes[name].growth += size
                (heappush if len(self._largest) < keep else heappushpop)(self._largest, Written(
                    sum(sizes.values()), tid, objects, max(sizes, key=sizes.__getitem__)))

    def largest(self) -> Iterator[tuple[Written, str, str]]:
        """Yield the kept transactions, largest first, with their shortened user and description."""
        for written in sorted(self._largest, reverse=True):
            info = self._access.run(Client.transaction_info, written.tid)
            yield (written, '', '') if info is None else (
                written, as_label(info.user), as_label(info.description))

    def table(self) -> PartitionTable:
        """Return the committed partition table, which records the packs."""
        return self._history.table()

    def _objects(self, before: int, watch: Watcher) -> Iterator[tuple[ClassUsage, int]]:
        for record in self._scan(Objects(before, background=True), 0, watch):
            if record.oid >= CHUNKS:        # they come last, and were counted with their blobs
                return
            if record.data is not None:
                yield self._measure(record)[1:]

    def _scan(self, fetch: Any, position: Any, watch: Watcher) -> Iterator[StoredRecord]:
        records = merged(partial(Asked, self._access), self._history.groups(), fetch, position)
        for number, record in enumerate(records):
            if not number % SHOWN_EVERY:
                watch(number, record)
            yield record

    def _measure(self, record: Any) -> tuple[str, ClassUsage, int]:
        """Return the record's class name, the usage of that class, and the record's size."""
        encoding, data = record.encoding, record.data
        name = class_name(encoding, data)
        if name not in self.classes:
            name = name if len(self.classes) < TOP_CLASSES else OTHERS
            self.classes.setdefault(name, ClassUsage())
        size = len(data) + (blob_record.parse(data).size if encoding == BLOB else 0)
        return name, self.classes[name], size
