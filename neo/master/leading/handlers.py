"""Packet handlers for elections, votes, hand-overs and changes to the list of masters."""
import logging

from ...cluster.nodes.master_list import addresses_in
from ...cluster.nodes.node import Node, Peer, Refused, handles, refused
from ...cluster.nodes.quorum import grants_term
from ...cluster.table.cluster_version import TOO_OLD, is_too_old
from ...protocol.packets import (Canvass, ChangeMasters, ClusterStateChanged, CompareMasters,
                                 ConfirmTerm, DescribeMaster, MasterListKnown, RequestTerm,
                                 SetPrimary, TableInForce, TakeOver, WriteTable)
from ...protocol.types import ClusterState, Copies, ErrorCode, NodeKind, TableKey
from ..cluster import Cluster
from ..members import Members
from ..serving.parts import MasterWithServing
from ..tables import Tables
from .add_and_drop import Change
from .candidate import Ballot
from .state import State
from .still_primary import ConfirmationRound

RECOVERING = ClusterState.RECOVERING
MASTER = NodeKind.MASTER
STORAGE = NodeKind.STORAGE


@handles(RequestTerm.Answer, sender=(STORAGE, MASTER))
def promised(master: MasterWithServing, peer: Peer, answer: RequestTerm.Answer,
             ballot: Ballot) -> None:
    if ballot is not master.candidate.ballot:
        return                          # another term has been asked for meanwhile
    data, term = peer.data, answer.promised
    if answer.granted and term < master.term:
        if not term or term != master.candidate.resumable(peer):
            master.drop(peer, 'it has granted only term %d' % term)
            return
        master.log('the database server of %s is read-only: resuming term %d for reads', peer.id,
                   term)
        master.candidate.term = term
        ballot.is_resumed = True
    if answer.granted:
        data.grant = answer
        if peer.kind == STORAGE:
            data.clock_offset = answer.clock - master.now
            data.clock_followed = answer.followed
        if master.tables.pending or master.phase != RECOVERING:
            master.admit_newcomer(peer)
        else:
            master.recovery.consider()
        return
    fault = master.candidate.why_not_follow(term)
    if fault is not None:
        master.drop(peer, fault)
        return
    data.term = term
    if master.phase == RECOVERING and not master.fellows:
        master.stand()
    elif master.phase == RECOVERING:
        master.log('%s has promised term %d to another master',
                   master.members.describe(peer.id), term)
        master.recover()                # the other one may be alive
    elif master.fellows or peer.id in master.tables.newest.storages():
        # A sole master forgets its campaigns in a restart.  The storage needs a later term.
        master.begin_again('%s has promised term %d' % (master.members.describe(peer.id), term))
    else:
        master.log('%s does not participate: it has promised the later term %d', peer, term)


@handles(ChangeMasters, sender=NodeKind.ADMIN)
def change_masters(master: MasterWithServing, peer: Peer, packet: ChangeMasters,
                   request_id: int) -> None:
    Change(master, master.status, master.state, master.members, master.tables, master.links,
           master.hand_over, lambda: master.serving.commands, peer, packet, request_id).step()


@handles(ConfirmTerm.Answer, sender=(NodeKind.STORAGE, NodeKind.MASTER))
def said(master: MasterWithServing, peer: Peer, answer: ConfirmTerm.Answer,
         round: ConfirmationRound) -> None:
    if not answer.confirmed:
        if master.leads:
            master.begin_again('%s has promised a higher term' % master.members.describe(peer.id))
    elif master.serving is not None:
        master.serving.confirmation.confirm(round, peer.id)


@handles(SetPrimary, sender=NodeKind.ADMIN)
def set_primary(master: MasterWithServing, peer: Peer, packet: SetPrimary, request_id: int) -> None:
    master.status.check_runs()
    id = packet.master
    if id != master.id and id not in master.members.masters():
        raise refused('there is no master %s', id)
    if packet.leads == (id == master.id) and not master.hand_over.begun:
        master.answer(peer, request_id, SetPrimary.Answer(
            '%s is %s' % (id, 'already the primary' if packet.leads else 'not the primary')))
    else:
        master.hand_over.order(peer, request_id, id if packet.leads else None)


@handles(MasterListKnown, sender=(NodeKind.MASTER, NodeKind.STORAGE))
def list_known(master: MasterWithServing, peer: Peer, packet: MasterListKnown,
               request_id: int) -> None:
    leader = master.voter.primary
    master.membership.hear(packet.cluster_id, packet.agreed, is_led=not (
        leader is None or leader.silent or peer.data is leader.data))
    is_foreign = master.cluster.certain and packet.cluster_id != master.cluster.id
    if is_foreign and master.fellows.own in addresses_in(packet.agreed):
        master.announcements.listed_elsewhere()


