"""When a backup pauses."""
from ...backup.copying import LONGEST, Pace

import pytest



def pauses(share: float, tid: int, commits: bool, step: float = 0.025) -> list[float]:
    now, slept = 0.0, list[float]()
    pace = Pace(share, lambda: now + sum(slept), slept.append)
    pace.begin(100)
    for number in range(1, 5):
        now += step
        pace.worked(tid, 100 + number * commits)
    return slept


def test_it_takes_its_share_while_others_commit() -> None:
    assert pauses(.2, 100, True) == pytest.approx([0.1] * 4)
    assert pauses(.2, 100, True, step=0.0125) == pytest.approx([0.1] * 2)
    assert pauses(.2, 100, True, step=5) == [LONGEST] * 4
    assert not any(pauses(1, 100, True))


def test_it_does_not_pause_in_a_quiet_cluster_nor_for_what_has_come_since() -> None:
    assert not pauses(.2, 100, False) and not pauses(.2, 101, True)
