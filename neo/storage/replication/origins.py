"""From which storages rows were copied, as long as it is not known that all copies are equal.

A copy is no witness for its source, nor for another copy of that.  So the primary has to know, also
one that comes later: it is durable with what was copied.
"""
from collections.abc import Collection, Iterable
from typing import Any

from ...protocol.packets import CopiedFrom
from ...protocol.types import Origin


class Origins:

    def __init__(self, node: Any) -> None:
        self._node = node
        # row -> {id of a storage: the first and the last tid of what came from there}
        self._rows: dict[int, dict[str, tuple[int, int]]] = {}
        for row, id, since, upto in node.state.origins:
            self._rows.setdefault(row, {})[id] = since, upto

    def add(self, origins: Iterable[Origin]) -> None:
        changed = False
        for row, id, since, upto in origins:
            known = self._rows.get(row, {})
            first, last = known.get(id, (since, upto))
            span = min(first, since), max(last, upto)
            if id != self._node.id and since <= upto and span != known.get(id):
                self._rows[row] = known | {id: span}
                changed = True
        if changed:
            self._keep()

    def copied(self, rows: Iterable[int], id: str, since: int, upto: int) -> None:
        """Something between these tids came from that storage."""
        self.add([Origin(row, id, since, upto) for row in rows])

    def learned(self, origins: Iterable[Origin], since: int, upto: int) -> None:
        """The same: that storage has copied some of it itself."""
        self.add([it._replace(since=max(it.since, since), upto=min(it.upto, upto))
                  for it in origins])

    def forget(self, rows: Collection[int]) -> None:
        """All copies are equal, or nothing is here."""
        if not self._rows.keys().isdisjoint(rows):
            self._rows = {row: known for row, known in self._rows.items() if row not in rows}
            self._keep()

    def table_in_force(self, complete: dict[int, int]) -> None:
        """Rows that are not here any more, or are filled from the beginning."""
        here = self._node.writable
        self.forget([row for row in self._rows if row not in here or complete.get(row) == 0])

    def of(self, rows: Collection[int]) -> list[Origin]:
        return [Origin(row, id, *span) for row in sorted(self._rows.keys() & set(rows))
                for id, span in sorted(self._rows[row].items())]

    def tell(self, rows: Collection[int]) -> None:
        """To the primary."""
        origins = self.of(rows)
        if origins:
            self._node.send(self._node.master, CopiedFrom(tuple(origins)))

    def _keep(self) -> None:
        self._node.state.put(origins=tuple(map(tuple, self.of(self._rows))))
        self._node.lazily()
