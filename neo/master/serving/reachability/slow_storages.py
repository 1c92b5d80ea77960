"""Which slow storages the cluster may bypass (docs/design/slow-machines.md).  A bypass trades a
copy for speed, so every doubt counts against it."""
from collections.abc import Collection, Mapping

from ....cluster.nodes.node import Node, Peer
from ....cluster.nodes.quorum import agree, majority
from ....cluster.notes.declared import NO_BYPASS, USUAL_DELAYS, Flag, UsualDelay
from ....cluster.table.partition_table import PartitionTable
from ....protocol.limits import PEER_TIMEOUT
from ....protocol.packets import MeasureDelay
from ...members import Members
from ...notes import Notes
from ...storages import Storages, is_damaged
from ...tables import Tables
from .delay_probes import DelayProbes
from .delays import HEALTHY, UNUSUAL
from .planned_stops import PlannedStops

DRIFT = 2                       # factor by which a usual delay changes before it is noted again

TURNED_OFF = 'bypass-slow is false'
OLDER_RELEASE = 'a master or a storage runs a release before NEO 2.6'
NO_REPLICA = 'no other storage has all its data'
UNHEALTHY_COPIES = 'other copies are missing, damaged or slow too'
DISPUTED = 'a check has yet to compare or repair some copies'
NO_QUORUM = 'too few healthy voters would remain'
SEVERAL_MACHINES = 'several machines are slow'
AS_USUAL = 'it is not known to have been much faster'
IN_DOUBT = 'other nodes are late too'


def bypasses_slow(notes: Notes) -> bool:
    return not notes.read(NO_BYPASS)


def set_bypasses_slow(notes: Notes, is_on: bool) -> None:
    if is_on:
        notes.put(NO_BYPASS)
    else:
        notes.put(NO_BYPASS, Flag())


class SlowStorages:
    """Of one term."""

    def __init__(self, node: Node, members: Members, tables: Tables, storages: Storages,
                 notes: Notes, probes: DelayProbes, stops: PlannedStops) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._storages, self._notes, self._probes = storages, notes, probes
        self._stops = stops
        # A storage may already be slow when this master meets it.
        self._noted = {id: microseconds / 1e6
                       for id, microseconds in notes.read(USUAL_DELAYS)
                       if storages.belongs(id) and microseconds < PEER_TIMEOUT * 1e6}
        for id, seconds in self._noted.items():
            probes.of(id).usual = seconds

    def note_usual_delays(self) -> None:
        usual = {id: delays.usual for id, delays in self._probes.others.items()
                 if delays.usual is not None and self._storages.belongs(id)}
        if any(id not in self._noted or _has_drifted(self._noted[id], seconds)
               for id, seconds in usual.items()):
            self._noted = usual
            self._notes.put(USUAL_DELAYS, *[UsualDelay(id, int(seconds * 1e6))
                                            for id, seconds in usual.items()])

    def is_allowed(self) -> bool:
        """Return whether the policy allows a bypass."""
        return bypasses_slow(self._notes)

    def suspects(self) -> list[str]:
        """Return the storages that are late often enough to be bypassed within seconds."""
        now = self._node.now
        return [id for id, delays in self._probes.others.items()
                if (delays.charge(now) >= HEALTHY / 2 or delays.stalls(now))
                and id in self._tables.newest.storages()]

    def stalling(self) -> list[str]:
        """Return the storages that keep commits waiting, or would if they took part."""
        now = self._node.now
        return [id for id, delays in self._probes.others.items()
                if delays.stalls(now) and id in self._tables.newest.storages()]

    def why_not_continue(self, ids: Collection[str]) -> str:
        """Return why the cluster must not be without these storages, or ''."""
        if not self.is_allowed():
            return TURNED_OFF
        if not all(peer.knows(MeasureDelay) for peer in self._members.reached().values()):
            return OLDER_RELEASE
        table, now = self._tables.newest, self._node.now
        healthy = {id for id, peer in self._members.reached().items()
                   if id not in ids and not peer.silent and not self._probes.of(id).stalls(now)
                   and id not in self._members.refused}
        intact = {id for id, peer in self._members.storages.items()
                  if id in healthy and _is_intact(peer)}
        if why := _why_needed(table, ids, intact):
            return why
        voters = [id for id in table.voters() if id not in ids]
        if not agree(healthy | {self._node.id}, majority(voters)):
            return NO_QUORUM
        return self._stops.work_beside(ids)

    def why_not_begin(self, ids: Collection[str], machines: Mapping[str, str]) -> str:
        """Return why these storages cannot be bypassed now, or ''.  `machines` is by node id."""
        if len({machines.get(id, id) for id in ids}) > 1:
            return SEVERAL_MACHINES
        if why := self.why_not_continue(ids):
            return why
        if _lacks_another_copy(self._tables.newest, ids):
            return UNHEALTHY_COPIES
        probes, now = self._probes, self._node.now
        if not all(probes.of(id).is_unusual() or id in probes.bypassed for id in ids):
            return AS_USUAL
        # The delays of several nodes reach the threshold one after another.
        limit = max(HEALTHY / 2, max(probes.of(id).charge(now) for id in ids) / UNUSUAL)
        others = [id for id in self._tables.newest.readers() if id not in ids]
        for id in *others, self._node.id:
            delays = probes.of(id)
            if delays.charge(now) > limit or delays.has_stalled_twice(now) or probes.is_overdue(id):
                return IN_DOUBT
        return ''


def _has_drifted(before: float, now: float) -> bool:
    return max(before, now) > DRIFT * min(before, now)


def _is_intact(storage: Peer) -> bool:
    data = storage.data
    is_full = data.disk is not None and data.disk.full
    return not (is_damaged(storage) or is_full or data.unreachable)


def _lacks_another_copy(table: PartitionTable, ids: Collection[str]) -> bool:
    """Return whether a partition of these storages is short of a copy already.  Maintenance is no
    excuse: whoever stopped that storage was not warned of a bypass that begins later."""
    for cells, readable in zip(table.rows, table.readable):
        own = cells.keys() & ids
        if own and len(own.union(readable)) < min(table.replicas + 1, len(cells)):
            return True
    return False


def _why_needed(table: PartitionTable, ids: Collection[str], intact: Collection[str]) -> str:
    """Return '' if the copies on these storages are the only ones that would be missing, apart
    from those in maintenance: PlannedStops decides whether the cluster can do without them."""
    others = [[id for id in readable if id not in ids] for readable in table.readable]
    if not table.replicas or not all(others):
        return NO_REPLICA
    if table.disputes:
        return DISPUTED
    spared = {*ids, *[window.node for window in table.maintenance]}
    for cells, readable in zip(table.rows, others):
        staying = [id for id in readable if id not in spared]
        if len(staying) + len(spared.intersection(cells)) < min(table.replicas + 1, len(cells)):
            return UNHEALTHY_COPIES
        if not all(id in intact for id in staying or readable):
            return UNHEALTHY_COPIES
    return ''
