"""The placement of a new cluster, the ids that fit it, and the nodes that are too old for it."""
import pytest

from neo.cluster.table.partition_table import MISPLACES
from neo.protocol import limits
from neo.protocol.packets import (Error, Lock, ReserveOids, TakeOids, TakeTtids, WhatBecameOf,
                                  WriteTable)
from neo.protocol.types import ErrorCode, NodeKind
from neo.protocol.versions import NEO_2_0, NEO_2_1

from .conversation import Conversation, finish, grant, running, table, write


@pytest.mark.parametrize('version', [NEO_2_0, NEO_2_1])
@pytest.mark.parametrize('kind', [NodeKind.STORAGE, NodeKind.ADMIN])
def test_a_cluster_created_with_an_older_node_gets_modulo(kind: NodeKind, version: int) -> None:
    talk = Conversation(autostart=1, run=64)
    if kind == NodeKind.ADMIN:
        talk.arrive(kind, version=version)
    storage = talk.storage(**{'version': version} if kind == NodeKind.STORAGE else {})
    grant(storage)
    assert write(storage).table.run == 1


def test_an_explicit_placement_waits_for_an_older_node() -> None:
    talk = Conversation(autostart=1, run=64, needs_run=True)
    storage = talk.storage(version=NEO_2_1)
    grant(storage)
    assert not storage.hears(WriteTable)
    assert talk.node.reason.startswith('--placement runs needs NEO 2.2 on every node')


@pytest.mark.parametrize('kind', [NodeKind.STORAGE, NodeKind.ADMIN, NodeKind.CLIENT])
def test_older_nodes_and_clients_are_refused(kind: NodeKind) -> None:
    talk, _ = running(run=64)
    error, _ = talk.arrive(kind, version=NEO_2_1, address=('10.0.0.9', 1)).take(Error)
    assert (error.error, error.message) == (ErrorCode.VERSION, MISPLACES)


def test_older_nodes_that_came_before_the_table_was_known_are_sent_away() -> None:
    talk = Conversation()       # the existing table counts, not the options
    early = talk.storage(version=NEO_2_1), talk.arrive(NodeKind.ADMIN, version=NEO_2_1)
    storage = talk.known(1, ['S1'], table=table('S1')._replace(run=64))
    assert not any(party.connection in talk.node.peers for party in early)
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
