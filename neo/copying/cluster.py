"""A NEO cluster as one side of a migration."""
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from operator import attrgetter
from typing import Any, TypeVar

from transaction.interfaces import TransientError

from ..client.internals import Internals
from ..client.Storage import Storage
from ..cluster.table.facts import Facts
from ..cluster.table.policies import POLICIES
from ..history.facts import ClusterFacts
from ..history.records import Past, Revision
from ..protocol.types import NO_BUCKETS, NO_POLICIES, HoldKind, Incomplete, Policies
from .sides import Batch, StorageSide

T = TypeVar('T')


class NEOSide(StorageSide):
    """`unavailable(error)` is called when all or part of the cluster is lost.  It raises to give
    up; otherwise the operation is retried.  A source may lack blobs if `lost_blobs`; a destination,
    which has None, has what it was given."""

    size: Any
    replacement = 'a cluster that is new or was emptied by `neoctl truncate 0x0`'

    def __init__(self, name: str, storage: Storage, unavailable: Callable[[Exception], None],
                 future: bool = False, lost_blobs: bool | None = None) -> None:
        super().__init__(name, storage, may_lack_files=lost_blobs is not False)
        self.may_lack_objects = bool(lost_blobs)
        if future:                      # transactions may be far ahead of the clock
            self.cluster.imports.future = True
        self.unavailable = unavailable
        self._adopted = 0               # the last transaction when it last adopted a pack

    @property
    def cluster(self) -> Internals:
        return self.storage.internals

    @property
    def _facts(self) -> ClusterFacts:
        return ClusterFacts(self.storage)

    def survey(self, update: Callable[[int, int], None]) -> None:
        """Count the transactions."""
        self.size = 0
        for _ in self.tids():
            self.size += 1
            update(self.size, self.size)

    def may_have_blobs(self) -> bool:
        """Return that cheaply.  Their sizes are only in their records."""
        cluster = self.cluster
        return bool(self.retry(cluster.history.has_chunks) or cluster.blobs.buckets.are_in_use())

    def verify_objects(self, past: Past) -> None:
        for blob in past.blobs.values():
            if blob.sha256 is not None:
                self.retry(blob.open).close()

    def has_revision(self, oid: int, tid: int) -> bool:
        return not self.retry(self.cluster.reads.is_packed_away, oid, tid)

    def facts(self) -> Facts:
        return self.retry(self._facts.read)

    def branch_points(self) -> int:
        return len(self.cluster.table().cuts)

    def adopt_settings(self, facts: Facts) -> list[str]:
        return [*self.retry(self._facts.adopt_settings, facts),
                *(self.adopt_policies(facts.policies) if facts.policies else ())]

    def adopt_policies(self, policies: Policies) -> list[str]:
        """Keep the cluster's own policies, and return how those of the source differ."""
        own = self.facts().policies or NO_POLICIES
        if policies._replace(blobs=NO_BUCKETS, suspended=(), placeholders=False) == NO_POLICIES:
            return []
        values = {name: policy.text(policy.of(policies)) for name, policy in POLICIES.items()
                  if policy.of(policies) != policy.of(own)}
        if policies.prunes != own.prunes:
            values['pack-metadata'] = str(policies.prunes).lower()
        return ['a policy of the source: after the migration, run `neoctl set %s %s`' % setting
                for setting in values.items()]

    def adopt_pack(self, facts: Facts) -> list[str]:
        last = self.last_tid()
        self.retry(self._facts.adopt_pack, facts, self._adopted)
        self._adopted = last
        return []

    def retry(self, method: Callable[..., T], *arguments: Any) -> T:
        while True:
            try:
                return method(*arguments)
            except TransientError as error:
                self.unavailable(error)

    def ask(self, request: Any) -> Any:
        """Return the primary's answer to a request that can be repeated."""
        return self.retry(self.cluster.ask, request)

    def report_migration(self, finished: bool) -> None:
        self.retry(self.cluster.imports.report_migration, finished)

    def mark_restore(self, restoring: bool) -> None:
        self.retry(self._facts.mark_restore, restoring)

    def incomplete(self) -> Incomplete:
        return self.retry(self._facts.last_and_incomplete)[1]

    def _hold(self, kind: HoldKind, tid: int) -> None:
        """Hold automatic packs back until the storage is closed."""
        self.retry(self.cluster.access.run, lambda core: core.hold_history(kind, tid))

    def tids(self, start: int = 0) -> Iterator[int]:
        # Records are fetched only when a transaction is iterated over.
        return self.resume(super().tids, start, int)

    def transactions(self, start: int = 0) -> Iterator[Past]:
        self._hold(HoldKind.BACKUP, max(0, start - 1))
        return self.resume(super().transactions, start)

    def resume(self, read: Callable[[int], Iterable[T]], start: int,
               tid_of: Callable[[T], int] = attrgetter('tid')) -> Iterator[T]:
        """Yield from `read(start)`, resuming at the next transaction after a transient error."""
        while True:
            try:
                for found in read(start):
                    yield found
                    start = tid_of(found) + 1
                return
            except TransientError as error:
                self.unavailable(error)

    def _known(self, oid: int, data: bytes | None, data_tid: int | None) -> Revision:
        if data is None and data_tid and data_tid <= self.cluster.table().packed:
            data_tid = None             # the pack has removed the deletion that it points to
        return Revision(oid, data, data_tid)    # its back-pointers are reliable, not hints

    def write(self, batches: Iterable[Batch]) -> Iterator[Batch]:
        """Import the batches.  They must not raise TransientError, which would be blamed on the
        cluster."""
        self._hold(HoldKind.IMPORT, 0)
        under_way = deque[Batch]()

        def taken() -> Iterator[Batch]:
            for batch in batches:
                under_way.append(batch)
                yield batch

        coming, again = taken(), list[Batch]()
        while True:
            try:
                for _ in self.storage.import_transactions(
                        batch.transactions for batch in chain(again, coming)):
                    yield under_way.popleft()
                return
            except TransientError as error:
                self.unavailable(error)
                # All batches after a failed one have failed too.
                again = list(under_way)
