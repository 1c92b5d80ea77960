"""What a master does for a primary or candidate: like a storage, it promises a term, stores tables
and reports its state.  Only a master with a state file is a voter; otherwise its promise lasts
until its process exits."""
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

from ...cluster.nodes.node import Node, Peer, Refused, handles
from ...cluster.nodes.quorum import grants_term
from ...cluster.table.partition_table import too_old_text, would_forget
from ...protocol import limits
from ...protocol.packets import (Canvass, ClusterStateChanged, CompareMasters, ConfirmTerm,
                                 RequestTerm, TableInForce, TakeOver, WriteTable)
from ...protocol.types import ClusterState, Copies, ErrorCode, NodeKind, Table, TableKey
from ..members import Members
from .peer_masters import PeerMaster
from .state import State

if TYPE_CHECKING:
    from ..node import Master

MASTER = NodeKind.MASTER
FOREVER = float('inf')


class Voter:
    """Tracks the leader that this master follows, and calls `on_loss(reason)` when it is gone."""

    def __init__(self, node: Node, state: State, members: Members,
                 on_loss: Callable[[str], None]) -> None:
        self._node, self._state, self._members, self._on_loss = node, state, members, on_loss
        self.leader: Peer | None = None     # was promised the highest term, and is connected
        self.written: dict[TableKey, Table] = {}    # of that term, not committed yet
        self._until = 0.0               # until when the candidate may try unopposed

    def is_led(self, asker: PeerMaster | None = None) -> bool:
        """Return whether a master other than `asker` is, or is about to be, the primary."""
        return (self.leader is not None and self.leader.data is not asker
                and not self.leader.silent and self._node.now < self._until)

    @property
    def primary(self) -> Peer | None:
        return self.leader if self._until == FOREVER else None

    def check_leads(self, peer: Peer) -> None:
        if peer is not self.leader:
            raise Refused(ErrorCode.NOT_READY, 'term %d was promised to another master'
                          % self._state.term)

    def stand(self, term: int) -> None:
        """Vote for this master itself."""
        self.leader, self._until = None, 0.0
        self._state.put(term=term, candidate=self._state.identity)
        self._node.durable()

    def follow(self, peer: Peer) -> None:
        self.leader, self.written = peer, {}
        self._until = self._node.now + limits.CANDIDATE_TIME

    def elected(self) -> None:
        self._until = FOREVER

    def doubt(self) -> None:
        """Note that the leader is no longer, or not yet, the primary."""
        self._until = 0.0

    def lost(self, peer: Peer) -> None:
        if peer is self.leader:
            self.leader = None
            self._on_loss('%s is gone' % self._members.describe(peer.id))


@handles(CompareMasters, sender=MASTER)
def compare_masters(master: 'Master', peer: Peer, packet: CompareMasters, request_id: int) -> None:
    master.links.compare(peer, packet)
    master.answer(peer, request_id, CompareMasters.Answer(
        master.state.identity, master.state.is_durable, master.name, master.protection))
    master.membership.tell(peer)


@handles(Canvass, sender=MASTER)
def canvass(master: 'Master', peer: Peer, packet: Canvass, request_id: int) -> None:
    state = master.state
    master.answer(peer, request_id, Canvass.Answer(
        state.term, master.leads or master.voter.is_led(peer.data),
        master.cluster.id if master.tables.base is not None or state.is_member else None,
        state.table, state.in_force, state.members))


@handles(ConfirmTerm, sender=MASTER)
def confirm_term(master: 'Master', peer: Peer, packet: ConfirmTerm, request_id: int) -> None:
    master.answer(peer, request_id, ConfirmTerm.Answer(packet.term == master.state.term))


