"""The delays of the background thread are attributed to the times in which they occurred."""
from math import inf

import pytest

from neo.runtime.system import clock
from neo.runtime.threads.gil_delays import GilDelays


@pytest.mark.parametrize('is_recorded', [False, True])
def test_only_the_overlap_with_a_delay_counts(is_recorded: bool) -> None:
    delays = GilDelays()
    now = clock.now()
    delays.due = now - 10
    if is_recorded:
        delays.expect_in(inf)
    assert delays.within(now - 20, now) == pytest.approx(10)
    assert delays.within(now - 3, now - 1) == pytest.approx(2)
    assert delays.within(now - 20, now - 15) == 0


def test_a_delay_begins_when_the_sleeping_thread_is_woken() -> None:
    delays = GilDelays()
    delays.wake_early(1)                # it does not sleep
    assert delays.within(0, 5) == 0
    delays.due = 10
    delays.wake_early(2)
    assert delays.within(0, 5) == 3
