"""What an admin node does for neoctl."""
from ..cluster.nodes.context import Context
from ..cluster.nodes.node import IN_DOUBT, Refused, handles
from ..protocol.declare import requests_on
from ..protocol.packets import DescribeCluster, DescribeIds, Error
from ..protocol.types import ErrorCode, NodeKind

CTL = NodeKind.CTL


class Question(Context):
    """What somebody asked here, and the primary was asked for.  It is answered once."""

    __slots__ = 'peer', 'request_id', 'done'

    def __init__(self, peer, request_id):
        self.peer, self.request_id = peer, request_id
        self.done = False

    def answer(self, admin, packet):
        if not self.done and self.peer.connection in admin.peers:
            admin.answer(self.peer, self.request_id, packet)
        self.done = True

    def given_up(self, admin):
        """The primary says nothing for a while."""


class Description(Question):
    """What does not come from the primary is described without it."""

    __slots__ = ()

    def answer(self, admin, packet):
        packet.clock = admin.followed_time()
        super().answer(admin, packet)

    def answered(self, admin, peer, answer):
        # It may have been created after this node has joined.
        admin.cluster_id = answer.cluster_id
        self.answer(admin, admin.description(answer))

    def refused(self, admin, peer, error):
        self.given_up(admin)

    def lost(self, admin, peer):
        self.given_up(admin)

    def given_up(self, admin):
        self.answer(admin, admin.description())


class Order(Question):
    """Passed on to the primary."""

    __slots__ = ()

    def answered(self, admin, peer, answer):
        self.answer(admin, answer)

    def refused(self, admin, peer, error):
        self.answer(admin, error)

    def lost(self, admin, peer):
        self.answer(admin, Error(ErrorCode.NOT_READY, 'the primary master was lost (%s). %s' % (
            admin.why(), IN_DOUBT)))


@handles(DescribeCluster, sender=CTL)
def describe(admin, peer, packet, request_id):
    if admin.primary is None or admin.primary.silent:
        Description(peer, request_id).given_up(admin)
    else:
        admin.ask(admin.primary, DescribeIds(), Description(peer, request_id))


@handles(*requests_on('ctl -> admin, admin -> master'), sender=CTL)
def pass_on(admin, peer, packet, request_id):
    if admin.primary is None:
        raise Refused(ErrorCode.NOT_READY, admin.why())
    if not admin.primary.knows(packet):
        raise Refused(ErrorCode.VERSION, 'the primary master %s runs an older release, without'
                      ' this command: upgrade it' % admin.primary.id)
    admin.ask(admin.primary, packet, Order(peer, request_id))
