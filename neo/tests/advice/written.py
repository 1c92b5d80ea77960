"""A simulated cluster with some history, which must survive the advice."""
from typing import Any

from neo.simulation.simulation import Simulation

from ..simulation.clusters import FEW, content, letters
from .following import Simulated


class Written:

    def __init__(self, storages: int = 2, replicas: int = 1, **options: Any) -> None:
        self._trace: list[str] = []
        self.sim = Simulation(storages=storages, replicas=replicas, amounts=FEW,
                              show=self._trace.append, **options).start()
        self.neoctl = Simulated(self.sim)
        self.tids = [self.commit() for _ in range(4)]
        self.sim.run_for(2)
        self.records = {record for name in self.sim.storage_names
                        for record in content(self.sim, name)}

    def commit(self) -> int:
        done = self.sim.commit('C1', o0=1, o1=1, o2=1, o3=1)
        self.sim.wait(done)
        return int(done.tid)

    def log(self) -> str:
        return '\n'.join(line for line in self._trace if ' logs: ' in line)

    def check_intact(self, *storages: str) -> None:
        """Check that exactly these storages end up with all copies, and that commits work."""
        sim = self.sim

        def is_settled() -> bool:
            return bool(sim.running() and letters(sim) <= {'U', '.'}
                        and sim.primary().tables.in_force.storages() == storages)
        sim.run_for(5)
        assert sim.run_for(120, is_settled), self.neoctl('print', 'summary')
        sim.run_for(5)
        table = sim.primary().tables.in_force
        for record in self.records:
            holders = table.readable[table.placement.of_oid(record.oid)]
            assert len(holders) == table.replicas + 1
            assert all(record in content(sim, name) for name in holders)
        self.commit()
        assert not sim.world.violations, sim.world.violations
