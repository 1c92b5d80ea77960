"""What `rebuild-after` is doing and will do, in words and figures."""
import re
from collections.abc import Iterable, Mapping
from math import ceil
from typing import NamedTuple

from ....cluster.balancing import rebuilds
from ....cluster.formatting import count, duration
from ....cluster.ids import node_order, utc
from ....cluster.table.partition_table import PartitionTable
from ....cluster.table.policies import IN_RESERVE, MAINTENANCE_LEFT, REBUILD_AFTER, REPLACES
from ....protocol.types import CellState, Figure, PolicyStatus, as_reason

MOST_AWAY = 'nothing is rebuilt while most storages are away'
NO_MACHINE = 'every available machine already has a copy'
NO_SPACE = 'the other storages lack the free space'
BYPASSED = 'bypassed'
SHORT_OF_A_COPY = '. Bypasses have left them one copy short for '


class Absence(NamedTuple):
    why: str                    # away, full, unreachable or bypassed
    seconds: float
    due: float                  # seconds until the rebuild
    in_maintenance: bool


class Outlook(NamedTuple):
    table: PartitionTable
    is_on: bool
    plans: dict[str, rebuilds.Plan]     # by absent storage, unless it has a newcomer
    newcomers: dict[str, str]           # by absent storage: the one that will take its place
    matches: dict[str, str]             # the same, including those that cannot do that now
    pending: list[str]
    in_reserve: list[str]               # the pending storages that have an old database
    is_most_away: bool
    may_relapse: list[str]              # the storages that were bypassed lately
    verified: dict[str, str]            # replaced storages that await verification: why they stay


def status(now: float, outlook: Outlook, absences: Mapping[str, Absence],
           maintenance: Mapping[str, float]) -> PolicyStatus | None:
    figures = [Figure(MAINTENANCE_LEFT, id, ceil(left)) for id, left in maintenance.items()]
    figures += [Figure(IN_RESERVE, id, 1) for id in outlook.in_reserve]
    if not outlook.is_on:
        return PolicyStatus(REBUILD_AFTER, '', '', tuple(figures)) if figures else None
    table, texts, problems = outlook.table, [], []
    blocked: set[int] = set()
    for id, absence in absences.items():
        plan = outlook.plans.get(id, rebuilds.Plan([], [], []))
        texts.append('%s has been %s for %s%s; %s' % (
            id, absence.why, duration(int(absence.seconds)),
            ', and is in maintenance' * absence.in_maintenance,
            _future(outlook, id, plan, 'at ' + utc(now + absence.due) if absence.due else 'now')))
        figures.append(Figure('storage_away_seconds', id, int(absence.seconds)))
        if id in outlook.newcomers and not outlook.is_most_away:
            figures.append(Figure(REPLACES, outlook.newcomers[id], ceil(absence.due)))
        if (plan.cells or id in outlook.newcomers) and not outlook.is_most_away:
            figures.append(Figure('rebuild_due_seconds', id, ceil(absence.due)))
        obstacles = _obstacles(outlook, id, plan)
        is_due = not (absence.due or absence.in_maintenance)
        if is_due:
            blocked.update(*obstacles.values())
        if absence.why == BYPASSED and not maintenance:     # which ends, and is no lack of machines
            problems += ['the copies of %s cannot be rebuilt: %s%s%s' % (
                id, why, SHORT_OF_A_COPY, duration(int(absence.seconds))) for why in obstacles]
        elif is_due:
            problems += ['the copies of %s cannot be rebuilt: %s' % (id, why) for why in obstacles]
    texts += _pending(outlook) if absences else []
    texts += _replacements(outlook)
    problems += [why for why in outlook.verified.values() if why]
    filling = [cell for cell in table.rebuild.stand_ins if cell.storage not in absences
               and table.rows[cell.row][cell.storage] == CellState.OUT_OF_DATE]
    if table.rebuild.stand_ins and not absences and not table.rebuild.replacements:
        when = 'the others are up to date and verified'
        if outlook.may_relapse:
            when = '%s has been healthy for a day' % _names(outlook.may_relapse)
        texts.append('The rebuilt copies on %s will be removed once %s' % (
            _names(cell.storage for cell in table.rebuild.stand_ins), when))
    copies = len(filling) + sum(len(table.out_of_date.get(id, ()))
                                for id in set(rebuilds.replaced(table).values()))
    figures += [Figure('rebuild_copies', None, copies),
                Figure('rebuild_blocked_partitions', None, len(blocked))]
    return PolicyStatus(REBUILD_AFTER, as_reason('. '.join(texts)), as_reason('; '.join(problems)),
                        tuple(figures))


