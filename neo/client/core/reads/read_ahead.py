"""Read-ahead: loading into the cache what the application will probably ask for next.

A load also returns the objects that its object refers to (`around` of Load).  When one of these is
used, its own references are requested in the background, and bring further ones.  The same goes for
objects in the partitions of other storages, and for those that the application prefetches.  While
the application uses objects faster than requests are answered, references are batched into one
request.

Unused objects cost time too, so a balance is kept: when most read-ahead was wasted, only an
occasional load still tries it."""
from collections import deque
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from ....cluster.node import Peer
from ....cluster.references import references
from ....protocol import limits
from ....protocol.errors import ProtocolError
from ....protocol.packets import Error, LoadSome
from ....protocol.types import CHUNKS, ClusterState
from ..operation import Operation
from .cache import OVERHEAD, Cache
from .loads import LoadObject, from_readable, keep, make_sense

if TYPE_CHECKING:
    from ..client import Client

WORTH = 10              # one used object pays for this many that were read ahead
MOST = 1000             # bound of the balance, above and below zero
TRIES = 100             # while the balance is negative, one load in this many reads ahead


class Ahead:
    """Reads up to `most` objects ahead with each load; 0 disables read-ahead."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._balance = MOST
        self._came = self._used = 0     # the cache's counters when the balance was last updated
        self._left_out = 0
        self.coming: dict[int, Fetch] = {}              # by oid
        self.later: deque[tuple[Sequence[int], int]] = deque()      # to prefetch, and `before`
        self.gathered: dict[int, None] = {}     # oids to request together …
        self._before = 0                        # … at this snapshot
        self.talked = 0.0               # time of the last request or answer

    def around(self, cache: Cache, oid: int) -> int:
        """Return how many objects to read ahead with the load of `oid`."""
        if not (self._most and cache.max_size) or oid >= CHUNKS or cache.knows(oid):
            return 0                    # if it was cached before, so were its references
        self._weigh(cache)
        if self._balance <= 0:
            self._left_out += 1
            if self._left_out % TRIES:
                return 0
        return self._most

    def _weigh(self, cache: Cache) -> None:
        came, used = cache.along, cache.along_used
        gain = WORTH * (used - self._used) - (came - self._came)
        self._came, self._used = came, used
        self._balance = max(-MOST, min(MOST, self._balance + gain))

    def around_some(self) -> int:
        """Return how many objects to read ahead with a fetch that is itself speculative."""
        return self._most if self._balance > 0 else 0

    def next(self, cache: Cache, encoding: int, data: bytes) -> list[int]:
        """Return the oids to fetch when a read-ahead object is used.  This needs no lock."""
        if not self._most or self._balance <= 0:
            return []
        return [oid for oid in references(encoding, data)[:self._most]
                if oid not in self.coming and not cache.knows(oid)]

    def follow(self, client: 'Client', oids: Iterable[int], before: int) -> None:
        """Fetch the oids that `next` returned, at once or in a later batch."""
        if before != self._before:
            self.fetch_gathered(client)
            self._before = before
        self.gathered.update(dict.fromkeys(oids))
        if len(self.gathered) >= self._most or client.now - self.talked >= limits.AHEAD_PAUSE:
            self.fetch_gathered(client)

    def fetch_gathered(self, client: 'Client') -> None:
        if self.gathered:
            oids, self.gathered, self.talked = self.gathered, {}, client.now
            self.fetch(client, oids, self._before)

    def prefetch(self, client: 'Client', oids: Sequence[int], before: int) -> None:
        """Start loading these objects, unless they would only evict earlier prefetched ones."""
        if sum([len(some) for some, _ in self.later]) * OVERHEAD < client.cache.max_size:
            self.later.append((oids, before))
            self.send_queued(client)

    def send_queued(self, client: 'Client') -> None:
        while self.later and len(self.coming) + limits.PREFETCHED_AT_ONCE <= limits.AHEAD_WINDOW:
            self.fetch(client, *self.later.popleft(), True)

    def fetch(self, client: 'Client', oids: Iterable[int], before: int,
              wanted: bool = False) -> None:
        """Start loading the objects that are neither cached nor requested.  If they are `wanted`
        rather than speculative, load singly those that cannot be batched."""
        cache, heard, table = client.cache, client.heard, client.table
        if not cache.max_size:
            return
        self._weigh(cache)
        missing = [oid for oid in dict.fromkeys(oids) if 0 <= oid < CHUNKS and (
            oid not in self.coming and not cache.holds(oid, before, heard))]
        if not wanted:
            del missing[max(0, limits.AHEAD_WINDOW - len(self.coming)):]
        by_peer: dict[Peer | None, list[int]] = {}
        for oid in missing:
            peer = client.links.any_of(table.readable[table.placement.of_oid(oid)], oid) if (
                client.phase == ClusterState.RUNNING) else None
            by_peer.setdefault(peer, []).append(oid)
        for peer, some in by_peer.items():
            if peer is not None and peer.knows(LoadSome):
                for start in range(0, len(some), limits.LOADS_AT_ONCE):
                    Fetch(some[start:start + limits.LOADS_AT_ONCE], before, wanted).send(
                        client, peer)
            elif wanted:
                load_each(client, some, before)


def load_each(client: 'Client', oids: Iterable[int], before: int) -> None:
    """Load objects singly in the background; beyond a limit, leave the rest until it is needed."""
    for oid in oids:
        if len(client.operations.unfinished) >= limits.LOAD_WINDOW:
            return
        load = LoadObject(oid, before)
        load.internal = True
        client.attempt(load)


class Fetch(Operation):
    """A background load of many objects from one storage.  Loads of these objects wait for it."""

    __slots__ = 'oids', 'before', 'wanted', 'known', 'table', 'peer', 'asked', 'waiting'

    internal = True

    def __init__(self, oids: Sequence[int], before: int, wanted: bool) -> None:
        super().__init__()
        self.oids, self.before, self.wanted = oids, before, wanted
        self.waiting: list[LoadObject] = []

    def send(self, client: 'Client', peer: Peer) -> None:
        self.known, self.table = min(self.before, client.heard + 1), client.table
        self.peer, self.asked = peer, client.now
        client.ahead.coming.update(dict.fromkeys(self.oids, self))
        client.operations.wait_for(client, self)
        around = 0 if self.wanted else client.ahead.around_some()
        client.ask(peer, LoadSome(tuple(self.oids), self.before, around), self)

    def wait(self, client: 'Client', load: LoadObject) -> LoadObject:
        self.waiting.append(load)
        client.operations.wait_for(client, load)
        return load

    def look(self, client: 'Client') -> None:
        if client.now - self.asked >= limits.READ_PATIENCE:
            client.links.keeps_waiting(client, self.peer)
            self.succeed(client)        # other storages may serve the waiting loads

    def finished(self, client: 'Client') -> None:
        coming = client.ahead.coming
        for oid in self.oids:
            if coming.get(oid) is self:
                del coming[oid]
        for load in self.waiting:
            load.came(client)
        client.ahead.send_queued(client)

    def answered(self, client: 'Client', peer: Peer, answer: LoadSome.Answer) -> None:
        if self.done:
            return
        client.ahead.talked = client.now
        came = {loaded.oid for loaded in answer.records}
        if not (make_sense(answer.records, self.before)
                and (came.issubset(self.oids) or not self.wanted)
                and 0 < answer.looked_at <= len(self.oids)):
            self.succeed(client)
            raise ProtocolError('unexpected answer to LoadSome')
        keep(client, from_readable(answer.records, peer.id, self.table), self.known, self.wanted)
        self.succeed(client)
        if self.wanted:
            client.ahead.fetch(client, self.oids[answer.looked_at:], self.before, True)
            load_each(client, [oid for oid in self.oids[:answer.looked_at] if oid not in came],
                      self.before)

    def refused(self, client: 'Client', peer: Peer, error: Error) -> None:
        self.succeed(client)

    def lost(self, client: 'Client', peer: Peer) -> None:
        client.ahead.later.clear()      # the rest is loaded when it is needed
        self.succeed(client)
