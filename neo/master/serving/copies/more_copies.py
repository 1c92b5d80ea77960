"""A site of neoservers keeps a copy on each machine, up to three, unless an operator has chosen a
number (docs/design/floor.md, "The number of copies")."""
from collections.abc import Callable

from ....cluster.balancing import balance
from ....cluster.balancing.change_text import moves_text
from ....cluster.balancing.topology import default_replicas
from ....cluster.nodes.node import Node
from ....cluster.notes.declared import REPLICAS_DECIDED, Flag
from ....cluster.table.floor import has_floor
from ....cluster.table.partition_table import PartitionTable
from ....protocol.types import ClusterState, as_reason
from ....protocol.versions import NEO_3_0
from ...floor import FloorKeeper
from ...members import Members
from ...notes import Notes
from ...storages import Storages
from ...tables import Tables
from .kept_cells import KeptCells

TIMER = 'more copies'
POLL = 5.0                      # seconds between two looks at the nodes and their free space
NO_ROOM = ('the site keeps only %s, because %s lacks the free space for more. Enlarge that volume,'
           ' and the copy is made by itself. To do without it, run `neoctl set replicas %d`')

Room = Callable[[PartitionTable, list[str]], dict[str, float]]


def keep_number(notes: Notes) -> None:
    """Record that the number of copies never changes by itself again."""
    notes.put(REPLICAS_DECIDED, Flag())


class MoreCopies:
    """Of one term.  `room(table, ids)` estimates how many more partitions fit on each storage."""

    def __init__(self, node: Node, members: Members, tables: Tables, storages: Storages,
                 notes: Notes, floor: FloorKeeper, kept_cells: KeptCells, room: Room,
                 is_enabled: bool) -> None:
        self._node = node
        self._members = members
        self._tables = tables
        self._storages = storages
        self._notes = notes
        self._floor = floor
        self._kept_cells = kept_cells
        self._room = room
        self._is_enabled = is_enabled
        self._term = tables.term
        self.problem = ''               # why the copies are not made, if a person must act

    def table_changed(self) -> None:
        if self._is_enabled:
            self._term.set_timer(TIMER, self._node.now, self._review)

    def _review(self) -> None:
        self.problem = ''
        table = self._tables.in_force
        ids = self._storages.staying(table.leaving)
        replicas = default_replicas(map(self._members.machine_of, ids))
        if has_floor(table):
            keep_number(self._notes)
        elif not replicas:              # a choice on one machine must not prevent its growth
            self._notes.put(REPLICAS_DECIDED)
        if self._notes.read(REPLICAS_DECIDED):
            return
        if replicas <= table.replicas:
            return                      # a further storage comes with another table
        if self._may_begin(table, ids):
            self._begin(table, replicas)
        self._term.set_timer(TIMER, self._node.now + POLL, self._review)

    def _may_begin(self, table: PartitionTable, ids: list[str]) -> bool:
        """A node that is down may have been downgraded, and a primary of NEO 2.9 has no floor."""
        if self._node.phase != ClusterState.RUNNING or self._tables.pending or table.restoring:
            return False
        reached = self._members.reached()
        if not all(id in reached or id == self._node.id for id in table.masters):
            return False
        if not all(map(self._storages.has_room, ids)):
            return False
        return all(peer.version >= NEO_3_0 for peer in reached.values())

    def _begin(self, table: PartitionTable, most: int) -> None:
        """Raise the number of replicas as far as there is room, or report who lacks it."""
        homes = self._storages.takers(table.leaving)
        sizes = self._storages.disk_sizes(homes)
        room = self._room(table, list(homes))
        for replicas in range(most, table.replicas, -1):
            wanted = balance.tweak(table.amended(replicas=replicas), homes, table.leaving, sizes)
            cramped = [id for id in homes
                       if max(0.0, room[id]) < len(wanted.rows_of(id)) - len(table.rows_of(id))]
            if not cramped:
                self._write(table, wanted)
                return
        copies = 'two copies' if table.replicas else 'one copy'
        self.problem = as_reason(NO_ROOM % (
            copies, ', '.join(map(self._members.describe, cramped)), table.replicas))

    def _write(self, table: PartitionTable, wanted: PartitionTable) -> None:
        after = self._kept_cells.keep(table, wanted)
        if after.rebuild.stand_ins:     # they are ordinary copies now, as after `neoctl tweak`
            after = after.with_rebuild(after.rebuild._replace(stand_ins=()))
        self._node.log('the site keeps %d copies from now on. %s', after.replicas + 1,
                       moves_text(table, after))
        self._floor.prepare_replicas(after)
        self._tables.write(after)
