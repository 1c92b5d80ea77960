"""A client at the floor of two copies (docs/design/floor.md)."""
from typing import Any

import pytest

from neo.client.exception import StoreAgain, TransactionFailed
from neo.protocol import limits
from neo.protocol.packets import Abort, Finish, Invalidate, TableChanged, Vote, WhatBecameOf
from neo.protocol.types import ErrorCode, Floor

from .conversation import METADATA, Conversation, Peer, finishes, only_hears, record
from .test_finish import past

APPLIES = Floor((), False)
WAITING = 'commits wait for a second copy'


class Three(Conversation):
    """Three copies of each partition."""

    def __init__(self, partitions: int = 1) -> None:
        super().__init__(storages=3, partitions=partitions, replicas=2)
        self.storages = self.up(last_tid=10)

    def changes_table(self, table: Any, floor: Floor | None = APPLIES) -> None:
        self.table = table
        self.master.says(TableChanged(table.pack(), floor))

    def voting(self, oid: int = 1) -> tuple[Any, Any]:
        transaction = self.begin()
        self.do('store', transaction, record(oid, 5))
        return transaction, self.do('vote', transaction, METADATA)

    def s2_catches_up(self) -> None:
        self.changes_table(self.table.filled([(0, 'S2')]))


def has_heard(peer: Peer, kind: type) -> bool:
    return any(type(packet) is kind for packet, _ in peer.heard)


def test_a_vote_is_held_back_until_there_is_a_second_copy() -> None:
    c = Three()
    c.outdates('S2', 'S3')
    transaction, vote = c.voting()
    assert not any(has_heard(storage, Vote) for storage in c.storages)
    c.s2_catches_up()
    for storage in c.storages:
        storage.votes()
    assert vote.done and vote.error is None
    c.master.heard.clear()
    finishes(c, transaction, 'S1', 'S2', 'S3')


def test_so_is_that_of_a_transaction_without_objects() -> None:
    c = Three()
    c.outdates('S2', 'S3')
    c.do('vote', c.begin(), METADATA)
    assert not has_heard(c.storages[0], Vote)
    c.s2_catches_up()
    assert has_heard(c.storages[0], Vote)


def test_a_vote_times_out_and_reads_continue() -> None:
    c = Three()
    c.outdates('S2', 'S3')
    _, vote = c.voting()
    load = c.load(1)
    c.storages[0].loads(5)
    assert load.result[0] == 5
    only_hears(c, *c.storages, seconds=int(limits.WAIT_TIMEOUT) - 2)
    assert not vote.done
    only_hears(c, *c.storages, seconds=4)
    assert WAITING in str(vote.error) and 'S2 or S3' in str(vote.error)


@pytest.mark.parametrize('floor, is_held', [
    (APPLIES, False), (Floor((), True), True), (None, False)])
def test_a_vote_in_another_partition_waits_only_after_a_recovery(floor: Floor | None,
                                                                 is_held: bool) -> None:
    c = Three(partitions=2)
    c.changes_table(c.table.outdated([(1, 'S2'), (1, 'S3')]), floor)
    c.voting(oid=0)
    assert has_heard(c.storages[0], Vote) != is_held


def test_a_vote_that_has_begun_becomes_no_promise_at_the_floor() -> None:
    c = Three()
    _, vote = c.voting()
    c.outdates('S2', 'S3')
    c.storages[0].votes()
    assert not vote.done
    c.changes_table(c.table.next(replicas=1), floor=None)
    assert vote.done and vote.error is None


def test_a_finish_outlasts_the_timeout() -> None:
    c = Three()
    transaction, _ = c.voting()
    for storage in c.storages:
        storage.votes()
    c.outdates('S2', 'S3')
    finish = c.do('finish', transaction)
    only_hears(c, *c.storages, seconds=2 * int(limits.WAIT_TIMEOUT))
    assert not finish.done and not has_heard(c.storages[0], Abort)
    assert WAITING in finish.waits_for(c.client)


def test_invalidations_flow_while_an_outcome_waits_for_a_second_copy() -> None:
    c = Three()
    transaction, _ = c.voting()
    for storage in c.storages:
        storage.votes()
    finish = c.do('finish', transaction)
    c.master.breaks()
    c.wait(1)
    c.welcome(term=2, last_tid=10)
    c.next_ttid = 2 << 43
    c.gives_ids()
    c.master.says(Invalidate(15, (3,)))
    c.outdates('S2', 'S3')
    assert not c.client.invalidations
    c.master.refuses(WhatBecameOf, ErrorCode.NOT_READY)
    c.wait(2)
    assert list(c.client.invalidations) == [(15, (3,), None)]
    assert not has_heard(c.master, WhatBecameOf) and not finish.done
    c.s2_catches_up()
    _, request_id = c.master.pop(WhatBecameOf)
    c.master.says(WhatBecameOf.Answer(transaction.ttid, 12), request_id)
    assert finish.result == 12


@pytest.mark.parametrize('error, is_repeated', [(ErrorCode.RETRY, True),
                                                (ErrorCode.REFUSED, False)])
def test_an_import_that_has_missed_the_second_copy_is_repeated(error: ErrorCode,
                                                               is_repeated: bool) -> None:
    c = Conversation()
    storage, = c.up()
    batch = c.import_batch([past(5, 0, 1)])
    storage.votes()
    c.master.refuses(Finish, error)
    assert batch.error is not None and isinstance(batch.error, StoreAgain) == is_repeated
    storage.hears(Abort)


@pytest.mark.parametrize('is_outdated', [False, True])
def test_a_slow_master_has_time_to_outdate_the_second_copy(is_outdated: bool) -> None:
    c = Three()
    c.outdates('S3')
    _, vote = c.voting()
    c.storages[0].votes()
    c.storages[2].votes()
    c.storages[1].breaks()
    c.wait(limits.SUSPENSION_AT_FLOOR * .9)
    assert not vote.done
    if is_outdated:
        c.outdates('S2')
    c.wait(limits.SUSPENSION_AT_FLOOR * .2)
    assert isinstance(vote.error, TransactionFailed) != is_outdated
