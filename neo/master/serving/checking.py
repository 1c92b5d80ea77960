"""Comparison of the copies of partitions, and replacement of wrong ones (docs/design/copies.md).

    compare    the readable cells of a partition give digests of the same ranges, in sequence,
               up to the last tid acknowledged at the start
    wait       for a storage that repairs a corrupt record (neo/storage/replication/repair.py)
    condemn    a cell that has too many of these, or not what the reference or most others have, is
               CORRUPTED, as is whatever may have copied from it (condemned_cells.py): it is no
               longer read or written
    repair     once its storage knows that, it is OUT_OF_DATE, and replicated from the beginning
    again      a cell that could not be read then is compared once it can

Where the correct copy is undecidable, the operator is notified and nothing changes.

The table records these partitions, and the pending comparisons with a reference that the operator
has named, so that the next primary continues them.  All other checks are forgotten.
"""
import logging
from collections import Counter, deque
from collections.abc import Callable, Collection

from ...cluster.context import Context
from ...cluster.formatting import rows_text
from ...cluster.node import Node, Peer
from ...protocol import limits
from ...protocol.packets import Digest, Error, FoundEqual
from ...protocol.types import MAX_TID, ClusterState, Dispute, RecordPosition
from ..announcements import Announcements
from ..members import Members
from ..tables import Tables
from .condemned_cells import Untouched, condemned
from .departing_cells import Departures
from .pruning import Pruning
from .tids import Transactions

CHECK = 'check'                 # timer
MEND = 'mend'                   # timer
NOTHING: dict = {}
Origins = dict[str, dict[str, tuple[int, int]]]     # storage -> source -> tids copied from it
Digests = dict[str, tuple[int, bytes]]              # storage -> count and digest
ATTEMPTS = 5                    # before a partition whose storages come and go is skipped
TOO_MANY = 500                  # corrupt records after which a partition is replicated instead
PATIENCE = 5.0                  # seconds that a check waits for the repair of a record
MENDED = .2                     # seconds between requests during that wait
AGAIN = 1.0                     # seconds before the next attempt
LATER = 60.0                    # the same after ATTEMPTS, if the operator has named a reference


class Task:
    """A partition to compare, from tid `start` to `last` inclusive, or to the last acknowledged
    one.  `reference` is the storage with the correct copy, or None.  `ordered` is true for an
    operator's command, and false if, for example, a client found corruption there."""

    __slots__ = 'row', 'reference', 'start', 'last', 'ordered', 'attempts'

    def __init__(self, row: int, reference: str | None = None, start: int = 0, last: int = MAX_TID,
                 ordered: bool = True) -> None:
        self.row, self.reference = row, reference
        self.start, self.last, self.ordered = start, last, ordered
        self.attempts = 0

    @property
    def is_whole(self) -> bool:
        return self.start == 0 and self.last >= MAX_TID


