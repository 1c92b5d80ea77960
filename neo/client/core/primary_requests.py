"""Requests to the primary: packs, syncs, and the facts of a history
(neo/cluster/table/facts.py)."""
import logging
from typing import Any, Protocol

from ...cluster.formatting import progress_text
from ...cluster.nodes.node import Peer, handles
from ...cluster.table.facts import Facts
from ...protocol.errors import ProtocolError
from ...protocol.packets import (AdoptFacts, Error, MayBeAhead, MayPack, NextOid, OrderPack,
                                 PackAdvanced, Ping, SetPackGc, Sync)
from ...protocol.types import ClusterState, ErrorCode, NodeKind
from ..exception import RequestRefused, exception_for
from .invalidations import Invalidations
from .operation import LOOK, Operation
from .wait_timeout import Waiter

AWAITS_STANDBY = 'waiting: a standby is still copying the history that is to be packed'
KEEP = 'keep garbage'           # timer
AGAIN = 60.0                    # seconds until a refused KeepGarbage is repeated
PROMOTION = 5.0                 # seconds in which clients reconnect to a promoted standby
CHECK = 1.0                     # seconds that a ConnectionCheck waits, and up to LOOK more
REVERTED = ('the pack has stopped: the cluster was reverted to an earlier state, or the client has'
            ' moved to its other site. Run it again')


class Requester(Waiter, Protocol):
    """The client, as requests to the primary need it."""

    name: str
    started_at: float
    lost_at: float
    told: Invalidations
    keeping: 'KeepGarbage | None'


class PrimaryRequest(Operation):
    """A request that is sent to one primary after another, until one answers."""

    __slots__ = ()

    def resume(self, client: Requester) -> None:
        if client.phase == ClusterState.RUNNING:
            self.send(client)
        else:
            client.operations.stall(self)

    def send(self, client: Requester) -> None:
        raise NotImplementedError

    def answered(self, client: Requester, peer: Peer, answer: Any) -> None:
        self.succeed(client)

    def refused(self, client: Requester, peer: Peer, error: Error) -> None:
        if error.error == ErrorCode.NOT_READY:
            client.operations.stall(self)
            client.operations.retry_soon(client)
        else:
            self.fail(client, exception_for(error, peer))

    def lost(self, client: Requester, peer: Peer) -> None:
        client.operations.stall(self)


class PackRequest(PrimaryRequest):
    """Result: the number of revisions removed, over all copies.  There is no time limit.

    The request is valid only in the client's `past` (None: the current one) in which it was
    prepared.  With `garbage` it is valid only while the cluster collects garbage; otherwise the
    result is None."""

    __slots__ = 'packet', 'past', 'garbage', 'progress'

    def __init__(self, tid: int, collected: int, past: object = None,
                 garbage: bool = False) -> None:
        super().__init__()
        self.packet = OrderPack(tid, collected)
        self.past = past
        self.garbage = garbage
        self.progress = 'storages are packing'

    def send(self, client: Requester) -> None:
        self.past = self.past or client.past
        if self.garbage and not client.table.collects:
            self.succeed(client)
        elif self.past == client.past:
            client.ask(client.primary, self.packet, self)
        else:
            self.fail(client, RequestRefused(REVERTED))

    def waits_for(self, client: Requester) -> str:
        return client.missing() or self.progress

    def is_routine(self, client: Requester) -> bool:
        return bool(self.packet.tid) and not self.lacks(client)     # the Packer logs the progress

    def counts(self, client: Requester) -> bool:
        return client.phase != ClusterState.RUNNING

    def answered(self, client: Requester, peer: Peer, answer: Any) -> None:
        self.succeed(client, answer.removed)


class PackPermission(PrimaryRequest):
    """Fails if keep-history forbids a pack up to `tid`.  Result: the time to pack to, or None from
    a primary of NEO 2.9, which checks nothing."""

    __slots__ = 'packet',

    def __init__(self, tid: int, clock: float, time: float) -> None:
        super().__init__()
        self.packet = MayPack(tid, clock, time)

    def send(self, client: Requester) -> None:
        if client.primary.knows(MayPack):
            client.ask(client.primary, self.packet, self)
        else:
            self.succeed(client)

    def answered(self, client: Requester, peer: Peer, answer: Any) -> None:
        self.succeed(client, answer.time)


class KeepGarbage(PrimaryRequest):
    """Disable garbage collection for all later packs, by any client.  Only an `urgent` request
    times out.  A refused request is repeated; `logged` is the last refusal.  See SetPackGc for
    `mounted`."""

    __slots__ = 'urgent', 'logged', 'mounted'

    def __init__(self, urgent: bool, logged: str | None = None, mounted: str = '') -> None:
        super().__init__()
        self.urgent = urgent
        self.logged = logged
        self.mounted = mounted

    def resume(self, client: Requester) -> None:
        client.keeping = self           # a client that replaces this one continues the request
        super().resume(client)

    def send(self, client: Requester) -> None:
        if client.table.collects or self.mounted:
            client.ask(client.primary, SetPackGc(False, self.mounted), self)
        else:
            self.succeed(client)

    def counts(self, client: Requester) -> bool:
        return self.urgent

    def finished(self, client: Requester) -> None:
        if self.error is not None and (client.table is None or client.table.collects):
            logged = str(self.error)
            if logged != self.logged:
                client.log('pack-gc false is not in effect: packs by other clients may remove'
                           ' unreferenced objects: %s', logged, level=logging.WARNING)
            again = KeepGarbage(False, logged, self.mounted)
            client.set_timer(KEEP, client.now + AGAIN, lambda client: client.attempt(again))


