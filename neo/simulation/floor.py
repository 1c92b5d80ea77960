"""The floor of two copies (docs/design/floor.md).

Invariant: while the floor applies, the loss of any one disk loses no acknowledged commit.  So when
a client is told of its commit, two disks have it for each such partition that it wrote.
"""
from collections.abc import Iterator
from typing import Any

from ..cluster.ids import term_of
from ..cluster.table.partition_table import PartitionTable
from ..protocol.packets import Finish, ForceStart, Lock, TableInForce, WhatBecameOf
from ..protocol.types import NodeKind
from .history import was_removed

Place = tuple[int | None, int]      # oid and tid of a record; without an oid, of the metadata


class FloorOracle:
    """It keeps its own account of where the floor applies, and trusts nothing of the primary's."""

    def __init__(self, world: Any) -> None:
        self._world = world
        self.partitions: set[int] = set()       # that have had three readable copies
        self._term = 0                          # of the last table in force
        self._is_forced = False                 # an operator has ordered that in this term
        self._finishes: dict[int, Finish] = {}  # by ttid
        self._lockers: dict[int, set[Any]] = {}     # by ttid: the disks that have synced its lock
        world.packet_oracles.append(self._on_packet)

    def _on_packet(self, sender: Any, receiver: Any, packet: Any, request_id: int) -> None:
        kind = type(packet)
        if kind is Finish:
            self._finishes[packet.ttid] = packet
        elif kind is Lock.Answer:
            self._lockers.setdefault(packet.ttid, set()).add(sender.machine.disk)
        elif kind is ForceStart:
            self._is_forced = True
        elif sender.node.kind != NodeKind.MASTER or self._world.lawless:
            return
        elif kind is TableInForce:
            self._account(self._world.in_force)
        elif kind in (Finish.Answer, WhatBecameOf.Answer):
            if packet.tid is not None and not receiver.lies:
                self._check(sender, packet.ttid, packet.tid)

    def _account(self, table: PartitionTable) -> None:
        if self._is_forced and table.term != self._term:
            self._is_forced = False
            self.partitions.clear()
        self._term = table.term
        if table.replicas < 2:
            self.partitions.clear()
        else:
            self.partitions.update(partition for partition, ids in enumerate(table.readable)
                                   if len(ids) >= 3)

    def _check(self, primary: Any, ttid: int, tid: int) -> None:
        world, table = self._world, self._world.in_force
        self._account(table)
        if not self.partitions or ttid not in self._finishes:
            return
        if was_removed(table.cuts, tid, term_of(ttid)):
            return
        world.counts['commits checked against the floor'] += 1
        for partition, place in self._places(table, self._finishes[ttid], tid).items():
            holders = list(self._holders(table.readable[partition], ttid, place))
            if len(holders) < 2:
                world.violation('%s acknowledges %d on fewer than two disks: partition %d of it is'
                                ' on %s, by %s' % (primary.label, tid, partition, holders, table))

    def _places(self, table: PartitionTable, finish: Finish, tid: int) -> dict[int, Place]:
        """Return something that it has written in each partition to which the floor applies."""
        packed = max(table.packed, table.last_pack.collected)       # older records may be gone
        places: dict[int, Place] = {}
        for written, oids in finish.imposed or [(tid, finish.oids)]:
            if written > packed:
                places[table.placement.of_tid(written)] = None, written
                places.update({table.placement.of_oid(oid): (oid, written) for oid in oids})
        return {partition: places[partition] for partition in self.partitions & places.keys()}

    def _holders(self, readable: tuple[str, ...], ttid: int, place: Place) -> Iterator[str]:
        """Yield the machines that have it durably.  What a storage has only replicated may be lost
        in a crash until its copy is readable."""
        oid, tid = place
        for machine in self._world.machines.values():
            disk = machine.disk
            if disk is None or not (disk.id() in readable or disk in self._lockers.get(ttid, ())):
                continue
            with disk.unobserved() as engine:
                if oid is None:
                    has_it = tid in engine.metadata_tids(tid, tid + 1, 1)
                else:
                    has_it = not engine.missing([(oid, tid)])
            if has_it:
                yield machine.name
