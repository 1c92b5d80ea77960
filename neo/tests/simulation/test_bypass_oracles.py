"""The oracles of a bypass apply to the seeds that are meant for them, and notice planted bugs."""
from collections.abc import Iterator
from typing import Any

import pytest

from neo.master.node import Master
from neo.master.serving.copies.rebuilding import Rebuilding
from neo.master.serving.reachability.bypass_times import BypassTimes
from neo.master.serving.reachability.planned_stops import PlannedStops
from neo.protocol.types import Copies
from neo.simulation.run import Result, Run
from neo.storage.node import Storage
from neo.storage.replication.watermarks import Cells

SEEDS = 30                      # that are tried if a change has diverted the likely one


def play(plot: str, likely: int, **nodes: Any) -> Iterator[Result]:
    for seed in likely, *range(SEEDS):
        yield Run(seed, aimed=False, sick=True, plot=plot, nodes=nodes)()


class ForgottenWatermarks(Cells):

    def copies(self) -> Copies:
        copies = super().copies()
        return copies._replace(filled=tuple(mark._replace(tid=0) for mark in copies.filled))


class StaleWatermarks(Cells):
    """Reports how far the copies reached when they became out of date."""

    first: tuple[Any, ...] = ()

    def table_committed(self, *args: Any) -> None:
        super().table_committed(*args)
        self.first = self.first or super().copies().filled

    def copies(self) -> Copies:
        return super().copies()._replace(filled=self.first)


def storage_with(cells: type[Cells]) -> type[Storage]:
    class WrongStorage(Storage):
        def __init__(self, *args: Any) -> None:
            super().__init__(*args)
            self.cells.__class__ = cells
    return WrongStorage


class NoRebuilds(Rebuilding):

    def _rebuild(self, *args: Any) -> bool:
        return False


class MasterThatNeverRebuilds(Master):

    def serve(self, *args: Any) -> None:
        super().serve(*args)
        self.serving.rebuilding.__class__ = NoRebuilds


class ShortMemory(BypassTimes):

    def may_relapse(self) -> list[str]:
        return []


class MasterThatTrustsAProbation(Master):

    def serve(self, *args: Any) -> None:
        super().serve(*args)
        self.serving.bypass_times.__class__ = ShortMemory


class IgnoredWork(PlannedStops):

    def work_beside(self, ids: Any) -> str:
        return ''


class MasterThatIgnoresWork(Master):

    def serve(self, *args: Any) -> None:
        super().serve(*args)
        self.serving.planned_stops.__class__ = IgnoredWork


class HastyStorage(Storage):

    def before_end(self) -> bool:
        return False


class LingeringStorage(Storage):

    def before_end(self) -> bool:
        return True


@pytest.mark.parametrize('plot, likely, count', [
    ('loss', 73, 'commits lost by a forced start'),
    ('stop', 73, 'stops that the site must outlive'),
    pytest.param('relapse', 73, 'rebuilds for a relapsing storage', marks=pytest.mark.release),
    pytest.param('work', 51, 'work announced during a bypass', marks=pytest.mark.release),
])
def test_a_plot_reaches_its_check(plot: str, likely: int, count: str) -> None:
    for result in play(plot, likely):
        assert not result.violations
        if result.counts[count]:
            return
    pytest.fail('no seed has counted any %s' % count)


PLANTS = {      # by complaint
    'cannot be forced': ('loss', 61, {'storage': storage_with(ForgottenWatermarks)}),
    'had everything up to': ('loss', 51, {'storage': storage_with(StaleWatermarks)}),
    'are not rebuilt': ('relapse', 61, {'master': MasterThatNeverRebuilds}),
    'keeps relapsing': ('relapse', 61, {'master': MasterThatTrustsAProbation}),
    'begins during the planned work': ('work', 73, {'master': MasterThatIgnoresWork}),
    'is still bypassed': ('work', 61, {'master': MasterThatIgnoresWork}),
    'the site is down': ('stop', 61, {'storage': HastyStorage}),
    'has not stopped': ('stop', 73, {'storage': LingeringStorage}),
    'does not stop at once': ('stop', 84, {'storage': LingeringStorage}),
}


@pytest.mark.release
@pytest.mark.parametrize('complaint', PLANTS)
def test_a_planted_bug_is_found(complaint: str) -> None:
    plot, likely, nodes = PLANTS[complaint]
    assert any(complaint in ''.join(result.violations) for result in play(plot, likely, **nodes))
