"""The time for which bypasses leave a partition with one copy fewer.

Invariants, with `rebuild-after` and where another machine can take the copies: that time is bounded
across relapses and failovers, and rebuilt copies stay while the storage keeps relapsing.
"""
from collections import defaultdict
from collections.abc import Collection, Iterator
from typing import Any

from ..cluster.table.partition_table import PartitionTable
from ..protocol.types import CellState, NodeKind

INTERVAL = .1                   # seconds between two looks while nothing changes
LONGEST_STEP = 1.0              # seconds: a primary that is silent for longer cannot act
SLACK = 6.0                     # seconds for the primary to notice that a rebuild is due
FAILOVER_SLACK = 5.0            # seconds of the sum that a new primary may not know of
COPYING = 60.0                  # seconds for the rebuild, and for all catch-ups before it


class MissingCopies:
    """It looks when the primary sends a packet, which the probes make it do twice a second.  So it
    adds no event to a run.  No run lasts for the healthy day that ends a sum."""

    def __init__(self, sim: Any, rebuilds: Any) -> None:
        self._sim, self._world = sim, sim.world
        self.relapsing: str | None = None       # id of a storage, while no person moves partitions
        self.once_bypassed: set[str] = set()
        self._behind: set[str] = set()          # were bypassed, and have not caught up yet
        # Seconds by storage id: with one copy fewer, and of those, bypassed without any rebuild.
        self._missing = defaultdict[str, float](float)
        self._waiting = defaultdict[str, float](float)
        self._terms = defaultdict[str, set[int]](set)
        self._rebuilt: set[tuple[int, str]] = set()     # stand-ins for the relapsing storage
        self._looked = 0.0
        self._seen: object = None
        sim.world.table_oracles.append(self._complaints)
        sim.world.packet_oracles.append(self._on_packet)
        if rebuilds is not None:
            rebuilds.once_bypassed = self.once_bypassed

    def _on_packet(self, sender: Any, receiver: Any, packet: Any, request_id: int) -> None:
        node = sender.node
        if node.kind != NodeKind.MASTER or node.serving is None:
            return
        now = self._world.now
        state = node.announcements.bypassed, node.tables.in_force.key
        is_due = state != self._seen or now >= self._looked + INTERVAL
        if is_due and node is self._sim.primary():
            seconds = min(now - self._looked, LONGEST_STEP)
            self._looked = now
            self._seen = state
            self._look(node, seconds)

    def _look(self, primary: Any, seconds: float) -> None:
        table = primary.tables.in_force
        bypassed = primary.announcements.bypassed
        period = table.policies.rebuild_after
        self.once_bypassed.update(bypassed)
        self._behind = {*self._behind, *bypassed}.intersection(table.out_of_date)
        for terms in self._terms.values():
            terms.add(table.term)
        # A table may wait for a storage that another fault has silenced.
        if period is None or primary.tables.pending:
            return
        for id in sorted(self._behind):
            self._count(primary, id, seconds)
            self._check(id, period)
        if self.relapsing in bypassed:
            self._note_stand_ins(table)

    def _count(self, primary: Any, id: str, seconds: float) -> None:
        table = primary.tables.in_force
        is_bypassed = id in primary.announcements.bypassed
        if not is_bypassed and id not in primary.members.storages:
            return                      # another kind of absence
        able = self._able(primary) - {id}
        short = [partition for partition in table.out_of_date[id]
                 if _lacks_only(table, partition, id, able)]
        if not short:
            return
        if id not in self._missing:
            self._world.counts['sums of bypasses checked'] += 1
        self._missing[id] += seconds
        self._terms[id].add(table.term)
        if is_bypassed and any(len(table.rows[it]) == table.replicas + 1 for it in short):
            self._waiting[id] += seconds

    def _able(self, primary: Any) -> set[str]:
        """Return the storages that can take copies."""
        table = primary.tables.in_force
        machines = self._sim.storage_machines()
        excluded = {*table.leaving, *[window.node for window in table.maintenance],
                    *dict(table.rebuild.replacements), *primary.announcements.bypassed}
        usable = {id for id, peer in primary.members.storages.items()
                  if not (peer.data.unreachable or primary.serving.reachability.bars(peer))}
        return {id for id in table.storages() if id in usable
                and id in machines and id not in excluded and not machines[id].disk.full}

    def _check(self, id: str, period: int) -> None:
        failovers = max(0, len(self._terms[id]) - 1)
        limit = period + SLACK + failovers * FAILOVER_SLACK
        if self._waiting[id] > limit:
            self._world.violation('%s has been bypassed for %.0f s in all, and its copies are not'
                                  ' rebuilt after %d s' % (id, self._waiting[id], period))
        elif self._missing[id] > limit + COPYING:
            self._world.violation('the bypasses of %s have cost a copy for %.0f s in all, with a'
                                  ' rebuild after %d s' % (id, self._missing[id], period))

    def _note_stand_ins(self, table: PartitionTable) -> None:
        cells = {(partition, id) for partition, id in table.rebuild.stand_ins
                 if self.relapsing in table.rows[partition] and id in table.readable[partition]}
        if cells and not self._rebuilt:
            self._world.counts['rebuilds for a relapsing storage'] += 1
        self._rebuilt |= cells

    def _complaints(self, before: PartitionTable, after: Any) -> Iterator[str]:
        if self.relapsing is None or after is None:
            return
        for partition, id in sorted(self._rebuilt):
            others = set(after.rows[partition]) - {self.relapsing}
            is_removed = id in before.readable[partition] and id not in others
            if is_removed and len(others) <= after.replicas:
                yield 'the rebuilt copy of partition %d on %s, while %s keeps relapsing' % (
                    partition, id, self.relapsing)


def _lacks_only(table: PartitionTable, partition: int, id: str, able: Collection[str]) -> bool:
    """Return whether this partition lacks just the copy of `id`, and could have another."""
    staying = [state for state in table.rows[partition].values() if state != CellState.FEEDING]
    if len(staying) <= table.replicas:
        return False                    # a person has dropped a copy, and was advised to tweak
    readable = table.readable[partition]
    return len(readable) == table.replicas and any(other not in readable for other in able)
