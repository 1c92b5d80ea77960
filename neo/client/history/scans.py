"""Scans read many partitions at once, page by page: the history, all objects, or an undo's."""
from collections.abc import Iterable, Sequence
from itertools import islice
from operator import attrgetter, lt
from typing import Any, NamedTuple

from ...cluster.nodes.node import Peer
from ...protocol.packets import FindEarlier, PrepareUndo
from ...protocol.types import MAX_ID, RecordPosition
from ..exception import SiteChanged
from ..load.failover import Fetcher, Read

PLACE = attrgetter('tid', 'oid')     # of a record in the history


class Regroup(NamedTuple):
    """Returned instead of a page when no single storage can serve these partitions."""
    groups: list[tuple[int, ...]]   # groups that can be read together


class Group(tuple[int, ...]):
    """Partitions of one of two listed sites: the other site divides its data differently."""

    cluster_id: bytes

    def __new__(cls, partitions: Sequence[int], cluster_id: bytes) -> 'Group':
        group = super().__new__(cls, partitions)
        group.cluster_id = cluster_id
        return group


def by_storage(readable: Sequence[Sequence[str]], partitions: Iterable[int]) -> dict[
        str | None, tuple[int, ...]]:
    """Return which of these partitions each storage can serve; None: those without a copy."""
    held: dict[str | None, list[int]] = {}
    for partition in sorted(partitions):
        for storage in readable[partition] or (None,):
            held.setdefault(storage, []).append(partition)
    return {storage: tuple(own) for storage, own in held.items()}


class RowsRead(Read):
    """A read from a storage that serves all `partitions`.  Result: Regroup if there is none.

    If a `storage` is named, no other one is asked unless that one is down, no longer has these
    partitions, or answers that its data is corrupt."""

    __slots__ = 'partitions', 'storage', 'cluster_id'

    def __init__(self, packet: Any, partitions: tuple[int, ...],
                 storage: str | None = None) -> None:
        super().__init__(packet, 0)
        self.partitions, self.storage = partitions, storage
        self.cluster_id = getattr(partitions, 'cluster_id', None)

    def resume(self, client: Fetcher) -> None:
        if not self.fail_if_moved(client):
            super().resume(client)

    def fail_if_moved(self, client: Fetcher) -> bool:
        """Fail if these partitions are those of the other site."""
        if client.sites is not None:
            self.cluster_id = self.cluster_id or client.table_of
            if self.cluster_id != client.cluster_id or (
                    max(self.partitions) >= client.table.partitions):
                self.fail(client, SiteChanged())
        return bool(self.done)

    def partition(self, client: Fetcher) -> int:
        return self.partitions[0]

    def candidates(self, client: Fetcher) -> Sequence[str]:
        readable, partitions = client.table.readable, self.partitions
        found = [id for id in readable[partitions[0]]
                 if all(id in readable[partition] for partition in partitions)]
        storage = self.storage
        if storage and storage in found and client.links.is_running(storage) and (
                storage not in (self.broken or ())):
            return [storage]
        return found

    def has_choice(self, client: Fetcher, peer: Peer) -> bool:
        if peer.id == self.storage and self.candidates(client) == [self.storage]:
            return False
        readable = client.table.readable
        return super().has_choice(client, peer) or all(
            self.is_elsewhere(client, peer, readable[partition]) for partition in self.partitions)

    def nowhere(self, client: Fetcher, candidates: Sequence[str]) -> None:
        partitions = self.partitions
        if len(partitions) == 1:
            super().nowhere(client, candidates)
        elif candidates and self.broken and self.broken.keys() >= set(candidates):
            # One partition is corrupt, and may be intact on a storage that lacks the others.
            half = len(partitions) // 2
            self.succeed(client, Regroup([client.group(partitions[:half]),
                                          client.group(partitions[half:])]))
        else:
            # Other storages may have them, even if none has them all.
            groups = client.groups(partitions)
            if len(groups) > 1:
                self.succeed(client, Regroup(groups))
            else:
                super().nowhere(client, candidates)


class Chunk(RowsRead):
    """One page of a scan.  Result: `(items, next position or None)`, or Regroup."""

    __slots__ = ()

    def __init__(self, packet: Any, storage: str | None = None) -> None:
        super().__init__(packet, packet.rows, storage)

    def ids(self) -> tuple[int, ...]:
        return self.packet.start, self.packet.stop


class TransactionsChunk(Chunk):

    __slots__ = ()

    def makes_sense(self, answer: Any) -> bool:
        packet = self.packet
        tids = [described.tid for described in answer.transactions]
        return _within(tids, packet.start, packet.stop) and _ascending(tids) and (
            answer.next is None or packet.start < answer.next <= packet.stop)

    def take(self, client: Fetcher, answer: Any) -> None:
        self.succeed(client, (answer.transactions, answer.next))


class RecordsChunk(Chunk):

    __slots__ = ()

    def makes_sense(self, answer: Any) -> bool:
        packet = self.packet
        places = list(map(PLACE, answer.records))
        if not (_within(places, (packet.start,), (packet.stop,)) and _ascending(places)):
            return False
        position = RecordPosition(packet.start, packet.after_oid)
        return answer.next is None or answer.next.place > position.place

    def take(self, client: Fetcher, answer: Any) -> None:
        self.succeed(client, (answer.records, answer.next))


class ObjectsChunk(Chunk):
    """A page of ListObjects or ListSerials."""

    __slots__ = ()

    def ids(self) -> tuple[int, ...]:
        return self.packet.start, self.packet.before

    def makes_sense(self, answer: Any) -> bool:
        records, next = answer.values()
        start, before = self.ids()
        oids = [record.oid for record in records]
        is_ordered = _within(oids, start, MAX_ID) and _ascending(oids)
        if not (is_ordered and all([record.tid < before for record in records])):
            return False
        return next is None or next > (oids[-1] if oids else start)


def _within(places: Sequence[Any], start: Any, stop: Any) -> bool:
    return not places or start <= places[0] and places[-1] < stop


def _ascending(values: Sequence[Any]) -> bool:
    return all(map(lt, values, islice(values, 1, None)))


class Preparation(RowsRead):
    """Result: `[Undone]`, or Regroup."""

    __slots__ = ()

    def __init__(self, tid: int, partitions: tuple[int, ...], oids: tuple[int, ...]) -> None:
        super().__init__(PrepareUndo(tid, oids), partitions)

    def ids(self) -> tuple[int, ...]:
        return self.packet.tid, *self.packet.oids

    def makes_sense(self, answer: Any) -> bool:
        tid, oids = self.packet.tid, set(self.packet.oids)
        if answer.tid != tid:
            return False
        for undone in answer.objects:
            restores_earlier = undone.before is None or undone.before < tid
            if not (undone.oid in oids and undone.current >= tid and restores_earlier):
                return False
        return True

    def take(self, client: Fetcher, answer: Any) -> None:
        self.succeed(client, list(answer.objects))


class Earlier(RowsRead):
    """Result: a tid or None, or Regroup."""

    __slots__ = ()

    def __init__(self, partitions: tuple[int, ...], before: int, count: int) -> None:
        super().__init__(FindEarlier(before, count), partitions)

    def ids(self) -> tuple[int, ...]:
        return self.packet.before,

    def makes_sense(self, answer: Any) -> bool:
        return answer.tid is None or answer.tid < self.packet.before

    def take(self, client: Fetcher, answer: Any) -> None:
        self.succeed(client, answer.tid)