@handles(DescribeMaster, sender=NodeKind.MASTER)
def describe_master(master: MasterWithServing, peer: Peer, packet: DescribeMaster,
                    request_id: int) -> None:
    fellows, state = master.fellows, master.state
    master.answer(peer, request_id, DescribeMaster.Answer(
        state.identity, state.is_durable, fellows.own, master.membership.cluster_id, fellows.agreed,
        fellows.listed, bool(fellows.why_waits()),
        tuple([id for id, other in master.members.reached().items() if not other.silent])))


@handles(CompareMasters, sender=MASTER)
def compare_masters(master: MasterWithServing, peer: Peer, packet: CompareMasters,
                    request_id: int) -> None:
    master.links.compare(peer, packet)
    master.answer(peer, request_id, CompareMasters.Answer(
        master.state.identity, master.state.is_durable, master.name, master.protection))
    master.membership.tell(peer)


@handles(Canvass, sender=MASTER)
def canvass(master: MasterWithServing, peer: Peer, packet: Canvass, request_id: int) -> None:
    state = master.state
    knows_cluster = (master.tables.base is not None or state.is_member
                     or master.start_requests.has_met_cluster)
    master.answer(peer, request_id, Canvass.Answer(
        state.term, master.leads or master.voter.is_led(peer.data),
        master.cluster.id if knows_cluster else None,
        state.table, state.in_force, state.members))


@handles(ConfirmTerm, sender=MASTER)
def confirm_term(master: MasterWithServing, peer: Peer, packet: ConfirmTerm,
                 request_id: int) -> None:
    master.answer(peer, request_id, ConfirmTerm.Answer(packet.term == master.state.term))


@handles(RequestTerm, sender=MASTER)
def request_term(master: MasterWithServing, peer: Peer, packet: RequestTerm,
                 request_id: int) -> None:
    state = master.state
    if is_too_old(peer, state.table):
        raise Refused(ErrorCode.VERSION, TOO_OLD)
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
def write_table(master: MasterWithServing, peer: Peer, packet: WriteTable, request_id: int) -> None:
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
    _follow_cluster(master, master.state, master.cluster, master.members, master.tables)
    members.part_with_misnamed()
    master.status.change(ClusterState.RECOVERING, master.redirection.text(), logging.DEBUG)
    if master.reason != former:
        master.log('%s', master.reason)
    master.redirection.send_on()
    master.durable()
    master.answer(peer, request_id, WriteTable.Answer(key))


def _follow_cluster(node: Node, state: State, cluster: Cluster, members: Members,
                    tables: Tables) -> None:
    """Adopt the cluster of the primary's table.  Nothing may remain of another one, such as a
    cluster whose creation was abandoned: this master would mix the two if it became the primary."""
    if cluster.id not in (None, state.cluster_id):
        tables.forget()
    elif cluster.id is None:
        members.forget_pre_votes()
    members.adopt(state.members)
    members.name_masters()
    cluster.follow(state)
    for storage in list(members.storages.values()):
        if storage.data.cluster_id not in (None, state.cluster_id):
            node.part(storage, 'it belongs to another cluster than the primary')


@handles(TableInForce, sender=MASTER)
def table_in_force(master: MasterWithServing, peer: Peer, packet: TableInForce,
                   request_id: int) -> None:
    if peer is not master.voter.leader:
        return                          # it does not know yet that another term has begun
    written = master.voter.written
    table = written.get(packet.key)
    if table is not None:
        master.voter.written = {key: later for key, later in written.items() if key > packet.key}
        master.state.put(in_force=table)
        # As after a restart: a storage of another cluster can no longer displace this one.
        if master.cluster.id != master.state.cluster_id:
            _follow_cluster(master, master.state, master.cluster, master.members, master.tables)
        master.cluster.certain = True
        master.durable()
        master.membership.table_committed()
        master.hand_over.is_followed()


@handles(ClusterStateChanged, sender=MASTER)
def cluster_state_changed(master: MasterWithServing, peer: Peer, packet: ClusterStateChanged,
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
def take_over(master: MasterWithServing, peer: Peer, packet: TakeOver, request_id: int) -> None:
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
    master.members.last_heard.clear()   # they may have returned to the primary, but not yet here
    master.log('%s hands over to this master', master.members.describe(peer.id))
    master.stand()
