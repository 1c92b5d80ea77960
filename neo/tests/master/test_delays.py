"""The rules by which a node becomes slow, flapping, and healthy again."""
import pytest

from neo.master.serving.reachability.delays import HEALTHY, SAME_STALL, Cause, Delays, Excuses

NONE = Excuses()


class Probed:
    """A node that is probed one time after another."""

    def __init__(self, round_trip: float = .001) -> None:
        self.delays, self.now = Delays(), 1000.0
        self.delays.connected(self.now)
        self.answers(round_trip, 1)

    def answers(self, seconds: float, times: int, excuses: Excuses = NONE) -> None:
        for _ in range(times):
            self.now += seconds + .05
            self.delays.answered(self.now, seconds, excuses)

    def loses(self, waited: float, then: float, is_planned: bool = False) -> None:
        self.delays.lost(self.now, waited, is_planned)
        self.delays.connected(self.now + 1)
        self.now += then

    @property
    def is_slow(self) -> bool:
        return self.delays.is_slow(self.now)


@pytest.mark.parametrize('seconds', [2, 4.9, 19])
def test_it_takes_three_stalls(seconds: float) -> None:
    node = Probed()
    node.answers(seconds, 2)
    assert not node.is_slow
    node.answers(seconds, 1)
    assert node.is_slow


def test_a_cured_node_is_healthy_within_half_a_minute_but_not_at_once() -> None:
    node = Probed()
    node.answers(3, 100)
    node.now += 20
    assert node.is_slow and not node.delays.is_acute(node.now)
    node.now += 10
    assert not node.is_slow
    node.answers(2, 1)
    assert not node.is_slow


@pytest.mark.parametrize('round_trip, seconds, excuses, is_slow', [
    (.001, .1, NONE, False),
    (.001, .2, NONE, True),
    (.2, .45, NONE, False),
    (2, 2, NONE, True),
    (.001, 2, Excuses(computed=1.9), False),
    (.001, 2, Excuses(computed=.5), True),
    (.001, 2, Excuses(worked=2), False),
    (.001, 2, Excuses(worked=.5), True),
    (.001, .9, Excuses(is_busy=True), False),
    (.001, 2, Excuses(is_busy=True), True),
])
def test_what_excuses_a_delay(round_trip: float, seconds: float, excuses: Excuses,
                              is_slow: bool) -> None:
    node = Probed(round_trip)
    node.answers(seconds, 200, excuses)
    assert node.is_slow == is_slow


def test_earlier_work_excuses_only_so_much() -> None:
    node = Probed()
    node.answers(.001, 1, Excuses(worked=1000, is_busy=True))
    node.answers(.5, 20)
    assert not node.is_slow
    node.answers(.5, 30)
    assert node.is_slow


def test_sickness_does_not_become_the_usual_delay() -> None:
    node = Probed()
    node.answers(.5, 20)
    assert not node.delays.is_unusual()
    for seconds in .3, .004, .006, *[.5] * 1000:
        node.delays.committed(node.now, seconds)
    assert node.delays.usual == .004 and node.delays.is_unusual()


@pytest.mark.parametrize('excuses, cause', [
    (NONE, Cause.NETWORK), (Excuses(paused=.2), Cause.NETWORK), (Excuses(paused=1), Cause.PROCESS),
    (Excuses(paused=1, on_disk=.2), Cause.PROCESS), (Excuses(paused=1, on_disk=1), Cause.DISK),
    (Excuses(on_disk=1), Cause.DISK)])
def test_the_cause(excuses: Excuses, cause: Cause) -> None:
    node = Probed()
    node.answers(1, 10, excuses)
    assert node.delays.cause(node.now) == cause


@pytest.mark.parametrize('waits, pause, is_flapping, stalls', [
    ([5], 10, False, False), ([5, 5], 10, True, True), ([5, 5], 400, False, False),
    ([0, 0], 10, False, False), ([0, 0, 0], 10, True, False), ([0, 5, 0], 100, True, False)])
def test_lost_connections(waits: list[float], pause: float, is_flapping: bool,
                          stalls: bool) -> None:
    node = Probed()
    for waited in waits:
        node.now += pause
        node.loses(waited, then=0)
    node.now += 20
    assert node.delays.is_flapping(node.now) == is_flapping
    assert node.delays.stalls(node.now) == stalls
    node.now += 2
    assert not node.delays.is_flapping(node.now)
    node.loses(5, then=1, is_planned=True)
    assert not node.delays.is_flapping(node.now)


