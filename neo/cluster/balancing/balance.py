"""The next partition table when an operator changes the cluster (docs/design/copies.md).

    first      of a new cluster
    tweak      each row gets as many copies as are wanted, spread over failure domains and by the
               size of disks, with few cells moved
    settled    what was only kept until others had caught up goes
    dropped    storages lose all their cells
    relieved   those that leave are needed less: others get copies of what they have
    kept       storages do not leave after all

A cell that shall go feeds until who comes for it is up to date: readable copies never get fewer
than they were, or than are wanted.  All here is pure: tables in, tables out.
"""
from collections import Counter, defaultdict, deque
from collections.abc import Iterable
from itertools import permutations, repeat

from ...protocol.types import CellState
from ..formatting import rows_text
from ..ids import node_order
from ..table.partition_table import READABLE, PartitionTable
from . import topology
from .quotas import quotas, weights

UP_TO_DATE, OUT_OF_DATE = CellState.UP_TO_DATE, CellState.OUT_OF_DATE
FEEDING, CORRUPTED = CellState.FEEDING, CellState.CORRUPTED
FEW = 3                 # with so few storages, an even load leaves no choice of partners


class Impossible(ValueError):
    """Why there is no such table, in words."""


# -- tables -----------------------------------------------------------------------------------
def first(term, partitions, replicas, homes, masters=(), sizes=None):
    """That of a new cluster.  Raises Impossible."""
    table = tweak(PartitionTable(term, 0, replicas, [{}] * partitions, masters), homes, (), sizes)
    return PartitionTable(term, 1, replicas, [
        dict.fromkeys(row, UP_TO_DATE) for row in table.rows], masters)


def tweak(table, homes, leaving=(), sizes=None):
    """The next table, in which the storages of `homes`, {id: machine}, share all rows, and those of
    `leaving` have nothing that is needed.  Who is in neither, since it is away, keeps what it has,
    and that counts as no copy.  `sizes` are those of the disks.  Raises Impossible."""
    copies = table.replicas + 1
    check_room(homes, copies)
    chosen = Assignment(table, homes, copies, sizes).rows
    concerned = homes.keys() | set(leaving)
    rows = [_changed(row, storages, concerned) for row, storages in zip(table.rows, chosen)]
    return table.next([_settled(row, copies) for row in rows])


def check_room(homes, copies):
    """Raises Impossible if so many copies of a row can't be on these storages."""
    if len(homes) < copies:
        raise Impossible('%s of each partition need%s %d storage%s, and %d %s available' % (
            '1 copy' if copies == 1 else '%d copies' % copies, 's' * (copies == 1), copies,
            's' * (copies != 1), len(homes), 'is' if len(homes) == 1 else 'are'))


def _changed(row, storages, concerned):
    """The cells of a row that these storages are to have.  One that is corrupted stays so until its
    storage knows that: else that would fill the end of it only."""
    result = {id: state for id, state in row.items() if id not in concerned}
    for id in row.keys() & concerned:
        if row[id] in READABLE:
            result[id] = UP_TO_DATE if id in storages else FEEDING
    for id in storages:
        result.setdefault(id, CORRUPTED if row.get(id) == CORRUPTED else OUT_OF_DATE)
    return result


def settled(table, going=()):
    """The next table, without the feeding cells that nothing depends on any more, and the `going`
    ones, (row, storage), that are out of date; the same one if there are none."""
    rows = [_settled(row, table.replicas + 1) for row in table.rows]
    for row, id in going:
        if sum(state == UP_TO_DATE for state in rows[row].values()) > table.replicas:
            rows[row].pop(id, None)
    return table if rows == table.rows else table.next(rows)


def _settled(row, copies):
    feeding = sorted((id for id, state in row.items() if state == FEEDING), key=node_order)
    needed = max(0, copies - sum(state == UP_TO_DATE for state in row.values()))
    return {id: state for id, state in row.items() if id not in feeding[needed:]}