class Comparison(Context):
    """The comparison of one partition; the context of its Digests."""

    def __init__(self, checking: 'Checking', task: Task, peers: dict[str, Peer], start: int,
                 last: int, said: int) -> None:
        self._checking, self.task = checking, task
        self.is_whole = task.is_whole and start == 0
        self.peers = peers              # {id: Peer} of its readable cells
        self.first, self.end = RecordPosition(start, None), RecordPosition(last + 1, None)
        # The reference is right before this.
        self.known = self.first if task.reference is None else RecordPosition(
            min(last, said) + 1, None)
        self.metadata = True            # they come first, then the records
        self.start = self.stop = self.first     # of the range that is asked for
        self._answers: dict[str, Digest.Answer] = {}
        self._waiting: set[str] = set()
        self._asked_at = 0.0
        self.bad: set[str] = set()      # storages whose copy is wrong
        self.unclear = False            # copies differ, and the correct one is undecidable
        self.mended: set[str] = set()   # storages that had corrupt records
        self.broken: set[str] = set()   # those that still have: they reach no intact copy
        self._mended = 0                # how many records that were
        self._until: float | None = None    # deadline for the repair of the record at `start`

    def ask(self, node: Node) -> None:
        """Request the digests of the next range, as far as each storage gets."""
        self._asked_at, self._answers = node.now, {}
        self.stop = self.known if self._is_known() else self.end
        self._ask(node, self.peers)

    def _is_known(self) -> bool:
        return self.start.place < self.known.place

    def _ask(self, node: Node, ids: Collection[str]) -> None:
        packet = Digest(self.task.row, self.metadata, self.start, self.stop)
        self._waiting = set(ids)
        for id in ids:
            node.ask(self.peers[id], packet, self)

    # -- as the context of its requests ---------------------------------------------------------
    def answered(self, node: Node, peer: Peer, answer: Digest.Answer) -> None:
        if self._checking.current is not self:
            return
        if not self.start.place < answer.next.place <= self.stop.place:
            node.drop(peer, 'it sent a digest that was not requested')
            return
        self._answers[peer.id] = answer
        self._waiting.discard(peer.id)
        if not self._waiting:
            self._align(node)

    def _align(self, node: Node) -> None:
        """Make all digests end where the shortest does, then judge the range."""
        self.stop = min([it.next for it in self._answers.values()], key=lambda it: it.place)
        further = [id for id, it in self._answers.items() if it.next.place > self.stop.place]
        if further:
            self._ask(node, further)
            return
        wrong = verdict(self._answers, self.task.reference if self._is_known() else None,
                        {id: peer.data.origins.get(self.task.row, NOTHING)
                         for id, peer in self.peers.items()}, (self.start.tid, self.stop.tid))
        mending = {id for id, it in self._answers.items() if it.broken and it.mends}
        if mending and self._mended < TOO_MANY:
            self.mended |= mending
            # Even if undecidable: a repair removes what a pack has removed elsewhere.
            if mending - self.broken and self._waits(node):
                return
            self.broken |= mending
            if mending == self._answers.keys():
                wrong = set()           # reported as corrupt everywhere, whichever is correct
            else:
                wrong = wrong and wrong - mending
        self.unclear |= wrong is None
        self.bad |= wrong or set()
        self._mended += self._until is not None
        self.start, self._until = self.stop, None
        if self.start.place >= self.end.place and self.metadata:
            self.metadata, self.start = False, self.first
        self._checking.advance(node.now - self._asked_at)

    def _waits(self, node: Node) -> bool:
        """Schedule the same range again, and return True, unless the repair has timed out."""
        if self._until is None:
            self._until = node.now + PATIENCE
        if node.now < self._until:
            node.set_timer(CHECK, node.now + MENDED)
        return node.now < self._until

    @property
    def ended(self) -> bool:
        return not self.metadata and self.start.place >= self.end.place

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        if self._checking.current is self:
            self._checking.again('%s: %s' % (peer.id, error.message))

    def lost(self, node: Node, peer: Peer) -> None:
        if self._checking.current is self:
            self._checking.again('the connection to %s was lost' % peer.id)


def verdict(answers: dict[str, Digest.Answer], reference: str | None = None,
            origins: Origins = NOTHING, span: tuple[int, int] = (0, MAX_TID)) -> set[str] | None:
    """Return the storages whose digest of one range is wrong, or None if that is undecidable.

    The reference is correct, or else the majority of the intact copies.  A copy that was replicated
    from another is no independent witness: `origins` says what was replicated, and `span` has the
    first and last tid of the range.
    """
    found = whole = {id: (it.count, it.digest) for id, it in answers.items() if not it.broken}
    if not whole:
        return None
    if reference in whole:
        right = whole[reference]
    else:
        whole = _witnesses(found, origins, *span)
        right, votes = Counter(whole.values()).most_common(1)[0]
        # A copy with fewer records than a corrupt one is no better.
        lost = any(it.broken and it.count > right[0] for it in answers.values())
        if 2 * votes <= len(whole) or lost:
            return None
    return {id for id in answers if found.get(id) != right}


