"""What a follower decides to remove, save, hide and pack, for given states of the two clusters.

Its orders are recorded instead of sent.  So all tests share two clusters: `long` has seven
transactions, and `short` has copied the first five.
"""
from typing import Any

import pytest

from neo.client.exception import BrokenData, RequestRefused, TransactionFailed
from neo.protocol.packets import SetPackGc, SetUpstream
from neo.protocol.types import MAX_TID, REMOVED_BY_PACK, Cut, Pack, Upstream
from neo.simulation.two_sites import START, STOP
from neo.standby import lineage
from neo.standby.batch import Reading
from neo.standby.connection import Site, State

from .by_hand import ByHand, changed, commit, small_sites

OTHER = b'another history.'


class Case:
    """A new follower on `host`, and the states that it is to be given."""

    def __init__(self, host: ByHand, tids: list[int]) -> None:
        host.restart()
        host.kept, host.said = [], []
        self.host, self.follower, self.tids = host, host.follower, tids
        self.orders: list[Any] = []
        self.refusals = 0               # so many orders find the primary not ready
        host.lines[0].intercept = self._intercept
        here, self.there = host.states()
        self.here = changed(here, cuts=(), upstream=None)

    def _intercept(self, packet: Any) -> bool:
        if type(packet) not in (SetUpstream, SetPackGc):
            return False
        if self.refusals:
            self.refusals -= 1
            raise TransactionFailed('a pack is running')
        self.orders.append(packet)
        return True

    def follows(self, whole: int | None = None, **table: Any) -> State:
        return changed(self.here, upstream=copy_of(self.there, whole), **table)

    def order(self) -> Any:
        order, = self.orders
        self.orders.clear()
        return order


def copy_of(state: State, whole: int | None, ended: bytes | None = None) -> Upstream:
    return Upstream('test', state.cluster_id, state.history, whole, ended)


def took_over(state: State, upstream: State, whole: int) -> State:
    """Return the state of a cluster that has followed up to `whole`, and serves now."""
    return changed(state, upstream=copy_of(upstream, whole, state.history))


def cut_to(state: State, tid: int, forced: bool = False) -> State:
    cut = Cut(state.history, OTHER, tid, state.last, (bytes(16),) * forced, int(not forced))
    return changed(state, cuts=(cut,))._replace(history=OTHER)


def packed(state: State, tid: int, collected: int = 0) -> State:
    return changed(state, packed=tid, last_pack=Pack(tid, state.last, collected))


def make_hosts(drills: bool = False) -> tuple[ByHand, ByHand, list[int]]:
    sites = small_sites()
    commit(sites.a, 5)
    host = ByHand(sites.b, sites.a)
    sites.b.send_command(START)
    sites.run_for(.5)
    host.rounds(2)
    commit(sites.a, 2)
    assert [state.last for state in host.states()] == [sites.a.tids[4], sites.a.tids[6]]
    if drills:
        sites.b.order(STOP)
    return host, ByHand(sites.a, sites.b), sites.a.tids


@pytest.fixture(scope='module')
def hosts() -> tuple[ByHand, ByHand, list[int]]:
    return make_hosts()


@pytest.fixture
def short(hosts: Any) -> Case:
    return Case(hosts[0], hosts[2])


@pytest.fixture
def long(hosts: Any) -> Case:
    case = Case(hosts[1], hosts[2])
    case.there = changed(case.there, cuts=(), upstream=None)
    return case


# -- lineage --------------------------------------------------------------------------------------
def test_what_is_left_of_a_history(short: Case) -> None:
    state = short.there
    assert lineage.left_of(state, state.history) == MAX_TID
    assert lineage.left_of(cut_to(state, 5), state.history) == 5
    assert lineage.left_of(state, OTHER) == 0


def test_only_a_finished_copy_of_this_cluster_is_shared(short: Case) -> None:
    here, there = short.here, short.there
    copy = took_over(here, there, 9)
    assert lineage.shared(copy, there) == lineage.shared(there, copy) == 9
    assert lineage.shared(cut_to(copy, 5), there) == lineage.shared(copy, cut_to(there, 5)) == 5
    assert lineage.took_over_last(copy, there) and not lineage.took_over_last(there, copy)
    assert lineage.shared(copy, there._replace(cluster_id=OTHER)) == 0
    assert lineage.shared(here, there) == lineage.shared(short.follows(), there) == 0


