"""Whole rounds of a follower, and its batches, with events at chosen steps."""
from contextlib import closing
from typing import Any

import pytest

from neo.client.exception import BrokenData, RequestRefused, TransactionFailed
from neo.client.importing.batcher import BATCH_BYTES, BATCH_RECORDS
from neo.client.importing.bulk import BulkWriter
from neo.cluster.ids import tid_at, time_of
from neo.protocol.checksum import checksum
from neo.protocol.packets import Follow, SetPackGc
from neo.protocol.types import Encoding, Lag, Record, StoredMetadata
from neo.simulation.two_sites import START, STOP, TwoSites
from neo.standby.batch import Batch
from neo.standby.follower import AGAIN, COUNTING, POLL, TRANSIENT, ROUND, SKIPPING

from .by_hand import ByHand, changed, commit, small_sites


@pytest.fixture
def sites() -> TwoSites:
    return small_sites()


@pytest.fixture
def host(sites: TwoSites) -> ByHand:
    """Site b has begun to follow, and has not copied the one transaction of site a yet."""
    commit(sites.a)
    host = ByHand(sites.b, sites.a)
    sites.b.send_command(START)
    sites.run_for(.5)
    host.rounds(1)
    # Otherwise a test's next command would not be sent, and would get this one's answer.
    assert sites.b.sim.run_for(1, lambda: sites.b.world.node('O1b') is None)
    host.said.clear()
    host.slept.clear()
    return host


def reports(host: ByHand) -> list[Lag]:
    """Return a list that gets what the follower tells its primary from now on."""
    found: list[Lag] = []

    def note(packet: Any) -> None:
        if type(packet) is Follow:
            found.append(packet.lag)
    host.lines[0].intercept = note
    return found


def test_a_follower_that_is_not_appointed_only_waits(sites: TwoSites) -> None:
    host = ByHand(sites.b, sites.a)
    host.rounds(1)
    assert host.slept == [ROUND] and not host.said and not host.states()[0].table.follows


def test_only_a_standby_of_this_cluster_is_refused_for_that(sites: TwoSites, host: ByHand) -> None:
    host.follower._there = host.here            # a standby of another cluster
    with pytest.raises(RequestRefused, match='is not the cluster that was replicated'):
        host.follower._round()
    back = ByHand(sites.a, sites.b)
    sites.a.send_command(START)
    sites.run_for(.5)
    with pytest.raises(RequestRefused, match='is a standby of this one'):
        back.follower._round()


def test_trouble_is_logged_once_and_passing_failures_not_at_once(host: ByHand) -> None:
    told = reports(host)
    for _ in range(TRANSIENT + 2):
        host.follower._failed(TransactionFailed('lost'))
    assert host.slept == [POLL] * TRANSIENT + [AGAIN] * 2 and len(host.said) == 1
    host.restart()
    host.follower._failed(RequestRefused('refused'))
    assert [lag.trouble for lag in told] == ['lost', 'lost', 'refused']


def test_the_lag_is_reported_after_each_batch(sites: TwoSites, host: ByHand) -> None:
    told = reports(host)
    host.rounds(1)
    assert [lag[1:3] for lag in told] == [(None, False), (0, False)]
    assert told[0].milliseconds is None and told[1].milliseconds is not None
    told.clear()
    host.rounds(1)
    assert [lag[1:3] for lag in told] == [(0, False)] * 2
    commit(sites.a, 7)
    sites.run_for(COUNTING)
    told.clear()
    host.rounds(1)
    assert [lag[1:3] for lag in told] == [
        (0, False), (1, True), (5, False), (3, False), (1, False), (0, False)]
    commit(sites.a, 5)
    host.follower._counted_at = host.now() + 60         # it has counted a moment ago
    told.clear()
    host.rounds(1)
    assert [lag[1:3] for lag in told[1:]] == [(1, True)] * 3 + [(0, False)]


def test_what_upstream_commits_during_a_round_is_missing(sites: TwoSites, host: ByHand) -> None:
    here, there = host.states()
    commit(sites.a)
    host.follower._counted_at = host.now() + 60
    host.follower._copy(here, there)
    told = reports(host)
    host.follower._report()
    assert told[0][1:3] == (1, True)


def test_counting_begins_at_once_and_anew_after_a_failure(sites: TwoSites, host: ByHand) -> None:
    follower = host.follower
    sites.run_for(COUNTING)
    follower._count(0, 0, 0)                    # an idle round
    for _ in range(2):
        follower._count(0, 0, sites.a.tids[-1])
        assert (follower._missing, follower._more) == (1, False)
        follower._failed(RequestRefused('refused'))


def test_a_new_follower_finds_that_nothing_is_missing(host: ByHand) -> None:
    host.rounds(1)
    host.restart()
    told = reports(host)
    host.rounds(1)
    assert [lag.transactions for lag in told] == [None, 0]


def test_the_wait_ends_when_upstream_commits(sites: TwoSites, host: ByHand) -> None:
    host.follower._wait_for_more(sites.a.tids[-1])
    assert sum(host.slept) == pytest.approx(ROUND)
    host.slept.clear()
    host.follower._wait_for_more(0)
    assert host.slept == [POLL]


