"""Connections of a storage to other storages, of which it copies; they end with the term."""
from ....cluster.nodes.context import Context
from ....cluster.nodes.discovery import BackOff
from ....cluster.nodes.misdirection import ANOTHER_NODE
from ....cluster.nodes.node import Refused, check_announced, handles
from ....protocol.limits import MAX_FAILURE
from ....protocol.packets import Identify, ProbeStorage
from ....protocol.types import ClusterState, ErrorCode, NodeKind, NodeState


class Link(Context):
    """The context of Identify."""

    def __init__(self, links, id, address):
        self._links, self.id, self.address = links, id, address
        self.peer = None                # once it has accepted this storage
        self.connecting = False
        self.again = 0.0                # not to be tried before
        self.trouble = 'not connected yet'      # unless it is
        self.back_off = BackOff()
        self.probes = []                # (Peer, request id) of each ProbeStorage that waits
        self.wanted = False             # for more than a probe

    def answered(self, node, peer, answer):
        if answer.id != self.id or self._links.known.get(self.id) is not self:
            node.close(peer)
            self.failed(node, ANOTHER_NODE)
            return
        node.accept(peer, NodeKind.STORAGE, self.id)
        self.peer, self.connecting, self.back_off = peer, False, BackOff()
        self.answer_probes(node, None)
        if self.wanted:
            self._links.on_connected()
        else:                           # the next probe has to make a new connection
            node.close(peer)
            self.peer, self.trouble = None, 'not connected yet'

    def refused(self, node, peer, error):
        node.close(peer)
        self.failed(node, error.message)

    def failed(self, node, reason):
        self.peer, self.connecting, self.trouble = None, False, reason
        self.again = node.now + self.back_off.next()
        self.answer_probes(node, reason[:MAX_FAILURE])

    def answer_probes(self, node, failure):
        probes, self.probes = self.probes, []
        for master, request_id in probes:
            if master.connection in node.peers:
                node.answer(master, request_id, ProbeStorage.Answer(failure))


class Links:

    def __init__(self, on_connected):
        self.on_connected = on_connected
        self.known = {}                 # id -> Link, of storages that run, as the primary says
        self._connecting = {}           # address -> Link for which it is tried, be it gone or not

    def announced(self, node, info):
        runs = info.state in (NodeState.RUNNING, NodeState.PENDING) and info.address is not None
        link = self.known.get(info.id)
        if link is not None and (not runs or link.address != info.address):
            self.removed(node, info.id)
        if runs and info.id not in self.known and info.id != node.id:
            self.known[info.id] = Link(self, info.id, info.address)
            check_announced(self.known)

    def removed(self, node, id):
        link = self.known.pop(id, None)
        if link is not None:
            self._close(node, link)
            link.answer_probes(node, 'it is down')

    def stop(self, node):
        for id in list(self.known):
            self.removed(node, id)

    def _close(self, node, link):
        for peer in [peer for peer in node.peers.values() if peer.data is link
                     or peer.kind == NodeKind.STORAGE and peer.id == link.id]:
            node.close(peer)
            self.lost(node, peer, 'it is gone')

    def describe(self, id):
        """Why there is no connection, in words; empty if there is one."""
        link = self.known.get(id)
        if link is None:
            return 'it is down'
        return '' if link.peer is not None else link.trouble

    def reach(self, node, id):
        """The Peer, or None while there is no connection: one is made."""
        link = self.known.get(id)
        if link is None or link.peer is not None:
            return link and link.peer
        link.wanted = True
        if node.now >= link.again:
            self._connect(node, link)
        return None

    def probe(self, node, id, master, request_id):
        """Answer a ProbeStorage once it is known whether that storage can be reached."""
        link = self.known.get(id)
        if link is None:
            raise Refused(ErrorCode.NOT_READY, '%s has not been announced here' % id)
        link.probes.append((master, request_id))
        if link.peer is not None:
            link.answer_probes(node, 'no answer' if link.peer.silent else None)
            return
        self._connect(node, link)
        if not link.connecting:
            link.answer_probes(node, 'its address is being tried for another storage')

    # -- connecting -------------------------------------------------------------------------
    def _connect(self, node, link):
        if not link.connecting and link.address not in self._connecting:
            link.connecting = True
            self._connecting[link.address] = link
            node.connect(link.address)

    def connected(self, node, peer):
        """Is this what was asked for here?"""
        link = self._connecting.pop(peer.address, None)
        if link is None:
            return False
        if self.known.get(link.id) is not link:
            node.close(peer)            # it has gone meanwhile
            return True
        peer.kind, peer.data = NodeKind.STORAGE, link
        state = node.state
        node.ask(peer, Identify(
            NodeKind.STORAGE, node.id, node.identity, node.cluster, state.cluster_id,
            state.history, node.term, node.name, node.address, float(node.now),
            node.topology, link.id), link)
        return True

    def connect_failed(self, node, address, reason):
        link = self._connecting.pop(address, None)
        if link is not None:
            link.failed(node, reason)
        return link is not None

    def lost(self, node, peer, reason):
        if isinstance(peer.data, Link):
            peer.data.failed(node, reason)
        elif peer.data is not None:
            node.drop_parked(peer)

    # -- who copies from here -----------------------------------------------------------------
    def identify(self, node, peer, packet, request_id):
        """Another storage wants to copy: it obeys the same primary, which has announced it."""
        state = node.state
        if packet.id is None:
            raise Refused(ErrorCode.NOT_READY, 'this is a storage, not a master')
        if packet.cluster != node.cluster or packet.cluster_id != state.cluster_id:
            raise Refused(ErrorCode.ANOTHER_CLUSTER, 'this storage belongs to another cluster')
        if packet.identity == node.identity:
            raise Refused(ErrorCode.NOT_READY, 'that address leads back to %s' % node.id)
        if node.phase != ClusterState.RUNNING or packet.term != node.term or (
                packet.id not in self.known):
            raise Refused(ErrorCode.NOT_READY, '%s has not been announced here in term %d' % (
                packet.id, packet.term))
        peer.data = Reader()
        node.accept(peer, NodeKind.STORAGE, packet.id)
        node.answer(peer, request_id, Identify.Answer(
            node.id, packet.id, state.cluster_id, state.history, node.term, node.session, 0,
            state.partitions))


@handles(ProbeStorage, sender=NodeKind.MASTER)
def probe_storage(node, peer, packet, request_id):
    if peer is not node.master:
        raise Refused(ErrorCode.NOT_READY, 'another master is the primary')
    node.links.probe(node, packet.storage, peer, request_id)


class Reader:
    """A storage that copies from here; the `data` of its Peer."""

    def __init__(self):
        self.parked = 0                 # requests that wait