def test_the_last_common_transaction_is_looked_up(short: Case, long: Case) -> None:
    tids = short.tids
    for host in short.host, long.host:
        assert [lineage.last_in_both(host.here, host.there, most) for most in (
            0, tids[0] - 1, tids[2], tids[2] + 1, tids[6])] == [0, 0, tids[2], tids[2], tids[4]]


def test_a_pack_matters_if_it_reaches_a_later_transaction(short: Case) -> None:
    tids = short.tids
    assert [lineage.is_packed_beyond(short.host.here, packed(short.here, pack), tid)
            for tid, pack in [(tids[1], tids[2]), (tids[1], tids[2] - 1), (tids[2], tids[1]),
                              (0, tids[2])]] == [True, False, False, False]


@pytest.mark.parametrize('here, there, fork, is_own', [
    (9, 0, 5, True), (9, 9, 5, False), (5, 0, 5, False), (9, 0, 0, False)])
def test_whose_garbage_collection_it_was(short: Case, here: int, there: int, fork: int,
                                         is_own: bool) -> None:
    assert lineage.has_own_collection(
        packed(short.here, 1, here), packed(short.there, 1, there), fork) == is_own


# -- beginning to follow --------------------------------------------------------------------------
def refusal(case: Case, here: State, there: State) -> str:
    with pytest.raises(RequestRefused) as caught:
        case.follower._start(here, there, False)
    assert not case.orders and not case.host.kept
    return str(caught.value)


def test_unrelated_data_is_not_removed(short: Case) -> None:
    here, there = short.here, short.there
    assert 'itself' in refusal(short, here, here)
    assert 'is empty' in refusal(short, here, there._replace(last=0))
    assert 'shares no history' in refusal(short, here, there)


@pytest.mark.parametrize('dry_run', [False, True])
def test_a_cluster_that_is_behind_removes_nothing(short: Case, dry_run: bool) -> None:
    empty, there = short.here._replace(last=0), short.there
    for states in [(took_over(short.here, there, short.here.last), there), (empty, there),
                   (empty, there._replace(last=0))]:
        short.follower._start(*states, dry_run)
        order = short.order()
        assert (order.keep, order.dry_run) == (None, dry_run) and not short.host.kept
        assert 'Only this' not in order.message and ('would' in order.message) == dry_run
    assert len(short.host.said) == (0 if dry_run else 3)


@pytest.mark.parametrize('dry_run', [False, True])
def test_its_own_transactions_are_saved_and_removed(dry_run: bool) -> None:
    long = Case(*make_hosts(drills=True)[1:])
    fork, last = long.tids[4], long.tids[6]
    long.follower._start(long.here, long.there, dry_run)
    order = long.order()
    assert order.keep == fork and '2 transactions,' in order.message
    assert long.host.kept == ([] if dry_run else [(fork, last)])
    assert long.follower._joining._own(long.tids[5], last).startswith('1 transaction,')


def test_nothing_is_saved_while_applications_commit(long: Case) -> None:
    here = long.here._replace(last=long.tids[5])
    assert 'are committing' in refusal(long, here, took_over(long.there, here, long.tids[4]))


def test_a_cluster_that_took_over_or_has_packed_does_not_go_back(long: Case) -> None:
    here, there, fork = long.here, long.there, long.tids[4]
    new_one = took_over(here, there, fork)
    assert 'neoctl drill --end' in refusal(long, new_one, there)
    assert 'drill: this cluster was packed' in refusal(long, packed(new_one, long.tids[5]), there)
    for state in packed(here, long.tids[5]), packed(here, fork, long.tids[5]):
        assert 'was packed after' in refusal(long, state, took_over(there, here, fork))


# -- staying in one history -----------------------------------------------------------------------
def test_the_same_history_needs_no_order(short: Case) -> None:
    here, there = short.follows(), short.there
    harmless = Cut(OTHER, here.history, 1, here.last, (bytes(16),))
    for state in here, short.follows(here.last), changed(here, cuts=(harmless,)):
        assert short.follower._agree(state, there)
    assert short.follower._agree(changed(here, collects=False), changed(there, collects=False))
    assert not short.orders


