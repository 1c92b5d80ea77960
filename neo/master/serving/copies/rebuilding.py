"""The policy `rebuild-after` (docs/design/policies.md).

    away       a storage is disconnected, or cannot catch up because it is full, unreachable or
               bypassed; bypasses add up (bypass_times.py)
    lost       it has been away for that long, or commits wait for it, and it is not in maintenance
    rebuild    an empty storage takes its place (replacing.py), or others get stand-ins
    release    stand-ins that are no longer needed go like any surplus copy (kept_cells.py)

The table holds all the state but the times, so the next primary resumes where this one stopped.
"""
import logging
from collections.abc import Callable, Collection
from math import inf

from ....cluster.balancing import rebuilds
from ....cluster.balancing.change_text import moves_text
from ....cluster.balancing.nearly_full import low_space
from ....cluster.durations import period_words
from ....cluster.formatting import rows_text
from ....cluster.nodes.node import Node, Peer
from ....cluster.notes.declared import ABSENCES
from ....cluster.table.floor import missing_storages
from ....cluster.table.partition_table import PartitionTable
from ....cluster.table.policies import POLICIES, REBUILD_AFTER
from ....protocol.limits import SPACE_BACK
from ....protocol.types import ClusterState, PolicyStatus
from ...floor import FloorKeeper
from ...members import Members
from ...notes import Notes
from ...storages import Storages
from ...tables import Tables
from ..checks.departing_cells import Departures, taken
from ..reachability.bypass_times import BypassTimes
from . import rebuild_status
from .kept_cells import KeptCells
from .maintenance import MaintenanceWindows
from .rebuild_status import BYPASSED, Absence, Outlook
from .replacing import Replacing
from .stopwatches import Stopwatches, note_interval

REBUILD = 'rebuild'             # timer
POLL = 5.0                      # seconds between reviews while copies are missing or surplus
SOON = .01                      # seconds: a timer may come just before its time
MARGIN = 1.25                   # partitions differ in size, and grow meanwhile


