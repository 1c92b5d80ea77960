"""The parts of the deletion worker that the simulation replaces: its clock and its threads."""
from math import inf

import pytest

from neo.client.exception import BucketUnavailable
from neo.jobs.bucket_deletion import worker
from neo.protocol.packets import Sweep


def new_sweeper(reports: list[str]) -> worker.Sweeper:
    return worker.Sweeper(None, Sweep(1, bytes(8), 0, ()), lambda text, _: reports.append(text))


@pytest.mark.parametrize('interval, expected', [(0, ['listing']), (inf, [])])
def test_progress_is_reported_only_after_an_interval(monkeypatch: pytest.MonkeyPatch,
                                                     interval: float, expected: list[str]) -> None:
    monkeypatch.setattr(worker, 'REPORT_EVERY', interval)
    reports: list[str] = []
    new_sweeper(reports).report('listing')
    assert reports == expected


def test_all_markers_are_written_before_the_round_continues() -> None:
    markers = list(range(worker.AT_ONCE + 1))
    written: list[int] = []
    new_sweeper([]).for_each(written.append, markers)
    assert sorted(written) == markers


def test_a_marker_that_cannot_be_written_fails_the_round() -> None:
    def write(marker: int) -> None:
        raise BucketUnavailable('the store does not answer')
    with pytest.raises(BucketUnavailable):
        new_sweeper([]).for_each(write, [1])
