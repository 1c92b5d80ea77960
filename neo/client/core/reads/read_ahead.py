"""Reading ahead: what the application will probably ask for next is in the cache by then.

An object brings those that it refers to along (`around` of Load).  When one of these is used in its
turn, what it refers to is asked for without waiting, and brings others again.  So are objects in
rows of other storages, and what the application has named itself (prefetch).  While it uses them
faster than requests are answered, what they refer to is gathered into one request.
What nobody uses costs time as well, so there is a balance: when most of what came along was for
nothing, only a load now and then still tries.
"""
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any

from ....cluster.references import references
from ....protocol import limits
from ....protocol.errors import ProtocolError
from ....protocol.packets import LoadSome
from ....protocol.types import CHUNKS, ClusterState
from ..operation import Operation
from .cache import OVERHEAD
from .loads import LoadObject, from_readable, keep, make_sense

WORTH = 10              # one that is used pays for so many that came along
MOST = 1000             # of them that the balance may be above or below zero
TRIES = 100             # loads for each one that tries when it is below


class Ahead:
    """So many objects come along with one that refers to them, at `most`; 0: none do."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._balance = MOST
        self._came = self._used = 0     # of the cache, when the balance was made
        self._left_out = 0
        self.coming: dict[int, Fetch] = {}              # oid -> what brings it
        self.later: deque[tuple[Sequence[int], int]] = deque()      # to prefetch, and `before`
        self.gathered: dict[int, None] = {}     # oids to be asked for together …
        self._before = 0                        # … as of this snapshot
        self.talked = 0.0               # when the last ones were asked for, or have come

    def around(self, cache: Any, oid: int) -> int:
        """How many may come along with this one, which is about to be asked for."""
        if not (self._most and cache.max_size) or oid >= CHUNKS or cache.knows(oid):
            return 0                    # if it was here before, so were they
        self._weigh(cache)
        if self._balance <= 0:
            self._left_out += 1
            if self._left_out % TRIES:
                return 0
        return self._most

    def _weigh(self, cache: Any) -> None:
        came, used = cache.along, cache.along_used
        gain = WORTH * (used - self._used) - (came - self._came)
        self._came, self._used = came, used
        self._balance = max(-MOST, min(MOST, self._balance + gain))

    def around_some(self) -> int:
        """How many may come along with those that are only probable themselves."""
        return self._most if self._balance > 0 else 0

    def next(self, cache: Any, encoding: int, data: bytes) -> list[int]:
        """What is to be fetched when an object that came along is used.  May be called without a
        lock."""
        if not self._most or self._balance <= 0:
            return []
        return [oid for oid in references(encoding, data)[:self._most]
                if oid not in self.coming and not cache.knows(oid)]

    def follow(self, client: Any, oids: Iterable[int], before: int) -> None:
        """Fetch what `next` has given: at once, or with others."""
        if before != self._before:
            self.fetch_gathered(client)
            self._before = before
        self.gathered.update(dict.fromkeys(oids))
        if len(self.gathered) >= self._most or client.now - self.talked >= limits.AHEAD_PAUSE:
            self.fetch_gathered(client)

    def fetch_gathered(self, client: Any) -> None:
        if self.gathered:
            oids, self.gathered, self.talked = self.gathered, {}, client.now
            self.fetch(client, oids, self._before)

    def prefetch(self, client: Any, oids: Sequence[int], before: int) -> None:
        """Begin to load what the application has named.  More than the cache can hold would push
        out what has come first."""
        if sum([len(some) for some, _ in self.later]) * OVERHEAD < client.cache.max_size:
            self.later.append((oids, before))
            self.go_on(client)

    def go_on(self, client: Any) -> None:
        """Ask for what had no room before."""
        while self.later and len(self.coming) + limits.PREFETCHED_AT_ONCE <= limits.AHEAD_WINDOW:
            self.fetch(client, *self.later.popleft(), True)

    def fetch(self, client: Any, oids: Iterable[int], before: int, wanted: bool = False) -> None:
        """Begin to load what is neither in the cache nor on its way.  If it is `wanted`, and not
        only probable, what can't come together is loaded one by one."""
        cache, heard, readable = client.cache, client.heard, client.table and client.table.readable
        if not cache.max_size:
            return
        self._weigh(cache)
        missing = [oid for oid in dict.fromkeys(oids) if 0 <= oid < CHUNKS and (
            oid not in self.coming and not cache.holds(oid, before, heard))]
        if not wanted:
            del missing[max(0, limits.AHEAD_WINDOW - len(self.coming)):]
        by_peer: dict[Any, list[int]] = {}
        for oid in missing:
            peer = client.links.any_of(readable[oid % len(readable)], oid) if (
                client.phase == ClusterState.RUNNING) else None
            by_peer.setdefault(peer, []).append(oid)
        for peer, some in by_peer.items():
            if peer is not None and peer.knows(LoadSome):
                for start in range(0, len(some), limits.LOADS_AT_ONCE):
                    Fetch(some[start:start + limits.LOADS_AT_ONCE], before, wanted).send(
                        client, peer)
            elif wanted:
                load_each(client, some, before)


