"""Each of the two clusters, as the follower reaches it."""
from collections.abc import Iterator
from functools import partial
from heapq import merge
from operator import attrgetter
from typing import Any, NamedTuple

from ..client.core import primary
from ..client.core.client import Client
from ..client.core.primary_requests import Adopt, Question, ReadFacts
from ..client.exception import RequestRefused, TransactionFailed
from ..client.history.iteration import Pages, merged
from ..client.history.scans import Chunk, ObjectsChunk, TransactionsChunk, by_storage
from ..client.load.failover import Fetcher
from ..cluster.ids import standby_key
from ..cluster.nodes.node import Peer
from ..cluster.table.blob_settings import pin_of
from ..cluster.table.facts import Facts, packed_so_far
from ..cluster.table.partition_table import PartitionTable
from ..history.pages import Deflated, RecordsWithChunks
from ..protocol.limits import SITE_TIMEOUT
from ..protocol.packets import CopyHistory, ListSerials
from ..protocol.types import (MAX_ID, MAX_TID, ClusterState, ErrorCode, HoldKind, LastRevision,
                              Pack, StoredMetadata, StoredRecord)


class Core(Client):
    """A client without an application.  It treats each primary as new: the follower itself detects
    changes of the timeline."""

    history: bytes | None
    _searches = 0

    def search_again(self, partner: bytes | None) -> None:
        """Reconnect through the next configured master.  Unless this cluster has the id `partner`,
        accept any other one of its name."""
        self._searches += 1
        self.seek.start_over(self._searches)
        peer = self.master_peer()
        if peer is not None:
            self.close(peer)
            primary.lost(self, self.reason or 'it is not known to belong to the other site')
        if self.cluster_id != partner:
            self._forget_cluster()

    def without_primary(self, reason: str) -> None:
        super().without_primary(reason)
        self.history, self.heard = None, 0

    def give_up(self, error: Exception) -> None:
        self._forget_cluster()
        super().give_up(error)

    def _forget_cluster(self) -> None:
        self.id, self.cluster_id, self.term = None, None, 0     # type: ignore[assignment]
        self.holds.standing.clear()     # they must not be renewed in another cluster

    def next_snapshot(self) -> int:
        return MAX_TID

    def ready(self) -> Any:
        self.invalidations.clear()
        return super().ready()


class State(NamedTuple):
    cluster_id: bytes
    history: bytes
    table: PartitionTable
    last: int
    connection: int             # number of connections to its primaries so far
    collected_upstream: int = 0     # see IsPacking

    @property
    def facts(self) -> Facts:
        """After a truncation, they can reach beyond the last transaction."""
        return Facts.of_table(self.table).with_collection(self.collected_upstream)

    @property
    def pack(self) -> Pack:
        """The pack that covers everything that may have been removed so far."""
        facts = self.facts.up_to(self.last)
        return Pack(facts.packed, 0, facts.collected)

    def has_pack(self, pack: Pack) -> bool:
        return self.pack.tid >= pack.tid and self.pack.collected >= pack.collected

    @property
    def removed(self) -> int:
        """The tid up to which records may be gone.  A pack that is only announced does not count,
        except on a standby, whose upstream has run it."""
        table = self.table
        started = table.packed if table.follows else packed_so_far(table.last_pack)
        return max(min(int(started), self.last), self.pruned)

    @property
    def pruned(self) -> int:
        return min(int(self.table.pruned), self.last)

    @property
    def whole_from(self) -> int:
        """The first point in time from which packs have removed nothing."""
        return self.facts.up_to(self.last).whole_from


class Request(Question):
    """A request that is not repeated to a later primary.  Result: `(answer, State)`."""

    __slots__ = ()

    def answered(self, client: Any, peer: Peer, answer: Any) -> None:
        # A table is sent before the answers that follow it.
        self.succeed(client, (answer, State(
            client.cluster_id, client.history or b'', client.table,
            getattr(answer, 'last_tid', 0), client.activity.connections)))

    def refused(self, client: Any, peer: Peer, error: Any) -> None:
        self.fail(client, (TransactionFailed if error.error == ErrorCode.NOT_READY
                           else RequestRefused)(error.message))

    def lost(self, client: Any, peer: Peer) -> None:
        self.fail(client, TransactionFailed('the primary of cluster %s was lost' % client.cluster))


