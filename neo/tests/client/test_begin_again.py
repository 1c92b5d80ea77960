"""Transactions that are open when the primary is lost, or ends."""
from collections.abc import Callable
from typing import Any

import pytest

from neo.client.commit.procedure import Commit
from neo.client.commit.retry import BeginAgain
from neo.client.commit.states import VOTED
from neo.client.encoding.compression import uncompressed
from neo.client.exception import ClusterUnavailable, PrimaryLost, StoreAgain, TransactionFailed
from neo.protocol import limits
from neo.protocol.packets import (Abort, Conflict, DatabaseLocked, Finish, HoldFinish, Store,
                                  TableTaken, UndosTaken, Vote, WhatBecameOf)
from neo.protocol.types import CHUNKS, ErrorCode, ObjectSerial
from neo.simulation.access import SimulatedAccess

from .conversation import BIG, METADATA, Conversation, only_hears, record

OTHER_HISTORY = b'o' * 16


def open_one(c: Conversation, storage: Any) -> Any:
    """A transaction that was voted."""
    transaction = c.begin()
    c.do('store', transaction, record(1, 3))
    c.do('check', transaction, 3, 4)
    vote = c.do('vote', transaction, METADATA)
    storage.votes()
    assert vote.done and transaction.state == VOTED
    return transaction


def begun(c: Conversation) -> Commit:
    access = SimulatedAccess(c)
    commit = Commit(access, None, uncompressed, lambda: c.now, METADATA, None)
    c.run(commit.begin)
    return commit


def lose(c: Conversation, **welcome: Any) -> None:
    """The primary; there is another one."""
    c.master.breaks()
    c.wait(1)
    c.welcome(term=2, **welcome)
    c.next_ttid = 2 << 43


def pack(c: Conversation) -> None:
    c.table = c.table.to_be_packed(9)
    lose(c)


def test_it_is_begun_again_once_there_is_another_primary() -> None:
    c = Conversation()
    transaction = open_one(c, c.up()[0])
    c.master.breaks()
    assert type(c.do('finish', transaction).error) is PrimaryLost
    again = c.do('attempt', BeginAgain(transaction))
    c.do('abort', transaction)
    c.wait(1)
    assert not again.done
    c.welcome()
    c.gives_ids()
    assert again.result.ttid != transaction.ttid and not again.result.records
    assert transaction.records and transaction.checks       # … which are to be stored again
    assert (c.client.activity.retries, c.client.activity.connections) == (1, 2)


def test_what_was_only_checked_is_compared_anew() -> None:
    c = Conversation()
    c.up()
    commit = begun(c)
    c.run(commit.store, record(1, 3))
    c.run(commit.flush)
    c.run(commit.store_chunk, record(CHUNKS + 5, 0), lambda: record(CHUNKS + 5, 0))
    c.run(commit.check, 3, 4)
    lose(c)
    c.gives_ids()
    storage = c.meet('S1')
    vote = c.run(commit.collect_votes)
    transaction = commit.transaction
    stored, _ = storage.hears(Vote, checks=((3, 4),))
    assert [(it.oid, it.base) for it in stored.records] == [(CHUNKS + 5, 0), (1, 3)]
    storage.says(Conflict(transaction.ttid, 0, (ObjectSerial(3, 7),)))
    assert vote.result == [(3, 4, 7, True)]


@pytest.mark.parametrize('lasts', [False, True])
def test_a_repeated_vote_waits_for_a_locked_database(lasts: bool) -> None:
    c = Conversation()
    previous = open_one(c, c.up()[0])
    lose(c)
    c.gives_ids()
    storage = c.meet('S1')
    transaction = c.do('attempt', BeginAgain(previous)).result
    c.do('store', transaction, record(1, 3, BIG))
    storage.hears(Store, is_repeated=True)
    vote = c.do('vote', transaction, METADATA)
    interval = int(limits.DATABASE_LOCK_REPORT)
    for _ in range(0, int(limits.OUTCOME_TIMEOUT) - 60, interval):
        storage.says(DatabaseLocked())
        only_hears(c, storage, seconds=interval)
    assert not vote.done
    for _ in range(0, 70, interval):
        if lasts:
            storage.says(DatabaseLocked())
        only_hears(c, storage, seconds=interval)
    assert type(vote.error) is (ClusterUnavailable if lasts else TransactionFailed)
    assert ('locked or read-only' in str(vote.error)) == lasts


