"""Which storages belong to the cluster, and which can be given partitions."""
from collections.abc import Container, Iterable

from ..cluster.ids import node_order
from ..cluster.nodes.node import Peer, refused
from ..protocol.types import Departure
from .members import Members
from .tables import Tables


def is_damaged(storage: Peer) -> bool:
    """Return whether a storage has data that is corrupt, missing or disputed."""
    data = storage.data
    return bool(data.lacks or data.lacks_files or data.broken or data.doubtful)


class Storages:

    def __init__(self, members: Members, tables: Tables) -> None:
        self._members, self._tables = members, tables

    def all(self) -> list[str]:
        """Return the sorted ids of the storages that are connected or belong to the cluster."""
        return sorted({*self._members.storages, *self._tables.storages(), *self._members.added()},
                      key=node_order)

    def belongs(self, id: str) -> bool:
        return self._members.is_added(id) or id in self._tables.storages()

    def check(self, id: str) -> None:
        if not self.belongs(id):
            raise refused('%s is waiting to be added: it does not belong to the cluster yet' if (
                id in self._members.storages) else 'there is no storage %s in the cluster', id)

    def in_reserve(self) -> list[str]:
        """Return the replaced storages that are back with their old database, while a copy is
        missing or damaged.  Adding one erases that database."""
        ids = [id for id, member in self._members.known.items()
               if member.left == Departure.REPLACED and id in self._members.storages]
        return ids if ids and not self._are_copies_intact() else []

    def _are_copies_intact(self) -> bool:
        table, present = self._tables.newest, self._members.storages
        if table.disputes or any(is_damaged(peer) for peer in present.values()):
            return False
        return all(len(ids) > table.replicas for ids in table.readable)

    def staying(self, leaving: Container[str]) -> list[str]:
        return [id for id in self.all() if self.belongs(id) and id not in leaving]

    def takers(self, leaving: Container[str]) -> dict[str, str]:
        """Return {id: machine} of the staying storages that can be given partitions now."""
        return {id: self._members.storages[id].data.topology for id in self.staying(leaving)
                if self.has_room(id)}

    def disk_sizes(self, ids: Iterable[str]) -> dict[str, int | None]:
        """Return the bytes of these connected storages' disks; None where that is unknown."""
        return {id: self._members.storages[id].data.space.size for id in ids}

    def is_ready(self, id: str) -> bool:
        """Return whether this storage is connected, resolved, and has the committed table."""
        peer = self._members.storages.get(id)
        return peer is not None and peer.data.settled and peer.data.holds(self._tables.in_force)

    def has_room(self, id: str) -> bool:
        """Return whether this storage can be given partitions now.  Just after another command, it
        may not have the last table yet: committing a table does not take all storages."""
        peer = self._members.storages.get(id)
        if peer is None or peer.data.unreachable:
            return False
        is_responsive = peer.data.settled and peer.data.held is not None and not peer.silent
        return not self.is_full(id) and (self.is_ready(id) or is_responsive)

    def is_full(self, id: str) -> bool:
        """Return whether this connected storage lacks the space to catch up."""
        return bool(self._members.storages[id].data.full
                    and id in self._tables.newest.out_of_date)

    def clear_full_flags(self) -> None:
        """Clear the full flag of storages that have caught up, since they had the space."""
        lacking = self._tables.newest.out_of_date
        for id, peer in self._members.storages.items():
            peer.data.full = peer.data.full and id in lacking

    def lacks(self, peer: Peer) -> tuple[int, ...]:
        """Return the partitions in which this storage has corrupt records."""
        # The report may predate the table, so its partition numbers are not trusted.
        count = self._tables.newest.partitions
        return tuple([partition for partition in peer.data.lacks if partition < count])