@handles(RequestTerm, sender=MASTER)
def request_term(master: 'Master', peer: Peer, packet: RequestTerm, request_id: int) -> None:
    state = master.state
    if would_forget(peer, state.table):
        raise Refused(ErrorCode.VERSION, too_old_text(peer, state.table))
    granted = grants_term(packet, state.term, state.candidate)
    if granted:
        members = master.members
        reached = members.reached()
        away = [members.describe(id) for id in master.tables.all_voters()
                if id not in reached and id != master.id]
        master.step_down('%s takes over as primary, in term %d%s' % (
            members.describe(peer.id), packet.term,
            away and ', without %s so far' % ', '.join(away) or ''))
        master.voter.follow(peer)
        master.acknowledged.send_to(peer)
        state.put(term=packet.term, candidate=packet.candidate)
    master.durable()
    master.answer(peer, request_id, RequestTerm.Answer(
        granted, state.term, state.table, state.in_force, state.members, 0, 0, (), (),
        float(master.now), state.history, Copies(0, (), ())))


@handles(WriteTable, sender=MASTER)
def write_table(master: 'Master', peer: Peer, packet: WriteTable, request_id: int) -> None:
    master.voter.check_leads(peer)
    state, members, table = master.state, master.members, packet.table
    key = TableKey(table.term, table.ptid)
    if table.term != state.term:
        raise Refused(ErrorCode.REFUSED, 'the partition table is from term %d, but term %d was'
                      ' promised' % (table.term, state.term))
    if not state.takes(packet):
        raise Refused(ErrorCode.REFUSED, 'this master belongs to another cluster, or has a newer'
                      ' partition table')
    state.put(cluster_id=packet.cluster_id, history=packet.history, table=table,
              members=packet.members)
    master.voter.written[key] = table
    master.voter.elected()
    former = master.reason
    members.adopt(packet.members)
    members.name_masters()
    master.cluster.follow(packet)
    members.part_with_misnamed()
    master.status.change(ClusterState.RECOVERING, master.redirection.text(), logging.DEBUG)
    if master.reason != former:
        master.log('%s', master.reason)
    master.redirection.send_on()
    master.durable()
    master.answer(peer, request_id, WriteTable.Answer(key))


@handles(TableInForce, sender=MASTER)
def table_in_force(master: 'Master', peer: Peer, packet: TableInForce, request_id: int) -> None:
    if peer is not master.voter.leader:
        return                          # it does not know yet that another term has begun
    written = master.voter.written
    table = written.get(packet.key)
    if table is not None:
        master.voter.written = {key: later for key, later in written.items() if key > packet.key}
        master.state.put(in_force=table)
        # As after a restart: a storage of another cluster can no longer displace this one.
        master.cluster.follow(master.state)
        master.cluster.certain = True
        master.durable()
        master.membership.table_committed()
        master.hand_over.is_followed()


@handles(ClusterStateChanged, sender=MASTER)
def cluster_state_changed(master: 'Master', peer: Peer, packet: ClusterStateChanged,
                          request_id: int) -> None:
    leader = master.voter.leader
    if peer is not leader and (
            packet.state != ClusterState.STOPPING or master.serves or leader is not None):
        return                          # stale, or the sender does not know the current primary
    if packet.state == ClusterState.STOPPING:
        master.stopping.follow()
    elif packet.state == ClusterState.VERIFYING:
        master.voter.elected()
        master.hand_over.elected(peer)
        master.redirection.send_on()    # only the elected master knows what the cluster waits for
    elif packet.state == ClusterState.RECOVERING:
        master.voter.doubt()
        # This master appends its own time.
        what = packet.reason.rpartition(', since ')[0] or packet.reason
        master.unled('%s recovers: %s' % (master.members.describe(peer.id), what))


@handles(TakeOver, sender=MASTER)
def take_over(master: 'Master', peer: Peer, packet: TakeOver, request_id: int) -> None:
    if peer is not master.voter.leader or master.phase != ClusterState.RECOVERING:
        raise Refused(ErrorCode.NOT_READY, 'it follows another master')
    master.tables.learn()
    there = {master.id} | {
        id for id, other in master.members.reached().items() if not other.silent}
    if master.tables.newest is None or not master.tables.is_elected_by(there):
        raise Refused(ErrorCode.NOT_READY, 'it is not connected to enough masters and storages')
    if why := master.fellows.why_not_lead(master.tables.newest):
        raise Refused(ErrorCode.NOT_READY, why)
    master.answer(peer, request_id, TakeOver.Answer())
    master.log('%s hands over to this master', master.members.describe(peer.id))
    master.stand()