def dropped(table, storages):
    """The next table, without any cell of these.  Raises Impossible if they have the last readable
    copy of a row."""
    lost = only_on(table, storages)
    if lost:
        raise Impossible('there is no other readable copy of %s' % rows_text(lost))
    return table.next([{id: state for id, state in row.items() if id not in storages}
                       for row in table.rows],
                      leaving=[id for id in table.leaving if id not in storages])


def relieved(table, homes, sizes=None):
    """The rows of the next table, in which those of `homes`, {id: machine}, copy what is on the
    storages that leave, as far as there are too few copies without them.  All other cells stay
    where they are, also on storages that are away.  Once there are enough, who leaves has none."""
    load = Counter(id for row in table.rows for id in row)
    partners = Partners(table.rows if table.leaving else ())
    weight = weights(homes, sizes)
    return [row if row.keys().isdisjoint(table.leaving) else _relieved(
        row, table.leaving, table.replicas + 1, homes, load, weight, partners)
        for row in table.rows]


def _relieved(row, leaving, copies, homes, load, weight, partners):
    result = {id: state for id, state in row.items() if id not in leaving}
    while sum(state != FEEDING for state in result.values()) < copies:
        free = [id for id in homes if result.get(id, FEEDING) == FEEDING]
        if not free:
            break                       # until more storages are there
        others = [homes[id] for id, state in result.items() if id in homes and state != FEEDING]
        best = min(free, key=lambda id: (topology.crowding(homes[id], others), id not in result,
                                         (load[id] + 1) / weight[id],
                                         partners.shared(id, result), node_order(id)))
        if best not in result:
            load[best] += 1
            partners.count(best, result, 1)
        result[best] = UP_TO_DATE if best in result else OUT_OF_DATE
    if sum(state == UP_TO_DATE for state in result.values()) < copies:
        # One that is out of date soon is a copy again, if its storage was only started again.
        result.update((id, FEEDING if row[id] in READABLE else row[id])
                      for id in leaving if id in row)
    return _settled(result, copies)


def kept(table, storages):
    """The next table, in which these do not leave: they have what they still have, and others do
    not copy more of that than is needed."""
    rows = []
    for row in table.rows:
        back = [id for id in storages if row.get(id) == FEEDING]
        row = row | dict.fromkeys(back, UP_TO_DATE)
        more = sum(state != FEEDING for state in row.values()) - table.replicas - 1
        copied = [id for id, state in row.items() if state == OUT_OF_DATE and id not in storages]
        for id in copied[::-1][:max(0, more)] if back else ():
            del row[id]
        rows.append(row)
    return table.next(rows, leaving=[id for id in table.leaving if id not in storages])


def only_on(table, storages):
    """Rows of which nobody else has a readable copy."""
    return [row for row, readable in enumerate(table.readable) if not set(readable) - set(storages)]


def may_lose(table, homes, broken=(), needed=None):
    """Return how many `(storages, machines, zones)` can be lost, whichever they are, with every
    partition still readable; -1 if one is unreadable already.  `homes` has the labels of the
    running storages.  The `broken` copies, (partition, storage), have corrupt records: they count
    as one copy, and only if the partition has no other.  `needed` has, for each partition, the
    number of copies that must remain, if that is not one."""
    there = [[id for id in readable if id in homes] for readable in table.readable]
    if not all(there):
        return -1, -1, -1
    readers = [[id for id in ids if (row, id) not in broken] or ids[:1]
               for row, ids in enumerate(there)]
    needed = needed or [1] * table.partitions
    zones = {id: topology.zone(label) for id, label in homes.items()}
    return tuple(min(_dispensable([domains[id] for id in ids], count)
                     for ids, count in zip(readers, needed))
                 for domains in ({id: id for id in homes}, homes, zones))


def _dispensable(domains, needed):
    """Return how many domains can be lost, whichever they are, if `needed` copies must remain.
    `domains` has that of each copy."""
    left, count = len(domains), 0
    for _, copies in Counter(domains).most_common():
        left -= copies
        if left < needed:
            break
        count += 1
    return count


