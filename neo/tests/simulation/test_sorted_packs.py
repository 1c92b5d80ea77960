"""Random clusters under random faults, on SQLite files for which every first pack is large."""
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from neo.simulation.disk import FailingSqlite, SqliteDisk
from neo.simulation.run import Run
from neo.storage.engine.sqlite import sqlite_packs, sqlite_sorted_packs


def lower_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sqlite_packs, 'MANY', 0)
    monkeypatch.setattr(sqlite_packs, 'OBJECTS_PER_REMOVAL', 10**9)
    monkeypatch.setattr(sqlite_sorted_packs, 'FEWEST_RUNS', 1)


def simulate(seed: int, folder: Path) -> tuple[list[str], Counter[str]]:
    """Return the violations, and the counts of the sorted packs."""
    counts = Counter[str]()

    class Engine(FailingSqlite):
        def pack_superseded(self, *args: Any) -> Any:
            packed = super().pack_superseded(*args)
            if self.index_deferred:
                counts.update(slices=1, removed=packed.removed)
            return packed

    class Disk(SqliteDisk):
        kind = Engine

    run: Any = Run(seed, seconds=5, aimed=False,
                   disk=lambda rnd, name: Disk(rnd, str(folder / name)))
    run.sim.amounts = run.sim.amounts._replace(bulk_run=4)
    return run().violations, counts


@pytest.mark.parametrize('seed', [49, 58, 59, 186])
def test_seeds(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    """These seeds pack a finalized cluster."""
    lower_limits(monkeypatch)
    violations, counts = simulate(seed, tmp_path)
    assert not violations
    assert counts['removed'], 'this seed no longer reaches a sorted pack: choose another one'
