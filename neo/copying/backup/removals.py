"""A restore replaces some of the records that a pack has removed by deletions, so that no deleted
object returns, and no oid is reused."""
from collections.abc import Callable, Iterable

from ...backup.store.entries import PAGE, Oids


class Removals:
    """Tracks which objects exist, with one bit each.  After a resumption, `highest` is the highest
    oid restored before it, and `earlier(oids)` returns those that existed at that point."""

    def __init__(self, highest: int = -1,
                 earlier: Callable[[range], Iterable[int]] = lambda _: ()) -> None:
        self.highest = self._highest_earlier = highest
        self._earlier = earlier
        self._existing = Oids()
        self._deleted = Oids()
        self._asked: set[int] = set()       # pages

    def see(self, oid: int, exists: bool) -> None:
        self._existing.set(oid, exists)
        if oid > self.highest:
            self.highest = oid
        elif not exists and oid <= self._highest_earlier:
            self._deleted.set(oid, True)

    def deletions(self, removed: list[int], highest: int) -> list[int]:
        """Return the objects to delete in a transaction that lacks these records, and before which
        `highest` was the highest oid."""
        # A record that a pack has removed may have been a deletion.  If it was none, a later one
        # follows before the end of the hole.
        found = [oid for oid in removed if self._exists(oid)]
        if removed and max(removed) > highest:
            # Its oid must not be reused: --object would confuse the two objects.
            found.append(max(removed))
        for oid in found:
            self.see(oid, False)
        return found

    def _exists(self, oid: int) -> bool:
        page = oid // PAGE
        if oid <= self._highest_earlier and page not in self._asked:
            for other in self._earlier(range(page * PAGE, (page + 1) * PAGE)):
                if other not in self._deleted:
                    self._existing.set(other, True)
            self._asked.add(page)
        return oid in self._existing
