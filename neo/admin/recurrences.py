"""Finds the problems that keep returning, although each occurrence is too brief for an alert."""
from collections.abc import Collection
from dataclasses import dataclass
from math import inf

from ..cluster.monitoring import health
from .alert_problems import Key
from .alert_text import CONSEQUENCES, DOWN

SERVES = health.SERVES, ''
LOST_PRIMARY = 'lost primary'           # a kind: the admin node cannot tell whether it is down
RESTARTS = DOWN, LOST_PRIMARY

LASTS = 30.0        # seconds until a problem is reported
GAP = 120.0         # seconds without a problem, after which its count starts again
PLANNED = 2         # so many occurrences may be intended, as by a deploy and its rollback
FREQUENT = 4        # so many are reported, however brief they are


@dataclass
class Streak:
    """The occurrences of a problem, each within GAP of the previous one."""
    began: float
    seen: float                 # when it was last observed
    times: int = 0
    seconds: float = 0.0        # for how long it was observed in all
    due: float = inf            # since when it deserves an alert

    def is_persistent(self) -> bool:
        if self.times >= FREQUENT:
            return self.seen - self.began >= LASTS
        return self.times > PLANNED and self.seconds >= LASTS


class Recurrences:

    def __init__(self) -> None:
        self._streaks: dict[Key, Streak] = {}
        self._present: set[Key] = set()         # at the previous check

    def persistent(self, key: Key) -> Streak | None:
        """Return the streak of a problem if it deserves an alert."""
        streak = self._streaks.get(key)
        return streak if streak is not None and streak.due < inf else None

    def observe(self, now: float, found: Collection[Key], begun: Collection[Key],
                silenced: Collection[str]) -> None:
        """Count the problems that are `found` now, and those that have `begun` since the previous
        check and may be over already.  Nodes in maintenance are `silenced`."""
        self._streaks = {key: streak for key, streak in self._streaks.items()
                         if now - streak.seen <= GAP and key[0] not in silenced}
        present = {*found, *begun}
        new = (present - self._present).union(begun)
        if any(self._may_be_planned(key) for key in new):
            # A deploy restarts each node in turn, and each restart has the same side effects.
            self._streaks = {key: streak for key, streak in self._streaks.items()
                             if key[1] in RESTARTS}
        for key in present:
            if key[0] not in CONSEQUENCES:
                self._count(now, key, key in new)
        if SERVES in found:             # an outage hides other problems, but does not end them
            present |= self._present - {SERVES}
        self._present = present

    def _may_be_planned(self, key: Key) -> bool:
        streak = self._streaks.get(key)
        return key[1] in RESTARTS and (streak is None or streak.times < PLANNED)

    def _count(self, now: float, key: Key, is_new: bool) -> None:
        streak = self._streaks.setdefault(key, Streak(now, now))
        if is_new:
            streak.times += 1
        else:
            streak.seconds += now - streak.seen
        streak.seen = now
        if streak.is_persistent():
            streak.due = min(streak.due, now)
