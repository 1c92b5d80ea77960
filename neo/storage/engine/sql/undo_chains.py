"""A cache of where long chains of undo back-pointers end.

Following a chain takes one statement per revision.  Once is enough: commits only extend it.
"""
from collections.abc import Iterable

SHORT = 4               # revisions that cost too little to be remembered
OF_ONE_READ = 10_000    # that are remembered of one chain, evenly spread …
OF_ALL = 100_000        # … and of all, at up to 150 bytes each


class UndoChains:

    def __init__(self) -> None:
        self._ends: dict[int, dict[int, int]] = {}      # oid -> {tid: the tid with the data}
        self._count = 0

    def ends(self, oid: int) -> dict[int, int]:
        return self._ends.get(oid, {})

    def followed(self, oid: int, passed: list[int], end: int) -> None:
        if len(passed) < SHORT:
            return
        if self._count > OF_ALL:
            self.clear()
        ends = self._ends.setdefault(oid, {})
        known = len(ends)
        ends.update(dict.fromkeys(passed[::1 + len(passed) // OF_ONE_READ], end))
        self._count += len(ends) - known

    def removed(self, keys: Iterable[tuple[int, int]]) -> None:
        for oid, _ in keys if self._ends else ():
            self._count -= len(self._ends.pop(oid, ()))

    def clear(self) -> None:
        self._ends.clear()
        self._count = 0
