"""How cells that are out of date become readable (docs/architecture.md, "Replication").

    wait       for all clients to write to a cell that is new: a vote may lack this partition.
               Not for long: what a transaction of before commits is missed, and copied after it
    request    a connected storage replicates what it lacks, up to the last acknowledged tid
    missed     a transaction was committed without the vote of such a cell: it has to be copied as
               well, and not what was written there before and after it
    done       a cell has caught up, and missed nothing since: the next table makes it up to date
    spare      cells kept until then are removed once no longer needed (kept_cells.py)

For a cell that existed before, *finish* shows whether the transaction was written to it.
"""
from collections.abc import Callable, Collection
from math import inf

from ....cluster.balancing.balance import settled
from ....cluster.nodes.node import Node, Peer
from ....cluster.table.partition_table import PartitionTable
from ....protocol import limits
from ....protocol.packets import Fill, FillProgress
from ....protocol.types import Filling as Progress
from ....protocol.types import TableKey
from ...tables import Tables
from ..checks.checking import Checking
from ..checks.departing_cells import Departures
from ..commit.oids import Oids
from ..commit.tids import Transactions
from .kept_cells import KeptCells

FILL = 'fill'                   # timer
REVIEW = 'review kept cells'    # timer
# A new cell starts replicating once all open transactions write to it, or after this many seconds.
# What the others commit is replicated afterwards.
ROUTING_GRACE = 2.0
TRAIL = 'trail'                 # timer
TRAIL_INTERVAL = 3.0            # seconds between two requests to a bypassed storage …
TRAIL_TIMEOUT = 60.0            # … or so many, if it has not finished the last one
RETURN = 'return'               # timer
RETURN_QUIET = 1.0              # seconds without a missed commit: clients write to it again …
RETURN_TIMEOUT = 10.0           # … or so many after its bypass


class Cell:
    """An out-of-date cell of a storage in its current session."""

    __slots__ = 'upto', 'since', 'missed', 'busy_until'

    def __init__(self, missed: int) -> None:
        self.upto: int | None = None    # replication was requested up to this tid; None: not yet
        self.since: int | None = 0      # it must still be requested from this tid; None: it was
        self.missed = missed            # the last transaction that was committed without it
        self.busy_until = 0.0           # if bypassed, it gets no further request before


