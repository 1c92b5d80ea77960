import pytest

from neo.simulation.simulation import Simulation

from ..master.conversation import running
from .following import Simulated, Stepped


@pytest.mark.parametrize('connect', [lambda: Simulated(Simulation(storages=2).start()),
                                     lambda: Stepped(*running(2))], ids=['simulated', 'stepped'])
def test_commands_reach_the_master(connect):
    neoctl = connect()
    assert neoctl('print', 'cluster') == 'RUNNING'
    neoctl('set', 'replicas', '1')
    assert 'fewer copies' in neoctl.problems()
    assert 'S9' in neoctl.refused('drop', 'S9')
    assert neoctl.run('drop').status == 2
