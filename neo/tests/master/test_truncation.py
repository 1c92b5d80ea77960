"""The operator brings the cluster back to a tid, step by step."""
import pytest

from neo.protocol.packets import (Check, DescribeCluster, Digest, Error, FindLast,
                                  FindTransactions, Finish, Identify, Lock, OrderPack, PackProgress,
                                  RemoveAbove, RequestTerm, SetPackGc, Settle, TableInForce,
                                  TableTaken, Truncate, Unlock, WriteTable)
from neo.protocol.types import (MAX_TID, NO_PACK, CheckedRow, ClusterState, Cut, ErrorCode,
                                Imported, RowTid, Unfinished)
from neo.simulation.packs import EXCUSED

from ..advice import advised
from ..advice.following import Neoctl
from .conversation import Conversation, begin, finish, grant, lock, running, table, write

RUNNING, RECOVERING = ClusterState.RUNNING, ClusterState.RECOVERING
HISTORY, NEW = b'h' * 16, b'n' * 16


def committing(count=2):
    """A cluster of two copies, its client and operator, and the tids of some commits."""
    talk, storages = running(2, replicas=1, partitions=2)
    client, admin = talk.client(), talk.admin()
    tids = []
    for _ in range(count):
        finish(client, begin(client), storages)
        for storage in storages:
            lock(storage)
        tids.append(client.take(Finish.Answer)[0].tid)
    return talk, storages, client, admin, tids


def order(storages, admin, tid, last=None):
    """The storages say which transaction is the last one that stays."""
    admin.say(Truncate(tid))
    for storage in storages:
        assert storage.reply(FindLast, tid if last is None else last) == FindLast(tid)


def ordered(talk, storages, admin, tid, last=None):
    """It is ordered, and in force; the table that says so."""
    before = talk.node.cluster.history
    order(storages, admin, tid, last)
    packet = [write(storage) for storage in storages][0]
    assert packet.history == before == packet.table.cuts[-1].former
    return packet.table


def told(tid):
    return RowTid(0, tid), RowTid(1, tid)


def as_of_2_0(table):
    """Return a successor of this table, with its branch points as NEO 2.0 stored them."""
    return table._replace(ptid=table.ptid + 1, cuts=tuple(Cut(*cut[:5]) for cut in table.cuts))


def recovered(talk, storages, written, last_tid, history):
    for storage in storages:
        grant(storage, table=written, last_tid=last_tid, told=told(last_tid), history=history,
              members=talk.node.members.written())
    for storage in storages:
        write(storage)
    for storage in storages:
        storage.reply(Settle, last_tid)


def test_no_transaction_is_above_none():
    talk, _ = running()
    admin = talk.admin()
    admin.say(Truncate(5))
    assert admin.take(Error)[0].message == (
        'there is nothing to remove: the cluster has no transactions')


def test_a_table_is_in_force_before_anything_is_removed():
    talk, storages, client, admin, tids = committing()
    history = talk.node.cluster.history
    written = ordered(talk, storages, admin, tids[0])
    assert written.cuts == (Cut(history, written.cuts[0].history, tids[0], tids[1], (), 1, 0),)
    assert talk.node.phase == RECOVERING and not client.open
    assert not any(storage.hears(RemoveAbove) for storage in storages)
    recovered(talk, storages, written, tids[1], history)
    for storage in storages:
        assert not admin.hears(Truncate.Answer) and talk.node.phase != RUNNING
        assert storage.reply(RemoveAbove, tids[0]) == RemoveAbove(written.cuts[0].history, *tids)
    assert talk.node.phase == RUNNING
    assert 'were removed' in admin.take(Truncate.Answer)[0].message
    again = talk.client(cluster_id=talk.node.cluster.id, history=history)
    assert again.welcome.history == written.cuts[0].history
    assert again.welcome.last_tid == tids[0]    # not what was told in the former history
    assert talk.node.serving.transactions.last_given >= tids[1]


def test_a_check_that_waits_for_the_table_ends_with_its_term():
    talk, storages, _, admin, tids = committing()
    admin.say(Check([CheckedRow(0, None)], 0, MAX_TID))
    order(storages, admin, tids[0])
    for _ in 'metadata', 'records':             # the row is compared while the table is written
        talk.now = max(talk.now, talk.timers['check'])
        talk.fire('check')
        for storage in storages:
            packet, request_id = storage.take(Digest)
            storage.say(Digest.Answer(HISTORY, 1, False, packet.stop), request_id)
    for storage in storages:
        write(storage)
    assert talk.node.phase == RECOVERING and all(it.hears(RequestTerm) for it in storages)