def test_bypasses_do_not_prolong_the_flapping() -> None:
    """Each closes the connection, so short ones would keep causing each other."""
    node = Probed()
    node.loses(5, then=30)
    node.loses(5, then=7)
    for _ in range(2):
        node.delays.interrupted(node.now)
        node.delays.connected(node.now + 1)
        node.now += 7
    assert node.delays.is_flapping(node.now + 1.9)      # it has been connected for 3 x 6 s
    assert not node.delays.is_flapping(node.now + 2)


def test_a_flapping_node_must_prove_stable_again_after_a_restart() -> None:
    node = Probed()
    node.loses(5, then=10)
    node.loses(5, then=15)
    node.loses(0, then=20, is_planned=True)
    assert node.delays.is_flapping(node.now)
    assert not node.delays.is_flapping(node.now + 1)


def test_time_away_does_not_end_the_flapping() -> None:
    node = Probed()
    node.loses(5, then=10)
    node.loses(5, then=10)
    node.delays.interrupted(node.now)
    assert node.delays.is_flapping(node.now + 100)
    node.delays.connected(node.now + 100)
    assert node.delays.is_flapping(node.now + 110)


def test_a_node_that_has_settled_does_not_flap_during_a_planned_absence() -> None:
    node = Probed()
    node.loses(5, then=10)
    node.loses(5, then=22)
    node.delays.lost(node.now, 0, is_planned=True)
    assert not node.delays.is_flapping(node.now + 1)


def test_a_node_that_stays_away_flaps_until_five_minutes_after_its_last_loss() -> None:
    node = Probed()
    node.loses(5, then=100)
    node.delays.lost(node.now, 5, is_planned=False)
    assert node.delays.is_flapping(node.now + 299)
    assert not node.delays.is_flapping(node.now + 300)


@pytest.mark.parametrize('waited, commit_seconds, then, keeps_hanging', [
    (5, None, 1, True), (5, 5, 1, True), (5, 4.9, 1, False), (0, None, 1, False),
    (5, None, 22, False)], ids=['silent', 'too slow', 'commits', 'crashes', 'has settled'])
def test_a_node_keeps_hanging_if_it_commits_nothing_between_two_silences(
        waited: float, commit_seconds: float | None, then: float, keeps_hanging: bool) -> None:
    node = Probed()
    node.loses(waited, then=10)
    assert not node.delays.keeps_hanging(node.now)
    if commit_seconds is not None:
        node.delays.committed(node.now, commit_seconds)
    node.loses(waited, then)
    assert node.delays.keeps_hanging(node.now) == keeps_hanging


def test_one_timely_commit_ends_any_number_of_hangs() -> None:
    node = Probed()
    for _ in range(4):
        node.loses(5, then=1)
    assert node.delays.keeps_hanging(node.now)
    node.delays.committed(node.now, 1)
    assert not node.delays.keeps_hanging(node.now)


@pytest.mark.parametrize('away, is_slow', [(SAME_STALL - 1, True), (SAME_STALL, False)])
def test_nothing_is_forgiven_while_a_silent_node_is_away(away: float, is_slow: bool) -> None:
    node = Probed()
    node.answers(.4, 5)
    node.now += 5
    node.delays.lost(node.now, 5, is_planned=False)
    node.now += away
    node.delays.connected(node.now)
    assert not node.is_slow
    node.answers(.4, 4)
    assert node.is_slow == is_slow


def test_one_silence_is_no_sickness_and_is_charged_only_once() -> None:
    node = Probed()
    node.delays.lost(node.now, 5, is_planned=False)
    node.delays.connected(node.now + 10)
    assert not node.delays.stalls(node.now + 10)
    node.delays.connected(node.now + 20)
    assert node.delays.charge(node.now + 20) < HEALTHY


def test_silence_after_a_huge_write_is_no_stall() -> None:
    node = Probed()
    for _ in range(2):
        node.answers(.001, 1, Excuses(worked=30))
        node.loses(5, then=10)
    assert not node.delays.stalls(node.now)
    assert not node.delays.keeps_hanging(node.now)