def test_no_finish_is_sent_to_a_primary_that_ends() -> None:
    c = Conversation()
    transaction = open_one(c, c.up()[0])
    c.master.says(HoldFinish(), 1)
    c.master.hears(HoldFinish.Answer)
    assert type(c.do('finish', transaction).error) is PrimaryLost
    assert not c.master.heard
    again = c.do('attempt', BeginAgain(transaction))
    assert not again.done
    lose(c)
    c.gives_ids()
    assert again.result


def test_what_was_in_finish_is_not_begun_again() -> None:
    c = Conversation()
    transaction = open_one(c, c.up()[0])
    finishing = c.do('finish', transaction)
    c.master.hears(Finish)
    lose(c)
    c.gives_ids()
    assert not finishing.done
    assert type(c.do('attempt', BeginAgain(transaction)).error) is TransactionFailed


@pytest.mark.parametrize('imposed', [None, 20])
def test_what_was_in_finish_and_is_not_committed(imposed: int | None) -> None:
    c = Conversation()
    storage, = c.up()
    former = c.do('begin', imposed).result
    c.gives_ids()
    c.do('store', former, record(1, None, tid=imposed))
    c.do('vote', former, METADATA)
    storage.votes()
    finishing = c.do('finish', former)
    lose(c)
    c.gives_ids()
    _, answer = c.master.hears(WhatBecameOf)
    answer(WhatBecameOf.Answer(former.ttid, None))
    assert type(finishing.error) is PrimaryLost
    again = c.do('attempt', BeginAgain(former))
    assert again.result.imposed == imposed


@pytest.mark.parametrize('change, reason', [
    (lambda c: lose(c, history=OTHER_HISTORY), 'an earlier state'),
    (pack, 'packed')])
def test_one_that_would_not_be_the_same(change: Callable[[Any], Any], reason: str) -> None:
    c = Conversation()
    transaction = open_one(c, c.up()[0])
    c.do('begin_undo', transaction)
    change(c)
    c.gives_ids()
    error = c.do('attempt', BeginAgain(transaction)).error
    assert type(error) is TransactionFailed and reason in str(error)


def test_a_pack_takes_nothing_from_who_undoes_nothing() -> None:
    """As an upload that has begun before it."""
    c = Conversation()
    transaction = open_one(c, c.up()[0])
    pack(c)
    c.gives_ids()
    assert c.do('attempt', BeginAgain(transaction)).result


def test_nothing_of_what_is_stored_at_once_gets_lost_with_the_primary() -> None:
    c = Conversation()
    c.up()
    commit = begun(c)
    c.run(commit.store, record(5, 3))
    lose(c)
    assert type(commit.transaction.error) is PrimaryLost
    c.gives_ids()
    storage = c.meet('S1')
    c.run(commit.store, record(6, 3))
    c.run(commit.vote)
    assert [it.oid for it in storage.hears(Vote)[0].records] == [5, 6]


def test_a_retry_keeps_the_last_store_of_an_object() -> None:
    c = Conversation()
    c.up()
    commit = begun(c)
    c.run(commit.store_all, [record(5, 3, b'routed')])
    c.run(commit.store, record(5, 3, b'buffered'))
    lose(c)
    c.gives_ids()
    storage = c.meet('S1')
    c.run(commit.vote)
    assert storage.hears(Vote)[0].records[-1].data == b'buffered'


def test_no_pack_begins_while_an_undo_is_begun_again() -> None:
    c = Conversation()
    c.up()
    undo = c.begin()
    c.do('begin_undo', undo)
    lose(c)
    c.gives_ids()
    again = c.do('attempt', BeginAgain(undo)).result
    c.changes_table(c.table.to_be_packed(9))
    assert UndosTaken not in [type(packet) for packet, _ in c.master.heard]
    c.do('abort', again)
    c.master.hears(TableTaken)


def test_a_storage_that_has_not_heard_of_its_new_row_yet_fails_nothing() -> None:
    c = Conversation()
    storage, = c.up()
    former = c.begin()
    c.do('store', former, record(1, 3))
    vote = c.do('vote', former, METADATA)
    storage.refuses(Vote, ErrorCode.NOT_HERE)
    c.wait(limits.BLIND_GRACE)
    assert type(vote.error) is StoreAgain
    again = c.do('attempt', BeginAgain(former)).result
    c.do('abort', former)
    storage.hears(Abort)
    c.do('store', again, former.records[1])
    vote = c.do('vote', again, METADATA)
    storage.votes()
    assert vote.result == []
