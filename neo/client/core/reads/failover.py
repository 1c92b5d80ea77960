"""Which storage a client reads from: one that has a readable cell, and another one, or the same a
little later, when that one can't serve it."""
from collections.abc import Sequence
from typing import Any

from ....cluster.context import Context
from ....protocol import limits
from ....protocol.errors import ProtocolError
from ....protocol.types import MAX_ID, ClusterState, ErrorCode
from ...exception import BrokenData, RequestRefused, exception_for
from ..operation import Operation

# After these the request is sent elsewhere, or again.
ELSEWHERE = frozenset([ErrorCode.NOT_READY, ErrorCode.NOT_HERE, ErrorCode.BROKEN_DATA])


class Nobody(Context):
    """Gets the answer to what is not waited for any more."""

    __slots__ = ()

    def answered(self, client: Any, peer: Any, answer: Any) -> None:
        pass

    def refused(self, client: Any, peer: Any, error: Any) -> None:
        pass


NOBODY = Nobody()


class Read(Operation):
    """A request to any storage that can read the row of `id`, an oid or a tid."""

    __slots__ = 'packet', 'id', 'tried', 'broken', 'peer', 'asked', 'patient'

    phase = ClusterState.RUNNING        # of the client, in which it is sent

    def __init__(self, packet: Any, id: int) -> None:
        super().__init__()
        self.packet = packet
        self.id = id
        # Ids of storages that could not serve it; None: none yet.
        self.tried: set[str] | None = None
        self.broken: dict[str, str] | None = None       # {of these: what is broken there}
        self.peer: Any = None           # that was asked last …
        self.asked = 0.0                # … and when
        self.patient = limits.READ_PATIENCE     # seconds with it, if there is another one

    def candidates(self, client: Any) -> Sequence[str]:
        readable = client.table.readable
        return readable[self.id % len(readable)]

    def ids(self) -> tuple[int, ...]:
        """All ids that it names: what can be none is not sent."""
        return self.id,

    def resume(self, client: Any) -> None:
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
        peer = client.links.any_of(untried, self.id)
        if peer is None:
            self.nowhere(client, candidates)
        else:
            self.sent(client)
            self.peer, self.asked = peer, client.now
            client.ask(peer, self.packet, self)

    def nowhere(self, client: Any, candidates: Sequence[str]) -> None:
        """Nobody who has not been tried is there."""
        if self.broken and candidates and self.broken.keys() >= set(candidates):
            self.fail(client, BrokenData('all copies are damaged: '
                                         + '; '.join(self.broken.values())))
            return
        self.peer = None
        client.operations.stall(self)
        if self.tried:
            # Who has answered with broken data would do so again.
            self.tried = set(self.broken) if self.broken else None
            client.operations.retry_soon(client)

    def look(self, client: Any) -> None:
        """Who keeps it waiting may be stopped or cut off, or wait for somebody who is."""
        peer = self.peer
        if peer is None or client.now - self.asked < self.patient or client.phase != self.phase:
            return
        if self.has_choice(client):
            client.links.keeps_waiting(client, peer)
            self.withdraw(client)
            self.patient *= 2           # all may have much to do
            self.elsewhere(client, peer)

    def has_choice(self, client: Any) -> bool:
        """Need it not wait for the peer that was asked?"""
        candidates = self.candidates(client)
        return self.peer.id not in candidates or self.is_elsewhere(client, candidates)

    def is_elsewhere(self, client: Any, candidates: Sequence[str]) -> bool:
        """Can one of these be asked instead?"""
        reach, peer, tried = client.links.reach, self.peer, self.tried or ()
        return any(id != peer.id and id not in tried and reach(id) is not None
                   for id in candidates)

    def withdraw(self, client: Any) -> None:
        """What the storage answers does not count any more."""
        requests = self.peer.requests
        for request_id, (code, context) in requests.items():
            if context is self:
                requests[request_id] = code, NOBODY
                return

    def sent(self, client: Any) -> None:
        """It is about to be sent; `packet` can still be changed."""

    def lacks(self, client: Any) -> Any:
        if client.phase != self.phase:
            return client.missing()
        return client.links.missing(self.candidates(client))

    # -- as the context of its request ----------------------------------------------------
    def answered(self, client: Any, peer: Any, answer: Any) -> None:
        if self.done:
            return
        if not self.makes_sense(answer):
            self.elsewhere(client, peer)
            raise ProtocolError('unexpected answer %s to %s' % (type(answer).__name__, self.packet))
        self.take(client, answer)

    def makes_sense(self, answer: Any) -> bool:
        return True

    def take(self, client: Any, answer: Any) -> None:
        """End with what was answered."""
        self.succeed(client, answer.values())

    def refused(self, client: Any, peer: Any, error: Any) -> None:
        if self.done:
            return
        if error.error not in ELSEWHERE:
            self.fail(client, exception_for(error, peer))
            return
        if error.error == ErrorCode.BROKEN_DATA:
            self.broken = {**(self.broken or {}), peer.id: '%s: %s' % (peer, error.message)}
        self.elsewhere(client, peer)

    def elsewhere(self, client: Any, peer: Any) -> None:
        self.tried = (self.tried or set()) | {peer.id}
        self.resume(client)

    def lost(self, client: Any, peer: Any) -> None:
        if not self.done:
            self.resume(client)
