"""Sets of oids that take about a bit for each, because databases assign oids in sequence."""
from collections.abc import Iterable

PAGE = 1024                     # oids in one bitmap


class OidSet:

    def __init__(self, oids: Iterable[int] = ()) -> None:
        self._pages: dict[int, int] = {}
        self.update(oids)

    def __len__(self) -> int:
        return sum(bitmap.bit_count() for bitmap in self._pages.values())

    def __bool__(self) -> bool:
        return bool(self._pages)

    def __contains__(self, oid: int) -> bool:
        page, bit = divmod(oid, PAGE)
        return bool(self._pages.get(page, 0) >> bit & 1)

    def update(self, oids: Iterable[int]) -> None:
        pages = self._pages
        for oid in oids:
            page, bit = divmod(oid, PAGE)
            pages[page] = pages.get(page, 0) | 1 << bit

    def discard(self, oid: int) -> None:
        page, bit = divmod(oid, PAGE)
        if bitmap := self._pages.pop(page, 0) & ~(1 << bit):
            self._pages[page] = bitmap

    def take(self, about: int) -> list[int]:
        """Remove and return whole pages of oids, until there are `about` as many."""
        taken: list[int] = []
        while self._pages and len(taken) < about:
            page, bitmap = self._pages.popitem()
            while bitmap:
                lowest = bitmap & -bitmap
                taken.append(page * PAGE + lowest.bit_length() - 1)
                bitmap ^= lowest
        return taken