def without_durations(problem: str) -> str:
    """Return the part of a problem that does not change as time passes."""
    return re.sub(re.escape(SHORT_OF_A_COPY) + '[^;]*', '', problem)


def _obstacles(outlook: Outlook, id: str, plan: rebuilds.Plan) -> dict[str, list[int]]:
    """Return the partitions of this storage that cannot be rebuilt, by reason."""
    cells = outlook.table.rows
    found = {NO_MACHINE: plan.no_machine, NO_SPACE: plan.no_space}
    if outlook.is_most_away:
        found = {MOST_AWAY: outlook.table.rows_of(id) if id in outlook.newcomers else [
            *{cell.row for cell in plan.cells}, *plan.no_machine, *plan.no_space]}
    found = {why: [partition for partition in some if id in cells[partition]]
             for why, some in found.items()}
    return {why: some for why, some in found.items() if some}


def _future(outlook: Outlook, id: str, plan: rebuilds.Plan, when: str) -> str:
    table, obstacles = outlook.table, _obstacles(outlook, id, plan)
    if MOST_AWAY in obstacles:
        return MOST_AWAY
    if id in outlook.newcomers:
        return '%s, which has the same name and machine, will take its place %s' % (
            outlook.newcomers[id], when)
    made = [cell for cell in table.rebuild.stand_ins
            if id in table.rows[cell.row] and cell.storage != id]
    making = [cell for cell in made if cell.storage not in table.readable[cell.row]
              and cell.storage not in outlook.plans]
    made = [cell for cell in made if cell.storage in table.readable[cell.row]]
    stages = [(made, 'rebuilt', ''), (making, 'being rebuilt', ''),
              (plan.cells, 'will be rebuilt', ' ' + when)]
    parts = ['%s %s on %s%s' % (_count({cell.row for cell in cells}), what,
                                _names(cell.storage for cell in cells), suffix)
             for cells, what, suffix in stages if cells]
    parts += ['%s cannot be rebuilt: %s' % (_count(partitions), why)
              for why, partitions in obstacles.items()]
    return ', '.join(parts) or 'it has no copies to rebuild'


def _pending(outlook: Outlook) -> list[str]:
    """Explain why the pending storages take nobody's place."""
    matching = {new: old for old, new in outlook.matches.items()}
    texts = []
    for id in outlook.pending:
        if id in outlook.newcomers.values():
            continue
        if id in matching:
            texts.append('%s cannot take the place of %s yet: it lacks the free space, or is not'
                         ' known to be reachable' % (id, matching[id]))
        elif id in outlook.in_reserve:
            texts.append(reserve_text(id))
        else:
            texts.append('%s waits for `neoctl add %s`: only a new storage that alone has the name'
                         ' and machine of an absent one is added automatically' % (id, id))
    return texts


def reserve_text(id: str) -> str:
    return ('%s stays pending: it has its database from before it was replaced, which may be needed'
            ' while a copy is missing or damaged. Repair the copies first, with a new storage if'
            ' necessary. To erase that database and add the storage, run `neoctl add %s`'
            % (id, id))


def _replacements(outlook: Outlook) -> list[str]:
    return ['%s is taking the place of %s, which leaves the cluster once all copies are %s' % (
        new, old, 'verified' if old in outlook.verified else 'made and verified')
        for old, new in rebuilds.replaced(outlook.table).items()]


def _count(partitions: Iterable[int]) -> str:
    return count(len(set(partitions)), 'partition')


def _names(ids: Iterable[str]) -> str:
    return ', '.join(sorted(set(ids), key=node_order))
