"""Rules of commits and undos that seeds seldom reach: large buffers, interrupts, site changes."""
import time

import pytest
from ZODB.POSException import StorageTransactionError

from neo.client.commit.procedure import Commit
from neo.client.commit.undo import _prepare
from neo.client.core.operation import Operation
from neo.client.encoding.compression import uncompressed
from neo.client.exception import SiteChanged
from neo.client.history.scans import Regroup
from neo.protocol import limits
from neo.protocol.packets import Abort, Conflict, Store, Vote
from neo.protocol.types import ErrorCode
from neo.simulation.access import SimulatedAccess

from .conversation import BIG, METADATA, Conversation, Peer, record


def begun() -> tuple[Conversation, Commit, Peer]:
    c = Conversation()
    storage, = c.up()
    commit = Commit(SimulatedAccess(c), None, uncompressed, lambda: c.now, METADATA, None)
    c.run(commit.begin)
    return c, commit, storage


def test_the_vote_includes_more_records_than_are_routed_at_once() -> None:
    c, commit, storage = begun()
    records = [record(oid, 0) for oid in range(limits.STORED_AT_ONCE + 1)]
    for it in records:
        c.run(commit.store, it)
    c.run(commit.vote)
    vote, _ = storage.hears(Vote)
    assert len(vote.records) == len(records)


def test_records_stay_in_the_buffer_while_a_storage_has_no_room() -> None:
    c, commit, storage = begun()
    room = limits.STORE_WINDOW // len(BIG)
    waiting = c.run(commit.store_all, [record(oid, 0, BIG) for oid in range(room + 2)])
    assert waiting is not None
    assert len(commit.transaction.buffer) >= 2


def test_a_large_transaction_travels_in_full_batches() -> None:
    c, commit, storage = begun()
    for oid in range(100):
        c.run(commit.store, record(oid, 0, bytes(limits.STORE_BATCH // 10)))
    batches = [packet.records for packet, _ in storage.heard if type(packet) is Store]
    assert list(map(len, batches)) == [9] * 11


def test_an_interrupted_vote_cannot_be_repeated() -> None:
    """It may have stored a merged object, of which ZODB would never learn."""
    c, commit, storage = begun()
    c.run(commit.store, record(1, 3))
    c.run(commit.vote)                  # it is interrupted when it has to wait
    with pytest.raises(StorageTransactionError, match='it was interrupted'):
        c.run(commit.vote)


class KeepsOurs:
    """An application that resolves each conflict in its own favor."""

    def tryToResolveConflict(self, oid: bytes, committed: bytes, old: bytes, data: bytes) -> bytes:
        return data


def seconds_per_conflict(count: int) -> float:
    c, commit, storage = begun()
    commit.resolver = KeepsOurs()
    c.run(commit.store_all, [record(oid, 3) for oid in range(count)])
    c.run(commit.collect_votes)
    storage.says(Conflict(commit.transaction.ttid, 0, tuple((oid, 8) for oid in range(count))))
    c.client.cache.max_size = 100 * limits.MiB
    for oid in range(count):            # so that the vote waits for no load
        c.client.cache.add(oid, 3, 8, 0, None, b'old')
        c.client.cache.add(oid, 8, None, 0, None, b'committed')
    began = time.thread_time()
    c.run(commit.vote)
    seconds = time.thread_time() - began
    assert {stored.base for stored in commit.transaction.records.values()} == {8}
    return seconds / count


@pytest.mark.long
def test_conflicts_are_resolved_in_linear_time() -> None:
    """This measures CPU time, because a search in a list makes no call that could be counted."""
    assert seconds_per_conflict(30_000) < 5 * seconds_per_conflict(1000)


def test_a_retry_aborts_the_failed_attempt() -> None:
    c, commit, storage = begun()
    c.run(commit.store, record(1, 3))
    c.run(commit.collect_votes)
    storage.refuses(Vote, ErrorCode.NOT_HERE)
    c.wait(limits.BLIND_GRACE)
    c.run(commit.collect_votes)
    storage.hears(Abort)
    assert list(c.client.transactions.values()) == [commit.transaction]


def test_an_undo_does_not_regroup_by_the_partitions_of_another_site() -> None:
    """It would leave objects out."""
    def answer_at_the_other_site(operation: Operation) -> None:
        c.client.table_of = b'o' * 16
        operation.succeed(c.client, Regroup([(2,), (3,)]))
    c = Conversation()
    c.up()
    session = SimulatedAccess(c, answer_at_the_other_site).session
    with pytest.raises(SiteChanged):
        list(_prepare(session, 5, [2, 3]))
