"""For how long bypasses have cost the copies of each storage (docs/design/slow-machines.md).

A storage is *set aside* from the start of a bypass until it is up to date again.  These times add
up across relapses and failovers, until the storage has been healthy for a day.
"""
from collections.abc import Collection
from dataclasses import dataclass

from ....cluster.nodes.node import Node
from ....cluster.notes.declared import BYPASS_TIMES, BypassTime
from ....cluster.table.policies import LONGEST
from ...notes import Notes
from ...storages import Storages
from ...tables import Tables

HEALTHY_DAY = 86400.0
# Seconds between two notes, which is what a failover loses at most.
WHILE_ASIDE = 5.0
WHILE_HEALTHY = 600.0


@dataclass
class Times:
    aside: float = 0.0          # seconds, in all
    healthy: float = 0.0        # seconds since it was last set aside, or slow
    is_aside: bool = False


class BypassTimes:
    """Of one term."""

    def __init__(self, node: Node, tables: Tables, storages: Storages, notes: Notes) -> None:
        self._node = node
        self._tables = tables
        self._storages = storages
        self._notes = notes
        self._times = {id: Times(min(aside, LONGEST), healthy, is_aside)
                       for id, aside, healthy, is_aside in notes.read(BYPASS_TIMES)}
        self._counted_at = node.now
        self._saved_at = node.now

    def set_aside(self) -> list[str]:
        """Return the storages that are bypassed, or have not caught up since."""
        return [id for id, times in self._times.items() if times.is_aside]

    def may_relapse(self) -> Collection[str]:
        """Return the storages that have not been healthy for a day since their last bypass."""
        return self._times.keys()

    def total(self, id: str) -> float:
        """Return the seconds for which this storage has been set aside."""
        return self._times.get(id, Times()).aside

    def advance(self, bypassed: Collection[str], slow: Collection[str]) -> None:
        """Count the time since the last call.  The arguments describe the present."""
        now = self._node.now
        elapsed = now - self._counted_at
        self._counted_at = now
        before = self._states()
        out_of_date = {*self._tables.in_force.out_of_date, *self._tables.newest.out_of_date}
        for id in bypassed:
            self._times.setdefault(id, Times())
        for id, times in list(self._times.items()):
            if times.is_aside:
                times.aside += elapsed
            times.is_aside = id in bypassed or times.is_aside and id in out_of_date
            if times.is_aside or id in slow:
                times.healthy = 0.0
            elif id not in out_of_date:
                times.healthy += elapsed
            if times.healthy >= HEALTHY_DAY or not self._storages.belongs(id):
                del self._times[id]
        interval = WHILE_ASIDE if self.set_aside() else WHILE_HEALTHY
        if self._states() != before or now - self._saved_at >= interval:
            self._save()

    def _states(self) -> dict[str, bool]:
        return {id: times.is_aside for id, times in self._times.items()}

    def _save(self) -> None:
        self._saved_at = self._node.now
        self._notes.put(BYPASS_TIMES, *[
            BypassTime(id, round(times.aside), int(times.healthy), times.is_aside)
            for id, times in self._times.items()])
