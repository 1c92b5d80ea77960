"""What a time means after tids have differed from the system's clock."""
from neo.backup.store.branches import OrLatest
from neo.cluster.ids import tid_at, time_of
from neo.protocol.types import ClockGap
from neo.restoring.catalog import Point
from neo.restoring.resolve import BY_CLOCK, BY_TIDS, Fork, Offer, Refusal, Request, resolve

from .lives import HOUR, Life, second
from .test_lookup import at, candidates, state_at


class Stepped(Life):
    """The clock has stepped after the tid `before`.  The tids of `good` and `spoiled` ignore it."""

    def __init__(self, behind: int = 0, ahead: int = 0) -> None:
        super().__init__()
        self.earlier = self.commit()
        self.before = self.commit()
        self.good = self.commit()
        self.spoiled = self.commit()
        self.back_up()
        self.gap = ClockGap(tid_at(time_of(self.before) + 100), tid_at(self.now), behind, ahead,
                            is_open=False)
        self.directory.timelines.add((), (), [self.gap])


def test_a_time_by_the_clock_does_not_give_the_later_state_silently() -> None:
    life = Stepped(behind=HOUR)
    time = time_of(life.good) + HOUR + 1
    assert candidates(life, time) == {life.good, life.spoiled}
    assert isinstance(resolve(Request(OrLatest(*second(time))), life.catalog()), Fork)
    assert isinstance(resolve(Request(second(time), branch=1), life.catalog()), Fork)


def test_a_time_that_the_clock_has_skipped_may_mean_the_state_before() -> None:
    life = Stepped(behind=HOUR)
    assert candidates(life, time_of(life.good) + 1) == {life.before, life.good}


def test_what_does_not_depend_on_the_clock_is_answered() -> None:
    life = Stepped(behind=HOUR)
    assert state_at(life, time_of(life.earlier) + 1) == life.earlier
    assert state_at(life, time_of(life.good) - 5) == life.before
    assert isinstance(at(life, time_of(life.spoiled) + HOUR + 1), Offer)
    assert isinstance(resolve(Request((life.good, life.good)), life.catalog()), Point)


def test_a_commit_after_the_gap_ends_the_doubt() -> None:
    life = Stepped(behind=1000 * HOUR)
    later = life.commit()
    life.commit()
    life.back_up()
    assert state_at(life, time_of(later) + 1) == later


def test_a_step_backward_shows_earlier_times_twice() -> None:
    life = Stepped(ahead=1500)
    assert candidates(life, time_of(life.good) - 1499) == {life.earlier, life.good}


def test_a_clock_that_has_come_back_leaves_no_doubt() -> None:
    life = Stepped(behind=HOUR)
    life.directory.timelines.add((), (), [life.gap._replace(behind=0)])
    assert life.directory.timelines.read().clock_gaps == ()
    assert state_at(life, time_of(life.good) + 1) == life.good


def test_the_last_commit_of_a_gap_does_not_end_the_doubt() -> None:
    life = Stepped(behind=HOUR)
    life.directory.timelines.add((), (), [life.gap._replace(last=life.spoiled)])
    assert candidates(life, time_of(life.good) + HOUR + 1) == {life.good, life.spoiled}


def test_a_commit_in_a_second_gap_does_not_end_the_doubt_of_the_first() -> None:
    life = Stepped(behind=HOUR)
    middle = tid_at(time_of(life.good) + 100)
    life.directory.timelines.add((), (), [life.gap._replace(last=middle),
                                          life.gap._replace(first=middle, behind=2 * HOUR)])
    assert candidates(life, time_of(life.spoiled) + 1) == {life.before, life.good, life.spoiled}


def test_the_refusal_says_which_state_is_which() -> None:
    life = Stepped(behind=HOUR)
    fork = at(life, time_of(life.good) + 1)
    assert isinstance(fork, Fork) and fork.labels == (BY_CLOCK, BY_TIDS)
    assert [point.tid for point in fork.candidates] == [life.before, life.good]


def test_a_time_by_the_clock_may_precede_the_backup() -> None:
    life = Stepped(behind=HOUR)
    first = tid_at(time_of(life.earlier) - HOUR)
    life.directory.timelines.add((), (), [life.gap._replace(behind=0),
                                          life.gap._replace(first=first)])
    fork = at(life, time_of(life.earlier) + 1)
    assert isinstance(fork, Fork) and 'only by the tids' in fork.reason
    assert isinstance(at(life, time_of(life.earlier) - 5), Refusal)