class Rebuilding:
    """`is_barred(peer)` returns whether a storage is not known to be reachable.  `settle()` has
    surplus copies verified."""

    def __init__(self, node: Node, members: Members, tables: Tables, storages: Storages,
                 notes: Notes, kept_cells: KeptCells, departures: Departures,
                 maintenance: MaintenanceWindows, replacing: Replacing,
                 is_barred: Callable[[Peer], bool], bypass_times: BypassTimes,
                 floor: FloorKeeper, settle: Callable[[], None]) -> None:
        self._node, self._members, self._tables, self._storages = node, members, tables, storages
        self._kept_cells, self._departures = kept_cells, departures
        self._maintenance, self._replacing = maintenance, replacing
        self._is_barred, self._bypass_times, self._settle = is_barred, bypass_times, settle
        self._floor = floor
        self._watches = Stopwatches(node, notes, ABSENCES)
        self._outlook: tuple[float, Outlook] | None = None      # and when it was made
        self._problem = ''              # the last one that was logged
        self._term = tables.term

    # -- as a PolicyPart ------------------------------------------------------------------------
    def table_changed(self) -> None:
        self._maintenance.table_changed()
        self.review_soon()

    def status(self) -> PolicyStatus | None:
        if self._outlook is None or self._node.now - self._outlook[0] >= POLL:
            self._outlook = self._node.now, self._look_ahead()
        return rebuild_status.status(self._node.now, self._outlook[1], self._absences(),
                                     self._maintenance.left())

    def review_soon(self) -> None:
        """React to a storage that has come, gone or changed."""
        if self._term.is_over:
            return
        table, self._outlook = self._tables.in_force, None
        self._time_absences()
        if self._period is not None or table.maintenance:
            self._review_in(0)

    # -- who is away ----------------------------------------------------------------------------
    @property
    def _period(self) -> int | None:
        return POLICIES[REBUILD_AFTER].active(self._tables.in_force.policies)

    def _members_in_use(self) -> list[str]:
        table = self._tables.in_force
        return self._storages.staying({*rebuilds.replaced(table),
                                       *set(table.drained).difference(table.storages())})

    def _hindrance(self, id: str) -> str | None:
        """Return why a storage counts as away, or None."""
        peer = self._members.storages.get(id)
        if peer is None:
            return 'away'
        if id not in self._tables.in_force.out_of_date:
            return None
        if id in self._bypass_times.set_aside() and not _is_full(peer):
            return BYPASSED
        return 'unreachable' if peer.data.unreachable else 'full' if _is_full(peer) else None

    def _time_absences(self) -> None:
        """A storage's time counts until it is up to date again, so that flapping cannot put off
        its rebuild forever."""
        ids, behind = self._members_in_use(), self._tables.in_force.out_of_date
        away = [id for id in ids if self._hindrance(id)]
        self._watches.update([int(id[1:]) for id in away],
                             [int(id[1:]) for id in ids if id in behind and id not in away])

    def _absences(self) -> dict[str, Absence]:
        period, maintained, found = self._period, self._maintenance.left(), {}
        awaited = missing_storages(self._tables.in_force, self._floor.current)
        for id in self._members_in_use():
            why = self._hindrance(id)
            if why and period is not None:
                seconds = self._watches.read(int(id[1:]))
                if id in self._bypass_times.set_aside():
                    seconds = max(seconds, self._bypass_times.total(id))
                due = period - seconds
                if id in awaited and why != BYPASSED:   # which catches up sooner than a new copy
                    due = 0.0
                if self._is_replaced_after_force(id):
                    due = 0.0
                found[id] = Absence(why, seconds, max(0.0, due, maintained.get(id, 0)),
                                    id in maintained)
        return found

    def _is_replaced_after_force(self, id: str) -> bool:
        """Return whether a forced start has left this storage out, and a new one waits for its
        place.  The old database cannot return, and the site may have only one copy meanwhile."""
        table, floor = self._tables.in_force, self._floor.current
        if floor is None or not floor.lifted or id not in self._replacing.matches():
            return False
        kept = [cut.kept for cut in table.cuts if cut.kept]
        return bool(kept) and self._members.known[id].identity not in kept[-1]

    def _is_most_away(self) -> bool:
        """Return whether this looks like an outage of the network or of a zone.  A machine that
        is back with an empty disk is not part of one.  Commits that wait for a copy cannot wait for
        the end of an outage."""
        if self._floor.below:
            return False
        ids = self._members_in_use()
        present = self._members.storages
        away = {id for id in ids if id not in present or present[id].data.unreachable}
        if away:
            away.difference_update(self._newcomers(self._tables.in_force))
        return 2 * len(away) > len(ids)

    # -- who can take copies --------------------------------------------------------------------
    def _machines(self) -> dict[str, str]:
        return {id: self._members.machine_of(id) for id in self._storages.all()}

    def _is_usable(self, id: str) -> bool:
        peer = self._members.storages.get(id)
        return (peer is not None and self._storages.has_room(id) and not self._is_barred(peer)
                and peer.data.disk is None)

    def room(self, table: PartitionTable, ids: Collection[str]) -> dict[str, float]:
        """Estimate how many more partitions fit on each of these connected storages."""
        present = self._members.storages
        cells = {id: len(table.rows_of(id)) for id in present}
        size = max([(peer.data.space.used or 0) / cells[id] for id, peer in present.items()
                    if cells[id] and id not in table.out_of_date], default=0)
        if not size:
            size = max([(present[id].data.space.used or 0) / len(table.cells_of([id]))
                        for id in table.readers() if id in present], default=0)
        room = {}
        for id in ids:
            total, free, used, *_ = present[id].data.space
            if present[id].data.disk is not None:
                room[id] = 0.0
            elif free is None or not size:
                room[id] = inf          # a target that becomes full is replaced like a lost one
            else:
                # Its report lacks the copies that it is making, or has only just made.
                owed = 0 if used is None else max(0, cells[id] * size - used)
                room[id] = (free - low_space(total or 0) - MARGIN * owed) / (MARGIN * size)
        return room

    def _plan(self, table: PartitionTable, lost: Collection[str]) -> rebuilds.Plan:
        excluded = {*table.leaving, *rebuilds.replaced(table), *self._maintenance.left(), *lost}
        present = self._members.storages
        # Those that are short of space get no room, and so count as the reason for a missing copy.
        ids = [id for id in self._storages.staying(excluded)
               if self._is_usable(id) or id in present and present[id].data.disk]
        return rebuilds.plan(table, lost, self._machines(), self.room(table, ids))

    def _newcomers(self, table: PartitionTable) -> dict[str, str]:
        """Return {absent storage: the one that matches it and has room for its partitions}."""
        matches = {old: new for old, new in self._replacing.matches().items()
                   if self._is_usable(new)}
        room = self.room(table, matches.values()) if matches else {}
        return {old: new for old, new in matches.items() if room[new] >= len(table.rows_of(old))}

    def _look_ahead(self) -> Outlook:
        """Work out what will happen if no absent storage returns."""
        table, absences, replacing = self._tables.in_force, self._absences(), self._replacing
        newcomers = self._newcomers(table) if absences else {}
        plans, lost, future = {}, [], table
        for id in sorted(absences, key=lambda id: (absences[id].due, id not in newcomers)):
            if id in newcomers:
                future = rebuilds.handed_over(future, id, newcomers[id])
            else:
                lost.append(id)
                plans[id] = self._plan(future, lost)
                future = rebuilds.rebuilt(future, plans[id].cells)
        return Outlook(
            table, self._period is not None, plans, newcomers, replacing.matches(),
            replacing.pending(), self._storages.in_reserve(), self._is_most_away(),
            sorted(self._bypass_times.may_relapse()),
            {old: replacing.reason_to_keep(old) for old, new in rebuilds.replaced(table).items()
             if replacing.is_complete(table, old, new)})

    # -- what is done ---------------------------------------------------------------------------
    def _review_in(self, seconds: float) -> None:
        if seconds < inf:
            self._term.set_timer(REBUILD, self._node.now + seconds, self._review)

    def _review(self) -> None:
        if self._node.phase != ClusterState.RUNNING or self._tables.pending:
            return                      # called again with the next table
        table, period = self._tables.in_force, self._period
        wait = self._maintenance.advance()
        if period is not None:
            self._time_absences()
            self._watches.save(note_interval(period))
            absences = self._absences()
            if not self._tables.pending:
                self._act(table, absences, period)
            if absences or table.out_of_date or any(table.rebuild):
                wait = min(wait, POLL, note_interval(period),
                           *[absence.due for absence in absences.values() if absence.due])
        self._review_in(max(wait, SOON))

    def _act(self, table: PartitionTable, absences: dict[str, Absence], period: int) -> None:
        """Write at most one table."""
        if self._replacing.advance(self._maintenance.left(), may_retire=not self._is_most_away()):
            return
        lost = [id for id, absence in absences.items()
                if not absence.due and not absence.in_maintenance]
        reason = 'rebuild-after is ' + period_words(period)
        if self._floor.below:
            reason = 'commits wait for a second copy'
        elif any(map(self._is_replaced_after_force, lost)):
            reason = 'a forced start has left it out'
        if self._adopt(table):
            return
        may_rebuild = lost and not self._is_most_away()
        if may_rebuild and (self._replace(table, lost, reason)
                            or self._rebuild(table, lost, reason)):
            return
        if not self._release(table):
            self._log_problem()

    def _adopt(self, table: PartitionTable) -> bool:
        cells = set(rebuilds.adopted(table)) if table.rebuild.stand_ins else ()
        if cells:
            self._node.log('the rebuilt copies of %s are permanent now',
                           rows_text(sorted({cell.row for cell in cells})))
            self._tables.write(table.with_rebuild(table.rebuild._replace(
                stand_ins=[cell for cell in table.rebuild.stand_ins if cell not in cells])))
        return bool(cells)

    def _replace(self, table: PartitionTable, lost: list[str], reason: str) -> bool:
        for old, new in self._newcomers(table).items():
            if old in lost:
                self._replacing.hand_over(old, new, '%s has stayed away (%s)' % (old, reason))
                return True
        return False

    def _rebuild(self, table: PartitionTable, lost: list[str], reason: str) -> bool:
        cells = self._plan(table, lost).cells
        if cells:
            after = rebuilds.rebuilt(table, cells)
            names = [self._members.describe(id) for id in lost
                     if any(id in table.rows[cell.row] for cell in cells)]
            self._node.log('rebuilding the copies of %s, which stayed away (%s). %s', ', '.join(
                names), reason, moves_text(table, after), level=logging.WARNING)
            self._tables.write(after)
        return bool(cells)

    def _release(self, table: PartitionTable) -> bool:
        if not table.rebuild.stand_ins:
            return False
        excluded = {*table.leaving, *rebuilds.replaced(table), *self._maintenance.left(),
                    *self._bypass_times.may_relapse()}
        wanted = rebuilds.released(table, self._members.storages.keys() - excluded,
                                   self._machines())
        if wanted is table:
            return False
        after = self._kept_cells.keep(table, wanted)
        self._departures.kept(taken(wanted, after))
        if after.rows == table.rows:
            self._settle()
            return False
        self._node.log('rebuilt copies are no longer needed, since their partitions have enough'
                       ' others. %s', moves_text(table, after))
        self._tables.write(after)
        return True

    def _log_problem(self) -> None:
        status = self.status()
        problem = status.problem if status else ''
        wording = rebuild_status.without_durations(problem)
        if problem and wording != self._problem:
            self._node.log('%s', problem, level=logging.WARNING)
        self._problem = wording


def _is_full(peer: Peer) -> bool:
    """Return whether a storage is refusing writes, or has too little space to catch up."""
    shortage, free = peer.data.disk, peer.data.space.free
    return shortage is not None and (shortage.full or free is not None and free < SPACE_BACK)
