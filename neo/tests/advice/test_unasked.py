"""neoctl in a script that was written without -y, while the cluster changes."""
# ruff: noqa: F811
import io

import pytest

from neo.cli import confirmation
from neo.protocol.packets import Drill, Takeover
from neo.simulation.simulation import Simulation

from ..simulation.test_keep_history import Site
from .following import Simulated
from .offline import offline
from .sites import apart, pair  # noqa: F401
from .test_nodes import commit


@pytest.fixture(autouse=True)
def no_wait(monkeypatch):
    monkeypatch.setattr(confirmation, 'COUNTDOWN', 0)


class Log(io.StringIO):
    """Calls `meanwhile` when the `cue` is first written."""

    def __init__(self, cue, meanwhile):
        super().__init__()
        self._cue = cue
        self._meanwhile = meanwhile

    def write(self, text):
        if self._cue in text and self._cue not in self.getvalue():
            with offline(False):
                self._meanwhile()
        return super().write(text)


class Recorded(Simulated):
    sent = ()

    def ask(self, request):
        self.sent += (type(request),)
        return super().ask(request)


def test_a_promotion_waits_for_no_other_request(pair):
    neoctl = Recorded(pair.b.sim)
    for command in 'drill', 'takeover':
        assert neoctl.run(command, terminal=io.StringIO()).status == 0
    assert neoctl.sent == (Drill, Takeover)


@pytest.mark.parametrize('returning, countdowns', [(['S1'], 2), (['S1', 'S2', 'S3', 'S4'], 1)])
def test_a_forced_start_succeeds_if_storages_return(returning, countdowns):
    def meanwhile():
        sim.restart(*returning)
        sim.run_for(5)
    sim = Simulation(storages=5, replicas=4, partitions=1)
    commit(sim.start())
    sim.kill('M1', 'S1', 'S2', 'S3', 'S4')
    sim.restart('M1')
    sim.run_for(10)
    status, said = Simulated(sim).run('start', '--force', terminal=Log('Continuing', meanwhile))
    assert (status, said.count('Continuing now')) == (0, countdowns), said
    commit(sim)


def test_a_truncation_is_guarded_if_commits_arrive_while_it_waits():
    def meanwhile():
        site.thaw('S2')
        site.write()
    site = Site().begin()
    last = site.write()
    assert site.run_for(10, lambda: not site.primary().serving.packing.is_over())
    site.freeze('S2')
    status, said = Simulated(site).run('truncate', hex(last), terminal=Log('waiting', meanwhile))
    assert status == 0 and 'were removed' in said
    assert said.startswith('neoctl: waiting') and said.count('Continuing now') == 1
