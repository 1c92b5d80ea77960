"""When `neoctl truncate` repeats a request for which the primary is not ready."""
import io
import time
from typing import Any

import pytest

from neo.cli import confirmation
from neo.commands import truncate
from neo.protocol.packets import SetPolicy, Truncate

from ..simulation.test_keep_history import Site
from .following import Simulated


@pytest.fixture(autouse=True)
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(confirmation, 'COUNTDOWN', 0)
    monkeypatch.setattr(truncate, 'AGAIN', .1)


class DuringPack(Simulated):
    """An automatic pack waits for a frozen storage until the third attempt to truncate."""

    def __init__(self) -> None:
        site = Site().begin()
        site.write()
        assert site.run_for(10, lambda: not site.primary().serving.packing.is_over())
        site.freeze('S2')
        super().__init__(site)
        self.attempts: list[float] = []

    def ask(self, request: Any) -> Any:
        if type(request) is Truncate:
            self.attempts.append(time.monotonic())
            assert len(self.attempts) <= 3
            if len(self.attempts) == 3:
                self.sim.thaw('S2')
                self.sim.run_for(2)
        return super().ask(request)


@pytest.mark.parametrize('options', [(), ('--timeout', '600')])
def test_it_counts_down_once_and_waits_for_an_automatic_pack(options: tuple[str, ...]) -> None:
    neoctl = DuringPack()
    status, said = neoctl.run(*options, 'truncate', '0x0', terminal=io.StringIO())
    assert status == 0, said
    assert said.count('Continuing now') == 1
    assert said.count('waiting for the automatic pack') == 1
    assert neoctl.attempts[1] >= neoctl.attempts[0] + truncate.AGAIN


def test_it_does_not_wait_beyond_its_timeout() -> None:
    said = DuringPack().refused('--timeout', str(truncate.AGAIN), 'truncate', '0x0')
    assert 'an automatic pack is running' in said


def test_it_does_not_wait_without_keep_history() -> None:
    neoctl = DuringPack()
    neoctl.ask(SetPolicy('keep-history', None))
    assert 'waiting' not in neoctl.refused('truncate', '0x0')


def test_it_does_not_wait_for_a_cluster_to_start() -> None:
    neoctl = DuringPack()
    neoctl.sim.kill('S1', 'S2')
    neoctl.wait(5)
    assert 'must be RUNNING' in neoctl.refused('truncate', '0x0')
    assert len(neoctl.attempts) == 1
