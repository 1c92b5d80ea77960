"""Transactions while storages are filled: they are written to, and not needed."""
import pytest

from ...client.exception import TransactionFailed
from ...cluster.table.partition_table import PartitionTable
from ...protocol import limits
from ...protocol.packets import Abort, CannotReach, Conflict, Error, Ping, Store, TableChanged, Vote
from ...protocol.types import ErrorCode, ObjectSerial
from .conversation import (BIG, METADATA, OUT, UP, Conversation, begun, finishes, one_is_filled,
                           only_hears, record)


def test_who_is_filled_is_written_to_and_its_vote_is_told():
    c, (one, two) = one_is_filled()
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    vote = c.do('vote', txn, METADATA)
    two.votes(oids=(1,))
    assert not vote.done
    one.votes(oids=(1,))
    assert vote.result == []
    finishes(c, txn, 'S1', 'S2')


def test_who_is_filled_and_away_is_not_written_to():
    c = Conversation(storages=2, partitions=1, replicas=1)
    c.table = c.table.outdated(c.table.cells_of(['S2']))
    c.welcome(last_tid=10)
    c.gives_ids()
    one = c.meet('S1')
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    two = c.meet('S2')
    vote = c.do('vote', txn, METADATA)
    one.votes()
    assert vote.result == [] and not two.heard      # all of it, or nothing
    finishes(c, txn, 'S1')


@pytest.mark.parametrize('error', [ErrorCode.NOT_HERE, ErrorCode.NOT_READY, ErrorCode.FULL])
def test_who_is_filled_may_refuse(error):
    c, (one, two) = one_is_filled()
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    vote = c.do('vote', txn, METADATA)
    two.refuses(Vote, error)
    two.hears(Abort, ttids=(txn.ttid,))
    one.votes()
    assert vote.result == []
    finishes(c, txn, 'S1')


def test_who_is_filled_tells_of_no_conflicts():
    c, (one, two) = one_is_filled()
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    vote = c.do('vote', txn, METADATA)
    two.says(Conflict(txn.ttid, 0, (ObjectSerial(1, 3),)))
    assert not vote.done
    one.votes()
    c.wait(limits.BLIND_GRACE)
    assert vote.result == []


def test_a_conflict_counts_once_who_has_told_it_is_readable():
    """It was the only one to tell, and is the only copy now."""
    c, (one, two) = one_is_filled()
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    vote = c.do('vote', txn, METADATA)
    one.hears(Vote)
    two.says(Conflict(txn.ttid, 0, (ObjectSerial(1, 8),)))
    assert not vote.done
    c.table = c.table.filled([(0, 'S2')])
    c.master.says(TableChanged(c.table.pack()))
    c.outdates('S1')
    assert vote.result == [(1, 5, 8, False)]


def test_who_is_filled_and_late_is_waited_for_once():
    c, (one, two) = one_is_filled()
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    vote = c.do('vote', txn, METADATA)
    _, answer = two.hears(Vote)
    c.wait(2 * limits.BLIND_GRACE)
    one.votes()
    assert not vote.done
    c.wait(limits.BLIND_GRACE)
    assert vote.result == []
    two.hears(Abort, ttids=(txn.ttid,))
    _, alive = two.hears(Ping)
    finishes(c, txn, 'S1')
    second = c.begin()
    c.do('store', second, record(1, 20))
    vote = c.do('vote', second, METADATA)
    one.votes()
    assert vote.result == [] and not two.heard
    answer(Error(ErrorCode.UNKNOWN_TTID, 'aborted'))
    alive(Ping.Answer())                            # it has caught up
    third = c.begin()
    c.do('store', third, record(1, 20))
    c.do('vote', third, METADATA)
    two.votes(ttid=third.ttid)


