"""The transactions whose metadata may have to be pruned (docs/design/history.md)."""
from bisect import bisect_left
from collections.abc import Iterable

from ..protocol.types import MAX_ID

MOST = 100_000                  # tids that are kept one by one


class Candidates:
    """Every transaction from the tid `sweep` on, and some earlier ones."""

    def __init__(self, sweep: int = MAX_ID) -> None:
        self.sweep = sweep
        self._tids: set[int] = set()
        self._lowest = MAX_ID           # of these
        self._sorted: list[int] | None = []

    @property
    def first(self) -> int:
        return min(self.sweep, self._lowest)

    def add(self, tids: Iterable[int]) -> None:
        new = [tid for tid in tids if tid < self.sweep]
        if new:
            self._tids.update(new)
            self._lowest, self._sorted = min(self._lowest, min(new)), None
        if len(self._tids) > MOST:
            self.sweep = self.first
            self._tids, self._lowest, self._sorted = set(), MAX_ID, []

    def add_from(self, tid: int) -> None:
        self.sweep = min(self.sweep, tid)

    def merge(self, other: 'Candidates') -> None:
        self.add_from(other.sweep)
        self.add(other._tids)

    def single(self, start: int, stop: int, limit: int) -> list[int]:
        """Return the first `limit` of the tids that were added one by one: start <= tid < stop."""
        tids = self._in_order()
        first = bisect_left(tids, start)
        return tids[first:min(first + limit, bisect_left(tids, stop))]

    def forget_below(self, tid: int) -> None:
        tids = self._in_order()
        end = bisect_left(tids, tid)
        self._tids.difference_update(tids[:end])
        del tids[:end]
        self.sweep, self._lowest = max(self.sweep, tid), tids[0] if tids else MAX_ID

    def _in_order(self) -> list[int]:
        if self._sorted is None:
            self._sorted = sorted(self._tids)
        return self._sorted