def load_each(client: Any, oids: Iterable[int], before: int) -> None:
    """Nobody waits for it.  Beyond a limit, the rest is left for when it is needed."""
    for oid in oids:
        if len(client.operations.unfinished) >= limits.LOAD_WINDOW:
            return
        load = LoadObject(oid, before)
        load.internal = True
        client.attempt(load)


class Fetch(Operation):
    """Many objects that come together from one storage.  Nobody waits for it but who asks for one
    of them meanwhile."""

    __slots__ = 'oids', 'before', 'wanted', 'known', 'readable', 'peer', 'asked', 'waiting'

    internal = True

    def __init__(self, oids: Sequence[int], before: int, wanted: bool) -> None:
        super().__init__()
        self.oids, self.before, self.wanted = oids, before, wanted
        self.waiting: list[LoadObject] = []

    def send(self, client: Any, peer: Any) -> None:
        self.known, self.readable = min(self.before, client.heard + 1), client.table.readable
        self.peer, self.asked = peer, client.now
        client.ahead.coming.update(dict.fromkeys(self.oids, self))
        client.operations.wait_for(client, self)
        around = 0 if self.wanted else client.ahead.around_some()
        client.ask(peer, LoadSome(tuple(self.oids), self.before, around), self)

    def wait(self, client: Any, load: LoadObject) -> LoadObject:
        """Have `load`, of one of these objects, end with this."""
        self.waiting.append(load)
        client.operations.wait_for(client, load)
        return load

    def look(self, client: Any) -> None:
        if client.now - self.asked >= limits.READ_PATIENCE:
            client.links.keeps_waiting(client, self.peer)
            self.succeed(client)        # others may answer who waits

    def finished(self, client: Any) -> None:
        coming = client.ahead.coming
        for oid in self.oids:
            if coming.get(oid) is self:
                del coming[oid]
        for load in self.waiting:
            load.came(client)
        client.ahead.go_on(client)

    # -- as the context of its request ----------------------------------------------------
    def answered(self, client: Any, peer: Any, answer: Any) -> None:
        if self.done:
            return
        client.ahead.talked = client.now
        came = {loaded.oid for loaded in answer.records}
        if not (make_sense(answer.records, self.before)
                and (came.issubset(self.oids) or not self.wanted)
                and 0 < answer.looked_at <= len(self.oids)):
            self.succeed(client)
            raise ProtocolError('unexpected answer to LoadSome')
        keep(client, from_readable(answer.records, peer.id, self.readable), self.known, self.wanted)
        self.succeed(client)
        if self.wanted:
            client.ahead.fetch(client, self.oids[answer.looked_at:], self.before, True)
            load_each(client, [oid for oid in self.oids[:answer.looked_at] if oid not in came],
                      self.before)

    def refused(self, client: Any, peer: Any, error: Any) -> None:
        self.succeed(client)

    def lost(self, client: Any, peer: Any) -> None:
        client.ahead.later.clear()      # the rest is loaded when it is needed
        self.succeed(client)