@pytest.mark.parametrize('trouble', ['lost', 'back', 'refuses', 'silent'])
@pytest.mark.parametrize('old', ['there', 'gone'])
def test_who_was_filled_since_is_done_without_if_the_old_copy_is_there(trouble, old):
    c, (one, two) = one_is_filled()
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    vote = c.do('vote', txn, METADATA)
    c.changes_table(c.table.filled([(0, 'S2')]))
    one.votes()
    if old == 'gone':
        c.outdates('S1')
    assert not vote.done                            # it may still vote
    if trouble == 'refuses':
        two.refuses(Vote, ErrorCode.FULL)
    elif trouble == 'silent':
        only_hears(c, one, seconds=6)
        c.master.hears(CannotReach, storages=(('S2', 'no answer'),))
        assert not vote.done
        only_hears(c, one, seconds=2)
    else:
        two.breaks()
        only_hears(c, one, seconds=1)
        assert not vote.done
        if trouble == 'back':                       # and has forgotten what it did not vote
            c.meet('S2')
        else:
            only_hears(c, one, seconds=1)
    if old == 'there':
        assert vote.result == []
        finishes(c, txn, 'S1')
    else:                                           # the only copy may be silent for longer
        assert vote.result is None and vote.done == (trouble != 'silent')


@pytest.mark.parametrize('complete', [False, True])
def test_who_was_filled_since_may_be_needed_for_what_is_stored_later(complete):
    """An upload does not go on for hours that can't be committed."""
    c = Conversation(storages=2, partitions=3, replicas=1)
    c.table = PartitionTable(1, 2, 1, [{'S1': UP, 'S2': state} for state in (UP, OUT, OUT)])
    one, two = c.up(last_tid=10)
    txn = c.begin()                                 # its metadata are of row 2
    c.do('store', txn, record(1, 5, BIG))
    if complete:
        c.do('vote', txn, METADATA)
    c.changes_table(c.table.filled([(1, 'S2'), (2, 'S2')]))
    two.breaks()
    c.wait(limits.SUSPENSION)
    assert (txn.error is None) == complete


def stores_until_it_waits(c, txn):
    """Gives the last store, which waits for room."""
    while True:
        store = c.do('store', txn, record(len(txn.records), 0, BIG))
        if not store.done:
            return store


def takes_all(storage, txn):
    while storage.heard:
        _, answer = storage.hears(Store)
        answer(Store.Answer(txn.ttid))


def test_who_is_filled_and_takes_its_part_of_a_long_transaction_is_not_late():
    c, (one, two) = one_is_filled()
    txn = c.begin()
    for slower, other in [(two, one), (one, two), (two, one)]:
        store = stores_until_it_waits(c, txn)
        takes_all(other, txn)
        c.wait(limits.BLIND_GRACE * (.9 if slower is two else 2))
        assert not store.done
        takes_all(slower, txn)
        assert store.done
    vote = c.do('vote', txn, METADATA)
    one.votes()
    two.votes()
    assert vote.result == []
    finishes(c, txn, 'S1', 'S2')


def test_who_is_filled_and_takes_no_more_of_a_long_transaction_is_late():
    c, (one, two) = one_is_filled()
    txn = c.begin()
    stores_until_it_waits(c, txn)
    takes_all(one, txn)
    takes_all(two, txn)
    store = stores_until_it_waits(c, txn)
    takes_all(one, txn)
    c.wait(limits.BLIND_GRACE)
    assert store.done and store.error is None
    vote = c.do('vote', txn, METADATA)
    one.votes()
    assert vote.result == []
    finishes(c, txn, 'S1')


def test_a_storage_of_which_some_rows_are_filled_is_needed_for_the_others():
    c = Conversation(storages=2, partitions=2, replicas=1)
    c.table = PartitionTable(1, 2, 1, [{'S1': UP, 'S2': UP}, {'S1': UP, 'S2': OUT}])
    one, two = c.up(last_tid=10)
    txn = c.begin()                                 # its metadata are of row 0
    c.do('store', txn, record(1, 5))
    vote = c.do('vote', txn, METADATA)
    one.votes()
    c.wait(2 * limits.BLIND_GRACE)
    assert not vote.done
    two.votes(oids=(1,))
    assert vote.result == []


def test_a_storage_that_is_needed_is_given_what_it_is_filled_with_though_it_is_not_reached_yet():
    """Its vote is for both rows."""
    c = Conversation(storages=2, partitions=2, replicas=1)
    c.table = PartitionTable(1, 2, 1, [{'S1': UP, 'S2': UP}, {'S1': UP, 'S2': OUT}])
    c.welcome(last_tid=10)
    c.gives_ids()
    one = c.meet('S1')
    txn = c.begin()                                 # its metadata are of row 0
    c.do('store', txn, record(1, 5))
    two = c.meet('S2')
    vote = c.do('vote', txn, METADATA)
    one.votes()
    assert not vote.done
    two.votes(oids=(1,))
    assert vote.result == []
    finishes(c, txn, 'S1', 'S2')