def test_oids_are_skipped_now_and_then(sites: TwoSites, host: ByHand) -> None:
    def skips(connection: int) -> bool:
        before = host.here.next_oid()
        host.there.skip_oids(host.there.next_oid() + 1000)
        host.follower._skip_oids(here, there._replace(connection=connection))
        return host.here.next_oid() > before
    here, there = host.states()
    assert [skips(1), skips(1), skips(2)] == [True, False, True]
    sites.run_for(SKIPPING)
    assert skips(2)


def test_hidden_transactions_do_not_count_as_caught_up(sites: TwoSites, host: ByHand) -> None:
    commit(sites.a, 2)
    sites.a.sim.wait(sites.a.do(sites.a.pack(sites.a.tids[-1])))
    host.rounds(1)
    assert host.states()[0].table.whole == 0
    assert not sites.b.sim.past().transactions          # nothing is copied before it is hidden
    told = reports(host)
    host.rounds(1)
    assert all(lag.milliseconds is None for lag in told)
    assert host.states()[0].last == sites.a.tids[-1]    # without another round


def test_nothing_is_copied_in_a_round_that_changes_the_table(sites: TwoSites, host: ByHand) -> None:
    sites.a.order(SetPackGc(False))
    host.rounds(1)
    here = host.states()[0]
    assert not here.table.collects and not here.last


def test_a_last_transaction_that_cannot_be_read_is_reported(host: ByHand) -> None:
    here, there = host.states()
    with pytest.raises(BrokenData, match='its last transaction'):
        host.follower._copy(here, there._replace(last=there.last - 1))


# -- batches --------------------------------------------------------------------------------------
def add(batch: Batch, tid: int, count: int, size: int = 1) -> None:
    data = bytes(size)
    batch.add(StoredMetadata(tid, tid, ' ', b'', b'', b'', tuple(range(count))), iter([
        Record(oid, None, tid, Encoding.PLAIN, checksum(data), data, None)
        for oid in range(count)]))


@pytest.mark.parametrize('count, size, is_full, waiting', [
    (1, 1, False, 1), (3, BATCH_BYTES, True, 1), (BATCH_RECORDS + 1, 1, True, 1)])
def test_the_memory_of_a_batch_is_limited(host: ByHand, count: int, size: int, is_full: bool,
                                          waiting: int) -> None:
    with closing(Batch(host.here, host.states()[0], 2)) as batch:
        add(batch, 1, count, size)
        assert batch.is_full() == is_full and len(batch._batch._unsent) == waiting
        add(batch, 2, 0)
        assert batch.is_full()


def test_a_batch_waits_for_its_storages(host: ByHand) -> None:
    core = host.here.session.core
    core.amounts = core.amounts._replace(store_window=1000)
    with closing(Batch(host.here, host.states()[0], 2)) as batch:
        add(batch, 1, 5, 600)
        waits = host.here.session.call(batch._batch._send, host.here.session.core, ())
        assert not waits.done and len(core.imports.queue[0].records) == 3


def test_no_batch_follows_a_failed_one_while_an_older_one_continues(host: ByHand) -> None:
    writer = BulkWriter[None](host.here.session, past=None, future=True)
    writer.begin(None).flush()
    writer.begin(None).fail(TransactionFailed('given up'))
    with pytest.raises(TransactionFailed, match='an earlier import has failed'):
        writer.begin(None).flush()


def test_tids_ahead_of_the_clock_are_copied(host: ByHand) -> None:
    tid = tid_at(time_of(host.states()[1].last) + 1000 * 86400)
    with closing(Batch(host.here, host.states()[0], 2)) as batch:
        add(batch, tid, 1)
        batch.commit()
    assert host.states()[0].last == tid


def test_a_batch_belongs_to_the_connection_that_was_appointed(sites: TwoSites,
                                                              host: ByHand) -> None:
    here = host.states()[0]
    sites.b.order(STOP)
    with pytest.raises(TransactionFailed):
        Batch(host.here, here, 2)


@pytest.mark.parametrize('count', [0, BATCH_RECORDS + 1])
def test_a_batch_that_has_lost_its_primary_is_not_committed(sites: TwoSites, host: ByHand,
                                                            count: int) -> None:
    with closing(Batch(host.here, host.states()[0], 2)) as batch:
        sites.b.order(STOP)
        sites.run_for(1)
        with pytest.raises(TransactionFailed):
            add(batch, 1, count)
            assert not count                    # it fails as soon as records are to be sent
            batch.commit()
    assert not host.states()[0].last


def test_a_gap_is_not_closed_while_the_upstream_packs(sites: TwoSites, host: ByHand) -> None:
    commit(sites.a, 20)
    upstream, last = sites.a.sim, sites.a.tids[-1]
    upstream.world.slice_rows = 1
    packing = sites.a.do(sites.a.pack(last))
    here, there = host.states()
    there = changed(there, pruned=last)
    assert upstream.run_for(9, lambda: not upstream.primary().serving.packing.is_over())
    assert not host.follower._close_gap(here, there) and host.slept == [ROUND]
    upstream.wait(packing)
    assert host.follower._close_gap(here, there)
