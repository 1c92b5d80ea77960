"""Rare turns in the life of a transaction, on the storage's plain state without any packet."""
from typing import Any

import pytest

from neo.cluster.placement import Placement
from neo.protocol.types import Metadata
from neo.storage.commit.reservations import Reservation
from neo.storage.commit.transaction import VOTED, VOTER, WRITER
from neo.storage.commit.transactions import Transactions
from neo.storage.base import Client

from .script import PARTITIONS, ROWS, TTID, kept, metadata, record
from .test_conditions import Cracked


class Bench(Transactions):
    """All transactions belong to one client, and each is younger than the one before."""

    def __init__(self) -> None:
        super().__init__(Cracked())
        self._client, self._ttid = Client('C1', b'i' * 16), TTID

    def stored(self, *records: Any, checks: Any = ()) -> Any:
        self._ttid += 1
        txn = self.begin(self._ttid, self._client, WRITER)
        self.store(txn, records, checks)
        return txn

    def gets_vote(self, txn: Any, *described: Metadata) -> bool:
        self.vote(txn, 1, described, 0)
        return bool(txn.state is VOTED)

    def commit(self, txn: Any, first: int, last: int, *described: Metadata) -> None:
        assert self.gets_vote(txn, *described)
        self.begin_lock(txn, first, last, ROWS)
        self.lock(txn)
        self.unlock(txn)

    def reserved(self, txn: Any) -> None:
        """Keep only its locks, as under the next primary."""
        assert self.gets_vote(txn)
        self.reset()
        self.settle((), Placement(PARTITIONS))
        self.reserve(Reservation(txn))


@pytest.fixture
def bench() -> Bench:
    return Bench()


# -- locks and votes ------------------------------------------------------------------------------
def test_a_promoted_writer_still_waits_for_others_that_checked(bench: Bench) -> None:
    other, writer = bench.stored(checks=[(1, 0)]), bench.stored(checks=[(1, 0)])
    bench.store(writer, [record(1)], ())
    bench.promote(writer, VOTER)
    assert not bench.gets_vote(writer)
    bench.forget(other)
    assert writer.state is VOTED


def test_a_transaction_that_cannot_be_compared_is_answered_but_not_voted(bench: Bench) -> None:
    bench.commit(bench.stored(record(1)), 100, 100)
    bench.refresh()
    bench.engine.oids.add(1)
    txn = bench.stored(record(1, 100))
    assert not bench.gets_vote(txn) and txn.trouble and bench.votes[-1] == (txn, 1)


# -- imports --------------------------------------------------------------------------------------
def test_an_import_without_records_is_bound_to_its_tids(bench: Bench) -> None:
    txn = bench.stored()
    assert bench.gets_vote(txn, metadata(tid=100))
    assert txn.fits(100, 101) and not txn.fits(101, 101)


def test_only_imports_of_one_client_share_a_lock(bench: Bench) -> None:
    first, second = bench.stored(record(1, None)), bench.stored(record(1, None))
    assert bench.gets_vote(first, metadata(1)) and not bench.gets_vote(second, metadata(1))
    bench.give_way(first, 1)
    assert second.state is VOTED and not bench.gets_vote(first, metadata(1))


def test_each_imported_object_is_current_at_its_own_tid(bench: Bench) -> None:
    bench.commit(bench.stored(record(1, None, tid=100), record(2, None, tid=101)), 100, 101,
                 metadata(1, tid=100), metadata(2, tid=101))
    assert bench.gets_vote(bench.stored(record(1, 100), record(2, 101)))


# -- another primary ------------------------------------------------------------------------------
def test_a_vote_survives_a_primary_that_is_lost_while_settling_it(bench: Bench) -> None:
    txn = bench.stored(record(1))
    assert bench.gets_vote(txn, metadata(1))
    for _ in range(2):
        bench.reset()
        assert bench.settle([kept(txn.ttid, 100)], Placement(PARTITIONS)) == [txn]
    bench.lock_kept(txn)
    assert bench.engine.current(1) == 100


def test_a_reservation_shares_only_what_it_checked(bench: Bench) -> None:
    bench.reserved(bench.stored(record(1), checks=[(2, 0)]))
    assert bench.stored(checks=[(1, 0), (2, 0)]).waiting == {1}


# -- partitions that are being replicated ---------------------------------------------------------
def test_a_reservation_does_not_hold_up_replication(bench: Bench) -> None:
    bench.reserved(bench.stored(record(1)))
    bench.stored(record(2))
    bench.fill(Placement(PARTITIONS), [1, 2])
    assert bench.written_blindly() == {2}


def test_only_partitions_that_begin_to_replicate_are_doubted(bench: Bench) -> None:
    bench.fill(Placement(PARTITIONS), [1])
    bench.doubted = frozenset()
    bench.fill(Placement(PARTITIONS), [1, 2])
    assert bench.doubted == {2}


def test_a_conflict_in_another_partition_stays_and_is_not_reported_again(bench: Bench) -> None:
    bench.commit(bench.stored(record(1), record(2)), 100, 100)
    txn = bench.stored(record(1), record(2))
    assert bench.conflicts.pop(txn) == [(1, 100), (2, 100)]
    bench.fill(Placement(PARTITIONS), [1])
    assert txn.conflicts == {2: 100} and not bench.conflicts


def test_an_object_is_not_compared_before_its_lock_is_granted(bench: Bench) -> None:
    holder, waiting = bench.stored(record(1)), bench.stored(record(1, 100))
    assert bench.compare_again(waiting, [1]) and not bench.conflicts
    bench.commit(holder, 100, 100)
    assert bench.gets_vote(waiting)
