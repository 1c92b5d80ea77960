"""What the cluster knows of its backups outlives the storages that have first recorded it."""
import pytest

from neo.protocol.types import Backup
from neo.simulation.simulation import Simulation


@pytest.mark.parametrize('joins_in_recovery', [False, True])
def test_a_storage_that_joins_later_keeps_the_reports(joins_in_recovery: bool) -> None:
    sim = Simulation(storages=3, replicas=2).start()
    sim.kill('S3')
    sim.run_for(5)
    backups = sim.primary().backups
    backup = Backup(0, float(int(sim.primary().now)))
    backups.learn(backup)
    for storage in sim.primary().tables.holders():
        backups.send_to(storage)
    backups.checked('/mirror', passed=False)
    sim.run_for(30)
    if joins_in_recovery:
        sim.kill('M1', 'S1', 'S2')
        sim.restart('M1', 'S3')
        sim.run_for(5)
        sim.restart('S1', 'S2')
    else:
        sim.restart('S3')
    sim.run_for(30)
    sim.kill('M1', 'S1', 'S2')
    sim.restart('M1')
    sim.run_for(10)
    backups = sim.world.node('M1').backups
    assert backups.last == backup
    assert '/mirror' in backups.failed_check()
