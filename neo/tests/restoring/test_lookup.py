"""One short life for each rule of the lookup that is easy to get wrong."""
from neo.cluster.ids import time_of
from neo.restoring.catalog import Point
from neo.restoring.overview import overview
from neo.restoring.resolve import Fork, Refusal, Request, Resolution, resolve

from .lives import Life, second


def at(life: Life, time: float) -> Resolution:
    return resolve(Request(second(time)), life.catalog())


def state_at(life: Life, time: float) -> int:
    answer = at(life, time)
    assert isinstance(answer, Point), answer
    return answer.last_tid


def is_unknown(life: Life, time: float) -> bool:
    answer = at(life, time)
    return isinstance(answer, Refusal) and answer.is_unknown


def candidates(life: Life, time: float) -> set[int]:
    answer = at(life, time)
    assert isinstance(answer, Fork), answer
    return {point.last_tid for point in answer.candidates}


def with_rejected_rollback(life: Life) -> tuple[int, int, float]:
    """Return the snapshot's state, the later one, and a time at which the site had that."""
    first = life.commit()
    life.take_snapshot()
    removed = life.commit()
    time = life.moment()
    life.back_up()
    life.roll_back_snapshot()
    life.back_up(makes_default=True)
    return first, removed, time


def test_a_command_that_was_printed_before_a_lost_disk_keeps_its_state() -> None:
    life = Life()
    restored = life.commit()
    tid = life.commit()
    life.back_up()
    life.lose_disk(restored)
    life.commit()
    life.back_up()
    answer = resolve(Request((tid, tid), 1), life.catalog())
    assert isinstance(answer, Point) and answer.last_tid == tid


def test_the_command_that_resumes_a_time_before_a_lost_disk_keeps_its_state() -> None:
    life = Life()
    restored = life.commit()
    tid = life.commit()
    time = life.moment()
    life.commit()
    life.back_up()
    life.lose_disk(restored)
    life.commit()
    life.back_up()
    point = at(life, time)
    assert isinstance(point, Point) and point.last_tid == tid
    answer = resolve(Request((point.tid, point.tid), point.branch.number), life.catalog())
    assert isinstance(answer, Point) and answer.last_tid == tid


def test_an_unrecorded_switchover_has_lost_nothing() -> None:
    life = Life(is_2_7=True)
    tid = life.commit()
    life.back_up()
    life.become_standby(tid)
    time = life.moment()
    life.switch_over()
    life.commit()
    life.back_up()
    assert state_at(life, time) == tid


def test_the_last_commit_of_a_timeline_may_be_only_in_a_later_branch() -> None:
    life = Life()
    tid = life.commit()
    time = life.moment()
    life.truncate(tid)
    life.back_up()
    assert state_at(life, time) == tid


def test_the_first_backup_after_a_truncation_covers_the_time_since() -> None:
    life = Life()
    first = life.commit()
    life.commit()
    life.truncate(first)
    time = life.moment()
    life.back_up()
    assert state_at(life, time) == first


def test_a_packed_branch_shows_how_long_the_end_of_an_older_one_has_lasted() -> None:
    life = Life()
    first = life.commit()
    life.back_up()
    time = life.moment()
    life.commit()
    life.pack(life.commit())
    life.back_up(is_full=True)
    assert state_at(life, time) == first


def test_a_state_is_unknown_and_not_missing_if_its_next_commit_was_pruned() -> None:
    life = Life()
    life.commit()
    life.back_up()
    time = life.moment()
    life.commit()
    life.pack(life.commit(), prunes=True)
    life.back_up()
    assert is_unknown(life, time)


def test_a_forced_start_at_a_saved_commit_begins_with_that_state() -> None:
    life = Life()
    first = life.commit()
    life.commit()
    life.force_start(first)
    time = life.moment()
    life.truncate(first)
    life.back_up()
    assert state_at(life, time) == first


