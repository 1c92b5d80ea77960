"""What a running primary does for clients: it allocates ids, and finishes transactions."""
from functools import partial

from ....cluster.ids import highest_oid, term_of, tid_at
from ....cluster.nodes.node import Peer, Refused, handles
from ....cluster.nodes.roles import may_send_commands
from ....cluster.table.cluster_version import TOO_OLD
from ....cluster.table.sites import RESCUER, SiteRole, is_paused, role_of
from ....protocol.limits import MAX_IMPORTED, MAX_OIDS_AHEAD, MAX_TTIDS_AHEAD
from ....protocol.packets import (ClientIsSilent, DescribeIdle, Finish, Lock, MayBeAhead, Sync,
                                  TakeOids, TakeTtids, WhatBecameOf)
from ....protocol.types import ClusterState, ErrorCode, NodeKind
from ... import outdating
from ...status import SERVING
from ..parts import MasterWithServing
from .commits import check_count, check_imposed, check_oids, highest_chunk, rows, votes

RUNNING = ClusterState.RUNNING
CLIENT = NodeKind.CLIENT


@handles(TakeTtids, sender=CLIENT, phase=RUNNING)
def take_ttids(master: MasterWithServing, peer: Peer, packet: TakeTtids, request_id: int) -> None:
    check_count(packet.count, MAX_TTIDS_AHEAD, 'ttids')
    if master.hand_over.begun:
        raise Refused(ErrorCode.NOT_READY, 'another master takes over')
    transactions = master.serving.transactions
    if not transactions.are_left(packet.count):
        raise Refused(ErrorCode.REFUSED, 'this primary has no ttids left: restart it')
    placement = master.tables.in_force.placement
    first, width = transactions.take_ttids(
        packet.count, placement.partitions if placement.run > 1 else 1)
    peer.data.take(first, packet.count, width)
    master.answer(peer, request_id, TakeTtids.Answer(first, packet.count, width))


@handles(TakeOids, sender=CLIENT, phase=RUNNING)
def take_oids(master: MasterWithServing, peer: Peer, packet: TakeOids, request_id: int) -> None:
    check_count(packet.count, MAX_OIDS_AHEAD, 'oids')
    master.serving.oids.ask(peer, request_id, packet.count)


@handles(Sync, sender=CLIENT, phase=SERVING)
def sync(master: MasterWithServing, peer: Peer, packet: Sync, request_id: int) -> None:
    serving = master.serving
    if peer.version < master.tables.in_force.version:       # a follower: see admission.py
        raise Refused(ErrorCode.VERSION, '%s: %s' % (master.cluster.name, TOO_OLD))

    def confirmed() -> None:
        if peer.connection in master.peers:
            last = (serving.transactions.last_told if peer.data.name == RESCUER
                    else serving.standby.last_shown)
            master.answer(peer, request_id, Sync.Answer(last))
    serving.confirmation.ask(confirmed)


@handles(DescribeIdle, sender=CLIENT, phase=RUNNING)
def describe_idle(master: MasterWithServing, peer: Peer, packet: DescribeIdle,
                  request_id: int) -> None:
    serving = master.serving
    table = master.tables.in_force
    last = serving.transactions.last_told
    restores = serving.finished_restores
    is_restored = restores.has_restored(last)
    is_imported = 0 < last <= master.imports.last.remaining() and not is_restored
    # Another site, or the source of an import, may have commits that have not arrived yet.
    may_lag = role_of(table) is not SiteRole.ACTIVE or table.restoring or is_imported
    until = 0
    if not may_lag:
        until = serving.transactions.idle_until(serving.clock.promised_time())
    now = tid_at(serving.clock.time())
    # The confirmation only shows that no other primary has committed before the request arrived.
    answer = DescribeIdle.Answer(master.tables.history_of(table), last, until, now, restores.read(),
                                 serving.clock_watch.gaps())

    def confirmed() -> None:
        if peer.connection in master.peers:
            master.answer(peer, request_id, answer)
    serving.confirmation.ask(confirmed)


