"""For whom a client waits, how long, and what it says about it."""
from typing import Any

import pytest

from ...client.core.node import NO_PRIMARY
from ...client.core.operation import Operation
from ...client.core.primary import REPLACED
from ...client.exception import ClusterUnavailable, OutcomeUnknown
from ...cluster.nodes import events
from ...protocol import limits
from ...protocol.packets import ClusterStateChanged, Identify, OrderPack, PackAdvanced, Sync
from ...protocol.types import ClusterState, ErrorCode
from .conversation import MASTER, METADATA, Conversation, only_hears, record


def waiting(c):
    return [line for line in c.logged if '; giving up in ' in line or line.endswith(' s so far')]


def refuse(c, address):
    c.connecting.remove(address)
    c.step(events.ConnectFailed(address, 'Connection refused'))


def test_no_master_is_said_at_once_and_every_few_seconds_and_in_the_exception():
    c = Conversation(wait_timeout=20.0)
    ready = c.do('when_ready')
    refuse(c, MASTER)
    assert c.logged == [
        'no primary master at 127.0.0.1:10000: Connection refused; trying again']
    c.wait(19.5)
    assert waiting(c)[0] == ('waiting for the primary master (127.0.0.1:10000: Connection refused)'
                             '; giving up in 19 s' + NO_PRIMARY)
    assert 3 <= len(waiting(c)) <= 20 / limits.WAITING_SAID + 1
    c.wait(1)
    assert isinstance(ready.error, ClusterUnavailable)
    assert str(ready.error) == (
        "cluster 'test' was not available for 20 s: waiting for the primary master "
        "(127.0.0.1:10000: Connection refused)" + NO_PRIMARY)


@pytest.mark.parametrize('reason, advice', [
    ('waiting for S2 (b, 10.0.0.2:1)', ''),
    ('any wording', '. New cluster? Run `neoctl start`')])
def test_a_cluster_that_does_not_run_says_why(reason, advice):
    c = Conversation(wait_timeout=5.0)
    ready = c.do('when_ready')
    master = c.accepts(MASTER)
    _, answer = master.hears(Identify)
    master.says(ClusterStateChanged(ClusterState.RECOVERING, reason, bool(advice)))
    c.wait(6)
    described = 'the cluster is not running (RECOVERING: %s)' % reason
    assert waiting(c)[0] == described + '; giving up in 4 s' + advice
    assert str(ready.error) == "cluster 'test' was not available for 5 s: " + described + advice
    assert c.client.peers                       # that connection is as good as before


@pytest.mark.parametrize('has_new_secret', [False, True])
def test_an_application_that_has_survived_a_restore_is_told_to_restart(has_new_secret):
    c = Conversation(wait_timeout=5.0)
    c.up()
    c.master.breaks()
    ready = c.do('when_ready')
    c.wait(1)
    master = c.accepts(MASTER)
    if has_new_secret:
        master.leave('the other side has a different secret', mismatch=True)
    else:
        master.refuses(Identify, ErrorCode.ANOTHER_CLUSTER, 'this is another cluster')
    c.wait(6)
    assert REPLACED in str(ready.error) and 'switchover' not in str(ready.error)


def test_a_refusal_for_the_version_is_no_sign_of_a_restore():
    c = Conversation(wait_timeout=5.0)
    c.up()
    c.master.breaks()
    ready = c.do('when_ready')
    c.wait(1)
    c.accepts(MASTER).refuses(Identify, ErrorCode.VERSION, 'upgrade this client')
    c.wait(6)
    assert 'upgrade this client' in str(ready.error) and REPLACED not in str(ready.error)


def test_a_storage_that_is_not_there_is_named():
    c = Conversation(storages=2, wait_timeout=10.0)
    c.welcome(last_tid=10)
    c.gives_ids()
    c.meet('S1')
    refuse(c, c.address('S2'))
    assert c.logged[-1] == (
        'no connection to S2 (store-S2, s2:20000: Connection refused); trying again')
    load = c.load(1)
    fine = c.load(2)
    c.wait(2)
    assert waiting(c) == [
        'waiting for S2 (store-S2, s2:20000: Connection refused); giving up in 9 s']
    c.wait(5)
    assert waiting(c)[-1].endswith(' (2 operations are waiting)')
    c.wait(5)
    assert 'not available for 10 s: waiting for S2 (store-S2, s2:20000' in str(load.error)
    assert 'an answer' in str(fine.error)       # of S1, which says nothing