def test_the_oldest_saved_timeline_does_not_answer_for_unrecorded_earlier_ones() -> None:
    life = Life(is_2_7=True)
    first = life.commit()
    life.commit()
    time = life.moment()
    life.truncate(first)
    life.commit()
    life.back_up()
    assert is_unknown(life, time)


def test_the_id_of_a_timeline_shows_a_takeover_that_the_backup_has_not_recorded() -> None:
    life = Life()
    life.set_releases(primary_is_2_7=False, backup_is_2_7=True)
    life.become_standby(life.commit())
    life.commit_upstream()
    time = life.moment()
    life.take_over()
    life.commit()
    life.back_up()
    assert is_unknown(life, time)


def test_an_unrecorded_start_follows_the_recorded_ones_before_it() -> None:
    life = Life()
    first = life.commit()
    life.commit()
    time = life.moment()
    life.truncate(first)
    life.set_releases(primary_is_2_7=True, backup_is_2_7=False)
    life.truncate(first)
    life.back_up()
    answer = at(life, time)
    assert isinstance(answer, Refusal) and not answer.is_unknown


def test_a_backup_without_transactions_still_shows_that_its_timeline_had_begun() -> None:
    life = Life(is_2_7=True)
    first = life.commit()
    life.back_up()
    life.truncate(first)
    life.back_up()
    time = life.moment()
    life.commit()
    life.back_up()
    assert state_at(life, time) == first


def test_an_old_cluster_that_lives_on_does_not_hide_an_unrecorded_new_one() -> None:
    life = Life(is_2_7=True)
    first = life.commit()
    old = life.commit()
    life.back_up()
    life.lose_disk(first, lives_on=True)
    new = life.commit()
    time = life.moment()
    life.back_up()
    life.back_up_survivor(commits=True)
    assert candidates(life, time) == {old, new}


def test_a_rejected_branch_that_has_expired_leaves_its_times_unknown() -> None:
    life = Life()
    first, removed, time = with_rejected_rollback(life)
    assert candidates(life, time) == {first, removed}
    life.expire(1)
    assert is_unknown(life, time)
    with_rejected_rollback(life)
    assert is_unknown(life, time)


def test_sides_with_a_common_timeline_have_not_parted_before_it() -> None:
    life = Life()
    first = life.commit()
    time = life.moment()
    life.back_up()
    life.commit()
    life.truncate(first)
    life.take_snapshot()
    life.commit()
    life.back_up()
    life.roll_back_snapshot()
    life.back_up(makes_default=True)
    assert state_at(life, time) == first


def test_a_restore_to_the_side_of_a_clone_does_not_make_its_commits_those_of_the_site() -> None:
    life = Life()
    first = life.commit()
    common = life.commit()
    life.take_snapshot()
    life.back_up_clone(commits=True)
    time = life.moment()
    life.commit()
    life.restore(first, erases=True)
    life.restore(first)
    life.back_up(makes_default=True)
    assert common in candidates(life, time)


def test_a_commit_that_the_other_side_has_truncated_shows_no_parting() -> None:
    life = Life()
    first = life.commit()
    later = life.commit()
    life.take_snapshot()
    life.truncate(first)
    time = life.moment()
    life.back_up()
    life.roll_back_snapshot()
    life.back_up(makes_default=True)
    assert candidates(life, time) == {first, later}


def test_the_overview_ends_where_the_sides_of_a_fork_part() -> None:
    life = Life()
    life.commit()
    life.take_snapshot()
    life.commit()
    life.commit()
    life.back_up()
    life.roll_back_snapshot()
    life.back_up()
    assert list(overview(life.catalog()))[1].endswith('and 2027-01-15 08:50:00 UTC')


