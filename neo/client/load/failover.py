"""Failover of reads: a client asks a storage with a readable cell.  If that one cannot serve the
read, the client asks another, or the same one a little later."""
from collections.abc import Sequence
from typing import Any, Protocol

from ...cluster.nodes.context import Context
from ...cluster.nodes.node import Peer
from ...protocol import limits
from ...protocol.errors import ProtocolError
from ...protocol.packets import Error
from ...protocol.types import MAX_ID, ClusterState, ErrorCode
from ..core.links import Links
from ..core.operation import Operation
from ..core.wait_timeout import Waiter
from ..exception import BrokenData, RequestRefused, exception_for

# After these errors the request is sent elsewhere, or repeated.
ELSEWHERE = frozenset([ErrorCode.NOT_READY, ErrorCode.NOT_HERE, ErrorCode.BROKEN_DATA])


class Fetcher(Waiter, Protocol):
    """The client, as reads need it to choose a storage."""

    links: Links
    table_of: bytes

    def group(self, partitions: Sequence[int]) -> tuple[int, ...]: ...
    def groups(self, partitions: Sequence[int], /) -> list[tuple[int, ...]]: ...


class Discard(Context):

    __slots__ = ()

    def answered(self, client: Fetcher, peer: Peer, answer: Any) -> None:
        pass

    def refused(self, client: Fetcher, peer: Peer, error: Error) -> None:
        pass


DISCARD = Discard()


class Read(Operation):
    """A request to any storage that can read the partition of the object `id`."""

    __slots__ = 'packet', 'id', 'tried', 'broken', 'peer', 'asked', 'patient'

    phase = ClusterState.RUNNING        # the client's phase in which it is sent

    def __init__(self, packet: Any, id: int) -> None:
        super().__init__()
        self.packet = packet
        self.id = id
        # Ids of storages that could not serve it; None: none yet.
        self.tried: set[str] | None = None
        self.broken: dict[str, str] | None = None       # storage -> what is corrupt there
        self.peer: Peer | None = None   # that was asked last …
        self.asked = 0.0                # … and when
        self.patient = limits.READ_PATIENCE     # seconds until another storage is tried

    def partition(self, client: Fetcher) -> int:
        return client.table.placement.of_oid(self.id)

    def candidates(self, client: Fetcher) -> Sequence[str]:
        return client.table.readable[self.partition(client)]

    def ids(self) -> tuple[int, ...]:
        """Return the ids in the request, which is not sent if one is out of range."""
        return self.id,

    def resume(self, client: Fetcher) -> None:
        if client.phase != self.phase:
            client.operations.stall(self)
            return
        for id in self.ids():
            if not 0 <= id <= MAX_ID:
                self.fail(client, RequestRefused('%#x is neither an oid nor a tid' % id))
                return
        candidates = self.candidates(client)
        untried = candidates
        if self.tried:
            untried = [id for id in candidates if id not in self.tried]
        peer = client.links.any_of(untried, self.partition(client))
        if peer is None:
            self.nowhere(client, candidates)
        else:
            self.peer, self.asked = peer, client.now
            self.sent(client)
            client.ask(peer, self.packet, self)

    def nowhere(self, client: Fetcher, candidates: Sequence[str]) -> None:
        """Handle the case that no untried candidate is connected."""
        if self.broken and candidates and self.broken.keys() >= set(candidates):
            self.fail(client, BrokenData('all copies are corrupt: '
                                         + '; '.join(self.broken.values())))
            return
        self.peer = None
        client.operations.stall(self)
        if self.tried:
            # A storage that answered with corrupt data would do so again.
            self.tried = set(self.broken) if self.broken else None
            client.operations.retry_soon(client)

    def look(self, client: Fetcher) -> None:
        """Fail over if the storage is slow: it, or a node that it waits for, may be cut off."""
        peer = self.peer
        if peer is None or client.now - self.asked < self.patient or client.phase != self.phase:
            return
        if self.has_choice(client, peer):
            client.links.keeps_waiting(client, peer)
            self.count_wait(client)
            self.withdraw(peer)
            self.patient *= 2           # all of them may be busy
            self.elsewhere(client, peer)

    def count_wait(self, client: Fetcher) -> None:
        """Hold the wait so far against `peer`, if nothing else can have caused it."""

    def has_choice(self, client: Fetcher, peer: Peer) -> bool:
        """Return whether there is an alternative to waiting for the storage that was asked."""
        candidates = self.candidates(client)
        return peer.id not in candidates or self.is_elsewhere(client, peer, candidates)

    def is_elsewhere(self, client: Fetcher, peer: Peer, candidates: Sequence[str]) -> bool:
        reach, tried = client.links.reach, self.tried or ()
        return any(id != peer.id and id not in tried and reach(id) is not None
                   for id in candidates)

    def withdraw(self, peer: Peer) -> None:
        """Ignore the pending answer."""
        requests = peer.requests
        for request_id, (code, context) in requests.items():
            if context is self:
                requests[request_id] = code, DISCARD
                return

    def sent(self, client: Fetcher) -> None:
        """Called just before sending to `peer`, while `packet` can still be changed."""

    def lacks(self, client: Fetcher) -> Any:
        if client.phase != self.phase:
            return client.missing()
        return client.links.missing(self.candidates(client))

    def answered(self, client: Fetcher, peer: Peer, answer: Any) -> None:
        if self.done:
            return
        if not self.makes_sense(answer):
            self.elsewhere(client, peer)
            raise ProtocolError('unexpected answer %s to %s' % (type(answer).__name__, self.packet))
        self.take(client, answer)

    def makes_sense(self, answer: Any) -> bool:
        return True

    def take(self, client: Fetcher, answer: Any) -> None:
        self.succeed(client, answer.values())

    def refused(self, client: Fetcher, peer: Peer, error: Error) -> None:
        if self.done:
            return
        if error.error not in ELSEWHERE:
            self.fail(client, exception_for(error, peer))
            return
        if error.error == ErrorCode.BROKEN_DATA:
            self.broken = {**(self.broken or {}), peer.id: '%s: %s' % (peer, error.message)}
        self.elsewhere(client, peer)

    def elsewhere(self, client: Fetcher, peer: Peer) -> None:
        self.tried = (self.tried or set()) | {peer.id}
        self.resume(client)

    def lost(self, client: Fetcher, peer: Peer) -> None:
        if not self.done:
            self.resume(client)
