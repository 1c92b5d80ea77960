"""What a client says of transactions that others wait for, and which of them it ends."""
from typing import Any

import pytest

from ...client.exception import ClusterFull, PrimaryLost, TransactionFailed
from ...client.importing.import_batch import Import
from ...protocol.packets import Abort, EndIdle, Error, Ping, Store
from ...protocol.types import ErrorCode, TableKey
from .conversation import BIG, METADATA, Conversation, record

NOBODY = 0, 0


def begun() -> Any:
    c = Conversation(partitions=1)
    storages = c.up(last_tid=10)
    return c, c.begin(), storages


def pass_time(c: Conversation, seconds: int) -> None:
    """… while all give signs of life."""
    for _ in range(seconds):
        c.wait(1)
        for party in list(c.parties.values()):
            for packet, request_id in [it for it in party.heard if type(it[0]) is Ping]:
                party.heard.remove((packet, request_id))
                party.says(Ping.Answer(), request_id)


def asked(c: Conversation, key: tuple[int, int] = NOBODY, undos: tuple[int, int] = NOBODY,
          blocking: tuple[int, ...] = (), timeout: int = 30,
          vote_timeout: int = 60) -> tuple[Any, ...]:
    c.master.heard.clear()
    c.master.says(EndIdle(TableKey(*key), TableKey(*undos), blocking, timeout, vote_timeout), 99)
    answer, = [packet for packet, request_id in c.master.heard if request_id == 99]
    return answer.ended, answer.left, answer.idle, answer.age


def test_what_does_nothing_for_long_is_ended() -> None:
    c, txn, (storage,) = begun()
    c.do('store', txn, record(1, 5, BIG))
    storage.hears(Store)
    pass_time(c, 20)
    assert asked(c) == ((), None, 0, 0)                             # nobody waits for it
    assert asked(c, key=(1, 2)) == ((), txn.ttid, 20, 20)
    c.do('store', txn, record(2, 5))
    pass_time(c, 20)
    assert asked(c, key=(1, 2), timeout=0) == asked(c, key=(1, 2)) == ((), txn.ttid, 20, 40)
    pass_time(c, 10)
    assert asked(c, key=(1, 2)) == ((txn.ttid,), None, 0, 0)
    storage.heard = [it for it in storage.heard if type(it[0]) is Abort]
    storage.hears(Abort, ttids=(txn.ttid,))
    for call in ('store', txn, record(3, 5)), ('vote', txn, METADATA), ('finish', txn):
        error = c.do(*call).error
        assert isinstance(error, TransactionFailed) and 'others waited' in str(error)
    assert c.do('abort', txn).error is None and not c.client.transactions


def test_who_has_only_begun_is_not_waited_for() -> None:
    c, txn, _ = begun()
    pass_time(c, 100)
    assert asked(c, (1, 2), (1, 2), (txn.ttid,)) == ((), None, 0, 0)


def test_an_undo_holds_up_a_pack_and_other_writes_do_not() -> None:
    c, txn, _ = begun()
    c.do('store', txn, record(1, 5))
    undo = c.begin()
    c.do('begin_undo', undo)
    pass_time(c, 50)
    assert asked(c, undos=(1, 2)) == ((undo.ttid,), None, 0, 0)


@pytest.mark.parametrize('voted', [False, True])
def test_who_waits_for_the_cluster_is_not_idle(voted: bool) -> None:
    c, txn, (storage,) = begun()
    c.do('store', txn, record(1, 5))
    vote = c.do('vote', txn, METADATA)
    pass_time(c, 25)
    assert not vote.done and asked(c, blocking=(txn.ttid,)) == ((), txn.ttid, 0, 25)
    if voted:
        storage.votes()
        pass_time(c, 10)
        assert asked(c, blocking=(txn.ttid,)) == ((), txn.ttid, 10, 35)
        pass_time(c, 20)
        assert asked(c, blocking=(txn.ttid,)) == ((), txn.ttid, 30, 55)
        pass_time(c, 30)
        for limits in (0, 60), (30, 0), (61, 60):
            assert asked(c, NOBODY, NOBODY, (txn.ttid,), *limits) == ((), txn.ttid, 60, 85)
        assert asked(c, blocking=(txn.ttid,)) == ((txn.ttid,), None, 0, 0)
        assert 'vote-timeout' in str(c.do('finish', txn).error)


def test_an_import_that_is_not_given_the_rest_fails_with_those_that_follow() -> None:
    c, txn, (storage,) = begun()
    first = Import()
    c.client.imports.begin(c.client, first)
    first.add(c.client, [record(1, None, tid=15)])
    second = c.import_batch([(16, ' ', b'', b'', b'', [record(1, None, tid=16)])], first)
    pass_time(c, 15)
    ended, _, _, _ = asked(c, key=(1, 2), timeout=15)
    assert first.ttid in ended
    assert isinstance(first.error, TransactionFailed)
    assert isinstance(second.error, TransactionFailed)


def test_what_has_failed_is_ended_at_once() -> None:
    """Its application may hang, and never hear of that."""
    c, txn, (storage,) = begun()
    c.do('store', txn, record(1, 5, BIG))
    _, answer = storage.hears(Store)
    answer(Error(ErrorCode.FULL, 'no space'))
    assert txn.error is not None
    assert asked(c, blocking=(txn.ttid,), timeout=0) == ((txn.ttid,), None, 0, 0)
    storage.hears(Abort, ttids=(txn.ttid,))
    assert isinstance(c.do('store', txn, record(2, 5)).error, ClusterFull)


def test_what_may_go_on_under_the_next_primary_holds_up_nobody() -> None:
    c, txn, _ = begun()
    c.do('store', txn, record(1, 5))
    c.master.breaks()
    c.wait(1)
    c.welcome(last_tid=10, term=2)
    assert isinstance(txn.error, PrimaryLost)
    assert asked(c, key=(3, 1), undos=(3, 1)) == ((), None, 0, 0)