class Replication:

    def __init__(self, node: Node, tables: Tables, transactions: Transactions, oids: Oids,
                 checking: Checking, departures: Departures, kept_cells: KeptCells,
                 is_barred: Callable[[Peer], bool], is_bypassed: Callable[[str], bool],
                 is_slow: Callable[[str], bool]) -> None:
        self._node, self._tables = node, tables
        self._transactions, self._oids = transactions, oids
        self._checking, self._departures, self._kept_cells = checking, departures, kept_cells
        self._is_barred = is_barred     # of a Peer: it is not known to be reachable
        self._is_bypassed = is_bypassed         # of an id: it is barred, but replicates
        self._is_slow = is_slow         # of an id
        self._is_trailing = False       # the timer is set
        self._returning: dict[Peer, float] = {}     # bypassed storages: a deadline, once it ends
        self._missed_at: dict[Peer, float] = {}     # when each last missed a commit
        self._table = tables.in_force   # the last one seen
        # Cells that not all clients write to yet: the table that added each, and a deadline.
        self._new: dict[tuple[int, str], tuple[TableKey, float]] = {}
        self._cells: dict[Peer, dict[int, Cell]] = {}       # by storage and partition
        self._late: dict[Peer, None] = {}       # storages that need another request
        self._ready: dict[tuple[int, str], None] = {}       # caught up, and not in a table yet
        self._progress: dict[Peer, tuple[FillProgress, float]] = {}     # with the start time
        self._moved: dict[Peer, float] = {}     # when it last got new partitions, or progressed
        # Partitions that a pack has reset.  They are not new: a storage that is stuck, as with a
        # full disk, must not hold up each further pack.
        self._reset: dict[Peer, set[int]] = {}

    # -- storages -----------------------------------------------------------------------------
    def came(self, peer: Peer) -> None:
        """Add a storage that holds the committed table and has no unfinished transactions."""
        self._cells.setdefault(peer, {})
        self._track_cells(peer)

    def holds(self, peer: Peer) -> None:
        """Update a storage that has only now received the committed table."""
        if peer in self._cells:
            self._track_cells(peer)

    def left(self, peer: Peer) -> None:
        self._cells.pop(peer, None)
        self._late.pop(peer, None)
        self._progress.pop(peer, None)
        self._moved.pop(peer, None)
        self._reset.pop(peer, None)
        self._returning.pop(peer, None)
        self._missed_at.pop(peer, None)
        for cell in [cell for cell in self._ready if cell[1] == peer.id]:
            del self._ready[cell]

    def storages(self) -> list[Peer]:
        return [peer for peer, cells in self._cells.items() if cells]

    def table_changed(self) -> None:
        former, self._table = self._table, self._tables.in_force
        self._kept_cells.table_changed()
        if former.last_pack != self._table.last_pack:
            # A storage whose source has packed needs everything up to the pack from that source.
            self._ready.clear()
            for peer, cells in self._cells.items():
                self._reset.setdefault(peer, set()).update(cells)
                cells.clear()
        until = self._node.now + ROUTING_GRACE
        for storage, partitions in self._table.out_of_date.items():
            self._new.update(((partition, storage), (self._table.key, until))
                             for partition in partitions
                             if storage not in former.writable[partition])
        if self._new:
            self._node.set_timer(FILL, until)
        self._expire_new()
        for peer in list(self._cells):
            self._drop(peer, self._table)
            self._track_cells(peer)
        self._departures.table_changed()
        self.settle()

    def taken(self) -> None:
        """React to a client that routes with a newer table, has left, or has timed out."""
        self._expire_new()
        self._write()

    def _expire_new(self) -> None:
        if self._new:
            oldest = self._kept_cells.oldest()
            self._new = {cell: (key, until) for cell, (key, until) in self._new.items()
                         if key > oldest and until > self._node.now}
            self.told()

    def _drop(self, peer: Peer, table: PartitionTable) -> None:
        """Forget the cells that `table` no longer has it replicate, whether or not it knows that
        yet: its reports about them are stale."""
        cells = self._cells[peer]
        for partition in cells.keys() - set(table.out_of_date.get(peer.id, ())):
            del cells[partition]
            self._ready.pop((partition, peer.id), None)

    def _track_cells(self, peer: Peer) -> None:
        """Track the storage's out-of-date cells, once it holds the committed table itself."""
        if not peer.data.holds(self._tables.in_force):
            return
        self._drop(peer, self._tables.in_force)
        cells, reset = self._cells[peer], self._reset.pop(peer, ())
        for partition in self._tables.in_force.out_of_date.get(peer.id, ()):
            if partition not in cells:
                # No transaction that already has its tid was written to this cell.
                cells[partition] = Cell(self._transactions.last_in_finish)
                if partition not in reset:
                    self._moved[peer] = self._node.now
        self._order(peer)

    # -- requests -------------------------------------------------------------------------------
    def _order(self, peer: Peer) -> None:
        """Send the outstanding requests, as far as their ranges can be replicated by now."""
        if not peer.data.holds(self._tables.in_force):
            return                      # it would not know what that is about
        self._late.pop(peer, None)
        if self._is_barred(peer):
            if self._is_bypassed(peer.id) and not self._is_trailing:
                self._is_trailing = True
                self._tables.term.set_timer(TRAIL, self._node.now + TRAIL_INTERVAL, self._trail)
            if self._is_bypassed(peer.id):
                self._returning[peer] = inf
            return                      # until `resume`
        if peer in self._returning and self._awaits_clients(peer):
            self._late[peer] = None
            return
        transactions = self._transactions
        told = transactions.last_told
        orders: dict[int, list[int]] = {}       # first tid -> partitions
        for partition, cell in self._cells[peer].items():
            if cell.since is not None:
                if transactions.are_over(cell.missed) and (partition, peer.id) not in self._new:
                    if cell.busy_until:         # the request from its bypass is replaced
                        cell.since, cell.busy_until = 0, 0.0
                    # Dropped transactions are above the last acknowledged tid.
                    orders.setdefault(min(cell.since, told), []).append(partition)
                    cell.since, cell.upto, cell.missed = None, told, min(cell.missed, told)
                else:
                    self._late[peer] = None
        for since, partitions in orders.items():
            self._node.send(peer, Fill(self._tables.in_force.key, tuple(sorted(partitions)),
                                       since, told, self._oids.reserved_up_to))

    def _awaits_clients(self, peer: Peer) -> bool:
        """Return whether a slow storage whose bypass has ended still misses commits.  It needs
        seconds to admit the clients, and would need minutes for a request per missed commit."""
        now = self._node.now
        self._returning[peer] = min(self._returning[peer], now + RETURN_TIMEOUT)
        due = min(self._returning[peer], self._missed_at.get(peer, -inf) + RETURN_QUIET)
        if now >= due or not self._is_slow(peer.id):
            del self._returning[peer]
            return False
        self._tables.term.set_timer(RETURN, now + RETURN_QUIET / 4, self.told)
        return True

    def _trail(self) -> None:
        self._is_trailing = False
        for peer in self.storages():
            if self._is_bypassed(peer.id) and peer.data.holds(self._tables.in_force):
                self._order_all(peer)

    def _order_all(self, peer: Peer) -> None:
        """Request one range for all cells of a bypassed storage.  It misses every commit, and could
        not keep up with a transfer for each commit and partition.  Nor may requests pile up: each
        takes a slow disk several fsyncs, however little it asks for."""
        cells = {partition: cell for partition, cell in self._cells[peer].items()
                 if (partition, peer.id) not in self._new and cell.busy_until <= self._node.now}
        told = self._transactions.last_told
        starts = [min(cell.since, told) for cell in cells.values() if cell.since is not None]
        if starts:
            for partition, cell in cells.items():
                self._ready.pop((partition, peer.id), None)
                cell.upto = told
                cell.busy_until = self._node.now + TRAIL_TIMEOUT
                if self._transactions.are_over(cell.missed):
                    cell.since, cell.missed = None, min(cell.missed, told)
                else:
                    cell.since = told + 1
            self._node.send(peer, Fill(self._tables.in_force.key, tuple(sorted(cells)),
                                       min(starts), told, self._oids.reserved_up_to))
        if any(cell.since is not None for cell in self._cells[peer].values()):
            self._order(peer)

    def resume(self) -> None:
        """Continue with the storages that are no longer barred."""
        for peer in self.storages():
            self._order(peer)
        self._write()

    def missed(self, partitions: Collection[int], storages: set[str], key: TableKey, first: int,
               tid: int) -> None:
        """Record a transaction with tids `first` to `tid` in these partitions, for the cells that
        miss it; `storages` have voted for what table `key` routed to them."""
        given = self._tables.past.was_given
        for peer, cells in self._cells.items():
            if cells:
                self.missed_by([partition for partition in partitions if peer.id not in storages
                                or not given(partition, peer.id, key)], first, tid, peer)

    def missed_by(self, partitions: Collection[int], first: int, tid: int, peer: Peer) -> None:
        """Record that one storage missed a transaction, possibly after later ones."""
        cells = self._cells.get(peer, {})
        for partition in partitions:
            if partition in cells:
                cell = cells[partition]
                cell.missed = max(cell.missed, tid)
                cell.since = first if cell.since is None else min(cell.since, first)
                self._late[peer] = None
                self._missed_at[peer] = self._node.now
                self._ready.pop((partition, peer.id), None)

    def told(self) -> None:
        """Send the requests that waited for transactions to be acknowledged."""
        for peer in list(self._late):
            self._order(peer)

    # -- for the operator -----------------------------------------------------------------------
    def advanced(self, peer: Peer, packet: FillProgress) -> None:
        before, began = self._progress.get(peer, (None, 0.0))
        if before is None or packet.done < before.done:
            began = self._node.now
        self._progress[peer] = packet, began
        self._moved[peer] = self._node.now

    def is_advancing(self) -> bool:
        return any(self.is_catching_up(peer.id) for peer in self.storages())

    def is_catching_up(self, id: str) -> bool:
        if self._is_bypassed(id):
            return False                # it never finishes, so nothing may wait for that
        return any(peer.id == id and self._node.now - self._moved[peer] < limits.FILL_STUCK
                   for peer in self.storages())

    def progress(self) -> tuple[Progress, ...]:
        return tuple(Progress(peer.id, packet.bytes, left(packet.done, self._node.now - began))
                     for peer, (packet, began) in self._progress.items() if self._cells.get(peer))

    # -- their end --------------------------------------------------------------------------------
    def filled(self, peer: Peer, partitions: Collection[int], upto: int) -> None:
        cells = self._cells.get(peer, {})
        for partition in partitions:
            cell = cells.get(partition)
            if cell is not None and cell.upto == upto:
                cell.busy_until = 0.0
                if cell.missed <= upto:
                    self._ready[partition, peer.id] = None
        self._write()

    def settle(self) -> None:
        """Review the kept cells: their partitions may have been compared or repaired."""
        self._kept_cells.request_review()
        self._write()

    def _write(self) -> None:
        """Mark the cells that have caught up as up to date, in one table, once no other table is
        pending and no check holds their partition."""
        if self._tables.pending:
            return
        held, kept_cells = self._checking.held_rows(), self._kept_cells
        barred = {peer.id for peer in self._cells if self._is_barred(peer)
                  or self._oids.lacks_mark(peer)} if self._ready else ()
        ready = [cell for cell in self._ready if cell[0] not in held and cell[1] not in barred]
        if ready or kept_cells.may_go():
            self._ready = {cell: None for cell in self._ready
                           if cell[0] in held or cell[1] in barred}
            newest, departures = self._tables.newest, self._departures
            departures.filled(ready)
            going = departures.out_of_date(newest)
            if going:                   # they stay only while their storages make progress
                self._tables.term.set_timer(REVIEW, self._node.now + limits.FILL_STUCK, self.settle)
            filled = newest.filled(ready, going) if ready else newest
            kept_cells.begin()
            table = kept_cells.keep(filled, settled(filled, going))
            if table.rows != newest.rows:
                self._tables.write(table)
            elif kept_cells.unread:
                self._checking.read(kept_cells.unread)


def left(done: int, seconds: float) -> int | None:
    """Estimate the remaining seconds, given that `done` thousandths took `seconds`."""
    return int(max(0, seconds) * max(0, 1000 - done) / done) if done else None
