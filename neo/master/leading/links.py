"""Connections between masters: each one connects to every other one.

A master sends its requests (for a vote, or to store a table) on its outgoing connection.  Requests
on incoming connections are served by handlers.py.
"""
import logging
from collections.abc import Callable, Iterable
from typing import Any

from ...cluster.addresses import readable
from ...cluster.monitoring.problems import joined
from ...cluster.nodes.context import Context
from ...cluster.nodes.discovery import FINAL, BackOff
from ...cluster.nodes.master_list import words
from ...cluster.nodes.misdirection import Refusals, callee_text
from ...cluster.nodes.node import Node, Peer, Refused
from ...cluster.table.cluster_version import TOO_OLD, is_too_old
from ...protocol.packets import CompareMasters, DescribeMaster, Error, Identify, ProtectionTold
from ...protocol.types import Address, ErrorCode, NodeKind
from ..members import Members
from ..status import PRIMARY
from .membership import Membership
from .peer_masters import PeerMaster
from .state import State
from .voter import Voter

MASTER = NodeKind.MASTER
TIMER = 'master '               # followed by the address to reconnect to


class Greeting(Context):
    """The context of Identify, then of CompareMasters, and after a refusal of DescribeMaster."""

    __slots__ = '_links', '_fellow', '_refusal'

    def __init__(self, links: 'Links', fellow: PeerMaster) -> None:
        self._links, self._fellow = links, fellow
        self._refusal: Error | None = None

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        if self._refusal is None:
            self._links.answered(self._fellow, peer, answer, self)
        else:
            node.close(peer)
            self._links.described(self._fellow, self._refusal, answer)

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        if self._refusal is None and error.error == ErrorCode.REFUSED:
            self._refusal = error
            self._links.inquire(peer, self)
        else:
            node.close(peer)
            self._links.refused(self._fellow, self._refusal or error)


class Probe(Context):
    """Asks an unlisted master who it is, and calls `done` with its answer, or with why there is
    none.  It names no address, so it is refused and displaces no other connection."""

    def __init__(self, done: Callable[[DescribeMaster.Answer | str], None]) -> None:
        self.done = [done]
        self._refusal = ''

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        node.close(peer)
        self.end(answer if type(answer) is DescribeMaster.Answer else 'it is not a master')

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        if not self._refusal and error.error == ErrorCode.REFUSED:
            self._refusal = error.message
            node.ask(peer, DescribeMaster(), self)
        else:
            node.close(peer)
            self.end(self._refusal or error.message)

    def end(self, result: DescribeMaster.Answer | str) -> None:
        waiting, self.done = self.done, []
        for done in waiting:
            done(self._refusal or result if isinstance(result, str) else result)


