"""What `neoctl replace-zeo` keeps of earlier runs, and of the operator's choices."""
import pytest

from ...cluster.monitoring import summary
from ...protocol.packets import DescribeCluster, SetPolicy
from ...setup.commands.replace_zeo import settings_to_make
from ...simulation.simulation import Simulation
from ..simulation.clusters import Neoctl

DEFAULTS = {'keep-history': '7d', 'collect-every': '1d'}
ALL = SetPolicy('keep-history', None)
MONTH = SetPolicy('keep-history', 30 * 86400)


@pytest.mark.parametrize('earlier, option, is_given, expected', [
    (None, None, False, DEFAULTS),
    (None, '90d', False, {**DEFAULTS, 'keep-history': '90d'}),
    (ALL, None, False, {'collect-every': '1d'}),
    (ALL, '90d', False, {'collect-every': '1d'}),
    (ALL, '90d', True, {**DEFAULTS, 'keep-history': '90d'}),
    (MONTH, '1d', True, {'collect-every': '1d'}),
    (MONTH, 'all', False, {**DEFAULTS, 'keep-history': 'all'}),
    (SetPolicy('collect-every', None), None, False, {'keep-history': '7d'})])
def test_defaults_replace_no_choice(earlier: SetPolicy | None, option: str | None, is_given: bool,
                                    expected: dict[str, str]) -> None:
    sim = Simulation(storages=1).start()
    neoctl = Neoctl(sim)
    if earlier:
        neoctl.ask(earlier)
    sim.run_for(2)
    sim.kill('M1', 'S1')                # days may pass between the two runs
    sim.restart('M1', 'S1')
    assert sim.run_for(30, sim.running)
    sim.run_for(5)
    policies = summary.policies(neoctl.ask(DescribeCluster()))
    assert settings_to_make(policies, DEFAULTS, option, is_given) == expected
