"""A clock gap on its way from the cluster into a backup, and how long it counts there."""
from neo.cluster.ids import tid_at, time_of
from neo.protocol.types import ClockGap

from .lives import HOUR, Life
from .model_backup import Run
from .test_clock_gaps import Stepped
from .test_lookup import candidates


def report(life: Life, *gaps: ClockGap) -> tuple[ClockGap, ...]:
    """Let a backup hear of these gaps, and return all that it has recorded."""
    run = Run(life.directory, life.cluster, life.now, is_2_7=False)
    idle = life.cluster.idle(life.now, False)
    idle.clock_gaps = gaps
    run._record_times(idle, run.copying.catch_up())
    return life.directory.timelines.read().clock_gaps


def test_an_open_gap_covers_the_commits_that_are_saved_before_its_next_record() -> None:
    life = Life()
    before = life.commit()
    good = life.commit()
    report(life, ClockGap(before + 1, good, HOUR, 0, is_open=True))
    spoiled = tid_at(time_of(good) + 59)
    life.cluster.append((spoiled,))
    life.back_up()
    assert before in candidates(life, time_of(spoiled) + 1)


def test_a_backup_keeps_a_gap_that_the_cluster_has_forgotten() -> None:
    life = Stepped(behind=HOUR)
    later = ClockGap(life.commit(), life.commit(), 60, 0, is_open=False)
    assert report(life, later) == (life.gap, later)


def test_a_gap_still_counts_after_a_restore_into_a_new_cluster() -> None:
    life = Stepped(behind=HOUR)
    life.lose_disk(life.spoiled)
    life.back_up()
    assert candidates(life, time_of(life.good) + 1) == {life.before, life.good}