def test_what_was_found_in_the_former_history_is_not_packed():
    """What has brought garbage back, or has referred to it, may be what was removed."""
    talk, storages, _, admin, tids = committing()
    history = talk.node.cluster.history
    written = as_of_2_0(ordered(talk, storages, admin, tids[0]))
    recovered(talk, storages, written, tids[1], history)
    for storage in storages:
        storage.reply(RemoveAbove, tids[0])
    client = talk.client()
    finish(client, begin(client), storages)
    for storage in storages:
        lock(storage)
    assert talk.node.serving.transactions.last_told > tids[1]
    client.say(OrderPack(tids[0], tids[1]))
    refusal = client.take(Error)[0].message
    assert any(text in refusal for text in EXCUSED)         # the simulation recognizes it
    assert 'was reverted' in refusal


def test_no_tid_is_given_once_it_is_ordered():
    talk, storages, client, admin, tids = committing()
    ttid = begin(client)
    order(storages, admin, tids[0])
    finish(client, ttid, storages)
    assert not storages[0].hears(Lock)
    for storage in storages:
        write(storage)
    assert talk.node.phase == RECOVERING
    assert not any(storage.hears(Lock) for storage in storages)


def test_what_is_in_finish_is_settled_and_removed():
    talk, storages, client, admin, tids = committing()
    history = talk.node.cluster.history
    finish(client, begin(client), storages)
    packets = [storage.take(Lock)[0] for storage in storages]
    tid = packets[0].tid
    written = ordered(talk, storages, admin, tids[0])
    assert written.cuts[0].last == tid
    it = Unfinished(packets[0].ttid, tid, tid, packets[0].rows)
    for storage in storages:
        grant(storage, table=written, last_tid=tid, unfinished=(it,), history=history,
              told=told(tids[1]), members=talk.node.members.written())
    for storage in storages:
        write(storage)
    for storage in storages:
        assert storage.reply(Settle, tid).keep == (it,)
    for storage in storages:
        kinds = [type(packet) for packet, _ in storage.heard]
        assert kinds.index(Unlock) < kinds.index(RemoveAbove)
        storage.reply(RemoveAbove, tids[0])
    assert talk.node.serving.transactions.last_told == tids[0]


@pytest.mark.parametrize('removed', ['S1', 'S2'])
def test_the_next_primary_goes_on(removed):
    """One storage has removed it already, and the other one has not."""
    cut = Cut(HISTORY, NEW, 100, 200, ())
    talk = Conversation()
    known = {}
    for number in (1, 2):
        known['S%d' % number] = talk.known(
            number, table=table('S1', 'S2', cuts=(cut,)), told=(RowTid(0, 200),),
            last_tid=100 if removed == 'S%d' % number else 200,
            history=NEW if removed == 'S%d' % number else HISTORY)
    for storage in known.values():
        write(storage)
    for storage in known.values():
        storage.reply(Settle, 200)
    for id, storage in known.items():
        if id == removed:
            assert not storage.hears(RemoveAbove)
        else:
            assert storage.reply(RemoveAbove, 100) == RemoveAbove(NEW, 100, 200)
    assert talk.node.phase == RUNNING and talk.node.serving.transactions.last_given >= 200


def test_who_has_it_locked_still_keeps_it_to_remove_it():
    """It was settled before the other one has removed it."""
    cut = Cut(HISTORY, NEW, 100, 200, ())
    talk = Conversation()
    it = Unfinished(7, 200, 200, (0, 1))
    cells = table('S1', 'S2', cuts=(cut,))
    first = talk.known(1, table=cells, told=(RowTid(0, 200), RowTid(1, 200)), last_tid=100,
                       history=NEW)
    second = talk.known(2, table=cells, unfinished=(it,), last_tid=200, history=HISTORY)
    write(first), write(second)
    assert second.reply(Settle, 200).keep == (it,)
    first.reply(Settle, 100)
    second.reply(RemoveAbove, 100)
    assert talk.node.phase == RUNNING
    assert len(talk.node.tables.in_force.cells_of(['S1', 'S2'])) == 4


def test_what_only_one_of_former_days_has_locked_is_dropped():
    cut = Cut(HISTORY, NEW, 100, 200, ())
    cells = table('S1', cuts=(cut,))
    talk = Conversation()
    first = talk.known(1, ('S1', 'S2'), table=cells, last_tid=100, history=NEW)
    talk.known(2, table=cells, unfinished=(Unfinished(7, 200, 200, (0, 1)),), history=HISTORY)
    write(first)
    assert first.reply(Settle, 100).keep == ()
    assert talk.node.phase == RUNNING


