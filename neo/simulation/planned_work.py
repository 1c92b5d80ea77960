"""Planned work comes before a bypass.

Invariants: no bypass begins or lasts while all other copies of one of its partitions are in
maintenance, or one of them is being drained.  An orderly stop ends in time, and leaves a running
site if the bypassed copy was able to catch up.
"""
from typing import Any

from ..cluster.table.partition_table import PartitionTable

GRACE = 5.0                     # seconds for which a bypass may outlast an announcement
LONGEST_STOP = 43.0             # seconds: 40 for the catch-up, and a little
PROMPT = .5                     # seconds for a stop that waits for nothing
GOING_ON = 10.0                 # seconds from a stop to the next commit


class PlannedWork:
    """An observer for BypassWatch."""

    def __init__(self, sim: Any) -> None:
        self._world = sim.world
        # As of the previous look.
        self._term = 0
        self._bypassed: frozenset[str] = frozenset()
        self._announced: set[str] = set()
        self._overlap = 0.0             # seconds for which a bypass and work have coincided

    def __call__(self, primary: Any, seconds: float) -> None:
        table = primary.tables.in_force
        bypassed = primary.announcements.bypassed
        announced = _announced(table)
        if table.term == self._term:
            self._check(table, bypassed, announced, seconds)
        else:
            self._overlap = 0.0         # a new primary inherits the bypass, and then reviews it
        self._term = table.term
        self._bypassed = bypassed
        self._announced = announced

    def _check(self, table: PartitionTable, bypassed: frozenset[str], announced: set[str],
               seconds: float) -> None:
        world = self._world
        if self._bypassed and announced - self._announced - self._bypassed:
            world.counts['work announced during a bypass'] += 1
        # In these runs, each daemon has a machine of its own.
        others = sorted(_needing(table, bypassed, (announced & self._announced) - bypassed))
        if not (bypassed and others):
            self._overlap = 0.0
            return
        self._overlap += seconds
        if bypassed - self._bypassed:
            world.violation('a bypass of %s begins during the planned work on %s'
                            % (min(bypassed), others[0]))
        elif self._overlap > GRACE:
            world.violation('%s is still bypassed after %.0f s of planned work on %s'
                            % (min(bypassed), self._overlap, others[0]))


def _announced(table: PartitionTable) -> set[str]:
    """Return the nodes that are in maintenance, or are being drained and still have cells."""
    draining = set(table.drained).intersection(table.storages())
    return draining.union(window.node for window in table.maintenance)


def _needing(table: PartitionTable, bypassed: frozenset[str], announced: set[str]) -> set[str]:
    """Return the announced storages that cannot do without a bypassed copy."""
    found = set()
    for cells, readable in zip(table.rows, table.readable):
        if bypassed.isdisjoint(cells):
            continue
        others = set(readable) - bypassed
        if others <= announced:
            found |= others
        found |= announced.intersection(table.drained, cells)
    return found


def stop_other_storage(sim: Any, machine: Any, can_catch_up: bool) -> None:
    """Stop a healthy storage during a bypass, and check the outcome while it stays away."""
    world = sim.world
    process = machine.process
    world.counts['stops during a bypass'] += 1
    machine.detained = True
    process.stop()
    if not world.run_for(LONGEST_STOP, lambda: process.dead):
        world.violation('%s has not stopped within %.0f s' % (process.label, LONGEST_STOP))
    elif can_catch_up:
        world.counts['stops that the site must outlive'] += 1
        if not _commits_again(sim):
            world.violation('the site is down after the orderly stop of %s, although the bypassed'
                            ' storage was able to catch up' % process.label)
    machine.detained = False
    world.start(machine.name)


def _commits_again(sim: Any) -> bool:
    sim.run_for(1)              # the answers to earlier commits may still be on their way
    before = sim.history.commits.total()
    if sim.run_for(GOING_ON, lambda: sim.history.commits.total() > before):
        return True
    return bool(sim.running())  # the clients may only have read, or met conflicts


def stop_bypassed_storage(sim: Any, machine: Any) -> None:
    """Stop the sick storage itself, and check that it waits for nothing but its own disk."""
    world = sim.world
    process = machine.process
    noticed: list[float] = []
    process.call(lambda: noticed.append(world.now))     # a stalled process gets the signal late
    process.stop()
    world.run_for(LONGEST_STOP, lambda: bool(noticed) or process.dead)
    world.counts['stops of a bypassed storage'] += 1
    if not world.run_for(machine.sync_time + PROMPT, lambda: process.dead):
        world.violation('%s is bypassed, and does not stop at once' % process.label)