def _witnesses(found: Digests, origins: Origins, first: int, last: int) -> Digests:
    """Keep only one of the equal copies that came from each other or from a common source."""
    sources = {id: {id, *[other for other, (since, upto) in origins.get(id, NOTHING).items()
                          if since <= last and first <= upto]} for id in found}
    witnesses: Digests = {}
    for id, content in found.items():
        if not any(content == there and sources[id] & sources[other]
                   for other, there in witnesses.items()):
            witnesses[id] = content
    return witnesses


class Checking:
    """Compares one partition at a time during a term.  Calls `on_change()` when cells no longer
    have to stay for a comparison."""

    def __init__(self, node: Node, members: Members, tables: Tables, announcements: Announcements,
                 transactions: Transactions, pruning: Pruning, departures: Departures,
                 on_change: Callable[[], None]) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._announcements, self._transactions = announcements, transactions
        self._pruning, self._departures, self._on_change = pruning, departures, on_change
        table = tables.in_force
        self._pack = table.last_pack    # as of which partitions are compared
        self._tasks = deque([Task(row, right, first, last, ordered=False)
                             for row, right, first, last in table.disputes
                             if right in table.rows[row]])
        self.current: Comparison | None = None
        self._count = 0                 # partitions in the operator's check
        self._left = 0                  # those not compared yet
        self._found = 0                 # cells that were found to be wrong or in doubt, of these
        self._in_part = False           # what was committed before a pack was not compared
        self._alone: list[int] = []     # partitions with only one readable copy
        self._untouched = Untouched(table)
        # Partitions whose correct copy is undecidable.
        self.doubtful = {it.row for it in table.disputes if it.right is None}
        # By partition, the last acknowledged tid when the operator named its reference, which may
        # later have been absent and replicated what it missed from others.
        self._said = {it.row: it.last for it in table.disputes if it.right is not None}
        self._rests_until = 0.0         # after failed comparisons, no scan starts before this
        # Cells that could not be read when others were compared: (partition, storage, first tid,
        # last tid) -> the operator's reference, or None.  If that is the same storage, the others
        # were not compared with it yet.
        self._unread: dict[tuple[int, str, int, int], str | None] = {}

    # -- what is to be done ---------------------------------------------------------------------
    @property
    def progress(self) -> str:
        """Describe the progress of the operator's check; empty if there is none."""
        return self._left and '%d of %d partitions have been compared' % (
            self._count - self._left, self._count) or ''

    def order(self, tasks: list[Task]) -> None:
        self._forget_references(tasks)
        self._said.update({task.row: self._transactions.last_told for task in tasks
                           if task.reference is not None})
        # Otherwise a partition is compared once more for each check that a pack has postponed.
        whole = {task.row for task in tasks if task.is_whole}
        self._tasks = deque([task for task in self._tasks if not (
            task.row in whole and task.is_whole and task.reference is None)] + tasks)
        self._count = self._left = len(tasks)
        self._found, self._in_part, self._alone = 0, False, []
        self._begin()

    def _forget_references(self, tasks: list[Task]) -> None:
        """Drop the references that the operator named earlier for these partitions.  One that was
        never compared with is kept, unless a new one is named."""
        asked = {task.row for task in tasks}
        rows = {task.row for task in tasks if task.reference is not None}
        self._unread = {key: None if key[0] in rows or key[0] in asked and key[1] != right
                        else right for key, right in self._unread.items()}
        if self.current is not None and self.current.task.row in rows:
            self._tasks.appendleft(self.current.task)
            self.current = None
        for task in self._tasks:
            if task.row in rows:
                task.reference = None

    def suspect(self, row: int, tid: int, id: str) -> None:
        """Compare what `tid` wrote in this partition: a client found it corrupt on storage `id`."""
        readable = self._tables.in_force.readable[row]
        if id in readable and len(readable) > 1 and tid <= self._transactions.last_told and (
                not any((task.row, task.start, task.last) == (row, tid, tid)
                        for task in self._tasks)):
            self._tasks.appendleft(Task(row, None, tid, tid, ordered=False))
            self._begin()

    def read(self, rows: list[int]) -> None:
        """Scan these partitions: their corrupt records must be known before a copy is removed."""
        if self._node.now >= self._rests_until and self._pruning.is_over():
            queued = {task.row for task in self._all_tasks() if task.is_whole}
            readable, storages = self._tables.in_force.readable, self._members.storages
            self._tasks.extend([Task(row, ordered=False) for row in rows if row not in queued
                                and not storages.keys().isdisjoint(readable[row])])
            if self._tasks:
                self._begin()

    def _begin(self) -> None:
        self._tasks = deque(sorted(self._tasks, key=self._can_wait))
        if self.current is None:
            self.advance()

    def _can_wait(self, task: Task) -> bool:
        """Return False for corruption that a client found, and for a partition that is losing a
        copy: packs and new checks could otherwise starve them."""
        return task.start != task.last and not self._departures.is_left(
            self._tables.newest, task.row)

    # -- one partition after the other -------------------------------------------------------------
    def advance(self, busy: float = 0.0) -> None:
        """Schedule the next range; the last one took `busy` seconds."""
        current = self.current
        if current is not None and current.ended:
            if not current.bad and self._has_changed(current):
                self.again('its cells are changing')
                return
            self._conclude(current)
            current = None
        if current is None:
            current = self.current = self._next()
            self._tables.when_in_force(self._settle)
        if current is not None:
            pause = min(busy, limits.FILL_BUSY) * (1 / limits.CHECK_SHARE - 1)
            self._node.set_timer(CHECK, self._node.now + pause)

    def _next(self) -> Comparison | None:
        while self._tasks:
            task = self._tasks.popleft()
            table, storages = self._tables.in_force, self._members.storages
            peers = {id: storages[id] for id in table.readable[task.row] if id in storages}
            # Below, copies differ until all are packed.
            start = 0 if self._pruning.is_over() else table.last_pack.last + 1
            self._in_part |= task.ordered and start > task.start
            start = max(task.start, start)
            last = min(task.last, self._transactions.last_told)
            if task.reference not in table.rows[task.row]:
                task.reference = None
            if task.reference not in (None, *peers):
                self._put_off(task, 'the copy of %s is currently unreadable' % task.reference)
            elif task.reference is not None and start > task.start:
                self._put_off(task, 'a pack is running')
            elif peers and start <= last:
                return Comparison(self, task, peers, start, last, self._said.get(task.row, 0))
            self._done(task)
        return None

    def again(self, reason: str) -> None:
        """Retry the current partition later: its storages or the table have changed."""
        assert self.current is not None
        task, self.current = self.current.task, None
        task.attempts += 1
        if task.attempts < ATTEMPTS:
            self._tasks.append(task)
        else:
            self._put_off(task, reason)
            self._done(task)
            self._rests_until = self._node.now + LATER
        self.current = self._next()
        self._tables.when_in_force(self._settle)
        if self.current is not None:
            self._node.set_timer(CHECK, self._node.now + AGAIN)

    def timer(self) -> None:
        current = self.current
        if self._node.phase != ClusterState.RUNNING:
            return
        if current is None:
            self.resume()
        elif self._has_changed(current):
            self.again('its cells are changing')
        else:
            current.ask(self._node)

    def _has_changed(self, current: Comparison) -> bool:
        """Return whether the readable cells differ from those being compared."""
        readable = set(self._tables.in_force.readable[current.task.row])
        return current.peers.keys() != readable.intersection(self._members.storages)

    def held_rows(self) -> set[int]:
        """Return the partitions being compared with an operator's reference.  No cell may become
        readable there meanwhile: it might be wrong too, and might displace the correct one."""
        return {task.row for task in self._all_tasks() if task.reference is not None}

    def disputes(self) -> tuple[Dispute, ...]:
        """Return what remains to be compared with an operator's reference, and where the operator
        must name one.  Absent storages are not waited for."""
        rows, present = self._tables.newest.rows, self._members.storages
        found = {row: Dispute(row, None, 0, MAX_TID) for row in self.doubtful}
        found.update({row: Dispute(row, right, first, min(last, self._said[row]))
                      for (row, id, first, last), right in self._unread.items()
                      if right in rows[row] and (id == right or id in rows[row] and id in present)})
        found.update({task.row: Dispute(task.row, task.reference, task.start,
                                        min(task.last, self._said[task.row]))
                      for task in self._all_tasks() if task.reference is not None})
        return tuple(sorted(found.values()))

    def _all_tasks(self) -> list[Task]:
        return [*[it.task for it in (self.current,) if it is not None], *self._tasks]

    def _put_off(self, task: Task, reason: str) -> None:
        """Skip a task: permanently, unless the operator has named the correct copy."""
        self._found += task.ordered
        later = task.reference is not None
        if task.reference is not None:
            self._unread[task.row, task.reference, task.start, task.last] = task.reference
        if task.ordered or not later:
            self._node.log('partition %d %s: %s', task.row, 'will be compared later' if later else
                           'cannot be compared', reason, level=logging.WARNING)

    def _settle(self) -> None:
        """Release the cells that stayed for a finished comparison, and remove its dispute from the
        table, so that the next primary does not repeat it."""
        if self.current is None and self._node.phase == ClusterState.RUNNING:
            newest, disputes = self._tables.newest, self.disputes()
            if disputes != newest.disputes:
                self._tables.write(newest.with_disputes(disputes))
            if self._rests_until > self._node.now:
                self._node.set_timer(CHECK, self._rests_until)
        self._on_change()

    def _done(self, task: Task) -> None:
        if task.ordered:
            self._left -= 1
            if not self._left:
                self._node.log('the check of %d partitions has finished:'
                               ' %s', self._count, self._result())

    def _result(self) -> str:
        if self._found:
            text = '%d copies are wrong or in doubt' % self._found
        elif self._in_part:
            text = ('older transactions were not compared, as a pack is running: repeat the check'
                    ' when it has finished')
        else:
            text = 'nothing wrong was found' if self._alone else 'all copies are equal'
        if self._alone:
            text += ('; only one copy of %s could be read, so missing records would not be noticed'
                     ' there' % rows_text(sorted(self._alone)))
        return text

    # -- what comes of it -------------------------------------------------------------------------
    def _conclude(self, comparison: Comparison) -> None:
        node, task = self._node, comparison.task
        bad, ids = comparison.bad, set(comparison.peers)
        row, doubtful = task.row, comparison.unclear or bad == ids
        self._found += task.ordered * len(ids if doubtful else bad | comparison.mended)
        if task.ordered and len(ids) == 1:
            self._alone.append(row)
        if doubtful or comparison.is_whole:
            (self.doubtful.add if doubtful else self.doubtful.discard)(row)
            self._report_doubts([row])
            if not doubtful:
                self._departures.compared(row, ids)
        if bad:
            # The correct copy must stay until the others are condemned, which may await a table.
            self._departures.differ(row)
        if doubtful:
            node.log('partition %d: the copies on %s differ or are corrupt, and the correct one is'
                     ' unknown. To choose it: neoctl check %d:STORAGE',
                     row, ', '.join(sorted(ids)), row, level=logging.ERROR)
        elif bad:
            node.log('partition %d on %s is wrong: replicating it again from %s', row,
                     ', '.join(sorted(bad)), ', '.join(sorted(ids - bad)), level=logging.WARNING)
            # A reference that is unreadable now has replicated nothing from these.
            right = {it.right for it in self.disputes() if it.row == row and it.right is not None}
            good = (ids | right) - bad
            self._tables.when_in_force(lambda: self._condemn(row, bad, good))
            if not task.is_whole:       # others may have copied from it what is wrong elsewhere
                self._tasks.append(Task(row, ordered=False))
        if comparison.is_whole and not (doubtful or bad) and (
                comparison.peers.keys() == self._tables.in_force.rows[row].keys()):
            found_equal(node, comparison.peers.values(), row, comparison.end.tid)
        if not doubtful:
            self._watch(task, ids - bad)
            for id in ids - bad - comparison.broken:
                self._forget_broken(comparison.peers[id], row, task.start, task.last)
        self._done(task)

    def _condemn(self, row: int, bad: set[str], good: set[str]) -> None:
        """Mark the `bad` cells as corrupt, and all but the `good` ones that may be wrong too."""
        table = self._tables.newest
        cells = condemned(table, self._members.storages, row, bad, good, self._untouched)
        if cells and self._node.phase == ClusterState.RUNNING:
            self._tables.write(table.condemned(cells))

    def _report_doubts(self, rows: Collection[int]) -> None:
        for id, peer in self._members.storages.items():
            there = {row for row in rows if row in self.doubtful
                     and id in self._tables.in_force.readable[row]}
            doubtful = peer.data.doubtful.difference(rows) | there
            if doubtful != peer.data.doubtful:
                peer.data.doubtful = doubtful
                self._announcements.condition_changed(peer)

    def _watch(self, task: Task, good: set[str]) -> None:
        """Compare the unreadable cells with the `good` ones once they are readable.  Equal copies
        are not necessarily correct: all may come from one that lost data."""
        for id in self._tables.newest.rows[task.row]:
            if id not in good:
                self._unread[task.row, id, task.start, task.last] = task.reference

    def resume(self) -> None:
        self._queue_unread()
        self._on_change()

    def _queue_unread(self) -> None:
        table = self._tables.in_force
        tasks: dict[tuple[int, int, int], str | None] = {}
        for row, id, first, last in list(self._unread):
            if id in table.readable[row]:
                right = self._unread.pop((row, id, first, last))
                tasks[row, first, last] = tasks.get((row, first, last)) or right
            elif id not in table.rows[row]:
                del self._unread[row, id, first, last]
        self._tasks.extend([Task(row, right, first, last, ordered=False)
                            for (row, first, last), right in tasks.items()])
        if self._tasks:
            self._begin()
        elif table.disputes != self.disputes():
            self._tables.when_in_force(self._settle)

    def table_changed(self) -> None:
        """React to a newly committed table, or to a storage that now holds it."""
        table = self._tables.in_force
        self._untouched.table_changed(table, self._members.storages)
        self._report_doubts(self.doubtful)
        self._queue_unread()
        if table.corrupted:
            self._node.set_timer(MEND, self._node.now)
        if table.last_pack != self._pack:
            self._pack = table.last_pack
            if self.current is not None:
                self.again('a pack begins')

    def repair(self) -> None:
        """Replicate corrupt cells again, once their storage is connected and knows their state."""
        tables = self._tables
        if self._node.phase != ClusterState.RUNNING or tables.pending:
            return                      # called again with the next table
        table, storages = tables.in_force, self._members.storages
        cells = [(row, id) for id, rows in table.corrupted.items() for row in rows
                 if id in storages and storages[id].data.holds(table)
                 and any(other in storages for other in table.readable[row])]
        if cells:
            self._tables.outdate(cells)
            for row, id in cells:
                self._forget_broken(storages[id], row)

    def _forget_broken(self, peer: Peer, row: int, first: int = 0, last: int = MAX_TID) -> None:
        """Clear the clients' corruption reports for this range of tids, which is now intact."""
        placement = self._tables.in_force.placement
        left = {(oid, tid): None for oid, tid in peer.data.broken
                if placement.of_oid(oid) != row or not first <= tid <= last}
        if left != peer.data.broken:
            peer.data.broken = left
            self._announcements.condition_changed(peer)

    def give_up(self) -> None:
        """Ignore outstanding answers at the end of the term."""
        self.current = None


def found_equal(node: Node, peers: Collection[Peer], row: int, end: int) -> None:
    """Let the storages forget where they replicated the partition from, unless one has replicated
    more since the comparison began: tids from `end` on were not compared."""
    if any(upto >= end for peer in peers
           for _, upto in peer.data.origins.get(row, NOTHING).values()):
        return
    for peer in peers:
        if peer.data.origins.pop(row, None) or row in peer.data.lacks:
            node.send(peer, FoundEqual((row,)))