def test_who_comes_late_settles_and_then_removes():
    talk, storages, client, admin, tids = committing()
    first, second = storages
    history = talk.node.cluster.history
    second.leave()
    write(first)
    written = ordered(talk, [first], admin, tids[0])
    recovered(talk, [first], written, tids[1], history)
    first.reply(RemoveAbove, tids[0])
    again = talk.storage(identity=second.identity, id='S2', cluster_id=talk.node.cluster.id,
                         history=history, term=1)
    grant(again, history=history)
    write(again)
    kinds = [type(packet) for packet, _ in again.heard]
    assert kinds.index(TableInForce) < kinds.index(Settle) < kinds.index(RemoveAbove)


def test_one_of_an_unknown_history_is_refused():
    talk, storages, client, admin, tids = committing()
    refused = talk.storage(identity=b'x' * 16, id='S7', cluster_id=talk.node.cluster.id,
                           history=b'?' * 16, term=1)
    assert refused.take(Error)[0].error == ErrorCode.ANOTHER_CLUSTER
    assert not refused.hears(Identify.Answer)


def test_one_of_an_unknown_history_that_came_first_is_not_served():
    talk = Conversation()
    talk.known(1, ('S1',), history=b'?' * 16)
    assert talk.node.phase == RECOVERING
    assert 'the current one is on another timeline' in talk.node.reason


# -- what is refused ----------------------------------------------------------------------------
def refusal(talk, admin, storages, tid):
    before = talk.node.tables.newest
    admin.say(Truncate(tid))
    assert talk.node.tables.newest is before
    assert not any(storage.hears(WriteTable) for storage in storages)
    return admin.take(Error)[0].message


def test_above_the_last_one():
    talk, storages, client, admin, tids = committing()
    assert 'is above the last transaction' in refusal(talk, admin, storages, tids[1] + 1)


def test_while_it_does_not_run():
    talk = Conversation()
    admin = talk.admin()
    assert 'the cluster must be RUNNING' in refusal(talk, admin, [], 0)


def test_nothing_is_changed_where_nothing_is_above():
    talk, storages, client, admin, tids = committing()
    order(storages, admin, tids[1])
    assert 'nothing to remove' in admin.take(Truncate.Answer)[0].message
    assert not storages[0].hears(WriteTable) and talk.node.phase == RUNNING


def back(talk, storage, history, **state):
    again = talk.storage(identity=storage.identity, id=storage.id,
                         cluster_id=talk.node.cluster.id, history=history, term=1)
    grant(again, history=history, members=talk.node.members.written(), **state)
    return again


@pytest.mark.parametrize('overtaken', [False, True])
def test_an_order_that_was_sent_is_done_unless_others_have_led_since(overtaken):
    talk, storages, client, admin, tids = committing()
    history, before = talk.node.cluster.history, talk.node.tables.in_force.pack()
    order(storages, admin, tids[0])
    for storage in storages:
        storage.leave()                 # they have not written it
    assert talk.node.phase == RECOVERING and not admin.hears(Truncate.Answer)
    known = before._replace(term=9) if overtaken else before
    again = [back(talk, storage, history, table=known, last_tid=tids[1], told=told(tids[1]))
             for storage in storages]
    for storage in again:
        write(storage)
    for storage in again:
        storage.reply(Settle, tids[1])
    assert all(storage.hears(RemoveAbove) != overtaken for storage in again)
    if overtaken:
        assert 'nothing was removed' in admin.take(Error)[0].message
    else:
        for storage in again:
            storage.reply(RemoveAbove, tids[0])
        assert 'were removed' in admin.take(Truncate.Answer)[0].message
    assert talk.node.phase == RUNNING
    assert talk.node.serving.transactions.last_told == tids[overtaken]


# -- what was removed may come back -------------------------------------------------------------
def removed(by_2_0=False):
    """A cluster that was brought back to its first transaction; its storages, a client, the
    operator, and the tids."""
    talk, storages, client, admin, tids = committing(3)
    history = talk.node.cluster.history
    written = ordered(talk, storages, admin, tids[0])
    if by_2_0:
        written = as_of_2_0(written)
    recovered(talk, storages, written, tids[2], history)
    for storage in storages:
        storage.reply(RemoveAbove, tids[0])
    assert talk.node.phase == RUNNING
    return talk, storages, talk.client(), admin, tids


