"""Which storages belong to the cluster, and which can be given rows."""
from collections.abc import Container

from ..cluster.ids import node_order
from ..cluster.node import Peer, refused
from .members import Members
from .tables import Tables


class Storages:

    def __init__(self, members: Members, tables: Tables) -> None:
        self._members, self._tables = members, tables

    def all(self) -> list[str]:
        """Ids of those there are, and of those that belong to the cluster, in order."""
        return sorted({*self._members.storages, *self._tables.storages(), *self._members.added()},
                      key=node_order)

    def belongs(self, id: str) -> bool:
        """Was it added to the cluster?"""
        return self._members.is_added(id) or id in self._tables.storages()

    def check(self, id: str) -> None:
        """Raises Refused if it does not belong to the cluster."""
        if not self.belongs(id):
            raise refused('%s is waiting to be added: it does not belong to the cluster yet' if (
                id in self._members.storages) else 'there is no storage %s in the cluster', id)

    def staying(self, leaving: Container[str]) -> list[str]:
        """Ids of those that belong to it, without those that leave."""
        return [id for id in self.all() if self.belongs(id) and id not in leaving]

    def takers(self, leaving: Container[str]) -> dict[str, str]:
        """{id: machine} of those among them that can be given rows now."""
        return {id: self._members.storages[id].data.topology for id in self.staying(leaving)
                if self.has_room(id)}

    def is_ready(self, id: str) -> bool:
        """Does it run, and know what the others do?"""
        peer = self._members.storages.get(id)
        return peer is not None and peer.data.settled and peer.data.holds(self._tables.in_force)

    def has_room(self, id: str) -> bool:
        """Can it be given rows now?  The last table may still be on its way there, as just after
        another order: that is in force with a majority."""
        peer = self._members.storages.get(id)
        if peer is None or peer.data.unreachable:
            return False
        return not self.is_full(id) and (self.is_ready(id) or (
            peer.data.settled and peer.data.held is not None and not peer.silent))

    def is_full(self, id: str) -> bool:
        """Has this one, which is there, no space for what it has missed?"""
        return bool(self._members.storages[id].data.full
                    and id in self._tables.newest.out_of_date)

    def look_for_room(self) -> None:
        """Who has caught up had space for that: what it lacks later is another matter."""
        lacking = self._tables.newest.out_of_date
        for id, peer in self._members.storages.items():
            peer.data.full = peer.data.full and id in lacking

    def lacks(self, peer: Peer) -> tuple[int, ...]:
        """Rows in which records of a storage are broken."""
        # It may have said so before the table was known, and is not trusted to name rows of that.
        rows = self._tables.newest.partitions
        return tuple([row for row in peer.data.lacks if row < rows])
