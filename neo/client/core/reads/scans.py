"""Scans read many rows at once, chunk by chunk: the history, or all objects."""
from collections.abc import Sequence
from itertools import islice
from operator import attrgetter, lt
from typing import Any, NamedTuple

from ....protocol.types import MAX_ID
from .failover import Read

PLACE = attrgetter('tid', 'oid')     # of a record in the history


class Regroup(NamedTuple):
    """Instead of a chunk: these rows can't be read together from one storage (any more)."""
    groups: list[tuple[int, ...]]   # how they may be read


class RowsRead(Read):
    """Of one storage that can read all of `rows`.  Result: Regroup if there is none (any more).

    If a `storage` is named, no other one is asked unless that one is down, no longer has these
    partitions, or answers that its data is corrupt."""

    __slots__ = 'rows', 'storage'

    def __init__(self, packet: Any, rows: tuple[int, ...], storage: str | None = None) -> None:
        super().__init__(packet, 0)
        self.rows, self.storage = rows, storage

    def candidates(self, client: Any) -> Sequence[str]:
        readable, rows = client.table.readable, self.rows
        found = [s for s in readable[rows[0]] if all(s in readable[row] for row in rows)]
        storage = self.storage
        if storage and storage in found and client.links.is_running(storage) and (
                storage not in (self.broken or ())):
            return [storage]
        return found

    def has_choice(self, client: Any) -> bool:
        if self.peer.id == self.storage and self.candidates(client) == [self.storage]:
            return False
        readable = client.table.readable
        return super().has_choice(client) or all(
            self.is_elsewhere(client, readable[row]) for row in self.rows)

    def nowhere(self, client: Any, candidates: Sequence[str]) -> None:
        rows = self.rows
        if len(rows) == 1:
            super().nowhere(client, candidates)
        elif candidates and self.broken and self.broken.keys() >= set(candidates):
            # One of these rows, which may be whole on a storage that does not have the others.
            half = len(rows) // 2
            self.succeed(client, Regroup([rows[:half], rows[half:]]))
        else:
            # Others may have them, if none of them has all.
            groups = client.groups(rows)
            if len(groups) > 1:
                self.succeed(client, Regroup(groups))
            else:
                super().nowhere(client, candidates)


class Chunk(RowsRead):
    """Result: `(what was found, where to go on or None)`, or Regroup."""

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

    def take(self, client: Any, answer: Any) -> None:
        self.succeed(client, (answer.transactions, answer.next))


class RecordsChunk(Chunk):

    __slots__ = ()

    def makes_sense(self, answer: Any) -> bool:
        packet = self.packet
        places = list(map(PLACE, answer.records))
        return _within(places, (packet.start,), (packet.stop,)) and (
            _ascending(places)) and (answer.next is None or _place(*answer.next) > _place(
                packet.start, packet.after_oid))

    def take(self, client: Any, answer: Any) -> None:
        self.succeed(client, (answer.records, answer.next))


class ObjectsChunk(Chunk):

    __slots__ = ()

    def ids(self) -> tuple[int, ...]:
        return self.packet.start, self.packet.before

    def makes_sense(self, answer: Any) -> bool:
        start, before = self.ids()
        oids = [record.oid for record in answer.records]
        return _within(oids, start, MAX_ID) and _ascending(oids) and (
            all([record.tid < before for record in answer.records])) and (
                answer.next is None or answer.next > (oids[-1] if oids else start))


def _place(tid: int, after_oid: int | None) -> tuple[int, int]:
    return tid, -1 if after_oid is None else after_oid


def _within(places: Sequence[Any], start: Any, stop: Any) -> bool:
    return not places or start <= places[0] and places[-1] < stop


def _ascending(values: Sequence[Any]) -> bool:
    return all(map(lt, values, islice(values, 1, None)))
