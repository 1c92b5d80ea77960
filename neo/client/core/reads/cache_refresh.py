"""The cache that a former process has saved (docs/design/client.md, "The cache on disk").

It is as of the last transaction that process had heard of.  The client does not wait for it: it
serves, asks which objects were changed since, and then adds the others to what it has cached.
"""
from collections.abc import Collection, Iterable
from typing import Any, NamedTuple

from ....protocol import limits
from ....protocol.types import ClusterState
from ...exception import NEOStorageError
from ..operation import Operation
from .catching_up import Missing


class AsOf(NamedTuple):
    """What a cache is true of."""
    cluster_id: bytes
    history: bytes
    heard: int                          # tid


class Changed(NamedTuple):
    """What was changed since a cache was saved."""
    past: tuple[Any, ...]               # of the client
    last: int                           # tid up to which this is known
    oids: Collection[int]


def as_of(client: Any) -> AsOf | None:
    """That of the cache now; None if the client has not met the cluster."""
    if client.history is None or client.replaces:
        return None
    return AsOf(client.cluster_id, client.history, client.heard)


def add(client: Any, changed: Changed, revisions: Iterable[tuple[Any, ...]]) -> bool:
    """Put what is still current into the cache; revisions are as `Cache.saved` gives them.  False:
    too much has changed meanwhile, and no more can be added."""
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
    """Which objects were changed since `saved`.  Result: a Changed."""

    def __init__(self, saved: AsOf) -> None:
        super().__init__()
        self._saved = saved
        self._begun = False

    def resume(self, client: Any) -> None:
        if client.phase != ClusterState.RUNNING:
            client.operations.stall(self)
            return
        cluster_id, history, heard = self._saved
        if client.cluster_id != cluster_id:
            self.give_up(client, 'it is of another cluster of the same name')
        elif client.history != history or client.heard < heard:
            self.give_up(client, 'the cluster was brought back to an earlier state')
        else:
            self._begun, self._past = True, client.past
            self.ask_all(client, heard, client.heard)

    def _succeed(self, client: Any) -> None:
        oids = {oid for oids in self._found.values() for oid in oids}
        self.succeed(client, Changed(self._past, self.last, oids))

    def give_up(self, client: Any, reason: str) -> None:
        self.fail(client, NEOStorageError(reason))

    def finished(self, client: Any) -> None:
        if self._begun:
            self.stop(client)

    # -- how long it waits ------------------------------------------------------------------
    def counts(self, client: Any) -> bool:
        return self._begun

    def patience(self, client: Any) -> float:
        return limits.CATCH_UP_TIME

    def expired(self, client: Any) -> None:
        self.give_up(client, 'the cluster did not tell within %.0f s what has changed'
                     % limits.CATCH_UP_TIME)