@handles(Finish, sender=CLIENT, phase=SERVING)
def finish(master: MasterWithServing, peer: Peer, packet: Finish, request_id: int) -> None:
    serving, tables = master.serving, master.tables
    transactions, ttid = serving.transactions, packet.ttid
    slot = peer.data.slot(ttid)
    if slot not in peer.data.ttids:
        raise Refused(ErrorCode.RETRY, 'transaction %#x was not begun by this client on this'
                      ' primary, or has ended' % ttid)
    if ttid in transactions.parked:
        raise Refused(ErrorCode.REFUSED, 'transaction %#x is already being finished' % ttid)
    if packet.imposed:
        check_count(len(packet.imposed), MAX_IMPORTED, 'transactions')
    if tables.pending or serving.sites.holds_commits:
        # The required votes are known only once the cells of lost storages are out of date.
        transactions.park(peer, packet, request_id)
        return
    may_be_ahead = peer.data.may_be_ahead
    highest = check_oids(packet, highest_oid(serving.oids.next, may_be_ahead))
    if packet.imposed:
        check_imposed(master, tables, transactions, serving.clock, packet, may_be_ahead)
        serving.holds.imported()
    table = tables.in_force
    if table.read_only and not is_paused(table):
        serving.standby.check_writer(peer)
        highest = max(highest, highest_chunk(packet))
    tables.check_routing(packet.table, peer.data.taken)
    written, touched = rows(packet, table.placement)
    if not master.floor.waiting.isdisjoint(written):
        # Its vote is a promise, so it keeps its locks until the table with a second copy.
        transactions.park(peer, packet, request_id)
        return
    storages, missing = votes(master.members, master.storages, tables, packet, touched)
    if missing:
        outdating.do_without(master, master.members, tables, master.floor, packet, missing)
        transactions.park(peer, packet, request_id)
        return
    previous = transactions.last
    if packet.imposed:
        time = serving.clock.time()     # an import brings its own tids, and uses no step
    else:
        time = serving.clock.stamp()
    try:
        transaction = transactions.finish(
            ttid, packet.oids, packet.imposed, storages, peer, request_id, time, table.placement)
    except OverflowError as error:
        raise Refused(ErrorCode.REFUSED, str(error))
    del peer.data.ttids[slot]
    serving.oids.seen(highest)
    first, last = transaction.changes[0][0], transaction.tid
    if packet.imposed:
        master.backups.importing(previous, first, last)     # the Lock makes its note durable
    if serving.collecting.watches:
        serving.collecting.committing(peer, packet, last)
    if table.out_of_date:
        voted = {storage.id for storage in storages}
        serving.replication.missed(written, voted, packet.table, first, last)
    lock = Lock(ttid, first, last, tuple(sorted(written)))
    transaction.asked, transaction.rows = master.now, lock.rows
    transaction.missed_by = partial(serving.replication.missed_by, written, first, last)
    for storage in storages:
        master.ask(storage, lock, transaction)


@handles(MayBeAhead, sender=CLIENT)
def import_may_be_ahead(master: MasterWithServing, peer: Peer, packet: MayBeAhead,
                        request_id: int) -> None:
    peer.data.may_be_ahead = may_send_commands(peer.role)


@handles(ClientIsSilent, sender=NodeKind.STORAGE)
def client_is_silent(master: MasterWithServing, peer: Peer, packet: ClientIsSilent,
                     request_id: int) -> None:
    client = master.members.clients.get(packet.client)
    if client is None:
        return                          # it has gone meanwhile
    if master.serving.reachability.separates(client, peer):
        master.drop(client, 'it holds locks on %s, and the two cannot reach each other' % peer.id)
    else:
        master.drop(client, 'it blocks other transactions, and does not answer')


@handles(WhatBecameOf, sender=NodeKind.CLIENT, phase=SERVING)
def what_became_of(master: MasterWithServing, peer: Peer, packet: WhatBecameOf,
                   request_id: int) -> None:
    ttid = packet.ttid
    outcomes = master.serving.outcomes
    if term_of(ttid) > master.term:
        raise Refused(ErrorCode.REFUSED, 'ttid %#x is from a future term' % ttid)
    if ttid in master.serving.transactions.by_ttid:
        outcomes.wait(ttid, peer, request_id)
        return
    # A *finish* that is still on its way, on a connection that its client has given up, must not
    # contradict this answer.  The client keeps its identity when it reconnects.
    for client in master.members.clients.values():
        if (slot := client.data.slot(ttid)) in client.data.ttids:
            if client.data.identity != peer.data.identity:
                raise Refused(ErrorCode.REFUSED, 'transaction %#x belongs to another client' % ttid)
            del client.data.ttids[slot]
    if master.floor.below:
        # One disk decides whether it was committed, and the other copy may have the opposite.
        raise Refused(ErrorCode.NOT_READY, 'the outcome waits for a second copy')
    outcomes.ask_storages(ttid, peer, request_id)
