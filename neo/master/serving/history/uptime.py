"""For how long the cluster has run since a given time (docs/design/policies.md, "Wrong clocks").

A primary that starts cannot tell a year of downtime from a clock that is a year ahead.  So whatever
is removed for its age only ages while a primary counts the seconds.
"""
from collections.abc import Callable
from math import ceil

from ....cluster.ids import time_of
from ....cluster.nodes.node import Node
from ....cluster.notes.declared import UPTIME, Run
from ...notes import Notes
from ...term import Term

CHECKPOINT = 'uptime'           # timer
# The end of a term loses the seconds since the last checkpoint: this share of the term at most, …
LOST_SHARE = .1
# … but checkpoints are at least and at most so many seconds apart.
SHORTEST = 10.0
LONGEST = 600.0
MAX_RUNS = 100                  # of earlier terms


class Uptime:
    """Of one term.  `now()` returns a time that advances steadily, and is not after that of tids.
    """

    def __init__(self, node: Node, term: Term, notes: Notes, now: Callable[[], float],
                 last_tid: int) -> None:
        self._node = node
        self._term = term
        self._notes = notes
        self.now = now
        self._start = now()
        runs = notes.read(UPTIME)
        if not runs:
            # A new cluster, or one of NEO 2.9: only the tids say how old its history is.
            runs = [Run(0, int(time_of(last_tid) if last_tid else self._start))]
        self._earlier = thinned(up_to(runs, int(self._start)))
        if last_tid:
            self._checkpoint()          # a storage saves it with the first commit of this term
        else:
            self._schedule()

    def _checkpoint(self) -> None:
        start = ceil(self._start)
        self._notes.put(UPTIME, *self._earlier, Run(start, max(0, int(self.now() - start))))
        self._schedule()

    def _schedule(self) -> None:
        pause = min(max(SHORTEST, LOST_SHARE * (self.now() - self._start)), LONGEST)
        self._term.set_timer(CHECKPOINT, self._node.now + pause, self._checkpoint)

    def total(self) -> float:
        """Return a count of seconds that only advances while the cluster runs."""
        return sum(run.seconds for run in self._earlier) + self.now() - self._start

    def time_before(self, seconds: float) -> float:
        """Return the latest time since which the cluster has run for so many seconds, or 0."""
        missing = seconds - (self.now() - self._start)
        if missing <= 0:
            return self.now() - seconds
        for run in reversed(self._earlier):
            if missing <= run.seconds:
                return run.end - missing
            missing -= run.seconds
        return 0.0

    def downtime_since(self, time: float) -> float:
        """Return the seconds after `time` in which the cluster is not known to have run."""
        if time >= self._start:
            return 0.0
        ran = sum(min(run.seconds, run.end - time) for run in self._earlier if run.end > time)
        return self._start - time - ran


def up_to(runs: list[Run], time: int) -> list[Run]:
    """Return the parts of the runs before `time`, in order and without overlaps.  If the clock has
    gone back, the later parts would age the tids that are about to be given."""
    kept = []
    for run in reversed(runs):
        seconds = min(run.seconds, time - run.start)
        if seconds > 0:
            kept.append(Run(run.start, seconds))
            time = run.start
    return kept[::-1]


def thinned(runs: list[Run]) -> list[Run]:
    """Join neighbors until MAX_RUNS are left.

    The runs 8:00 to 9:00 and 12:00 to 13:00 become one from 8:00 to 10:00.  Nothing seems older for
    that, but a commit of 12:00 seems an hour younger.  So this joins the two runs that are shortest
    in relation to their age."""
    runs = list(runs)
    while len(runs) > MAX_RUNS:
        errors = {}
        age = runs[-1].seconds
        for place in reversed(range(len(runs) - 2)):
            errors[place] = (runs[place].seconds + runs[place + 1].seconds) / age
            age += runs[place + 1].seconds
        place = min(errors, key=errors.__getitem__)
        later = runs.pop(place + 1)
        runs[place] = Run(runs[place].start, runs[place].seconds + later.seconds)
    return runs
