"""Orders to the primary about packs: to pack, and to keep garbage."""
import logging

from ...cluster.ids import tid_text
from ...cluster.node import handles
from ...protocol.packets import OrderPack, PackAdvanced, SetPackGc
from ...protocol.types import ClusterState, ErrorCode, NodeKind
from ..exception import RequestRefused, exception_for
from .operation import Operation


KEEP = 'keep garbage'           # timer
AGAIN = 60.0                    # seconds until a cluster is told again that has refused to keep it


class Order(Operation):
    """Said to one primary after another, until one has answered."""

    __slots__ = ()

    # -- as the context of its request ------------------------------------------------------
    def refused(self, client, peer, error):
        if error.error == ErrorCode.NOT_READY:
            client.operations.stall(self)
            client.operations.retry_soon(client)
        else:
            self.fail(client, exception_for(error, peer))

    def lost(self, client, peer):
        client.operations.stall(self)


class PackOrder(Order):
    """Result: how many revisions were removed, each copy counted.  It takes as long as it takes,
    and goes on with another primary.  Its reasons were found in the `past` of a client (None: that
    of now): they count in no other one.  With `garbage` it counts only as long as packs collect
    that; else the result is None."""

    __slots__ = 'packet', 'past', 'garbage', 'part', 'removed'

    def __init__(self, tid, collected, past=None, garbage=False):
        super().__init__()
        self.packet = OrderPack(tid, collected)
        self.past = past
        self.garbage = garbage
        self.part = 0.0                 # how much of it is done, from 0 to 1
        self.removed = 0                # revisions by now

    def resume(self, client):
        if client.phase != ClusterState.RUNNING:
            client.operations.stall(self)
            return
        self.past = self.past or client.past
        if self.garbage and not client.table.collects:
            self.succeed(client)
        elif self.past == client.past:
            client.ask(client.primary, self.packet, self)
        else:
            self.fail(client, RequestRefused(
                'the pack has stopped: the cluster was brought back to an earlier state. Run it'
                ' again'))

    def waits_for(self, client):
        return client.missing() or 'storages are packing up to %s (%d %%, %d revisions removed)' % (
            tid_text(self.packet.tid), 100 * self.part, self.removed)

    def lacks(self, client):
        return client.missing()

    def counts(self, client):
        return client.phase != ClusterState.RUNNING

    # -- as the context of its request ------------------------------------------------------
    def answered(self, client, peer, answer):
        self.part, self.removed = 1.0, answer.removed
        self.succeed(client, answer.removed)


class KeepGarbage(Order):
    """From now on packs keep what nothing refers to, whoever orders them.  It takes as long as it
    takes, unless it is `urgent`.  A cluster that is being upgraded refuses that, and is told again:
    `said` is why it did last."""

    __slots__ = 'urgent', 'said'

    def __init__(self, urgent, said=None):
        super().__init__()
        self.urgent = urgent
        self.said = said

    def resume(self, client):
        client.keeping = self           # who takes the place of this client goes on with it
        if client.phase != ClusterState.RUNNING:
            client.operations.stall(self)
        elif not client.table.collects:
            self.succeed(client)
        elif client.primary.knows(SetPackGc):
            client.ask(client.primary, SetPackGc(False), self)
        else:
            self.fail(client, RequestRefused(
                '%s runs an older release: upgrade it' % client.primary))

    def counts(self, client):
        return self.urgent

    def finished(self, client):
        if self.error is not None:
            said = str(self.error)
            if said != self.said:
                client.log('pack-gc false is not in force: packs of other clients may remove'
                           ' unreferenced objects: %s',
                           said, level=logging.WARNING)
            client.set_timer(KEEP, client.now + AGAIN,
                             lambda client: client.attempt(KeepGarbage(False, said)))

    # -- as the context of its request ------------------------------------------------------
    def answered(self, client, peer, answer):
        self.succeed(client)


@handles(PackAdvanced, sender=NodeKind.MASTER)
def advanced(client, peer, packet, request_id):
    for operation in client.operations.unfinished:
        if isinstance(operation, PackOrder):
            operation.part, operation.removed = packet.done / 1000, packet.removed
