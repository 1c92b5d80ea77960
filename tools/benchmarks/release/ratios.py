"""The ratio of each goal, taken within each round."""
from collections.abc import Collection, Iterator
from statistics import median

from ..rounds import with_range
from .page import MISSING, rounded
from .plan import shown_rounds
from .results import Results
from .tables import GOALS, Goal


def lines(names: Collection[str], results: Results) -> Iterator[str]:
    """Yield a table of the goals that these benchmarks measure."""
    yield '| Figure | Ours | Against | Ratio of the figures | Ours is so many times as good |'
    yield '|---|---|---|---|---|'
    for goal in GOALS:
        if goal.row.benchmark in names:
            yield '| %s |' % ' | '.join(_cells(goal, results))


def _cells(goal: Goal, results: Results) -> list[str]:
    row = goal.row
    rounds = shown_rounds(row.benchmark, results)
    values = {side: [turns[side][row.figure] for turns in rounds]
              for side in (goal.ours, *goal.others)}
    choose = min if row.scale.lower_is_better else max
    best = choose(goal.others, key=lambda side: median(values[side]))
    cells = [row.title]
    for side in goal.ours, best:
        cells.append('%s: %s' % (side, with_range(values[side], rounded)))
    if not all(values[goal.ours] + values[best]):       # a count of failures
        return [*cells, MISSING, MISSING]
    ratios = [ours / theirs for ours, theirs in zip(values[goal.ours], values[best], strict=True)]
    gains = [1 / ratio for ratio in ratios] if row.scale.lower_is_better else ratios
    return [*cells, with_range(ratios), with_range(gains)]
