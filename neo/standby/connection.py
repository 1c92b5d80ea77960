"""Each of the two clusters, as the follower reaches it."""
from collections.abc import Iterator
from heapq import merge
from operator import itemgetter
from typing import Any, NamedTuple

from ..client.core import primary
from ..client.core.client import Client
from ..client.core.operation import Operation
from ..client.core.primary_requests import Adopt, ReadFacts
from ..client.exception import RequestRefused, TransactionFailed
from ..client.history.all_copies import by_storage
from ..client.history.iteration import merged
from ..client.history.scans import Chunk, RecordsChunk, SerialsChunk, TransactionsChunk
from ..client.load.failover import Fetcher
from ..cluster.ids import standby_key
from ..cluster.nodes.node import Peer
from ..cluster.table.blob_settings import pin_of
from ..cluster.table.facts import Facts, packed_so_far
from ..cluster.table.partition_table import PartitionTable
from ..protocol.codec import inflated
from ..protocol.errors import ProtocolError
from ..protocol.limits import SITE_TIMEOUT
from ..protocol.packets import CopyHistory, ListRecords, ListSerials, ListTransactions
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


class Request(Operation):
    """A request that is not repeated to a later primary.  Result: `(answer, State)`."""

    __slots__ = 'packet',

    def __init__(self, packet: Any) -> None:
        super().__init__()
        self.packet = packet

    def resume(self, client: Client) -> None:
        if client.phase != ClusterState.RUNNING:
            client.operations.stall(self)
        else:
            client.ask(client.primary, self.packet, self)

    def answered(self, client: Client, peer: Peer, answer: Any) -> None:
        # A table is sent before the answers that follow it.
        self.succeed(client, (answer, State(
            client.cluster_id, client.history or b'', client.table,
            getattr(answer, 'last_tid', 0), client.activity.connections)))

    def refused(self, client: Client, peer: Peer, error: Any) -> None:
        self.fail(client, (TransactionFailed if error.error == ErrorCode.NOT_READY
                           else RequestRefused)(error.message))

    def lost(self, client: Client, peer: Peer) -> None:
        self.fail(client, TransactionFailed('the primary of cluster %s was lost' % client.cluster))


class BriefRequest(Request):
    """A Request that does not wait for a primary, and not long for its answer."""

    __slots__ = ()

    def resume(self, client: Client) -> None:
        if client.phase != ClusterState.RUNNING:
            self.fail(client, TransactionFailed('cluster %s is not running' % client.cluster))
        else:
            super().resume(client)

    def patience(self, client: Client) -> float:
        return SITE_TIMEOUT


class Deflated(Chunk):
    """A compressed chunk, which may take as long as the link needs."""

    __slots__ = ()

    def counts(self, client: Fetcher) -> bool:
        return bool(self.lacks(client))

    def answered(self, client: Fetcher, peer: Peer, answer: Any) -> None:
        try:
            inner = inflated(answer.parts, peer.version)
            wanted = ListTransactions.Answer if self.packet.metadata else ListRecords.Answer
            if type(inner) is not wanted:
                raise ProtocolError('unexpected answer %s' % type(inner).__qualname__)
        except ProtocolError as error:
            self.fail(client, RequestRefused('%s: %s' % (peer, error)))
            raise
        super().answered(client, peer, inner)


class DeflatedTransactions(Deflated, TransactionsChunk):
    __slots__ = ()


class DeflatedRecords(Deflated, RecordsChunk):
    __slots__ = ()


class FetchSerials(NamedTuple):
    """The objects that `merged` is to read."""
    before: int
    storage: str | None

    @property
    def stop(self) -> int:
        return MAX_ID

    @property
    def order(self) -> Any:
        return itemgetter(0)

    def chunk(self, partitions: tuple[int, ...], position: Any) -> Chunk:
        return SerialsChunk(ListSerials(position, self.before, partitions), self.storage)


class Fetch(NamedTuple):
    """The history that `merged` is to read."""
    metadata: bool
    stop: int
    storage: str | None = None  # as in RowsRead

    @property
    def order(self) -> Any:
        return itemgetter(0) if self.metadata else itemgetter(1, 0)

    def chunk(self, partitions: tuple[int, ...], position: Any) -> Chunk:
        kind = DeflatedTransactions if self.metadata else DeflatedRecords
        start, after_oid = (position, None) if self.metadata else position
        return kind(CopyHistory(self.metadata, start, after_oid, self.stop, partitions),
                    self.storage)


class Coming:
    """A prefetched chunk."""

    def __init__(self, session: Any, fetch: Fetch | FetchSerials, partitions: tuple[int, ...],
                 position: Any) -> None:
        self._session, self.rows, self.position = session, partitions, position
        self._operation = session.call(session.core.attempt, fetch.chunk(partitions, position))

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
        return self._merged(Fetch(True, last + 1), after + 1)

    def records(self, after: int, last: int) -> Iterator[StoredRecord]:
        """Return the records as stored, including blob chunks, ordered by tid and oid."""
        return self.scan(None, None, after + 1, last + 1)

    def scan(self, storage: str | None, partitions: tuple[int, ...] | None, start: int,
             stop: int) -> Iterator[StoredRecord]:
        """Implement `Scan` of all_copies.py."""
        return self._merged(Fetch(False, stop, storage), (start, None), partitions)

    def serials(self, table: PartitionTable, before: int) -> Iterator[LastRevision]:
        """Return each object's last revision below `before`, by oid, once for each copy."""
        held = by_storage(table.readable, range(table.partitions))
        return merge(*[self._merged(FetchSerials(before, storage), 0, partitions)
                       for storage, partitions in held.items()])

    def _merged(self, fetch: Fetch | FetchSerials, position: Any,
                partitions: Any = None) -> Iterator[Any]:
        groups = [partitions] if partitions else self.session.call(self.session.core.groups)
        return merged(lambda *what: Coming(self.session, *what), groups, fetch, position)
