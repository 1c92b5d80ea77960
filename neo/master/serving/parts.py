"""What exists only while the cluster is served."""

from typing import TYPE_CHECKING

from ...cluster.node import Peer
from ...protocol.types import ClusterState, NodeKind, TableKey
from ..leading import voting_masters
from ..leading.confirmation import Confirmation
from ..past_cells import BEFORE_ALL
from . import commands
from .blocking_clients import IDLE, BlockingClients
from .checking import CHECK, MEND, Checking
from .clock import Clock
from .commits import Commits
from .departing_cells import Departures
from .dropped_storages import DroppedStorages
from .kept_cells import KeptCells
from .last_copies import LastCopies
from .oids import Oids
from .outcomes import Outcomes
from .packing import PACK, Packing
from .pending_commands import PendingOrders
from .reachability import REACH, Reachability
from .replication import FILL, Filling
from .retiring import Retiring
from .standby import Following
from .transactions import Finishing, Transactions
from .truncation import Truncation

if TYPE_CHECKING:
    from ..node import Master


class Serving:
    """Of one term.  `last_told` is the highest tid that anybody has heard of, `last_given` the
    highest one that was chosen.

    It is made by the master, whose parts it connects with its own."""

    filling: Filling                    # which others need that are made before it

    def __init__(self, master: 'Master', last_told: int, last_given: int, next_oid: int) -> None:
        node, members, tables = master, master.members, master.tables
        storages, announcements = master.storages, master.announcements
        self._master, self._is_over = master, False
        self.history = tables.history

        # Commits.
        self.clock = Clock(node, [peer.data.clock_offset for peer in tables.present()], last_given)
        transactions = self.transactions = Transactions(
            tables, last_told, last_given, on_end=self._tell)
        self.oids = Oids(node, tables, lambda: self.filling.storages(), next_oid,
                         master.amounts.oids_reserved)
        self.outcomes = Outcomes(node, tables)
        self.commits = Commits(node, members, tables, self.outcomes, master.begin_again)
        self.confirmation = Confirmation(node, members, tables)
        self.blocking = BlockingClients(node, members, announcements, master.idle_timeout,
                                        master.vote_timeout, self._has_nothing_older)

        # Copies.
        self.reachability = Reachability(
            node, members, tables, storages, announcements, master.verifies_addresses,
            may_exclude=lambda: master.phase == ClusterState.RUNNING and not master.hand_over.begun,
            on_change=self._reachability_changed)
        self.departures = Departures(tables)
        self.packing = Packing(node, members, tables, transactions, self.blocking,
                               is_filling=lambda: self.filling.goes_on())
        self.checking = Checking(node, members, tables, announcements, transactions, self.packing,
                                 self.departures, on_change=lambda: self.filling.settle())
        self.last_copies = LastCopies(members, tables, storages, self.checking, self.departures)
        self.kept_cells = KeptCells(members, tables, self.checking, self.last_copies, self.blocking)
        self.filling = Filling(node, tables, transactions, self.oids, self.checking,
                               self.departures, self.kept_cells, self.reachability.bars)

        # Orders.
        self.orders = PendingOrders(node, tables)
        self.dropped = DroppedStorages(node, members, storages, announcements)
        self.retiring = Retiring(node, members, tables, storages, self.dropped, self.kept_cells,
                                 self.last_copies, self.orders)
        self.truncation = Truncation(node, members, tables, transactions, self.packing,
                                     master.truncations)
        self.following = Following(node, members, tables, transactions, self.packing,
                                   self.truncation, self.orders)

        self.timers = {
            IDLE: self._look_at_clients, FILL: self.filling.taken, PACK: self.packing.go_on,
            CHECK: self.checking.timer, MEND: self.checking.mend, REACH: self.reachability.timer}

    def _reachability_changed(self) -> None:
        self.filling.resume()
        self._master.handle_late(commands.add, self.orders.take_parked())
        self.retiring.go_on()

    def _look_at_clients(self) -> None:
        self.blocking.look(self.kept_cells.waits_for(), self.packing.waits_for(),
                           self.packing.taken_by, self._master.tables.in_force.key)

    def taken(self, peer: Peer, rows: TableKey, undos: TableKey = BEFORE_ALL) -> None:
        """No transaction of this client is routed by a table older than `rows`, and none that
        undoes by one older than `undos`.  One that is not in force yet routes nothing."""
        newest = self._master.tables.in_force.key
        peer.data.taken = max(peer.data.taken, min(rows, newest))
        self.packing.taken(peer, min(undos, newest))
        self.filling.taken()
        self.packing.go_on()

    def _has_nothing_older(self, peer: Peer, rows: TableKey, undos: TableKey) -> None:
        """It says so of what it has not finished; what waits here for a table goes on."""
        if not self.transactions.are_parked(peer):
            self.taken(peer, rows, undos)

    def table_changed(self) -> None:
        """Another one is in force."""
        self.confirmation.renew()
        self.filling.table_changed()
        self.packing.table_changed()
        self.checking.table_changed()
        self.retiring.go_on()
        self.settle_masters()

    def settle_masters(self) -> None:
        voting_masters.settle(self._master, self._master.members, self._master.tables)

    def lost(self, peer: Peer) -> None:
        """A storage or a client."""
        if peer.kind == NodeKind.STORAGE:
            self.filling.left(peer)
            self.packing.left(peer)
        elif peer.kind == NodeKind.CLIENT:
            self.filling.taken()
            self.packing.go_on()

    def _tell(self, ended: list[Finishing]) -> None:
        """These transactions have ended."""
        for transaction in ended:
            if not self._is_over:       # else one of them has led to a recovery
                if transaction.refusal is None:
                    self._master.acknowledged.add(transaction.rows, transaction.tid)
                self.commits.tell(transaction)
        if ended and not self._is_over:
            self.filling.told()
            self.packing.go_on()
        if self._master.phase == ClusterState.STOPPING:
            self._master.stopping.progress()

    def give_up(self) -> None:
        """The term is over: what comes late from it leads to nothing any more."""
        self._is_over = True
        self.transactions.give_up()
        self.confirmation.give_up()
        self.reachability.give_up()
        self.checking.give_up()
        self.orders.give_up()
        self.following.give_up()
