"""When a backup pauses."""
from random import Random

import pytest

from ...backup.source.pauses import MOST, Pace


class Site:
    """Commits at random times: `usual` per second, less the part `loss` while the backup works."""

    def __init__(self, usual: float, loss: float, share: float | None = None) -> None:
        self.usual, self.loss, self._rnd = usual, loss, Random(0)
        self.now, self.commits = 0.0, 0
        self._pace = Pace(share, lambda: self.commits, lambda: self.now,
                          lambda seconds: self._spend(seconds, self.usual))
        self._pace.begin(100)

    def _spend(self, seconds: float, rate: float) -> None:
        self.now += seconds
        while rate and (seconds := seconds - self._rnd.expovariate(rate)) > 0:
            self.commits += 1

    def work(self, seconds: int = 60, tid: int = 100) -> float:
        """Return the part of the time that the work got."""
        began = self.now
        for _ in range(seconds * 100):
            self._spend(.01, self.usual * (1 - self.loss))
            self._pace.worked(tid)
        return seconds / (self.now - began)


@pytest.mark.parametrize('loss', [.2, .5, .95])
def test_by_default_it_costs_a_tenth_of_the_commits(loss: float) -> None:
    site = Site(500, loss)
    site.work(20)
    assert .87 < site.commits / site.now / site.usual < .92
    site.loss = 0
    site.work(20)
    assert site.work(10) > .85


@pytest.mark.parametrize('usual', [.5, 5, 50])
def test_a_site_that_loses_nothing_hardly_slows_it(usual: float) -> None:
    assert Site(usual, 0).work(300) > MOST - .1


@pytest.mark.parametrize('share', [.01, .2, 1])
def test_a_given_share_holds_whatever_it_costs(share: float) -> None:
    for loss in 0, .9:
        assert Site(100, loss, share).work(5) == pytest.approx(share, rel=.1)


def test_it_does_not_pause_in_a_quiet_cluster_nor_for_what_has_come_since() -> None:
    assert Site(0, 0, .2).work() == Site(100, .5, .2).work(tid=101) == pytest.approx(1)


def test_a_new_connection_counts_from_zero() -> None:
    site = Site(500, 0)
    site.work(5)
    site.commits = 0
    assert site.work(5) > .85