def test_another_cluster_or_one_that_has_lost_its_end_is_not_followed(long: Case) -> None:
    here, there = long.follows(), long.there
    with pytest.raises(RequestRefused, match='is not the cluster that was replicated'):
        long.follower._agree(here, there._replace(cluster_id=OTHER))
    assert long.follower._agree(here._replace(last=long.tids[4]), there)
    assert long.follower._agree(here, there)            # one comparison for each connection
    with pytest.raises(RequestRefused, match='has lost transaction'):
        long.follower._agree(here, there._replace(connection=there.connection + 1))
    assert not long.orders


def test_a_forced_start_of_the_standby_is_repaired(short: Case) -> None:
    last = short.here.last
    assert not short.follower._agree(short.follows(last + 1), short.there)
    order = short.order()
    assert (order.upstream.whole, order.keep) == (last, None)
    forced = Cut(OTHER, short.here.history, last, last + 1, (bytes(16),))
    assert not short.follower._agree(short.follows(cuts=(forced,)), short.there)
    assert short.order().keep == last


def test_garbage_collection_is_switched_off_as_upstream(short: Case) -> None:
    assert not short.follower._agree(short.follows(), changed(short.there, collects=False))
    assert short.order() == SetPackGc(False)


@pytest.mark.parametrize('cut, forced, whole, keep, saved, whole_then', [
    (2, False, None, 2, None, None),    # the operator has removed them on purpose
    (2, True, None, 2, (2, 6), None),
    (6, False, None, 4, (4, 6), None),  # the upstream cluster has lost more than its table says
    (2, True, 3, 2, (2, 3), None),      # what was never shown is not saved
    (2, True, 2, 2, None, None),
    (2, True, 1, 2, None, 1)])
def test_a_truncation_is_followed(long: Case, cut: int, forced: bool, whole: int | None, keep: int,
                                  saved: tuple[int, int] | None, whole_then: int | None) -> None:
    """The numbers are those of transactions."""
    tids = long.tids
    here, there = long.follows(whole and tids[whole]), cut_to(long.there, tids[cut], forced)
    for _ in range(2):                  # an order that is repeated saves nothing again
        assert not long.follower._agree(here, there)
        order = long.order()
        assert order.upstream == copy_of(there, whole_then and tids[whole_then])
        assert order.keep == tids[keep] and 'rolled back' in order.message
        assert long.host.kept == ([(tids[saved[0]], tids[saved[1]])] if saved else [])


def test_what_a_forced_start_has_lost_is_saved_despite_a_later_truncation(long: Case) -> None:
    tids, latest = long.tids, b'the third one...'
    forced = cut_to(long.there, tids[3], forced=True)
    truncation = Cut(OTHER, latest, tids[2], tids[3], (), term=1)
    there = changed(forced, cuts=(*forced.table.cuts, truncation))._replace(history=latest)
    assert not long.follower._agree(long.follows(), there)
    assert long.order().keep == tids[2]
    assert long.host.kept == [(tids[2], tids[6])]


def test_a_truncation_of_what_was_not_copied_removes_nothing(short: Case) -> None:
    there = cut_to(short.there, short.tids[5], forced=True)
    assert not short.follower._agree(short.follows(), there)
    order = short.order()
    assert (order.upstream.history, order.keep, order.message) == (OTHER, None, '')
    assert not short.host.kept and not short.host.said


def test_a_truncation_that_cannot_be_followed(short: Case) -> None:
    here, there = short.follows(), short.there
    with pytest.raises(RequestRefused, match='does not know the timeline'):
        short.follower._agree(here, there._replace(history=OTHER))
    with pytest.raises(RequestRefused, match='was packed after'):
        short.follower._agree(packed(here, short.tids[3]), cut_to(there, short.tids[2]))
    assert not short.orders


# -- packs ----------------------------------------------------------------------------------------
@pytest.mark.parametrize('is_hiding, own, theirs, refusals, expected', [
    (False, (2, 2), (2, 2), 0, 'copy'),
    (False, (0, 0), (5, 0), 0, 'copy'),         # the pack is ahead of this cluster
    (False, (0, 0), (2, 5), 0, 'pack, but keep garbage'),
    (True, (0, 0), (2, 5), 0, 'copy'),
    (True, (0, 0), (5, 0), 0, 'copy'),
    (True, (2, 2), (2, 2), 0, 'pack'),
    (False, (2, 2), (3, 2), 0, 'pack'),
    (False, (2, 2), (2, 3), 0, 'pack'),
    (False, (2, 2), (3, 2), 1, 'copy'),         # the previous pack is still running
    (False, (2, 2), (2, 3), 1, 'copy'),
    (True, (2, 2), (3, 2), 1, 'copy')])