def lacking(table):
    """Rows with fewer copies than are wanted, of which no more are being made."""
    return [row for row, cells in enumerate(table.rows)
            if sum(state != FEEDING for state in cells.values()) <= table.replicas]


# -- who is to have what ----------------------------------------------------------------------
class Partners:
    """Counts the partitions that each two storages have in common."""

    def __init__(self, partitions: Iterable[Iterable[str]] = ()) -> None:
        self._common: defaultdict[str, Counter[str]] = defaultdict(Counter)
        for storages, count in Counter(map(tuple, partitions)).items():
            for place, id in enumerate(storages):
                self.count(id, storages[:place], count)

    def count(self, id: str, others: Iterable[str], change: int) -> None:
        """Record that this storage has `change` more partitions in common with each of `others`."""
        for other in others:
            self._common[id][other] += change
            self._common[other][id] += change

    def shared(self, id: str, others: Iterable[str]) -> int:
        """Return how many copies `others` have of this storage's partitions."""
        return sum(map(self._common[id].get, others, repeat(0)))


class Assignment:
    """`rows[i]` are the storages that are to have row i: `copies` of those in `homes`.

    As few copies of a partition as possible share a machine, then a zone (`spread`).  Within that,
    each storage gets its `quota` by the size of its disk, and few cells move.
    A new cell goes where it gives its storage new partners, and no consecutive partitions.
    """

    def __init__(self, table, homes, copies, sizes):
        self.homes, self.copies = homes, copies
        self.held = [{id: state for id, state in row.items()
                      if id in homes and state in (UP_TO_DATE, OUT_OF_DATE, FEEDING)}
                     for row in table.rows]
        self.spread = topology.spread(homes, copies)
        weight = weights(homes, sizes)
        self.quota = quotas(weight, self.spread, table.partitions, copies, Counter(
            id for row in self.held for id, state in row.items() if state != FEEDING))
        self.weight = {id: float(it) for id, it in weight.items()}
        self.load = Counter(dict.fromkeys(homes, 0))
        self.rows = [set() for row in table.rows]
        self.partners = Partners()
        self.spreads = len(homes) > FEW
        self._keep()
        self._complete()
        self._even_out()

    # What is there, most precious first: what is readable spares a copy.
    def _keep(self):
        for state in UP_TO_DATE, FEEDING, OUT_OF_DATE:
            for number, held in enumerate(self.held):
                for id in sorted(held, key=lambda id: (self.load[id] - self.quota[id],
                                                       node_order(id))):
                    if held[id] == state and self._has_room(number, id):
                        self._put(number, id)

    def _has_room(self, number, id, instead_of=None):
        """May this storage have the row as well (or instead of another one)?"""
        storages = self.rows[number]
        if id in storages or len(storages) - (instead_of is not None) >= self.copies:
            return False
        for domains, limit in self.spread:
            if sum(domains[other] == domains[id] for other in storages
                   if other != instead_of) >= limit:
                return False
        return True

    def _put(self, number, id):
        self.partners.count(id, self.rows[number], 1)
        self.rows[number].add(id)
        self.load[id] += 1

    def _remove(self, number, id):
        self.rows[number].remove(id)
        self.partners.count(id, self.rows[number], -1)
        self.load[id] -= 1

    def _neighbours(self, number, id):
        """Return how many of the two adjacent partitions this storage has; the table is a ring."""
        rows = self.rows
        return (id in rows[number - 1]) + (id in rows[number + 1 - len(rows)])

    def _complete(self):
        """Rows with too few copies get others, of who has the fewest."""
        for number, storages in enumerate(self.rows):
            while len(storages) < self.copies:
                free = [id for id in self.homes if self._has_room(number, id)]
                self._put(number, min(free, key=lambda id: self._rank(number, id)))

    def _rank(self, number, id):
        """Return how suitable this storage is for a new copy of the partition; lower is better."""
        is_full, load = self.load[id] >= self.quota[id], self.load[id] / self.weight[id]
        if not self.spreads:
            return is_full, load, node_order(id)
        # In strict order of load, the last storages of each round would always be partners.
        crowding = self.partners.shared(id, self.rows[number]) + self._neighbours(number, id)
        return is_full, load + 2 * crowding, load, node_order(id)

    # -- even loads ---------------------------------------------------------------------------
    def _even_out(self):
        """Move rows from who has too many to who has too few: directly, or else through others."""
        if self.spreads:
            self._continue_moves()
            self._share_out()
        for source, target in self._pairs():
            self._move(source, target, min(self.load[source] - self.quota[source],
                                           self.quota[target] - self.load[target]))
        for source in self._order():
            while self.load[source] > self.quota[source]:
                path = self._path(source)
                if path is None or not all([self._move(a, b, 1) for a, b in zip(path, path[1:])]):
                    break

    def _continue_moves(self):
        """Repeat the moves of an earlier tweak that are still useful, so that no copy restarts."""
        load, quota = self.load, self.quota
        for number, held in enumerate(self.held):
            for source, target in permutations(held, 2) if FEEDING in held.values() else ():
                if (held[source] == FEEDING and source in self.rows[number]
                        and load[source] > quota[source] and load[target] < quota[target]
                        and self._has_room(number, target, source)):
                    self._remove(number, source)
                    self._put(number, target)

    def _share_out(self):
        """Split each storage's surplus among all that have too few, in proportion to their lack."""
        order = self._order()
        for source in order:
            lacks = {id: self.quota[id] - self.load[id] for id in order
                     if self.load[id] < self.quota[id]}
            total = sum(lacks.values())
            for target, lack in lacks.items():
                surplus = self.load[source] - self.quota[source]
                if surplus > 0:
                    self._move(source, target, min(lack, -(-surplus * lack // total)))
                total -= lack

    def _pairs(self):
        """Those that have too many, and those that have too few at that moment."""
        for source in self._order():
            for target in self._order():
                if self.load[source] > self.quota[source] and (
                        self.load[target] < self.quota[target]):
                    yield source, target

    def _order(self):
        return sorted(self.homes, key=node_order)

    def _movable(self, source, target):
        """Rows that can go from one to the other."""
        return (number for number, storages in enumerate(self.rows)
                if source in storages and self._has_room(number, target, source))

    def _cost(self, number, source, target):
        """What has to be copied more by this move: a row, or a part of one."""
        price = {None: 2, OUT_OF_DATE: 1}
        held = self.held[number]
        return price.get(held.get(target), 0) - price.get(held.get(source), 0)

    def _move(self, source, target, count):
        """So many rows, or as many as can be, those first that cost least; how many?"""
        by_cost = defaultdict(list)
        for number in self._movable(source, target):
            by_cost[self._cost(number, source, target)].append(number)
        moved = 0
        for _, numbers in sorted(by_cost.items()):
            some = min(count - moved, len(numbers))
            for part in range(some):
                # One from each part of the table, so that they are not consecutive.
                number = numbers[part] if not self.spreads else min(
                    numbers[part * len(numbers) // some:(part + 1) * len(numbers) // some],
                    key=lambda number: self._crowding(number, source, target))
                self._remove(number, source)
                self._put(number, target)
            moved += some
        return moved

    def _crowding(self, number, source, target):
        """Return how far this move goes against new partners, then against new neighbours."""
        others, shared = self.rows[number] - {source}, self.partners.shared
        return (shared(target, others) - shared(source, others),
                self._neighbours(number, target) - self._neighbours(number, source))

    def _path(self, source):
        """The shortest way of rows, from storage to storage, to one that has too few."""
        came = {source: None}
        found = deque([source])
        while found:
            id = found.popleft()
            if self.load[id] < self.quota[id]:
                path = [id]
                while came[path[-1]] is not None:
                    path.append(came[path[-1]])
                return path[::-1]
            for other in self._order():
                if other not in came and any(True for _ in self._movable(id, other)):
                    came[other] = id
                    found.append(other)
        return None
