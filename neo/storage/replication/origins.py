"""From which storages partitions were replicated, until all copies are known to be equal.

A copy is no independent witness for its source, nor for another copy of that source.  So the
primary, and any later one, has to know the origins: they are durable with the replicated data.
"""
from collections.abc import Collection, Iterable

from ...protocol.packets import CopiedFrom
from ...protocol.types import Origin
from ..base import StorageBase


class Origins:

    def __init__(self, node: StorageBase) -> None:
        self._node = node
        # partition -> {storage id: the first and the last tid that came from there}
        self._spans: dict[int, dict[str, tuple[int, int]]] = {}
        for partition, id, since, upto in node.state.origins:
            self._spans.setdefault(partition, {})[id] = since, upto

    def _add(self, origins: Iterable[Origin]) -> None:
        changed = False
        for partition, id, since, upto in origins:
            known = self._spans.get(partition, {})
            first, last = known.get(id, (since, upto))
            span = min(first, since), max(last, upto)
            if id != self._node.id and since <= upto and span != known.get(id):
                self._spans[partition] = known | {id: span}
                changed = True
        if changed:
            self._save()

    def copied(self, partitions: Iterable[int], id: str, since: int, upto: int) -> None:
        """Record that data between these tids came from storage `id`."""
        self._add([Origin(partition, id, since, upto) for partition in partitions])

    def learned(self, origins: Iterable[Origin], since: int, upto: int) -> None:
        """Inherit the source's own origins between these tids."""
        self._add([origin._replace(since=max(origin.since, since), upto=min(origin.upto, upto))
                   for origin in origins])

    def forget(self, partitions: Collection[int]) -> None:
        if not self._spans.keys().isdisjoint(partitions):
            self._spans = {partition: known for partition, known in self._spans.items()
                           if partition not in partitions}
            self._save()

    def table_committed(self, complete: dict[int, int]) -> None:
        """Forget the partitions that are gone, or are replicated from scratch."""
        here = self._node.writable.union(complete)
        self.forget([partition for partition in self._spans
                     if partition not in here or complete.get(partition) == 0])

    def of(self, partitions: Collection[int]) -> list[Origin]:
        return [Origin(partition, id, *span)
                for partition in sorted(self._spans.keys() & set(partitions))
                for id, span in sorted(self._spans[partition].items())]

    def report(self, partitions: Collection[int]) -> None:
        if origins := self.of(partitions):
            self._node.send(self._node.master, CopiedFrom(tuple(origins)))

    def _save(self) -> None:
        self._node.state.put(origins=tuple(map(tuple, self.of(self._spans))))
        self._node.lazily()
