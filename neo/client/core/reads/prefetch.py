"""`prefetch`: loading into the cache, in the background, objects that the application will need."""
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Protocol

from ....cluster.nodes.node import Peer
from ....protocol import limits
from ....protocol.errors import ProtocolError
from ....protocol.packets import Error, LoadSome
from ....protocol.types import CHUNKS, ClusterState
from ..operation import Operation
from .cache import OVERHEAD, Cache
from .changes import HORIZONS, Changes
from .failover import Fetcher
from .loads import LoadObject, keep, make_sense


class Prefetcher(Fetcher, Protocol):
    """The client, as prefetching needs it."""

    cache: Cache
    changes: Changes
    prefetches: 'Prefetches'


class Prefetches:

    def __init__(self) -> None:
        self.coming: dict[int, Fetch] = {}              # by oid
        self.later: deque[tuple[Sequence[int], int]] = deque()      # to prefetch, and `before`

    def prefetch(self, client: Prefetcher, oids: Sequence[int], before: int) -> None:
        """Start loading these objects, unless they would only evict earlier prefetched ones."""
        if sum([len(some) for some, _ in self.later]) * OVERHEAD < client.cache.max_size:
            self.later.append((oids, before))
            self.send_queued(client)

    def send_queued(self, client: Prefetcher) -> None:
        while self.later and len(self.coming) + limits.PREFETCHED_AT_ONCE <= limits.AHEAD_WINDOW:
            self.fetch(client, *self.later.popleft())

    def fetch(self, client: Prefetcher, oids: Iterable[int], before: int) -> None:
        """Start loading the objects that are neither cached nor requested; singly those that
        cannot be batched."""
        cache, heard, table = client.cache, client.heard, client.table
        if not cache.max_size:
            return
        missing = [oid for oid in dict.fromkeys(oids) if 0 <= oid < CHUNKS and (
            oid not in self.coming and not cache.holds(oid, before, heard))]
        by_peer: dict[Peer | None, list[int]] = {}
        if client.phase == ClusterState.RUNNING:
            partitions = table.placement.of_oids(missing)
            peers = {partition: client.links.any_of(table.readable[partition], partition)
                     for partition in set(partitions)}
            for oid, partition in zip(missing, partitions):
                by_peer.setdefault(peers[partition], []).append(oid)
        else:
            by_peer[None] = missing
        for peer, some in by_peer.items():
            if peer is not None:
                for start in range(0, len(some), limits.LOADS_AT_ONCE):
                    Fetch(some[start:start + limits.LOADS_AT_ONCE], before).send(client, peer)
            else:
                load_each(client, some, before)


def load_each(client: Prefetcher, oids: Iterable[int], before: int) -> None:
    """Load objects singly in the background; beyond a limit, leave the rest until it is needed."""
    for oid in oids:
        if len(client.operations.unfinished) >= limits.LOAD_WINDOW:
            return
        load = LoadObject(oid, before)
        load.internal = True
        client.attempt(load)


class Fetch(Operation):
    """A background load of many objects from one storage.  Loads of these objects wait for it."""

    __slots__ = 'oids', 'before', 'known', 'peer', 'asked', 'waiting'

    internal = True

    def __init__(self, oids: Sequence[int], before: int) -> None:
        super().__init__()
        self.oids, self.before = oids, before
        self.waiting: list[LoadObject] = []

    def send(self, client: Prefetcher, peer: Peer) -> None:
        self.known = min(self.before, client.heard + 1)
        horizon = 0
        if self.known < client.changes.since and peer.version >= HORIZONS:
            self.known = horizon = client.heard + 1
        self.peer, self.asked = peer, client.now
        client.prefetches.coming.update(dict.fromkeys(self.oids, self))
        client.operations.wait_for(client, self)
        client.ask(peer, LoadSome(tuple(self.oids), self.before, 0, horizon), self)

    def wait(self, client: Prefetcher, load: LoadObject) -> LoadObject:
        self.waiting.append(load)
        client.operations.wait_for(client, load)
        return load

    def look(self, client: Prefetcher) -> None:
        if client.now - self.asked >= limits.READ_PATIENCE:
            client.links.keeps_waiting(client, self.peer)
            self.succeed(client)        # other storages may serve the waiting loads

    def finished(self, client: Prefetcher) -> None:
        coming = client.prefetches.coming
        for oid in self.oids:
            if coming.get(oid) is self:
                del coming[oid]
        for load in self.waiting:
            load.came(client)
        client.prefetches.send_queued(client)

    def answered(self, client: Prefetcher, peer: Peer, answer: LoadSome.Answer) -> None:
        if self.done:
            return
        came = {loaded.oid for loaded in answer.records}
        if not (make_sense(answer.records, self.before) and came.issubset(self.oids)
                and 0 < answer.looked_at <= len(self.oids)):
            self.succeed(client)
            raise ProtocolError('unexpected answer to LoadSome')
        keep(client, answer.records, self.known, True)
        self.succeed(client)
        client.prefetches.fetch(client, self.oids[answer.looked_at:], self.before)
        load_each(client, [oid for oid in self.oids[:answer.looked_at] if oid not in came],
                  self.before)

    def refused(self, client: Prefetcher, peer: Peer, error: Error) -> None:
        self.succeed(client)

    def lost(self, client: Prefetcher, peer: Peer) -> None:
        client.prefetches.later.clear()      # the rest is loaded when it is needed
        self.succeed(client)