def test_what_was_removed_comes_back_with_its_tids():
    talk, storages, client, _, tids = removed()
    finish(client, begin(client), storages, imposed=(Imported(tids[1], (1,)),))
    for storage in storages:
        assert lock(storage).tid == tids[1]
    assert client.take(Finish.Answer)[0].tid == tids[1] == talk.node.serving.transactions.last_told
    finish(client, begin(client), storages, imposed=(Imported(tids[1], (1,)),))
    assert 'is not above' in client.take(Error)[0].message
    ttid = begin(client)
    finish(client, ttid, storages, (1,))
    assert [lock(storage).tid > tids[2] for storage in storages] == [True, True]    # a new one
    finish(client, begin(client), storages, imposed=(Imported(tids[2], (1,)),))
    assert 'is not above' in client.take(Error)[0].message


def test_what_has_come_back_is_packed():
    talk, storages, client, _, tids = removed()
    finish(client, begin(client), storages, imposed=(Imported(tids[1], (1,)),))
    for storage in storages:
        lock(storage)
    client.say(OrderPack(tids[1], tids[1]))
    assert not client.hears(Error) and write(storages[0]).table.packed == tids[1]


def test_it_does_not_after_a_truncation_by_2_0_until_that_is_repeated():
    talk, storages, client, admin, tids = removed(by_2_0=True)
    assert talk.node.tables.in_force.cuts[0].term == 0
    finish(client, begin(client), storages, imposed=(Imported(tids[1], (1,)),))

    class Truncating(Neoctl):
        def wait(self, seconds):
            assert not seconds

        def ask(self, request):
            if request == DescribeCluster():
                return DescribeCluster.Answer(RUNNING, '', '', None, None, (), 0, None, 0, 0, (),
                                              ())
            assert request == Truncate(tids[0])
            admin.heard.clear()
            order(storages, admin, request.tid)
            written = [write(storage) for storage in storages][0].table
            assert written.cuts[1].term
            recovered(talk, storages, written, tids[0], written.cuts[1].former)
            for storage in storages:
                storage.reply(RemoveAbove, tids[0])
            return admin.take(Truncate.Answer)[0]
    Truncating()(*advised(client.take(Error)[0].message, 'To allow that: neoctl truncate %#x'))
    client = talk.client()
    finish(client, begin(client), storages, imposed=(Imported(tids[1], (1,)),))
    assert [lock(storage).tid for storage in storages] == [tids[1]] * 2


def test_the_last_one_that_stays_need_not_have_the_tid_that_was_named():
    talk, storages, client, admin, tids = committing()
    written = ordered(talk, storages, admin, tids[1] - 1, tids[0])
    assert written.cuts[0].tid == tids[0]


@pytest.mark.parametrize('tid', [1, 5])
def test_before_the_first_one(tid):
    talk, storages, client, admin, tids = committing()
    order(storages, admin, tid, 0)
    assert 'neoctl truncate 0x0' in admin.take(Error)[0].message
    assert not storages[0].hears(WriteTable) and talk.node.phase == RUNNING


def test_nothing_is_left_to_be_packed_where_nothing_is_left():
    talk, storages, client, admin, tids = committing()
    client.say(OrderPack(tids[0], 0))
    while any(storage.hears(WriteTable) for storage in storages):
        for storage in storages:
            write(storage)
        client.say(TableTaken(talk.node.tables.in_force.key))
    pack = talk.node.tables.in_force.last_pack
    assert pack.tid == tids[0]
    for storage in storages:
        storage.say(PackProgress(pack, 1000, 0))
    assert 'packed up to' in refusal(talk, admin, storages, tids[0] - 1)
    admin.say(Truncate(0))
    table = write(storages[0]).table
    assert (table.packed, table.last_pack) == (0, NO_PACK)


def test_who_has_not_removed_it_yet_knows_nothing_of_what_came_back():
    """Its disk is from before, and has another transaction with the same tid."""
    cut = Cut(HISTORY, NEW, 100, 200, (), 2, 0)
    cells = table('S1', 'S2', cuts=(cut,))
    talk = Conversation()
    it = Unfinished(7 << 43, 150, 150, (0, 1))
    first = talk.known(1, table=cells, unfinished=(it,), last_tid=150, history=NEW,
                       told=(RowTid(0, 100), RowTid(1, 100)))
    second = talk.known(2, table=cells, last_tid=200, history=HISTORY,
                        told=(RowTid(0, 200), RowTid(1, 150)))
    write(first), write(second)
    assert not second.hears(FindTransactions)
    assert first.reply(Settle, 100).keep == second.reply(Settle, 200).keep == ()
    assert second.reply(RemoveAbove, 100) == RemoveAbove(NEW, 100, 200)
    assert talk.node.phase == RUNNING and talk.node.serving.transactions.last_told == 100


