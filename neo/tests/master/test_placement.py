"""The placement of a new cluster, and the ids that fit it."""
import pytest

from neo.protocol import limits
from neo.protocol.packets import Error, Lock, ReserveOids, TakeOids, TakeTtids, WhatBecameOf
from neo.protocol.types import ErrorCode

from .conversation import Conversation, finish, running, table, write


def test_the_existing_table_counts_rather_than_the_options() -> None:
    storage = Conversation().known(1, ['S1'], table=table('S1')._replace(run=64))
    assert write(storage).table.run == 64


def test_blocks_of_oids_end_with_a_run() -> None:
    talk, (storage,) = running(run=64)
    client, blocks = talk.client(), []
    for count in 256, 5, 256, 100:
        client.say(TakeOids(count))
        while storage.hears(ReserveOids):
            storage.reply(ReserveOids, limits.OIDS_RESERVED)
        answer, _ = client.take(TakeOids.Answer)
        blocks.append((answer.first, answer.first + answer.count))
    assert blocks == [(1, 256), (256, 261), (261, 512), (512, 576)]


def test_a_transaction_may_use_any_one_ttid_of_its_slot() -> None:
    talk, storages = running(run=64, partitions=10)
    client = talk.client()
    client.say(TakeTtids(2))
    answer, _ = client.take(TakeTtids.Answer)
    assert (answer.count, answer.width) == (2, 10)
    finish(client, answer.first + 7, storages)
    assert storages[0].take(Lock)[0].tid % 10 == 7
    client.say(WhatBecameOf(answer.first + 13))         # this ends the second slot
    for unusable in 3, 14, 20:
        finish(client, answer.first + unusable, storages)
        assert client.take(Error)[0].error == ErrorCode.RETRY


def test_slots_shrink_before_ttids_run_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, 'TTID_BITS', 16)
    talk, storages = running(run=64, partitions=10)
    client, answers = talk.client(), []
    for _ in range(5):
        client.say(TakeTtids(1000))
        answers.append(client.take(TakeTtids.Answer)[0])
    assert [answer.width for answer in answers] == [10, 10, 10, 1, 1]
    for ttid in answers[0].first + 5, answers[3].first, answers[3].first + 1:
        finish(client, ttid, storages)
        assert storages[0].take(Lock)[0].ttid == ttid
