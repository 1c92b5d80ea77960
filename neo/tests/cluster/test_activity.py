"""Counting how long things take."""
import pytest

from neo.cluster.monitoring.activity import (NONE, Histogram, added, all_added, all_since, quantile,
                                             since)
from neo.protocol.types import BOUNDS, MAX_ID, Durations


def measured(*seconds: float) -> Durations:
    histogram = Histogram()
    for duration in seconds:
        histogram.add(duration)
    return histogram.pack()


def test_what_lasts_exactly_so_long_is_not_above_a_bound() -> None:
    found = measured(0.0, BOUNDS[0], BOUNDS[1], BOUNDS[-1], 1000.0)
    assert [i for i, count in enumerate(found.counts) for _ in range(count)] == [
        0, 0, 1, len(BOUNDS) - 1, len(BOUNDS)]
    assert found.microseconds == 1_070_000_250


@pytest.mark.parametrize('seconds', [.00012, .0014, .0099, .35, 42.])
def test_quantiles_are_about_right(seconds: float) -> None:
    found = measured(*[seconds] * 98, *[seconds * 10] * 2)
    assert quantile(found, .5) == pytest.approx(seconds, rel=.5)
    assert quantile(found, .99) == pytest.approx(min(seconds * 10, BOUNDS[-1]), rel=.5)


def test_nothing_has_no_quantile() -> None:
    assert quantile(NONE, .5) is None


def test_sums_begin_anew_before_they_are_too_high_to_be_told() -> None:
    assert added(MAX_ID, 5) == 4 and since(MAX_ID, 4) == 4
    more = all_added(measured(1), Durations((3,), MAX_ID))
    assert sum(more.counts) == 4 and more.microseconds < MAX_ID
    assert sum(all_since(measured(1), measured(1, 2, 3)).counts) == 2
