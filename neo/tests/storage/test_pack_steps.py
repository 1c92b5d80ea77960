"""What a storage remembers of packs and of pruning, and what survives a crash."""
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.cluster.nodes import events
from neo.protocol.limits import AMOUNTS, LAZY_COMMIT, PROGRESS_INTERVAL
from neo.protocol.packets import (ClusterStateChanged, ConditionChanged, FindRecorded, ListEmptied,
                                  Prune, PrunedUpTo, PruningWanted, SurveyPruning)
from neo.protocol.types import MAX_ID, ClusterState, ErrorCode, Pack
from neo.simulation.engine.memory import MemoryEngine
from neo.storage.engine.interface import BrokenData
from neo.storage.engine.sqlite.sqlite import SqliteEngine
from neo.storage.pruning import DOUBT
from neo.storage.replication.tombstones import ANY_OID, Tombstones

from . import filled
from .filled import cells, copied, fill, put_in_force
from .script import ROWS, TTID, Script, record
from .test_moved_rows import beginning, left
from .test_packing import PACK, order, packed, revisions, told

LATER = Pack(107, 109, 109)


@pytest.fixture
def script() -> Script:
    """PACK has been carried out."""
    script = beginning()
    order(script)
    script.slices()
    script.wait(LAZY_COMMIT)
    told(script)
    return script


def crash_later(script: Script) -> None:
    script.wait(LAZY_COMMIT)
    script.crash()


def need_a_scan(script: Script) -> set[int]:
    _, groups = script.node.state.pack_bases
    return set(ROWS).difference(*[partitions for base, partitions in groups if base[0]])


class Unreadable(MemoryEngine):
    """It fails so many times, and cannot say where."""

    failures = 0

    def _read(self) -> None:
        if self.failures:
            self.failures -= 1
            raise BrokenData('the index is corrupt')

    def pack(self, *args: Any) -> Any:
        self._read()
        return super().pack(*args)

    def recorded(self, *args: Any) -> Any:
        self._read()
        return super().recorded(*args)


# -- packs ----------------------------------------------------------------------------------------
def test_a_finished_pack_is_not_repeated_after_a_crash(script: Script) -> None:
    script.crash()
    assert not script.node.packing.lacks(ROWS) and not need_a_scan(script)


def test_a_pack_by_an_older_release_may_have_removed_anything(script: Script) -> None:
    script.node.state.put(marked=(1, 0))
    script.engine.commit()
    script.crash()
    assert need_a_scan(script) == set(ROWS) and script.node.tombstones.ranges(0) == ANY_OID


def test_a_partition_that_is_taken_away_loses_its_base(script: Script) -> None:
    put_in_force(script, packed(1, 3, LATER)._replace(rows=cells(1, 3, 'U.UU').rows))
    assert need_a_scan(script) == {1}


@pytest.mark.parametrize('place, partitions', [((103, 1), {1}), (None, set(ROWS))])
def test_a_repair_calls_for_a_scan(script: Script, place: Any, partitions: set[int]) -> None:
    script.node.packing.repaired(place)
    assert need_a_scan(script) == partitions


def test_replication_before_a_pack_begins_calls_for_a_scan(script: Script) -> None:
    script.m.say(ClusterStateChanged(ClusterState.RECOVERING, ''))
    order(script, 3, LATER)
    script.node.packing.replicated_further([1])
    assert need_a_scan(script) == {1}


def test_replication_after_a_pack_calls_for_it_again(script: Script) -> None:
    script.node.packing.replicated_further([1])
    script.act()
    assert script.node.background
    crash_later(script)
    assert script.node.packing.lacks([1])


def having_missed(pack: Pack) -> Script:
    """Partition 0 is replicated up to tid 30 and packed, and not purged yet."""
    script = filled.beginning()
    script.commit(script.client(), script.m, TTID, 10, record(0))
    script.s2.add(TTID, 10, record(0))
    script.s2.add(901, 30, record(4))
    put_in_force(script, cells(1, 2, 'OUOO')._replace(packed=30, last_pack=pack))
    copied(script, 30, 0)
    script.node.tombstones.unknown(30)
    script.slices()
    return script


def test_a_partition_that_was_packed_before_it_caught_up_is_scanned_again() -> None:
    script = having_missed(Pack(30, 40, 40))
    assert 0 not in need_a_scan(script)
    fill(script, 40, 0)
    assert 0 in need_a_scan(script)


def test_a_purge_includes_the_tid_of_the_pack() -> None:
    script = having_missed(Pack(30, 30, 30))
    script.s2.engine.discard([(4, 30)])
    script.s2.serve()
    assert [script.engine.current(oid) for oid in (0, 4)] == [10, None]


