"""The oracles find bugs that are planted: an oracle that finds nothing may be blind."""
import inspect
import re
import warnings

import pytest

from neo.simulation.run import Run

from . import plants
from .plants import AIMED, AT_THE_FLOOR, BRIEF, LIKELY, OLD_SNAPSHOTS, PLANTS, PRUNED, TRUNCATED


def run_with(bug: str, seed: int) -> Run:
    """Return a run under the conditions in which this bug shows most often."""
    if bug in AT_THE_FLOOR:
        return Run(seed, nodes=PLANTS[bug], aimed=False, sick=True, plot='loss')
    if bug in OLD_SNAPSHOTS:
        run = Run(seed, nodes=PLANTS[bug], aimed=False, clients=4)
        run.sim.use_readers([], changes=1)
        return run
    return Run(seed, nodes=PLANTS[bug], aimed=bug in AIMED, prunes=bug in PRUNED,
               truncates=bug in TRUNCATED, seconds=5 if bug in BRIEF else None)


@pytest.mark.release
@pytest.mark.parametrize('bug', PLANTS)
def test_a_planted_bug_is_found(bug):
    likely = LIKELY.get(bug, 1)
    for seed in dict.fromkeys([likely, *range(1, 201)]):
        violations = run_with(bug, seed)().violations
        if violations:
            # An oracle has found it, and not the interpreter.
            assert not re.search(r'\b(Type|Attribute|Name)Error: ', '\n'.join(violations))
            assert bug not in AT_THE_FLOOR or 'on fewer than two disks' in violations[0]
            if seed != likely:
                warnings.warn('update LIKELY in plants.py: %r: %d,' % (bug, seed), stacklevel=1)
            return
    pytest.fail('200 seeds have not shown that %s' % bug)


@pytest.mark.essential
def test_bugs_are_planted_where_something_grows():
    """A method that has another name now is not replaced any more."""
    for name, bug in inspect.getmembers(plants, inspect.isclass):
        if bug.__module__ == plants.__name__ and bug.__base__ is not object:
            lost = [method for method in vars(bug) if not method.startswith('__')
                    and not any(hasattr(base, method) for base in bug.__bases__)]
            assert not lost, name