class BriefRequest(Request):
    """A Request that does not wait for a primary, and not long for its answer."""

    __slots__ = ()

    def resume(self, client: Any) -> None:
        if client.phase != ClusterState.RUNNING:
            self.fail(client, TransactionFailed('cluster %s is not running' % client.cluster))
        else:
            super().resume(client)

    def patience(self, client: Any) -> float:
        return SITE_TIMEOUT


class RemotePage(Deflated):
    """A page from the other site, which may take as long as the link needs."""

    def counts(self, client: Fetcher) -> bool:
        return bool(self.lacks(client))

    def reject(self, client: Fetcher, peer: Peer, error: Exception) -> None:
        self.fail(client, RequestRefused('%s: %s' % (peer, error)))


class RemoteTransactions(RemotePage, TransactionsChunk):
    pass


class RemoteRecords(RemotePage, RecordsWithChunks):
    pass


class Coming:
    """A prefetched chunk."""

    def __init__(self, session: Any, fetch: Pages, partitions: tuple[int, ...],
                 position: Any) -> None:
        self._session, self.rows, self.position = session, partitions, position
        self._operation = session.call(session.core.attempt, fetch.page(partitions, position))

    def answer(self) -> Any:
        return self._session.wait(self._operation)


class Site:
    """`session` has a Core, and `run` and `call` as in neo.client.session.access.Session."""

    def __init__(self, session: Any) -> None:
        self.session = session
        self.name: str = session.core.cluster

    def ask(self, packet: Any) -> tuple[Any, State]:
        return self.session.run(self.session.core.attempt, Request(packet))

    def ask_briefly(self, packet: Any) -> Any:
        return self.session.run(self.session.core.attempt, BriefRequest(packet))[0]

    def known_site(self) -> Any:
        """Return the Site in the last table that the cluster has sent, if any."""
        table = self.session.core.table
        return table and table.site

    def hold(self, name: str, standby: State, tid: int, copied: int) -> None:
        """Hold the history at `tid` for this standby."""
        self.session.run(
            self.session.core.hold_history, HoldKind.STANDBY, tid, standby_key(standby.cluster_id),
            standby.table.version, name, pin_of(standby.cluster_id), copied)

    def abandon_hold(self) -> None:
        """Stop renewing the hold.  It stays until its limit, so that the sites can swap roles."""
        self.session.call(self.session.core.holds.standing.clear)

    def next_oid(self) -> int:
        return int(self.session.run(self.session.core.attempt, ReadFacts()).next_oid)

    def skip_oids(self, next_oid: int) -> None:
        self.session.run(self.session.core.attempt, Adopt(Facts(next_oid=next_oid)))

    def described(self, tid: int) -> Any:
        """Return the metadata that is identical in both clusters, or None without a transaction."""
        found = tid and self.session.run(self.session.core.transaction_info, tid)
        return found._replace(ttid=0) if found else None

    def transactions(self, after: int, last: int) -> Iterator[StoredMetadata]:
        def page(partitions: tuple[int, ...], start: int) -> Chunk:
            return RemoteTransactions(CopyHistory(True, start, None, last + 1, partitions))
        return self._merged(Pages(page, last + 1, attrgetter('tid')), after + 1)

    def scan(self, storage: str | None, partitions: tuple[int, ...] | None, start: int,
             stop: int) -> Iterator[StoredRecord]:
        """Return the records as stored, including blob chunks: the `Scan` of all_copies.py."""
        fetch = Pages(partial(RemoteRecords, storage, stop), stop)
        return self._merged(fetch, (start, None), partitions)

    def serials(self, table: PartitionTable, before: int) -> Iterator[LastRevision]:
        """Return each object's last revision below `before`, by oid, once for each copy."""
        def page(storage: str | None, partitions: tuple[int, ...], start: int) -> Chunk:
            return ObjectsChunk(ListSerials(start, before, partitions), storage)
        scans = []
        for storage, own in by_storage(table.readable, range(table.partitions)).items():
            fetch = Pages(partial(page, storage), MAX_ID, attrgetter('oid'))
            scans.append(self._merged(fetch, 0, own))
        return merge(*scans)

    def _merged(self, fetch: Pages, position: Any, partitions: Any = None) -> Iterator[Any]:
        groups = [partitions] if partitions else self.session.call(self.session.core.groups)
        return merged(partial(Coming, self.session), groups, fetch, position)