def test_what_is_answered_soon_is_not_said():
    """However busy it is: each look finds something that has just been asked."""
    c = Conversation(wait_timeout=30.0)
    storage, = c.up(last_tid=10)
    for oid in 1, 2, 3:
        load = c.load(oid)
        c.wait(1)
        storage.loads(5, oid=oid)
        assert load.done
    assert waiting(c) == []


def test_a_transaction_waits_no_longer_than_one_operation_in_all():
    c = Conversation(storages=2, partitions=2, wait_timeout=10.0)
    begin = c.do('begin')
    c.wait(6)
    c.welcome(last_tid=10)
    c.gives_ids()
    c.meet('S1')
    txn = begin.result
    c.do('store', txn, record(1, 5))
    vote = c.do('vote', txn, METADATA)
    c.wait(6)
    assert isinstance(vote.error, ClusterUnavailable) and 'store-S2' in str(vote.error)


def test_locks_of_others_may_take_their_time_and_are_said():
    c = Conversation(wait_timeout=10.0)
    storage, = c.up(last_tid=10)
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    vote = c.do('vote', txn, METADATA)
    for _ in range(10):
        storage.heard = [heard for heard in storage.heard if type(heard[0]).__name__ != 'Ping']
        for peer in c.client.peers.values():
            peer.heard = c.now
        c.wait(4)
    assert not vote.done
    assert waiting(c)[0].startswith('waiting for S1 (store-S1, s1:20000) in transaction ')
    storage.votes()
    assert vote.result == []


def test_time_in_which_this_process_stood_still_does_not_count():
    c = Conversation(wait_timeout=10.0)
    c.up(last_tid=10)
    sync = c.do('sync')
    c.now += 3600
    c.wait(1)
    _, answer = c.master.hears(Sync)
    answer(Sync.Answer(10))
    assert sync.result == 10


def test_a_pack_that_can_not_begin_yet_is_ordered_again():
    """The cluster is just being brought back, and nothing says when that has ended."""
    c = Conversation()
    c.up(last_tid=10)
    packing = c.do('order_pack', 10)
    c.master.refuses(OrderPack, ErrorCode.NOT_READY)
    c.wait(limits.RECONNECT_DELAY)
    _, answer = c.master.hears(OrderPack, tid=10)
    answer(OrderPack.Answer(3))
    assert packing.result == 3


@pytest.mark.parametrize('tid', [0, 10])
def test_only_waiting_for_the_pack_of_another_client_is_a_warning(tid):
    c = Conversation()
    c.up(last_tid=10)
    packing = c.do('order_pack', tid)
    c.master.says(PackAdvanced(0, 0, awaits_standby=True))
    assert 'a standby is still copying' in packing.progress
    c.master.says(PackAdvanced(250, 7, seconds=130))
    assert packing.progress.endswith('7 revisions were removed, 25 % done, about 2 min left')
    c.wait(limits.WAITING_SAID + 2)
    assert bool(waiting(c)) == (not tid)


def test_a_finish_of_unknown_outcome():
    c = Conversation()
    storage, = c.up(last_tid=10)
    txn = c.begin()
    c.do('store', txn, record(1, 5))
    c.do('vote', txn, METADATA)
    storage.votes()
    finish = c.do('finish', txn)
    c.master.breaks()
    c.wait(8)
    assert 'to find out whether transaction %#x was committed' % txn.ttid in waiting(c)[0]
    c.wait(limits.OUTCOME_TIMEOUT)
    assert isinstance(finish.error, OutcomeUnknown)
    assert 'the primary master (127.0.0.1:10000' in str(finish.error)


def test_an_answer_after_the_timeout_is_ignored() -> None:
    c = Conversation(wait_timeout=2)
    storage, = c.up(last_tid=10)
    load = c.load(1)
    only_hears(c, storage, seconds=4)
    assert isinstance(load.error, ClusterUnavailable)
    storage.loads(5)
    assert load.result is None and not c.client.cache.knows(1) and not c.closed


def test_an_operation_that_an_earlier_one_has_ended_is_not_checked() -> None:
    checked = []

    class EndsBoth(Operation):
        def look(self, client: Any) -> None:
            checked.append(self)
            for operation in first, second:
                operation.succeed(client)

    c = Conversation()
    c.up()
    first = c.do('attempt', EndsBoth())
    second = c.do('attempt', EndsBoth())
    c.wait(2)
    assert checked == [first] and second.done