def test_a_tid_of_a_rejected_branch_gives_no_other_transaction() -> None:
    life = Life()
    life.commit()
    life.take_snapshot()
    life.back_up_clone(commits=True)
    tid = life.directory.branches[0].last
    life.back_up(makes_default=True)
    life.commit()
    life.back_up()
    answer = resolve(Request((tid, tid)), life.catalog())
    assert isinstance(answer, Refusal) and '--branch 1' in answer.reason


def test_a_tid_of_an_old_cluster_that_lives_on_names_its_transaction() -> None:
    life = Life()
    first = life.commit()
    life.back_up()
    life.lose_disk(first, lives_on=True)
    life.back_up_survivor(commits=True)
    life.commit()
    life.back_up()
    tid = life.directories[0].branches[0].last
    assert resolve(Request((tid, tid)), life.catalog()).last_tid == tid


def test_the_state_before_a_restore_is_not_the_restored_one() -> None:
    life = Life()
    first = life.commit()
    later = life.commit()
    life.restore(first)
    life.restore(later)
    time = life.now - 1
    life.back_up()
    answer = at(life, time)
    assert (answer.before.last_tid, answer.after.last_tid) == (first, later)


def test_without_the_earlier_backup_only_the_second_of_a_commit_is_known() -> None:
    life = Life()
    first = life.commit()
    time = life.moment()
    later = life.commit()
    life.back_up()
    life.lose_disk(later)
    life.back_up()
    life.delete_earlier(life.directories[0])
    answer = at(life, time)
    assert (answer.before.last_tid, answer.after.last_tid) == (first, later)
    assert state_at(life, time_of(first)) == first


def test_a_time_during_a_restore_is_refused_as_such() -> None:
    life = Life()
    life.restore(life.commit(), erases=True)
    time = life.now - 1
    life.back_up()
    assert at(life, time).reason.endswith('the site was being restored then')


def test_where_two_clusters_were_alive_the_restore_asks() -> None:
    life = Life()
    first = life.commit()
    old = life.commit()
    life.back_up()
    life.lose_disk(first, lives_on=True)
    time = life.moment()
    life.back_up_survivor(commits=False)
    life.back_up()
    assert candidates(life, time) == {first, old}


def test_a_start_that_the_former_timeline_contradicts_is_not_trusted() -> None:
    life = Life()
    first = life.commit()
    later = life.commit()
    life.idle_night()
    time = life.moment()
    life.back_up()
    life.set_clocks(cluster=-20000, backup=0)
    life.truncate(first)
    life.set_clocks(cluster=0, backup=0)
    life.back_up()
    assert candidates(life, time) == {first, later}


def test_a_commit_within_an_idle_period_refutes_it() -> None:
    life = Life()
    first = life.commit()
    life.set_clocks(cluster=20000, backup=0)
    life.back_up()
    life.set_clocks(cluster=0, backup=0)
    life.commit()
    time = life.moment()
    life.truncate(first)
    life.back_up()
    assert not isinstance(at(life, time), Point)


def test_a_standby_answers_for_times_that_it_has_copied_after_a_drill() -> None:
    life = Life()
    life.become_standby(life.commit())
    life.begin_drill()
    tid = life.commit_upstream()
    time = life.moment()
    life.commit_upstream()
    life.replicate()
    life.back_up()
    assert state_at(life, time) == tid


def test_the_idle_period_of_a_snapshot_does_not_hide_the_timeline_after_it() -> None:
    life = Life(is_2_7=True)
    tid = life.commit()
    life.take_snapshot()
    life.restore(tid)
    life.back_up()
    life.commit()
    time = life.moment()
    life.roll_back_snapshot()
    life.back_up()
    assert isinstance(at(life, time), Fork)


def test_a_standby_does_not_answer_for_commits_that_an_earlier_takeover_has_lost() -> None:
    life = Life()
    life.become_standby(life.commit())
    life.commit_upstream()
    time = life.moment()
    life.take_over()
    kept = life.commit()
    life.commit()
    life.become_standby(kept)
    life.replicate()
    life.back_up()
    assert is_unknown(life, time)