def test_who_lacks_what_came_back_is_behind_though_it_has_heard_of_higher_tids():
    cut = Cut(HISTORY, NEW, 100, 200, (), 2, 0)
    talk = Conversation()
    cells = table('S1', 'S2', cuts=(cut,))
    first = talk.known(1, table=cells, last_tid=150, history=NEW, told=(RowTid(0, 150),))
    second = talk.known(2, table=cells, last_tid=200, history=HISTORY, told=(RowTid(0, 200),))
    write(first), write(second)
    assert talk.node.tables.newest.readable == [('S1',), ('S1', 'S2')]


def test_storages_that_find_no_transaction_or_do_not_answer_vouch_for_none():
    talk, storages, _, admin, tids = committing()
    admin.say(Truncate(tids[0] - 1))
    storages[0].reply(FindLast, 0)
    storages[1].say(Error(ErrorCode.NOT_READY, 'no'), storages[1].take(FindLast)[1])
    assert 'is before the first transaction' in admin.take(Error)[0].message


@pytest.mark.parametrize('stays', [True, False])
@pytest.mark.parametrize('everything', [True, False])
def test_the_operator_is_told_what_is_left_if_still_connected(everything, stays):
    talk, storages, _, admin, tids = committing()
    history, last = talk.node.cluster.history, 0 if everything else tids[0]
    admin.say(Truncate(last))
    for storage in storages * (not everything):
        storage.reply(FindLast, last)
    written = [write(storage) for storage in storages][0].table
    if not stays:
        admin.leave()
        admin.open = True               # to see what is sent to the closed connection
    recovered(talk, storages, written, tids[1], history)
    for storage in storages:
        storage.reply(RemoveAbove, last)
    assert talk.node.phase == RUNNING and admin.hears(Truncate.Answer) == stays
    if stays:
        assert admin.take(Truncate.Answer)[0].message.startswith(
            'all transactions were removed' if everything else 'all transactions after ')


def test_a_truncation_that_would_remove_nothing_says_why():
    _, storages, _, admin, tids = committing()
    order(storages, admin, tids[1])
    assert 'nothing was committed after' in admin.take(Truncate.Answer)[0].message
    admin = running()[0].admin()
    admin.say(Truncate(0))
    assert admin.take(Truncate.Answer)[0].message.endswith('the cluster has no transactions')


def test_a_cut_records_how_far_the_history_was_packed():
    talk, storages, client, admin, tids = committing(3)
    client.say(OrderPack(tids[0], 0))
    while any(storage.hears(WriteTable) for storage in storages):
        for storage in storages:
            write(storage)
        client.say(TableTaken(talk.node.tables.in_force.key))
    for storage in storages:
        storage.say(PackProgress(talk.node.tables.in_force.last_pack, 1000, 0))
    assert ordered(talk, storages, admin, tids[1]).cuts[-1].packed == tids[0]


def test_tids_that_stay_used_below_the_last_transaction_need_no_truncation():
    talk, storages, _, admin, tids = committing()
    history = talk.node.cluster.history
    admin.say(Truncate(0))
    written = as_of_2_0([write(storage) for storage in storages][0].table)
    recovered(talk, storages, written, tids[1], history)
    for storage in storages:
        storage.reply(RemoveAbove, 0)
    client = talk.client()
    finish(client, begin(client), storages)
    for storage in storages:
        lock(storage)
    order(storages, admin, client.take(Finish.Answer)[0].tid)
    assert admin.last(Truncate.Answer)[0].message.startswith('there is nothing to remove')


def test_a_late_storage_that_has_only_a_pending_table_is_truncated_once_that_is_committed():
    """Without a committed table, it would refuse the truncation."""
    talk, storages, client, admin, tids = committing()
    first, second = storages
    history = talk.node.cluster.history
    second.leave()
    write(first)
    written = ordered(talk, [first], admin, tids[0])
    recovered(talk, [first], written, tids[1], history)
    first.reply(RemoveAbove, tids[0])
    talk.admin().say(SetPackGc(False))
    assert talk.node.tables.pending
    again = talk.storage(identity=second.identity, id='S2', cluster_id=talk.node.cluster.id,
                         history=history, term=1)
    grant(again, history=history)
    pending = write(again).table
    assert not again.hears(RemoveAbove)
    write(first)
    heard = [packet for packet, _ in again.heard]
    kinds = [type(packet) for packet in heard]
    assert heard.index(TableInForce(pending[:2])) < kinds.index(Settle) < kinds.index(RemoveAbove)
