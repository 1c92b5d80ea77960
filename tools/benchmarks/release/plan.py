"""Which sides of a benchmark are interleaved in all planned rounds."""
from ..rounds import Figures
from .results import Results
from .tables import GOALS, GUARDS, TABLES, Side

ROUNDS = 5
_NEEDS = {need for table in TABLES for need in table.needs()}
_NEEDS |= {need for goal in GOALS for need in goal.needs()}
PLANNED = {name for name, _ in _NEEDS} | {guard.row.benchmark for guard in GUARDS}


def shown_sides(benchmark: str) -> set[Side]:
    """Return those that the page or a goal needs."""
    return {side for name, side in _NEEDS if name == benchmark}


def shown_rounds(benchmark: str, results: Results) -> list[dict[Side, Figures]]:
    """Return the planned rounds so far.  Later ones lack some columns, or were run because a
    figure looked bad."""
    return results.rounds(benchmark, *shown_sides(benchmark))[:ROUNDS]