def test_adjacent_tombstones_share_a_range_until_the_segment_is_full() -> None:
    log = Tombstones(Script(amounts=AMOUNTS._replace(fill_rows=2)).node)
    for oid in 1, 2, 4:
        log.packed(9, [oid])
    assert log.segments(0) == [(9, ((1, 2), (4, 4)))]


def test_a_pack_of_recent_changes_reports_and_saves_its_progress(script: Script) -> None:
    order(script, 3, LATER)
    script.wait(PROGRESS_INTERVAL)
    script.step(events.Slice(2))
    assert 0 < told(script)[0].done < 1000
    remaining = revisions(script)
    crash_later(script)
    assert revisions(script) == remaining != [5] * 5


def test_a_pack_of_recent_changes_reports_corruption_at_once(script: Script) -> None:
    script.engine.broken.add((105, 0))
    order(script, 3, LATER)
    script.step(events.Slice(100))
    assert script.m.hears(ConditionChanged)


def test_a_pack_pauses_without_a_primary(script: Script) -> None:
    order(script, 3, LATER)
    script.m.leave()
    script.slices()
    assert revisions(script) == [5] * 5


def test_what_one_pack_has_skipped_is_not_held_against_the_next() -> None:
    script = beginning()
    script.engine.broken.add((103, 1))
    order(script)
    script.slices()
    assert script.node.state.passed
    order(script, 3, LATER)
    assert not script.node.state.passed


def packed_despite(failures: int) -> Script:
    script = beginning(engine=Unreadable())
    script.engine.failures = failures
    order(script)
    script.slices()
    return script


def test_partitions_without_known_damage_get_a_second_try() -> None:
    script = packed_despite(2)
    assert revisions(script) == [5] * 5 and not script.node.state.passed


def test_a_skip_that_ends_at_the_last_object_does_not_leave_it_out() -> None:
    assert revisions(packed_despite(3)) == [10, 10, 10, 10, 5]


def without_source(script: Script, place: Any) -> None:
    """List a corrupt place, whose repair fails and is put off."""
    script.engine.broken.add(place)
    script.node.damage.found(place)
    script.act()
    script.wait(.1)
    assert script.node.damage.places[place] > script.now


def test_corrupt_records_are_examined_again_after_a_pack(script: Script) -> None:
    without_source(script, (109, 1))
    order(script, 3, LATER)
    script.slices()
    assert script.node.damage.places[109, 1] < script.now


# -- partitions that have moved -------------------------------------------------------------------
def test_the_removal_starts_over_when_another_partition_moves() -> None:
    script = beginning()
    put_in_force(script, cells(1, 2, 'U.UU'))
    script.step(events.Slice(9))
    put_in_force(script, cells(1, 3, 'U..U'))
    script.wait(LAZY_COMMIT)
    script.slices()
    crash_later(script)
    assert left(script) == {0, 3}


# -- pruning --------------------------------------------------------------------------------------
def allow_pruning(script: Script, ptid: int, letters: str = 'UUUU', pack: Pack = PACK) -> None:
    put_in_force(script, packed(1, ptid, pack)._replace(
        rows=cells(1, ptid, letters).rows, pruned=pack.tid))


@pytest.fixture
def pruned() -> Script:
    """A round has dealt with all candidates below tid 105."""
    script = beginning(engine=Unreadable())
    allow_pruning(script, 2)
    script.slices()
    assert first_candidate(script) == 0
    script.wait(LAZY_COMMIT)
    script.m.say(PrunedUpTo(1, 105))
    script.wait(LAZY_COMMIT)
    script.m.heard.clear()
    return script


def ask(script: Script, request: Any) -> Any:
    request_id = script.m.say(request)
    script.slices()
    return script.m.answer_to(request_id)


def first_candidate(script: Script) -> int:
    return ask(script, SurveyPruning(105)).first


def restart(script: Script) -> None:
    table = script.node.state.in_force
    script.crash()
    script.m = script.join(session=2, term=2)
    script.recover(script.m, 2, cells=table._replace(term=2, ptid=table.ptid + 1))


def test_a_confirmed_round_is_not_repeated_after_a_crash(pruned: Script) -> None:
    restart(pruned)
    assert first_candidate(pruned) == 105


def test_an_answered_step_survives_a_crash(pruned: Script) -> None:
    assert ask(pruned, Prune(2, (101,))) == Prune.Answer()
    restart(pruned)
    assert pruned.engine.metadata_tids(100, 103, 9) == [100, 102]
    assert ask(pruned, SurveyPruning(105)).applied == 2


