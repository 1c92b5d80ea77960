"""Conflicts by object and by class, in bounded memory: clients count them, the primary adds up."""
from collections.abc import Iterable
from heapq import nlargest
from operator import attrgetter

from ...protocol.types import Conflicts
from .activity import added

RANK = attrgetter('failed', 'met', 'microseconds')     # resolved conflicts displace no failure


class ConflictTable:
    """Keeps at least the `size` objects and the `size` classes that fail most, and then those
    that conflict most.  An evicted entry restarts from 0."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._objects: dict[object, Conflicts] = {}     # by oid
        self._classes: dict[object, Conflicts] = {}     # by name

    def add(self, more: Iterable[Conflicts]) -> None:
        """Add counts: those without an oid to their class, the others only to their object."""
        for new in more:
            table = self._classes if new.oid is None else self._objects
            key = new.class_name if new.oid is None else new.oid
            known = table.get(key)
            table[key] = new if known is None else Conflicts(
                new.oid, new.class_name or known.class_name, added(known.met, new.met),
                added(known.failed, new.failed), added(known.microseconds, new.microseconds),
                new.description or known.description)
            if len(table) > 2 * self._size:
                for dropped in sorted(table, key=lambda key: RANK(table[key]))[:-self._size]:
                    del table[dropped]

    def most(self) -> tuple[Conflicts, ...]:
        """Return at most `size` objects, then at most `size` classes, in the order of RANK."""
        return (*nlargest(self._size, self._objects.values(), RANK),
                *nlargest(self._size, self._classes.values(), RANK))
