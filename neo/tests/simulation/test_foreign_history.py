"""Restores and imports against a model.  For more seeds: NEO_IMPORT_SEEDS=500."""
import os
from contextlib import closing

import pytest

from neo.simulation.foreign_history import ForeignHistory


@pytest.mark.parametrize('seed', range(int(os.environ.get('NEO_IMPORT_SEEDS', 6))))
def test_the_cluster_holds_a_prefix_of_the_source(seed: int) -> None:
    history = ForeignHistory(seed)
    with closing(history.sim):
        assert not history.run(), history.errors


@pytest.mark.release
@pytest.mark.parametrize('seed', range(3))
def test_sizes_at_and_beyond_the_limits(seed: int) -> None:
    history = ForeignHistory(seed, is_extreme=True)
    with closing(history.sim):
        assert not history.run(), history.errors
