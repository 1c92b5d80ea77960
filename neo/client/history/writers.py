"""Adds up transactions by their user or description, in bounded memory."""
from heapq import nlargest
from typing import NamedTuple

from ...protocol.limits import TOP_WRITERS


class Share(NamedTuple):
    bytes: int
    transactions: int
    objects: int


class Writers:
    """Beyond 2 * TOP_WRITERS names, the smaller half is forgotten, and `is_exact` ends."""

    def __init__(self) -> None:
        self._shares: dict[str, Share] = {}
        self.is_exact = True

    def add(self, name: str, size: int, objects: int) -> None:
        known = self._shares.get(name) or Share(0, 0, 0)
        self._shares[name] = Share(known.bytes + size, known.transactions + 1,
                                   known.objects + objects)
        if len(self._shares) > 2 * TOP_WRITERS:
            self._shares = dict(self.largest(TOP_WRITERS))
            self.is_exact = False

    def largest(self, number: int) -> list[tuple[str, Share]]:
        return nlargest(number, self._shares.items(), lambda item: item[1])
