"""The model of deletion in a bucket holds, and notices each broken rule."""
import pytest

from neo.simulation.deletion_model import PLANTS, explore

# After a change of the model, find these again with `tools/deletion-model --plant NAME`.
SEEDS = {'barrier': 1, 'marked': 2, 'listing': 5, 'rescan': 8, 'term': 3, 'retry': 213,
         'marker': 199, 'overlap': 3676, 'standby': 1, 'pack': 15, 'generation': 1292,
         'previous': 1, 'in-flight': 9, 'ahead': 35, 'clone': 2, 'lone': 3, 'stand-in': 928}


def test_the_rules_hold() -> None:
    deleted, trace = explore(range(100))
    assert deleted > 100 and not trace


@pytest.mark.parametrize('plant', PLANTS)
def test_a_broken_rule_is_noticed(plant: str) -> None:
    assert explore(range(SEEDS[plant], SEEDS[plant] + 1), plant)[1]