@pytest.mark.parametrize('late', [False, True])
def test_a_vote_that_waits_for_what_is_resolved_where_other_rows_are_filled(late):
    c = Conversation(storages=2, partitions=2, replicas=1)
    c.table = PartitionTable(1, 2, 1, [{'S1': UP, 'S2': UP}, {'S1': UP, 'S2': OUT}])
    one, two = c.up(last_tid=10)
    txn = c.begin()
    c.do('store', txn, record(2, 5))
    vote = c.do('vote', txn, METADATA)
    for storage in (one, two):
        storage.heard.clear()
    told = [(one, 0), (two, 0)]
    for storage, _ in told[:1] if late else told:
        storage.says(Conflict(txn.ttid, 0, (ObjectSerial(2, 7),)))
    assert vote.result == [(2, 5, 7, False)]
    c.do('store', txn, record(2, 7))
    vote = c.do('vote', txn, METADATA)
    one.hears(Store)
    assert two.hears(Store)[0].records[0].base == 7
    if late:
        two.says(Conflict(txn.ttid, 0, (ObjectSerial(2, 7),)))
    assert not vote.done


def test_who_was_taken_out_of_the_table_forgets_what_it_has_voted():
    c, txn, (one, two) = begun()
    c.do('store', txn, record(1, 5))
    c.do('vote', txn, METADATA)
    one.votes(), two.votes()
    c.master.says(TableChanged(PartitionTable(1, 2, 0, [{'S1': UP}]).pack()))
    finishes(c, txn, 'S1')
    two.hears(Abort, ttids=(txn.ttid,))


def test_who_loses_a_row_is_still_given_what_is_stored_in_others():
    c = Conversation(storages=2, partitions=2, replicas=1)
    one, two = c.up(last_tid=10)
    txn = c.begin()
    mine, other = txn.ttid % 2, 1 - txn.ttid % 2        # the first is the row of its metadata
    c.do('store', txn, record(2 + mine, 5, BIG))
    rows = [{'S1': UP, 'S2': UP}, {'S1': UP, 'S2': UP}]
    del rows[mine]['S2']
    c.changes_table(PartitionTable(1, 2, 1, rows))
    c.do('store', txn, record(2 + other, 5))
    vote = c.do('vote', txn, METADATA)
    one.hears(Store), two.hears(Store)
    one.votes(oids=(2, 3)), two.votes(oids=(2, 3))
    assert vote.result == []
    finishes(c, txn, 'S1', 'S2')


def test_of_a_row_that_it_has_lost_a_storage_is_given_nothing_any_more():
    """What waits to be sent included: it would refuse all that comes with it."""
    c = Conversation(storages=2, partitions=2, replicas=1)
    one, two = c.up(last_tid=10)
    txn = c.begin()
    mine, other = txn.ttid % 2, 1 - txn.ttid % 2        # the first is the row of its metadata
    for oid in range(2, 6):
        c.do('store', txn, record(oid, 5))
    c.do('check', txn, 6 + mine, 5)
    rows = [{'S1': UP, 'S2': UP}, {'S1': UP, 'S2': UP}]
    del rows[mine]['S2']
    c.changes_table(PartitionTable(1, 2, 1, rows))
    for oid in range(8, 10):
        c.do('store', txn, record(oid, 5))
    c.do('check', txn, 10 + mine, 5)
    vote = c.do('vote', txn, METADATA)
    one.votes(oids=(2, 3, 4, 5, 8, 9))
    packet, answer = two.hears(Vote, oids=(2 + other, 4 + other, 8 + other), checks=(),
                               transactions=())
    assert tuple(sorted(record.oid for record in packet.records)) == packet.oids
    answer(Vote.Answer(txn.ttid, 0))
    assert vote.result == []
    finishes(c, txn, 'S1', 'S2')


def test_an_import_that_waits_for_who_is_filled_when_the_primary_is_lost():
    c, (one, two) = one_is_filled()
    done = c.import_batch([(15, ' ', b'', b'', b'', [record(1, None, tid=15)])])
    one.votes()
    assert not done.done and two.heard
    c.master.breaks()
    assert isinstance(done.error, TransactionFailed)
