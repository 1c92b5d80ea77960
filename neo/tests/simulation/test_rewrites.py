"""Random clusters under random faults, on SQLite files that every pack rewrites."""
from pathlib import Path
from typing import Any

import pytest

from neo.simulation.disk import FailingSqlite, SqliteDisk
from neo.simulation.run import Run
from neo.storage.engine.interface import Rewrite, RewriteOrder


def simulate(seed: int, folder: Path) -> tuple[list[str], list[Rewrite]]:
    """Return the violations, and the rewrites that began."""
    rewrites = []

    class Engine(FailingSqlite):
        def begin_rewrite(self, order: RewriteOrder) -> Any:
            rewrites.append(super().begin_rewrite(order._replace(spare=0)))
            return rewrites[-1]

        def rewrite(self, amount: int) -> None:
            super().rewrite(5 * amount)     # it has five passes, and simulated slices never grow

    class Disk(SqliteDisk):
        kind = Engine

    run: Any = Run(seed, seconds=5, aimed=False,
                   disk=lambda rnd, name: Disk(rnd, str(folder / name)))
    run.sim.amounts = run.sim.amounts._replace(bulk_run=4, rewrite_least=0)
    return run().violations, list(filter(None, rewrites))


@pytest.mark.release
@pytest.mark.parametrize('seed', [49, 58])
def test_seeds(tmp_path: Path, seed: int) -> None:
    violations, rewrites = simulate(seed, tmp_path)
    assert not violations
    assert any(it.removed for it in rewrites), 'this seed no longer packs: choose another one'
