"""The time that nodes are told is the wall time."""
import time

import pytest

from neo.runtime.system import clock


def test_a_preempted_start_does_not_leave_the_clock_behind():
    """A master would otherwise date a commit before a pack time that precedes it."""
    real_time = time.time
    delays = iter([100])
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(time, 'time', lambda: real_time() - next(delays, 0))
            clock._look()
        assert abs(time.time() - clock.now()) < 10
    finally:
        clock._look()
