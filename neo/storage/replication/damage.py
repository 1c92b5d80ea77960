"""The durable list of the corrupt records of a storage, which repair.py works through."""
from collections.abc import Callable, Collection

from ...protocol.types import RecordPosition, RowCopy
from ..base import StorageBase

REPAIR = 'repair'               # timer
PLACES = 500                    # are listed: a partition with more is replicated again
SOON = .05                      # seconds until the next place is examined

Place = tuple[int, int | None]  # tid and oid of a record; no oid: of metadata


class Damage:

    def __init__(self, node: StorageBase, on_change: Callable[[], None]) -> None:
        self._node, self._on_change = node, on_change
        # When each place is to be examined, in the order in which they were found.
        self.places: dict[Place, float] = dict.fromkeys(map(tuple, node.state.broken), 0.0)
        self.asked: Place | None = None         # requested from other copies right now
        self.missing: dict[Place, set[str]] = {}        # storages that lack the record too
        self.hopeless: set[int] = set()         # partitions that cannot be repaired in place
        self.outvoted: set[Place] = set()       # listed because most other copies differ there
        self.unnamed = set(node.state.unnamed)  # partitions with more damage than is listed
        # Since a destroyed page was last met, a check of these partitions has begun, and has ended.
        self._rereading: set[int] = set()
        self._reread: set[int] = set()

    def found(self, place: Place | None) -> bool:
        """List a corrupt place; return whether it will be repaired if another copy has it."""
        if place is None or not self._node.placement.partitions:
            return False
        partition = self.partition(place)
        if partition in self.hopeless:
            return False
        if place not in self.places:
            if len(self.places) >= PLACES:
                if partition not in self.unnamed:
                    self.unnamed.add(partition)
                    self.save()
                return False
            self.places[place] = 0.0
            self.save()
        self.schedule()
        return True

    def found_destroyed_page(self, message: str) -> None:
        """Remember damage that names no record, and so may be in any partition."""
        node = self._node
        self._rereading.clear()
        self._reread.clear()
        if node.placement.partitions and not node.state.destroyed:
            node.state.put(destroyed=message)
            node.lazily()

    def check_begins(self, partitions: Collection[int]) -> None:
        self._rereading.update(partitions)

    def check_ended(self, partitions: set[int]) -> bool:
        """Forget a destroyed page once checks have read all partitions without meeting it.  Return
        whether that has happened now."""
        node = self._node
        self._reread |= self._rereading & partitions
        if not node.state.destroyed or not self._reread.issuperset(node.writable):
            return False
        node.state.put(destroyed='')
        node.lazily()
        return True

    def partition(self, place: Place) -> int:
        return self._node.placement.of_place(*place)

    def partitions(self) -> tuple[int, ...]:
        return tuple(sorted(self.unnamed.union(map(self.partition, self.places)))) if (
            self._node.placement.partitions) else ()

    def positions(self) -> list[RecordPosition]:
        """Return all places, and the `unnamed` partitions as oids at tid 0."""
        return [RecordPosition(*place) for place in self.places] + [
            RecordPosition(0, partition) for partition in sorted(self.unnamed)]

    def useless_copies(self) -> tuple[RowCopy, ...]:
        """Return the other copies that have none of the corrupt records of their partition."""
        common: dict[int, set[str]] = {}
        for place in self.places if self.missing else ():
            partition, ids = self.partition(place), self.missing.get(place, set())
            common[partition] = common.get(partition, ids) & ids
        return tuple([RowCopy(partition, id) for partition, ids in sorted(common.items())
                      if partition not in self.unnamed for id in sorted(ids)])

    def save(self) -> None:
        self._node.state.put(broken=tuple(self.places), unnamed=tuple(sorted(self.unnamed)))
        self._node.lazily()
        self._on_change()

    def schedule(self) -> None:
        if self.places and self.asked is None:
            self._node.set_timer(REPAIR, self._node.now + SOON)

    def retry(self, partitions: Collection[int]) -> None:
        """Examine these again.  After replication, other copies may have what was corrupt in the
        source: it is fetched before the partition becomes readable, as they may be dropped then."""
        self.places = {place: 0.0 if self.partition(place) in partitions else at
                       for place, at in self.places.items()}
        self.missing = {place: ids for place, ids in self.missing.items()
                        if self.partition(place) not in partitions}
        self.schedule()
