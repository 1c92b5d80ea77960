"""The latest revision of each object of a source, as packed transactions with their original tids.
Memory does not grow with the number of objects."""
from collections.abc import Callable, Iterator

from ...cluster.table.facts import Facts
from ...history.records import PACKED, Past, Revision
from ..endpoints import Cursor, Source
from ..latest import Latest
from ..marks import has_placeholders, marked


class LatestState:
    """`update(position, count)` is called for each transaction that is read."""

    def __init__(self, source: Source, latest: Latest, update: Callable[[int, int], None]) -> None:
        self.latest = latest
        self.cursor = Cursor()
        self.placeholders = not source.plan.blobs
        self.point = 0                  # the end of the range that is indexed
        self.highest = -1               # oid in that range
        self.packed = 0                 # the tid up to which the source is known to be packed
        self._source = source
        self._update = update
        self._after = 0                 # the beginning of that range
        self._last = Past(0, PACKED, b'', b'', b'')
        self._unseen = 0                # indexed revisions that `revisions` has not found yet

    def facts(self) -> Facts:
        facts = self._source.facts()
        return facts._replace(packed=self.point, collected=self.point, pruned=self.point,
                              placeholders=self.placeholders or facts.placeholders)

    def index(self, after: int, tid: int = 0) -> bool:
        """Index the transactions above `after`, and return whether `tid` is one of them."""
        self.latest.clear()
        self.point = self._after = after
        is_there = False
        number = 0
        for number, (past, oids) in enumerate(self._source.changes(after), 1):
            self._note(past, oids)
            is_there |= past.tid == tid
            self._update(number, number)
        self._last = self._last._replace(status=PACKED, revisions=[], blobs={})
        self._unseen, self.highest = self.latest.complete()
        if not after:
            self._source.confirm(self.latest, self.point)
        facts = self._source.facts()
        self.placeholders |= facts.placeholders
        self.packed = max(self.packed, facts.packed)
        self.cursor.position = 0
        self.cursor.size = number
        return is_there

    def _note(self, past: Past, oids: list[int]) -> None:
        self.latest.add(past.tid, oids)
        self.point = past.tid
        self._last = past
        self.placeholders |= has_placeholders(past.extension)
        if past.status == PACKED:
            self.packed = past.tid

    def revisions(self, after: int, last: int) -> Iterator[Past]:
        """Yield the transactions of this range that have a part of the state."""
        for past in self._source.revisions(after, last, self._wanted):
            self._unseen -= len(past.revisions)
            revisions = [Revision(oid, data) for oid, data, _ in past.revisions if data is not None]
            if revisions:
                yield past._replace(status=PACKED, revisions=revisions)

    def _wanted(self, tid: int) -> set[int]:
        self.cursor.position += 1
        self._update(self.cursor.position, self.cursor.position)
        return self.latest.oids_of(tid)

    def transactions(self, start: int = 0) -> Iterator[Past]:
        """Yield what a target lacks that ends just before `start`.  The last transaction is always
        among them, and deletes the outdated objects."""
        if start > self.point or not self.point:
            return
        point = 0 if start else self.point      # only the very first transaction names it
        for past in self._with_deletions(self.revisions(max(0, start - 1), self.point)):
            # A pack keeps the metadata of a placeholder for as long as the placeholder.
            placeholders = self.placeholders and bool(point or past.blobs)
            yield past._replace(extension=marked(past.extension, point, placeholders))
            point = 0

    def _with_deletions(self, transactions: Iterator[Past]) -> Iterator[Past]:
        last = self._last
        for past in transactions:
            self.latest.renew(past.oids())
            if past.tid < self.point:
                yield past
            else:
                last = past
        deletions = list(map(Revision, self.latest.take_outdated()))
        yield last._replace(revisions=last.revisions + deletions)

    def is_overtaken(self) -> bool:
        """Return whether a pack may have removed a part of the state while it was read."""
        return self._source.is_overtaken(self._after, self.point, bool(self._unseen))
