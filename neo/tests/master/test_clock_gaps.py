"""Which gaps of the clock stay on record, and for how long they hold packs back."""
import pytest

from neo.cluster.clock_gaps import other_readings
from neo.cluster.ids import tid_at
from neo.cluster.nodes.system_clock import LASTING
from neo.protocol import packets

from .test_clock_watch import HOUR, Site
from .timed import DAY


@pytest.mark.parametrize('jumps', [(-400 * DAY, -30), (HOUR, -HOUR, 30)])
def test_a_clock_that_comes_back_by_several_steps_leaves_no_gap(jumps: tuple[int, ...]) -> None:
    site = Site()
    last_week = tid_at(site.talk.now - 7 * DAY)
    for jump in jumps:
        site.set_clock(jump)
    recorded = site.gaps()
    site.set_clock(0)
    assert not other_readings(site.gaps(), last_week, last_week)
    # Only an empty gap with the same start replaces what a backup has recorded.
    assert [gap.first for gap in site.idle().clock_gaps] == [gap.first for gap in recorded]
    assert not site.gaps()


def test_steps_that_tids_have_followed_outlast_later_wrong_jumps() -> None:
    site = Site()
    site.set_clock(60)
    site.set_clock(HOUR, LASTING + 5)
    for step in 3 * HOUR, 2 * HOUR, HOUR:
        site.set_clock(step)
    assert [gap.behind for gap in site.gaps()] == [60, HOUR]


def test_a_step_stays_on_record_if_only_a_later_jump_is_outvoted() -> None:
    site = Site()
    site.set_clock(60)
    site.apart = True
    site.set_clock(DAY)
    assert [gap.behind for gap in site.gaps()] == [60]


def test_a_gap_that_an_earlier_release_has_left_open_holds_packs_for_one_period() -> None:
    site = Site()
    site.order(packets.SetPolicy('keep-history', DAY))
    site.set_clock(HOUR)
    site.master.meter = None            # like 2.8, it never looks, and passes the note on
    site.next_term()
    site.jump(90 * DAY)
    last = site.write(oids=(0,))
    site.step_of_clock = 0
    site.master.meter = site
    site.next_term()
    site.wait(3)
    gap, = site.gaps()
    assert (gap.last, gap.is_open) == (last, False)     # nothing tells when it has ended
    site.jump(DAY + 2 * HOUR)
    site.wait(60)
    assert site.table.packed == last


def test_a_clock_that_is_never_steady_does_not_stop_packs() -> None:
    """Two services may set it in turns, so that tids never follow."""
    site = Site()
    site.order(packets.SetPolicy('keep-history', 1200))
    site.set_clock(60)
    last = site.write(oids=(0,))
    for step in (62, 60) * 3:
        site.set_clock(step, LASTING / 2)
    gap, = site.gaps()
    assert gap.is_open
    assert site.table.packed == last


def test_a_gap_of_an_earlier_term_is_not_taken_for_a_wrong_jump() -> None:
    site = Site()
    site.set_clock(2 * DAY)
    site.write(oids=(0,))
    site.step_of_clock = 60             # a new process, whose clock then jumps briefly
    site.next_term()
    site.wait(3)
    site.set_clock(0)
    assert [gap.behind for gap in site.gaps()] == [2 * DAY]
