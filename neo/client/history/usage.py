"""Space usage: bytes by class, by user and by description, and the largest transactions.

The storages add up their records page by page, within their background share; no pickle is loaded.
docs/design/operators.md explains the design."""
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from heapq import heappush, heappushpop
from itertools import groupby
from operator import attrgetter
from typing import Any, NamedTuple

from ...cluster.table.partition_table import PartitionTable
from ...protocol.limits import TOP_CLASSES
from ...protocol.types import MAX_ID, as_label
from ..session.access import Access
from .background import background_metadata
from .history import History
from .iteration import Asked, Pages, merged
from .sums import ObjectSums, RevisionSums, Sum, size_with_blob
from .writers import Writers

OTHERS = '(others)'             # the name of all classes beyond TOP_CLASSES
SHOWN_EVERY = 500               # records

# Called with the number of records counted so far, and the tid that a scan of revisions is at.
Watcher = Callable[[int, int], None]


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
    user: str                       # shortened, like the next
    description: str


class Usage:
    """Usage as of the last transaction at its creation.  Each `count_…` scans the cluster, sets its
    fields in `classes`, and may raise NEOStorageError.  An unknown class has an empty name."""

    def __init__(self, access: Access, history: History) -> None:
        self._access, self._history = access, history
        self._hold = access.hold(0)     # for the lifetime of this object
        self.last_tid: int = history.last_tid()
        self.classes: dict[str, ClassUsage] = {}
        self.users, self.descriptions = Writers(), Writers()
        self._largest: list[Written] = []               # a heap

    def count_current(self, watch: Watcher) -> None:
        for usage, objects, size in self._objects(self.last_tid + 1, watch):
            usage.objects += objects
            usage.current += size

    def count_former(self, since: int, watch: Watcher) -> None:
        """Count the objects as they were before tid `since`; meaningless after a later pack."""
        for usage, objects, size in self._objects(min(since, self.last_tid + 1), watch):
            usage.former_objects += objects
            usage.former += size

    def count_history(self, start: int, since: int, keep: int, watch: Watcher) -> None:
        """Count the revisions from tid `start` on.  Those from `since` on count as growth.  Unless
        `keep` is 0, their writers are counted, and so many of the largest transactions are kept."""
        stop = self.last_tid + 1
        labels = self._labels(since, stop)
        labeled, user, description = -1, '', ''
        scan = Pages(lambda partitions, at: RevisionSums(partitions, at[0], at[1], stop), stop)
        for tid, written in groupby(self._scan(scan, (start, None), watch), attrgetter('tid')):
            objects, sizes = 0, dict[str, int]()
            for found in written:
                objects += found.records
                if found.name is not None:
                    name, usage, size = self._measure(found)
                    usage.revisions += found.records
                    usage.stored += size
                    sizes[name] = sizes.get(name, 0) + size
            if tid >= since and sizes:
                for name, size in sizes.items():
                    self.classes[name].growth += size
                if keep:
                    while labeled < tid:
                        labeled, user, description = next(labels, (stop, '', ''))
                    self._add(keep, Written(
                        sum(sizes.values()), tid, objects, max(sizes, key=sizes.__getitem__),
                        *((user, description) if labeled == tid else ('', ''))))

    def _labels(self, start: int, stop: int) -> Iterator[tuple[int, str, str]]:
        for metadata in merged(partial(Asked, self._access), self._history.groups(),
                               background_metadata(stop), start):
            yield metadata.tid, as_label(metadata.user), as_label(metadata.description)

    def _add(self, keep: int, written: Written) -> None:
        self.users.add(written.user, written.bytes, written.objects)
        self.descriptions.add(written.description, written.bytes, written.objects)
        (heappush if len(self._largest) < keep else heappushpop)(self._largest, written)

    def largest(self) -> Iterator[tuple[Written, str, str]]:
        """Yield the kept transactions, largest first, with their shortened user and description."""
        for written in sorted(self._largest, reverse=True):
            yield written, written.user, written.description

    def table(self) -> PartitionTable:
        """Return the committed partition table, which records the packs."""
        return self._history.table()

    def _objects(self, before: int, watch: Watcher) -> Iterator[tuple[ClassUsage, int, int]]:
        scan = Pages(lambda partitions, start: ObjectSums(partitions, start, before), MAX_ID)
        for found in self._scan(scan, 0, watch):
            _, usage, size = self._measure(found)
            yield usage, found.records, size

    def _scan(self, scan: Pages, position: Any, watch: Watcher) -> Iterator[Sum]:
        counted = shown = 0
        for found in merged(partial(Asked, self._access), self._history.groups(), scan, position):
            if counted >= shown:
                watch(counted, found.tid)
                shown = counted + SHOWN_EVERY
            counted += found.records
            yield found

    def _measure(self, found: Sum) -> tuple[str, ClassUsage, int]:
        """Return the class name, the usage of that class, and the size of the records."""
        name = found.name or ''
        if name not in self.classes:
            name = name if len(self.classes) < TOP_CLASSES else OTHERS
            self.classes.setdefault(name, ClassUsage())
        return name, self.classes[name], size_with_blob(found)