class Links:
    """`on_joined(peer)` is called once another master can be asked, and `on_waiting()` when one
    turns out not to list this master."""

    outlasts_refusals = False           # a neoserver finds out by itself who does not belong

    def __init__(self, node: Node, state: State, members: Members, voter: Voter,
                 membership: Membership, on_joined: Callable[[Peer], None],
                 on_waiting: Callable[[], None]) -> None:
        self._node, self._state, self._members = node, state, members
        self._fellows, self._voter, self._on_joined = members.fellows, voter, on_joined
        self._membership, self._on_waiting = membership, on_waiting
        self._dialing: set[Address] = set()
        self._probes: dict[Address, Probe] = {}     # until they are connected
        self._has_answer = False        # has any other master described itself?
        self._were_met = False          # has any peer master accepted this one?
        self._refusals = Refusals(of_daemon=True)

    # -- calling ------------------------------------------------------------------------------
    def call(self, fellows: Iterable[PeerMaster]) -> None:
        for fellow in fellows:
            if self._is_listed(fellow):
                self._dial(fellow.address)

    def _is_listed(self, fellow: object) -> bool:
        return isinstance(fellow, PeerMaster) and self._fellows.at(fellow.address) is fellow

    def _dial(self, address: Address) -> None:
        if address not in self._dialing:
            self._dialing.add(address)
            self._node.connect(address)

    def probe(self, address: Address, done: Callable[[DescribeMaster.Answer | str], None]) -> None:
        if address in self._probes:
            self._probes[address].done.append(done)
        else:
            self._probes[address] = Probe(done)
            self._dial(address)

    def connected(self, peer: Peer) -> None:
        self._dialing.discard(peer.address)
        fellow, probe = self._fellows.at(peer.address), self._probes.pop(peer.address, None)
        peer.kind, peer.data = MASTER, fellow or probe
        if fellow is not None:
            self._identify(peer, self._fellows.own, Greeting(self, fellow))
            if probe is not None:
                probe.end('it was added meanwhile')
        elif probe is not None:
            self._identify(peer, None, probe)
        else:                           # it was dropped meanwhile
            self._node.close(peer)

    def _identify(self, peer: Peer, address: Address | None, context: Context) -> None:
        node, state = self._node, self._state
        node.ask(peer, Identify(
            MASTER, node.id, state.identity, state.cluster,
            state.cluster_id if state.is_member else None,
            state.history if state.is_member else None,
            state.term, node.name, address, float(node.now), node.topology,
            callee_text(peer.address)), context)

    def answered(self, fellow: PeerMaster, peer: Peer, answer: Any, greeting: Greeting) -> None:
        """Continue the handshake after the answer to Identify or CompareMasters."""
        node, state = self._node, self._state
        if is_too_old(peer, state.table):
            node.close(peer)
            self._failed(fellow, TOO_OLD)
        elif type(answer) is Identify.Answer:
            fellow.term = max(fellow.term, answer.term)
            node.accept(peer, MASTER, self._members.id_of(fellow))
            node.ask(peer, CompareMasters(self._fellows.listed, state.is_durable), greeting)
        elif answer.identity == state.identity and self._fellows.stored:
            node.close(peer)
            self._failed(fellow, 'it is this master itself, or has a copy of its state file')
        elif answer.identity == state.identity:
            node.close(peer)
            node.exit(1, 'the master at %s is this one, or one with a copy of its state file'
                      % readable(fellow.address))
        elif any(other.identity == answer.identity for other in self._fellows.reached()):
            node.close(peer)
            self._failed(fellow, 'that address leads to a master that is connected already')
        else:
            self._accepted(fellow, peer, answer)

    def _accepted(self, fellow: PeerMaster, peer: Peer, answer: CompareMasters.Answer) -> None:
        self._were_met = fellow.lists_this = True
        self._fellows.recognize(fellow, answer.identity)
        fellow.peer, fellow.trouble = peer, None
        fellow.durable, fellow.name, fellow.back_off = answer.durable, answer.name, BackOff()
        fellow.protection = answer.protection
        self._members.name_masters()
        self._node.log('%s is connected', self._members.describe(peer.id))
        if self._node.problems:
            self.tell_condition(peer)
        self._membership.tell(peer)
        self._on_joined(peer)

    def tell_condition(self, peer: Peer) -> None:
        """Send this master's problems to a peer master, which may be or become the primary."""
        problems = self._node.problems
        self._node.send(peer, ProtectionTold(self._node.protection, joined(problems), problems))

    def inquire(self, peer: Peer, greeting: Greeting) -> None:
        """Compare lists with a master that has refused this one: either may be outdated."""
        self._membership.tell(peer)
        self._node.ask(peer, DescribeMaster(), greeting)

    def described(self, fellow: PeerMaster, error: Error, other: DescribeMaster.Answer) -> None:
        fellows = self._fellows
        if other.identity == self._state.identity and fellows.may_be_itself:
            self._membership.be_sole()
            return
        self._has_answer = True
        self._membership.hear(other.cluster_id, other.agreed)
        if not self._is_listed(fellow):
            return
        if other.address == fellow.address:
            # Being accepted is not enough: new masters accept each other.
            fellow.lists_this = fellows.own in other.masters or not self._is_new() and (
                self._state.is_member or self._node.phase in PRIMARY)
            self._on_waiting()
        if other.waits or other.agreed.listed or fellows.why_waits():
            self._failed(fellow, error.message)
        else:
            self.refused(fellow, error)

    def _is_new(self) -> bool:
        """Return whether nothing but the configuration says that this master belongs here."""
        return not (self._were_met or self._node.phase in PRIMARY or self._fellows.stored)

    def refused(self, fellow: PeerMaster, error: Error) -> None:
        may_be_final = error.error in FINAL and not self.outlasts_refusals
        if may_be_final and self._is_new() and not self._fellows.may_be_itself and (
                self._refusals.is_final(self._node.now, fellow.address)):
            self._node.exit(1, 'the master at %s refuses this one: %s' % (
                readable(fellow.address), error.message))
        else:
            self._failed(fellow, error.message)

    def connect_failed(self, address: Address, reason: str) -> None:
        address = Address(*address)
        self._dialing.discard(address)
        fellow, probe = self._fellows.at(address), self._probes.pop(address, None)
        if probe is not None:
            probe.end(reason)
        if fellow is not None:
            fellow.lists_this |= self._state.is_member      # that one may be the misconfigured one
            self._failed(fellow, reason)

    def _failed(self, fellow: PeerMaster, reason: str) -> None:
        """Mark a peer master as unreachable, and schedule a reconnection."""
        node, where = self._node, readable(fellow.address)
        if self._fellows.may_be_itself and not self._has_answer:
            self._membership.be_sole()  # no other master has ever answered there
            return
        fellow.peer = fellow.canvassed = None
        fellow.end_term()
        if reason != fellow.trouble:
            fellow.trouble = reason
            node.log('no connection to the master at %s: %s; trying again', where, reason,
                     level=logging.WARNING)
        node.set_timer(TIMER + where, node.now + fellow.back_off.next(),
                       lambda node: self.call([fellow]))

    def dismiss(self, fellow: PeerMaster) -> None:
        """Close the connections with a master that is no longer listed, after notifying it."""
        for peer in list(self._node.peers.values()):
            if peer.data is fellow:
                if peer.identified:
                    self._membership.tell(peer)
                self._node.close(peer)
                self._voter.lost(peer)

    # -- being called -------------------------------------------------------------------------
    def identify(self, peer: Peer, packet: Identify, request_id: int) -> None:
        node, state, fellow = self._node, self._state, self._fellows.at(packet.address)
        if packet.identity == state.identity:
            raise Refused(ErrorCode.REFUSED, 'it is this master itself, or has a copy of its state'
                          ' file')
        # Before it can displace the connection that its sender really has to this master.
        if any(packet.database == callee_text(other.address) for other in self._fellows):
            raise Refused(ErrorCode.REFUSED, 'that address leads to the master at %s'
                          % readable(self._fellows.own))
        if fellow is None:
            raise Refused(ErrorCode.REFUSED, '%s is not listed in its %s, which lists %s' % (
                readable(packet.address) if packet.address else 'this master',
                'partition table' if self._fellows.stored else '--masters',
                words(self._fellows.listed)))
        if state.is_member and packet.cluster_id not in (None, state.cluster_id):
            raise Refused(ErrorCode.ANOTHER_CLUSTER, 'this is a master of another cluster of the'
                          ' same name')
        for other in self._fellows:
            if other is not fellow and other.identity == packet.identity and (
                    other.peer is not None or other.caller is not None):
                raise Refused(ErrorCode.REFUSED, 'the master at %s has the same state file, or a'
                              ' copy of it' % readable(other.address))
        former, fellow.caller = fellow.caller, peer
        if former is not None:
            node.close(former)
            self._voter.lost(former)
        self._fellows.recognize(fellow, packet.identity)
        fellow.name, fellow.topology = packet.name, packet.topology
        fellow.problems = ()            # it will report that again
        fellow.term = max(fellow.term, packet.term)
        fellow.cluster_id = packet.cluster_id or fellow.cluster_id
        peer.data = fellow
        node.accept(peer, MASTER, self._members.id_of(fellow))
        self._members.name_masters()
        node.answer(peer, request_id, Identify.Answer(
            node.id, peer.id, state.cluster_id if state.is_member else None,
            state.history if state.is_member else None, state.term, 0, 0, 0))

    def compare(self, peer: Peer, packet: CompareMasters) -> None:
        """Raise Refused if the caller is configured with a different list of masters."""
        if set(packet.masters) != set(self._fellows.listed) and not self._fellows.stored:
            raise Refused(ErrorCode.REFUSED, 'its masters are %s, but those of the other master are'
                          ' %s' % (words(packet.masters), words(self._fellows.listed)))
        peer.data.durable = packet.durable

    # -- losing -------------------------------------------------------------------------------
    def lost(self, peer: Peer, reason: str) -> bool:
        """Return whether this was a connection with a listed master."""
        fellow = peer.data
        if isinstance(fellow, Probe):
            fellow.end('the connection was lost: %s' % reason)
        if not self._is_listed(fellow):
            return False
        if fellow.caller is peer:
            fellow.caller = None
        elif peer.outgoing:
            self._failed(fellow, 'the connection was lost: %s' % reason)
        return True
