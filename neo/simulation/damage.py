"""Disks on which single records become unreadable, while another copy is intact."""
from collections.abc import Collection
from random import Random
from typing import Any

from .workloads import Keepsakes

RECENT = 100                    # recent attempts, one of which is corrupted
Place = tuple[str, int, int]    # name of a machine, tid, oid


class Damage:
    """Corrupts records at random times between `begin` and `end`.  `moves` says whether partitions
    move meanwhile."""

    def __init__(self, sim: Any, rnd: Random, moves: bool = False) -> None:
        self.sim, self.rnd, self.moves = sim, rnd, moves
        self.pause = 3.0 if moves else 1.0      # mean seconds between corruptions
        self.active = False
        self._struck: set[Place] = set()

    def begin(self) -> None:
        self.active = True
        self._next()

    def end(self) -> None:
        self.active = False

    def _next(self) -> None:
        self.sim.world.scheduler.after(self.rnd.expovariate(1 / self.pause), self._strike)

    def _strike(self) -> None:
        if self.active:
            found = self._find()
            if found is not None:
                name, tid, oid = found
                self._disk(name).break_record(tid, oid)
                self._struck.add(found)
                self.sim.world.counts['fault: broken record'] += 1
                self.sim.world.trace.note('FAULT broken record %d of %d' % (oid, tid))
            self._next()

    def _disk(self, name: str) -> Any:
        return self.sim.world.machines[name].disk

    def _find(self) -> Place | None:
        """Return committed records that may be corrupted there."""
        primary = self.sim.primary()
        attempts = [attempt for attempt in self.sim.history.attempts[-RECENT:]
                    if attempt.told is not None and attempt.writes and not attempt.imposed
                    and attempt.kind != Keepsakes.kind]     # these may be lost elsewhere
        if primary is None or primary.tables.in_force is None or not attempts:
            return None
        attempt, table = self.rnd.choice(attempts), primary.tables.in_force
        tid, oid = attempt.tid, self.rnd.choice([*attempt.writes, *attempt.chunks])
        partition = table.placement.of_oid(oid)
        if self.moves and self._were_read(primary, partition):
            return None
        readable = table.readable[partition]
        whole = [name for name in self.sim.storage_names
                 if self._runs(name, readable) and self._disk(name).can_break(tid, oid)]
        return (self.rnd.choice(whole), tid, oid) if len(whole) > 1 else None

    @staticmethod
    def _were_read(primary: Any, partition: int) -> bool:
        """Return whether another copy may be dropped because these were verified; they cannot know
        about later corruption."""
        serving = primary.serving
        return (serving.departures.were_read(partition, primary.tables.newest.rows[partition])
                or serving.checking.is_comparing(partition))

    def _runs(self, name: str, ids: Collection[str]) -> bool:
        node = self.sim.world.node(name)
        return node is not None and node.id in ids

    def left(self) -> list[Place]:
        return sorted(place for place in self._struck if self._disk(place[0]).is_broken(*place[1:]))
