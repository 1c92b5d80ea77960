"""Decides whether a figure is worse than with the previous release."""
import math
from enum import Enum
from statistics import mean, stdev
from typing import NamedTuple

# Student's t for a one-sided significance of 0.2 %, by the number of pairs.  The level is strict
# because dozens of figures are judged.
STUDENT = {5: 5.95, 10: 3.83}
SMALLEST = 1.05             # factor that counts as a difference
LARGEST = 2                 # and one that no noise excuses


class Scale(NamedTuple):
    """How the values of a figure compare."""
    lower_is_better: bool
    noise: float = 1.18     # factor by which one pair may differ without raising a suspicion
    floor: float = 0        # added to both values, for those that can be near zero

    def cost(self, now: float, previous: float) -> float:
        """Return how many times worse `now` is."""
        ratio = (now + self.floor) / (previous + self.floor)
        return ratio if self.lower_is_better else 1 / ratio


class Verdict(Enum):
    FINE = ''
    SUSPECT = 'undecided'           # it needs another pair
    NOISY = 'within its noise'
    WORSE = 'WORSE'


def mean_cost(costs: list[float]) -> float:
    return math.exp(mean(map(math.log, costs)))


def judge(costs: list[float], scale: Scale, most: int) -> Verdict:
    """Judge a figure by the costs of its pairs so far, of which there will be `most` at most.

    A figure can be cleared after any pair, but found worse only after the last.  A test after each
    pair would give chance that many tries.
    """
    expected_noise = scale.noise ** (1 / math.sqrt(len(costs)))
    if mean_cost(costs) <= max(SMALLEST, expected_noise):
        return Verdict.FINE
    if len(costs) < most:
        return Verdict.SUSPECT
    # An uneven regression, such as a stall that is sometimes long, would count as its own noise.
    if mean_cost(costs) >= min(LARGEST, scale.noise ** 2):
        return Verdict.WORSE
    logs = [math.log(cost) for cost in costs]
    standard_error = stdev(logs) / math.sqrt(len(logs))
    if mean(logs) > STUDENT[most] * standard_error:
        return Verdict.WORSE
    return Verdict.NOISY
