import socket
import subprocess
from threading import Thread

import pytest

from neo.simulation.simulation import Simulation

from ..master.conversation import running
from .following import Simulated, Stepped
from .offline import NeedsRealDaemons, offline


@pytest.mark.parametrize('connect', [lambda: Simulated(Simulation(storages=2).start()),
                                     lambda: Stepped(*running(2))], ids=['simulated', 'stepped'])
def test_commands_reach_the_master(connect):
    neoctl = connect()
    assert neoctl('print', 'cluster') == 'RUNNING'
    neoctl('set', 'replicas', '1')
    assert 'fewer copies' in neoctl.problems()
    assert 'S9' in neoctl.refused('drop', 'S9')
    assert neoctl.run('drop').status == 2


@pytest.mark.parametrize('attempt', [
    lambda: socket.socket().close(), lambda: socket.getaddrinfo(None, 0),
    lambda: Thread().start(), lambda: subprocess.run('true')],
    ids=['socket', 'lookup', 'thread', 'process'])
def test_there_is_no_way_to_the_network(attempt):
    """The attempts have no destination, so they are harmless if the guard fails."""
    with offline():
        with offline(False):
            attempt()
        with pytest.raises((NeedsRealDaemons, RuntimeError)):
            attempt()
    attempt()