@handles(PackAdvanced, sender=NodeKind.MASTER)
def advanced(client: Requester, peer: Peer, packet: PackAdvanced, request_id: int) -> None:
    progress = 'storages are packing: %d revisions were removed, %s' % (
        packet.removed, progress_text(packet.done / 1000, packet.seconds))
    for operation in client.operations.unfinished:
        if isinstance(operation, PackRequest):
            operation.progress = AWAITS_STANDBY if packet.awaits_standby else progress


class WhenReady(PrimaryRequest):

    __slots__ = ()

    def send(self, client: Requester) -> None:
        self.succeed(client)


class Synchronization(PrimaryRequest):
    """Result: the last acknowledged tid; the client has received all invalidations up to it."""

    __slots__ = ()

    def send(self, client: Requester) -> None:
        client.ask(client.primary, Sync(), self)

    def answered(self, client: Requester, peer: Peer, answer: Sync.Answer) -> None:
        if answer.last_tid > client.heard:
            client.operations.stall(self)
            raise ProtocolError('the last transaction is %#x according to a sync, but %#x according'
                                ' to invalidations' % (answer.last_tid, client.heard))
        if client.told.are_held:
            client.operations.stall(self)       # ZODB would not have them yet
        else:
            self.succeed(client, answer.last_tid)

    def refused(self, client: Requester, peer: Peer, error: Error) -> None:
        client.operations.stall(self)
        client.operations.retry_soon(client)


class HeldInvalidations(Operation):
    """Fetches the invalidations that a busy primary holds back: they precede any answer.  Unlike a
    sync, it does not wait for a quorum or for the next primary."""

    __slots__ = ()

    def resume(self, client: Requester) -> None:
        if client.primary is None or client.primary.silent:
            self.succeed(client)
        else:
            client.ask(client.primary, Ping(), self)

    def answered(self, client: Requester, peer: Peer, answer: Any) -> None:
        self.succeed(client)

    def refused(self, client: Requester, peer: Peer, error: Error) -> None:
        self.succeed(client)

    def lost(self, client: Requester, peer: Peer) -> None:
        self.succeed(client)

    def look(self, client: Requester) -> None:
        if client.now - self.since >= LOOK:     # its transaction still holds locks
            self.succeed(client)


class ConnectionCheck(PrimaryRequest):
    """Result: whether the primary serves this client; with `test`, whether it answers now.

    Without `test`, only a client that has just started waits: a forked process connects when it is
    first asked, which must not look like an outage."""

    __slots__ = 'test',

    def __init__(self, test: bool) -> None:
        super().__init__()
        self.test = test

    def resume(self, client: Requester) -> None:
        is_starting = client.table is None and client.now - client.started_at < CHECK
        if self.test or is_starting:
            super().resume(client)
        else:
            self.succeed(client, client.phase == ClusterState.RUNNING and not client.primary.silent)

    def send(self, client: Requester) -> None:
        client.ask(client.primary, Ping(), self)

    def answered(self, client: Requester, peer: Peer, answer: Any) -> None:
        self.succeed(client, True)

    def lacks(self, client: Requester) -> None:
        return None                     # a health check does not log each of its waits

    def patience(self, client: Requester) -> float:
        return CHECK

    def expired(self, client: Requester) -> None:
        self.succeed(client, False)


class PromotionCheck(Synchronization):
    """Waits for a standby's current table.  A promotion disconnects the clients for a moment; if
    the primary is away for longer than that takes, the last table stands."""

    __slots__ = ()

    def resume(self, client: Requester) -> None:
        if client.phase != ClusterState.RUNNING and client.now - client.lost_at >= PROMOTION:
            self.succeed(client)
        else:
            super().resume(client)

    def patience(self, client: Requester) -> float:
        return min(PROMOTION, float(client.wait_timeout))

    def expired(self, client: Requester) -> None:
        self.succeed(client)


class Question(PrimaryRequest):
    """Result: the primary's answer to this packet."""

    __slots__ = 'packet',

    def __init__(self, packet: Any) -> None:
        super().__init__()
        self.packet = packet

    def send(self, client: Requester) -> None:
        if client.primary.knows(self.packet):
            client.ask(client.primary, self.packet, self)
        else:
            self.fail(client, RequestRefused(
                '%s runs an older release: upgrade it' % client.primary))

    def answered(self, client: Requester, peer: Peer, answer: Any) -> None:
        self.succeed(client, answer)


class ReadFacts(PrimaryRequest):
    """Result: the Facts of the cluster."""

    __slots__ = ()

    def send(self, client: Requester) -> None:
        client.ask(client.primary, NextOid(), self)

    def answered(self, client: Requester, peer: Peer, answer: Any) -> None:
        facts = Facts.of_table(client.table, answer.next_oid)
        self.succeed(client, facts._replace(unmarked=answer.unmarked))


class Adopt(PrimaryRequest):
    """Have the cluster adopt the pack and the oids of these Facts, or note whether it is
    `restoring`."""

    __slots__ = 'facts', 'restoring'

    def __init__(self, facts: Facts, restoring: bool | None = None) -> None:
        super().__init__()
        self.facts, self.restoring = facts, restoring

    def send(self, client: Requester) -> None:
        client.send(client.primary, MayBeAhead())       # another cluster has given out these oids
        client.ask(client.primary, AdoptFacts(
            self.facts.packed, self.facts.collected, self.facts.next_oid, self.restoring), self)
