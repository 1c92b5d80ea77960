"""The connections of a storage to all masters: it joins each, and obeys the one to which it has
promised its term last.  Of those that it was not given it is told by the others."""
from ..cluster.addresses import readable
from ..cluster.nodes.discovery import TIMER, Seek
from ..cluster.nodes.master_list import addresses_in, list_of, may_be_listed, newest, supersedes
from ..cluster.nodes.node import handles
from ..cluster.table.cluster_version import TOO_OLD, is_too_old
from ..protocol import limits
from ..protocol.packets import MastersKnown, MasterListKnown
from ..protocol.types import NO_LIST, NodeKind

FOREVER = float('inf')
GIVEN = 'given masters'         # with which the stored list was last confirmed; outside State


def remembered(node, given):
    """Return the stored list, unless `given` now names entirely different masters.  This may then
    be a copy of the database, which must not join the cluster of the original."""
    stored = *addresses_in(node.state.in_force), *addresses_in(node.state.table)
    before = stored and node.engine.get(GIVEN)
    return () if before and {*before, *stored}.isdisjoint(map(tuple, given)) else stored


class MasterLink:
    """To one master; the `data` of its Peer."""

    __slots__ = 'seek', 'peer', 'id', 'session', 'told', 'known_as', 'agreed'

    def __init__(self, number, address):
        self.known_as = tuple(address)  # among the masters themselves
        self.seek = Seek([address], remind=True, timer=TIMER + ' %d' % number * bool(number),
                         missed='no connection to the master')
        self.agreed = NO_LIST           # as that master has shown it
        self.peer = None                # once it has accepted this storage
        self.id = None                  # as it calls this storage
        self.session = 0                # number of this joining
        self.told = ''                  # what is wrong here, as it was told

    def lost(self, node, reason):
        self.peer, self.agreed = None, NO_LIST
        self.seek.failed(node, reason)


class Masters:
    """Until a primary confirms the stored list, the `given` masters are tried beside the
    `remembered` ones: the list may have changed again while this storage was down."""

    outlasts_refusals = False           # a neoserver finds out by itself who does not belong

    def __init__(self, given, remembered=()):
        addresses = dict.fromkeys(map(tuple, (*given, *remembered)))
        self.links = [MasterLink(number, address) for number, address in enumerate(addresses)]
        self._given, self._remembered = tuple(map(tuple, given)), remembered
        self._confirmed = NO_LIST       # by the last table committed since this process began
        self._number = len(self.links)  # of the next one
        self._until = 0.0               # how long the one obeyed is a candidate that others let try
        self._were_right = False        # one of them has led the cluster, since this process began

    def joined(self):
        return [link for link in self.links if link.peer is not None]

    def connect(self, node):
        for link in self.links:
            link.seek.connect(node)

    def timer(self, node, name):
        """Was it one of these?"""
        for link in self.links:
            if link.seek.timer == name:
                link.seek.connect(node)
                return True
        return False

    def link_to(self, address):
        """None: there is none any more."""
        for link in self.links:
            if link.seek.address == address:
                return link

    # -- who there is -------------------------------------------------------------------------
    def learn(self, node, link, packet):
        """The master at the other end of `link` has said this."""
        link.known_as, link.agreed = tuple(packet.sender), packet.agreed
        for other in self.links:
            if other is not link and other.known_as == link.known_as:
                # One master by two names, which takes a storage once only.
                self._forget(node, link if other.peer is not None else other)
                break
        if not supersedes(self._confirmed, packet.agreed):
            # With a stored list, there may still be links to given and to remembered masters.
            self._add(node, packet.masters, limits.MAX_MASTERS * (3 if packet.agreed.listed else 1))

    def table_committed(self, node, table):
        """Connect to the masters that the primary's table lists, and to no others."""
        listed = addresses_in(table)
        self._confirmed = list_of(table)
        if listed:
            self._remembered = listed
            node.engine.put(GIVEN, self._given)
            for link in list(self.links):
                if not may_be_listed(link.known_as, listed) and (
                        link.peer is None or link.peer is not node.master):
                    self._forget(node, link)
            self._add(node, listed, limits.MAX_MASTERS + 1)

    def corrects(self, node, peer):
        """Send the stored list to a master that has an outdated one, and return whether it did.
        That master may have been dropped, and must not get a promise before it knows."""
        agreed = list_of(node.state.in_force)
        if node.master is not None and node.state.cluster_id is not None:
            # The primary announces a list before its table is in force here.
            agreed = newest(agreed, node.master.data.agreed)
        if not (agreed.listed and supersedes(agreed, peer.data.agreed)):
            return False
        node.send(peer, MasterListKnown(node.state.cluster_id, agreed))
        return True

    def _add(self, node, addresses, most):
        known = {link.known_as for link in self.links}
        for address in map(tuple, addresses):
            if address not in known and len(self.links) < most:
                link = MasterLink(self._number, address)
                self._number += 1
                self.links.append(link)
                link.seek.connect(node)

    def _forget(self, node, link):
        self.links.remove(link)
        for peer in list(node.peers.values()):
            if peer.data is link:
                node.close(peer)

    def part_with_older(self, node):
        """Leave the masters that would undo the finalization if they led the cluster."""
        for link in self.joined():
            if is_too_old(link.peer, node.state.table):
                node.part(link.peer, TOO_OLD)

    def patience(self, peer):
        """Where there are others to be obeyed, a short one."""
        if len(self.links) > 1:
            return limits.MASTER_TIMEOUT if peer.identified else limits.MUTE_TIMEOUT
        return limits.PEER_TIMEOUT

    def may_be_wrong(self, link):
        """Where one refuses this storage for good: does maybe that master not belong here?  One of
        several may have been replaced by a stranger, and so may one that was dropped."""
        return (self._were_right or self.outlasts_refusals) and len(self.links) > 1 or bool(
            self._remembered and link.known_as not in self._remembered)

    # -- who leads ----------------------------------------------------------------------------
    def is_led(self, node, asker):
        """Is another one than `asker` a primary that is heard, or about to be one?"""
        return (node.master not in (None, asker) and not node.master.silent
                and node.now < self._until)

    def promised(self, node):
        self._until = node.now + limits.CANDIDATE_TIME

    def elected(self):
        self._until, self._were_right = FOREVER, True

    def doubt(self):
        """Who is obeyed does not lead any more, or not yet."""
        self._until = 0.0


@handles(MastersKnown, sender=NodeKind.MASTER)
def masters_known(node, peer, packet, request_id):
    if peer.address != tuple(packet.sender) and peer.address in map(tuple, packet.masters):
        node.part(peer, 'that address leads to the master at %s' % readable(packet.sender))
    else:
        node.masters.learn(node, peer.data, packet)
