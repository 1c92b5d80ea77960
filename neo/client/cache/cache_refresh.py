"""Revalidating the cache that an earlier process saved (docs/design/client.md, "The cache on
disk").

The saved cache is valid at the last transaction that its process knew of.  While already serving,
the client asks which objects have changed since, then adds the others to its cache."""
from collections.abc import Collection, Iterable
from typing import Any, NamedTuple, Protocol

from ...protocol import limits
from ...protocol.types import ClusterState
from ..core.operation import Operation
from ..exception import NEOStorageError
from ..load.failover import Fetcher
from .cache import Cache
from .catching_up import Missing
from .changes import Changes


class CacheOwner(Fetcher, Protocol):
    """The client, as the revalidation needs it."""

    cache: Cache
    changes: Changes
    replaces: bool


class AsOf(NamedTuple):
    """The state of the cluster for which a cache is valid."""
    cluster_id: bytes
    history: bytes
    heard: int                          # tid


class Changed(NamedTuple):
    past: tuple[Any, ...]               # of the client
    last: int                           # tid up to which this is known
    oids: Collection[int]


def as_of(client: CacheOwner) -> AsOf | None:
    """Return the AsOf of the current cache, or None if the client has not joined the cluster."""
    if client.history is None or client.replaces:
        return None
    return AsOf(client.cluster_id, client.history, client.heard)


def add(client: CacheOwner, changed: Changed, revisions: Iterable[tuple[Any, ...]]) -> bool:
    """Add the `revisions` (from `Cache.saved`) that are still current to the cache.  Return False
    if too much has changed meanwhile to add any more."""
    past, last, oids = changed
    if client.past != past or client.changes.since > last + 1:
        return False
    cache, after = client.cache, client.changes.after
    for saved in revisions:
        oid = saved[0]
        if oid not in oids and not cache.knows(oid) and after(oid, last) is None:
            cache.put_back(*saved)
    return True


class Revalidation(Missing, Operation):
    """Finds the objects that have changed since `saved`.  Result: a Changed."""

    def __init__(self, saved: AsOf) -> None:
        super().__init__()
        self._saved = saved
        self._begun = False

    def resume(self, client: CacheOwner) -> None:
        if client.phase != ClusterState.RUNNING:
            client.operations.stall(self)
            return
        cluster_id, history, heard = self._saved
        if client.cluster_id != cluster_id:
            self.give_up(client, 'it was saved at another site' if client.sites is not None
                         else 'it belongs to another cluster of the same name')
        elif client.history != history or client.heard < heard:
            self.give_up(client, 'the cluster was reverted to an earlier state')
        else:
            self._begun, self._past = True, client.past
            self.ask_all(client, heard, client.heard)

    def _succeed(self, client: CacheOwner) -> None:
        oids = {oid for oids in self._found.values() for oid in oids}
        self.succeed(client, Changed(self._past, self.last, oids))

    def give_up(self, client: CacheOwner, reason: str) -> None:
        self.fail(client, NEOStorageError(reason))

    def finished(self, client: CacheOwner) -> None:
        if self._begun:
            self.stop(client)

    def counts(self, client: CacheOwner) -> bool:
        return self._begun

    def patience(self, client: CacheOwner) -> float:
        return limits.CATCH_UP_TIME

    def expired(self, client: CacheOwner) -> None:
        self.give_up(client, 'the cluster did not report within %.0f s what has changed'
                     % limits.CATCH_UP_TIME)