@pytest.mark.parametrize('request_', [SurveyPruning(106), ListEmptied(0, 106, 0), Prune(2, (106,))])
def test_the_table_limits_each_step(pruned: Script, request_: Any) -> None:
    assert 'does not allow pruning' in ask(pruned, request_).message


@pytest.mark.parametrize('place, first', [(None, 0), ((104, 1), 104), ((105, 1), 105)])
def test_a_repair_below_the_limit_asks_for_a_round(pruned: Script, place: Any, first: int) -> None:
    pruned.node.packing.repaired(place)
    pruned.act()
    assert pruned.m.hears(PruningWanted) == (first < 105) and first_candidate(pruned) == first


def test_a_later_pack_makes_a_kept_transaction_a_candidate_again(pruned: Script) -> None:
    pruned.commit(pruned.a, pruned.m, TTID + 110, 110, record(3))
    allow_pruning(pruned, 3, pack=Pack(110, 110, 110))
    pruned.slices()
    ask(pruned, SurveyPruning(110))
    pruned.m.say(PrunedUpTo(2, 110))
    pruned.commit(pruned.a, pruned.m, TTID + 111, 111, record(1, 109))
    allow_pruning(pruned, 4, pack=Pack(111, 111, 111))
    pruned.slices()
    assert first_candidate(pruned) == 109


def test_a_rewrite_makes_all_transactions_candidates_again(tmp_path: Path) -> None:
    with closing(SqliteEngine('file:%s/data?synchronous=OFF' % tmp_path, 0)) as engine:
        script = beginning(engine=engine, amounts=AMOUNTS._replace(rewrite_least=0))
        allow_pruning(script, 2)
        script.slices()
        assert first_candidate(script) == 0
        script.m.say(PrunedUpTo(1, 105))
        assert first_candidate(script) == 105
        allow_pruning(script, 3, pack=LATER)
        script.slices()
        assert first_candidate(script) == 0


@pytest.mark.parametrize('collected, first', [(109, 105), (110, 0)])
def test_all_is_reconsidered_if_a_partition_has_missed_a_pack(
        pruned: Script, collected: int, first: int) -> None:
    pack = Pack(105, collected, collected)
    allow_pruning(pruned, 3, 'UOUU', pack)
    *_, is_stale = pruned.node.state.pruning
    allow_pruning(pruned, 4, 'UUUU', pack)
    assert first_candidate(pruned) == first and is_stale == (first == 0)


def test_all_is_reconsidered_on_another_timeline(pruned: Script) -> None:
    pruned.node.state.put(history=b'n' * 16)
    assert first_candidate(pruned) == 0 and pruned.node.state.pruning[:2] == (b'n' * 16, 0)


def test_an_unfinished_sweep_is_left_to_the_next_round(pruned: Script) -> None:
    assert ask(pruned, ListEmptied(102, 105, 0)).tids == (102, 103, 104)
    assert first_candidate(pruned) == 102


def test_a_waiting_step_gives_way_to_the_next(pruned: Script) -> None:
    waiting = pruned.m.say(Prune(2, (101,)))
    ask(pruned, ListEmptied(0, 105, MAX_ID))
    assert pruned.m.answer_to(waiting).error == ErrorCode.NOT_READY


def test_a_waiting_step_ends_with_its_term(pruned: Script) -> None:
    pruned.m.say(Prune(2, (101,)))
    pruned.m.leave()
    pruned.slices()
    assert pruned.engine.metadata_tids(101, 102, 9) == [101]


@pytest.mark.parametrize('is_corrupt', [False, True])
def test_a_round_returns_to_what_was_kept_in_doubt(pruned: Any, is_corrupt: bool) -> None:
    if is_corrupt:
        pruned.engine.failures = 1
    else:
        pruned.engine.truncate(103, 103)
    ask(pruned, FindRecorded(ROWS, (103,)))
    assert pruned.m.hears(ConditionChanged) == is_corrupt and first_candidate(pruned) == 105
    pruned.now += DOUBT
    assert first_candidate(pruned) == 103


def test_pruned_metadata_needs_no_repair(pruned: Script) -> None:
    without_source(pruned, (101, None))
    without_source(pruned, (109, 1))    # other damage makes no difference
    ask(pruned, Prune(2, (101,)))
    assert pruned.node.damage.places[101, None] < pruned.now


def test_records_are_only_looked_for_in_readable_partitions(pruned: Script) -> None:
    put_in_force(pruned, cells(1, pruned.node.state.in_force.ptid + 1, 'UUUO'))
    assert ask(pruned, FindRecorded(ROWS, (103,))).error == ErrorCode.NOT_HERE