def test_a_pack_is_repeated_when_its_transactions_are_here(
        short: Case, is_hiding: bool, own: tuple[int, int], theirs: tuple[int, int], refusals: int,
        expected: str) -> None:
    """Packs are given as the numbers of the transactions up to which they pack and collect."""
    tids, short.refusals = short.tids, refusals
    here = packed(short.follows(tids[1] if is_hiding else None), tids[own[0]], tids[own[1]])
    there = packed(short.there, tids[theirs[0]], tids[theirs[1]])
    assert short.follower._apply_pack(here, there) == (expected == 'copy')
    assert [(order.upstream.whole, order.pack) for order in short.orders] == {
        'copy': [], 'pack': [(None, there.pack)],
        'pack, but keep garbage': [(None, Pack(there.pack.tid, 0, 0))]}[expected]


# -- reading --------------------------------------------------------------------------------------
def test_what_was_read_across_a_pack_or_a_truncation_is_void(short: Case) -> None:
    there = short.there
    assert short.follower._check_same(there._replace(last=short.tids[0])).last == there.last
    for before in there._replace(last=there.last + 1), cut_to(there, 1), packed(there, 1):
        with pytest.raises(TransactionFailed):
            short.follower._check_same(before)


def test_it_stops_when_another_follower_has_taken_over(short: Case, long: Case) -> None:
    here = short.host.states()[0]
    short.follower._check_appointed(here)
    for case, before in (short, here._replace(last=1)), (long, long.host.states()[0]):
        with pytest.raises(TransactionFailed):
            case.follower._check_appointed(before)


@pytest.mark.parametrize('is_packed', [False, True])
def test_only_a_pack_excuses_a_missing_record(short: Case, is_packed: bool) -> None:
    there = packed(short.there, short.tids[0] if is_packed else 1, collected=short.tids[3])
    reading = Reading(short.host.there, there, 0)
    metadata = next(reading.transactions)
    records = reading.records_of(metadata._replace(oids=(*metadata.oids, 999)))
    if is_packed:
        assert [(it.oid, it.encoding) for it in records if not it.data] == [(999, REMOVED_BY_PACK)]
    else:
        with pytest.raises(BrokenData, match='object 0x3e7'):
            list(records)


def test_each_transaction_gets_its_own_records(short: Case) -> None:
    reading = Reading(short.host.there, short.there, 0)
    assert [(it.tid, it.oid) for metadata in reading.transactions
            for it in reading.records_of(metadata)] == [
        (it.tid, it.oid) for it in short.host.there.scan(None, None, 1, short.there.last + 1)]


def test_records_without_their_transaction_are_not_copied(short: Case) -> None:
    reading = Reading(short.host.there, short.there, 0)
    with pytest.raises(BrokenData, match='the metadata of transaction'):
        list(reading.records_of(list(reading.transactions)[1]))


def test_an_undo_points_only_to_data_that_no_pack_removes(short: Case) -> None:
    tids, site = short.tids, short.host.there
    metadata = next(site.transactions(tids[5], tids[6]))._replace(oids=(999,))
    stored = next(site.scan(None, None, tids[5] + 1, tids[6] + 1))._replace(oid=999)

    def copied(ordered_at: int = tids[6], **fields: Any) -> Any:
        undo = stored._replace(**fields)

        class OneRecord(Site):
            def scan(self, storage: Any, rows: Any, start: int, stop: int) -> Any:
                return iter([undo] if start <= undo.tid < stop else [])
        there = changed(short.there, packed=tids[2], last_pack=Pack(tids[2], ordered_at, 0))
        reading = Reading(OneRecord(site.session), there, tids[5])
        record, = reading.records_of(metadata)
        return record.data, record.data_tid
    assert copied(data_tid=tids[3]) == (stored.data, tids[3])
    assert copied(data_tid=tids[2]) == (stored.data, None)
    assert copied(data=None) == (None, None)
    with pytest.raises(BrokenData, match='a part of transaction'):
        copied(data=None, data_tid=tids[3])
    assert copied(data=None, data_tid=tids[1]) == (None, None)      # its deletion was packed away
    with pytest.raises(BrokenData, match='a part of transaction'):
        copied(ordered_at=tids[5], data=None, data_tid=tids[1])     # the undo came after the pack
