"""The plots reach the checks that they are meant for, and their oracles notice planted bugs."""
from collections.abc import Iterator
from typing import Any

import pytest

from neo.master.node import Master
from neo.master.serving.copies.rebuilding import Rebuilding
from neo.master.serving.reachability.bypass_times import BypassTimes
from neo.master.serving.reachability.slow_storages import SlowStorages
from neo.simulation.run import Result, Run

SEEDS = 30                      # that are tried if a change has diverted the likely one


def play(plot: str, likely: int, **nodes: Any) -> Iterator[Result]:
    for seed in likely, *range(SEEDS):
        yield Run(seed, aimed=False, sick=True, plot=plot, nodes=nodes)()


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


class EndlessBypass(SlowStorages):

    def why_not_continue(self, ids: Any) -> str:
        return ''


class MasterThatBypassesAtTheFloor(Master):

    def serve(self, *args: Any) -> None:
        super().serve(*args)
        self.serving.reachability._bypass._storages.__class__ = EndlessBypass


@pytest.mark.parametrize('plot, likely, count', [
    ('loss', 8100001, 'lost disks: forced start'),
    ('stop', 8100003, 'stops during a bypass'),
    pytest.param('relapse', 2, 'rebuilds for a relapsing storage', marks=pytest.mark.release),
])
def test_a_plot_reaches_its_check(plot: str, likely: int, count: str) -> None:
    for result in play(plot, likely):
        assert not result.violations
        if result.counts[count]:
            return
    pytest.fail('no seed has counted any %s' % count)


PLANTS = {      # by complaint
    'are not rebuilt': ('relapse', 1, {'master': MasterThatNeverRebuilds}),
    'keeps relapsing': ('relapse', 2, {'master': MasterThatTrustsAProbation}),
    'commits still wait': ('stop', 8100003, {'master': MasterThatBypassesAtTheFloor}),
}


@pytest.mark.release
@pytest.mark.parametrize('complaint', PLANTS)
def test_a_planted_bug_is_found(complaint: str) -> None:
    plot, likely, nodes = PLANTS[complaint]
    assert any(complaint in ''.join(result.violations) for result in play(plot, likely, **nodes))
