"""How long one node keeps its callers waiting, and whether that makes it slow
(docs/design/slow-machines.md).

A request is late by what it takes beyond an allowance.  The node is charged for that time, unless
its work explains it, and the charge fades.  A charge is thus the share of the time in which the
node has kept others waiting, multiplied by MEMORY.
"""
from collections import deque
from enum import Enum
from math import exp, inf
from statistics import median
from typing import NamedTuple

from ....protocol import limits

MEMORY = 15.0                   # seconds in which a charge fades to 1/e
SLOW = 3.5                      # the charge that makes a node slow …
HEALTHY = 1.0                   # … and below which it is healthy again
MOST = 6.0                      # so that a cured node is healthy within half a minute
LONGEST_STALL = 1.5             # what one request adds at most: it takes three to be slow
ACUTE = 5.0                     # seconds after a late answer in which it may lead to an action
FARTHEST = 0.3                  # seconds: a longer round trip is not explained by distance
BUSY_ALLOWANCE = 1.0            # seconds, during a pack, a rebuild or other background work
BUSY_FOR = 5.0                  # seconds after it was last reported: its writes are synced later
MOST_CREDIT = 10.0              # seconds of delay that recent work can excuse
UNUSUAL = 3                     # times the usual delay, and times the charge of any other storage
AS_USUAL = 2                    # times the usual delay, with which a bypassed storage may return
FIRST_SAMPLES = 3               # commits, of which the quickest is the first usual delay
USUAL_WEIGHT = 0.01             # of each later one
FLAP_WINDOW = 300.0             # seconds within which lost connections add up
FLAPS = 3                       # lost connections that make a node flap …
STALLING_FLAPS = 2              # … or so many that have kept callers waiting
STALL = 1.0                     # seconds of such a wait
RECURRING = 3                   # separate stalls that make a node slow, if they take …
RECURRING_SHARE = 0.2           # … this share of the time
APART = 1.0                     # seconds of prompt answers that separate two stalls
SAME_STALL = 30.0               # seconds of absence that count as part of the stall before them
STABLE = 20.0                   # connected seconds without a loss that end the flapping


class Cause(Enum):
    DISK, PROCESS, NETWORK = range(3)


class Excuses(NamedTuple):
    """What a node has done since its previous answer, in seconds: see MeasureDelay."""
    computed: float = 0.0
    worked: float = 0.0
    paused: float = 0.0
    on_disk: float = 0.0
    is_busy: bool = False
    is_on_probation: bool = False       # it need only be as prompt as it used to be


class Fading:
    """A sum whose terms fade with their age."""

    def __init__(self, most: float = inf) -> None:
        self._most = most
        self._value = 0.0
        self._time = 0.0

    def read(self, now: float) -> float:
        return self._value * exp(min(0.0, self._time - now) / MEMORY)

    def add(self, now: float, amount: float) -> None:
        self._value = min(self.read(now) + amount, self._most)
        self._time = now


class Loss(NamedTuple):
    time: float
    has_stalled: bool


class Stall(NamedTuple):
    end: float
    seconds: float


class Silence(NamedTuple):
    """A connection that has ended during a stall, and the charge at that time."""
    time: float
    charge: float


class Delays:
    """The record of one node, across its connections."""

    def __init__(self) -> None:
        self.round_trip: float | None = None    # the quickest answer
        self.usual: float | None = None         # seconds that a commit takes on a good day
        self.recent = 0.0                       # seconds that late requests have taken lately
        self.last_late = -inf                   # when it was last charged
        self.last_excused = -inf                # when its credit last paid for a late answer
        self._first: list[float] = []           # commits, until there is a `usual`
        self._charge = Fading(MOST)
        self._credit = Fading(MOST_CREDIT)
        self._is_slow = False
        self._busy_until = -inf
        # For the cause: all lateness, and how much of it the node itself has noticed.
        self._waited, self._paused, self._on_disk = Fading(), Fading(), Fading()
        self._unreported = 0.0                  # lateness since its last answer, which will tell
        self._losses: deque[Loss] = deque(maxlen=2 * FLAPS)
        self._stalls: deque[Stall] = deque(maxlen=RECURRING)
        self._connected: float | None = None    # since when
        self._hangs = 0                         # stalling losses since the last timely commit
        self._steady = inf                      # `_steady_for` when the last connection ended
        self._silenced: Silence | None = None   # how that ended, if it was during a stall

    # -- what happens ---------------------------------------------------------------------------
    def answered(self, now: float, seconds: float, excuses: Excuses) -> None:
        """Account for a request that took so many `seconds`."""
        if self.round_trip is None or seconds < self.round_trip:
            self.round_trip = seconds
        if excuses.is_busy:
            self._busy_until = now + BUSY_FOR
        self._credit.add(now, excuses.worked)
        self._paused.add(now, excuses.paused)
        self._on_disk.add(now, excuses.on_disk)
        self._waited.add(now, self._unreported)
        self._unreported = 0.0
        allowance = self.allowance(now)
        if excuses.is_on_probation:
            allowance = max(allowance, AS_USUAL * (self.usual or 0.0))
        late = seconds - allowance - excuses.computed
        if late > 0:
            excused = min(late, self._credit.read(now))
            self._credit.add(now, -excused)
            if excused:
                self.last_excused = now
            if late > excused:
                if self.is_suspect(now):        # before that, it has not measured its pauses
                    self._waited.add(now, late - excused)
                self._add(now, seconds, late - excused)

    def _add(self, now: float, seconds: float, late: float) -> None:
        self.recent = (3 * self.recent + seconds) / 4 if self.is_suspect(now) else seconds
        self.last_late = now
        self._is_slow = self.is_slow(now - late)
        faded = self.charge(now - late) - self.charge(now)      # nothing is forgiven during a stall
        self._charge.add(now, faded + min(late, LONGEST_STALL))
        if late >= STALL and self._recurs(Stall(now, late)):
            self._charge.add(now, MOST)
        if self.charge(now) >= SLOW:
            self._is_slow = True

    def _recurs(self, stall: Stall) -> bool:
        """Record a stall, and return whether such stalls keep returning.  Their charges alone would
        fade in between, since each counts for LONGEST_STALL at most."""
        stalls = self._stalls
        if stalls and stall.end - stall.seconds - stalls[-1].end < APART:
            stalls[-1] = Stall(stall.end, stalls[-1].seconds + stall.seconds)
            return False
        stalls.append(stall)
        if len(stalls) < RECURRING:
            return False
        # Not the mean: one long pause between two hiccups is no pattern.
        stalled = median(each.seconds for each in stalls) * (RECURRING - 1)
        return stalled >= RECURRING_SHARE * (stall.end - stalls[0].end)

    def committed(self, now: float, seconds: float) -> None:
        """Learn the usual delay from a request that has waited for the disk."""
        if seconds < limits.SILENCE_TOLD:
            self._hangs = 0
        if self.usual is None:
            self._first.append(seconds)
            if len(self._first) >= FIRST_SAMPLES:
                self.usual = min(self._first)
        elif seconds < self.allowance(now) and not self.is_busy(now):
            self.usual += (seconds - self.usual) * USUAL_WEIGHT

    def connected(self, now: float) -> None:
        """Note a connection.  Unless the last one was `lost`, it counts as the same."""
        if self._connected is None:
            self._connected = now
        silenced = self._silenced
        self._silenced = None
        # The stall has lasted until now, and nothing is forgiven during a stall.  After a longer
        # absence, the machine may have been repaired.
        if silenced is not None and now - silenced.time < SAME_STALL:
            self._charge.add(now, max(0.0, silenced.charge - self.charge(now)))

    def interrupted(self, now: float) -> None:
        """Note that a bypass closes the connection, which must not be a reason for the next one."""
        self._steady = self._steady_for(now)
        self._connected = None

    def lost(self, now: float, waited: float, is_planned: bool) -> None:
        """Account for the end of a connection, on which a request had `waited` so many seconds."""
        self._steady = inf if is_planned and not self._is_unsettled(now) else 0.0
        self._connected = None
        if is_planned:
            return
        late = waited - self._credit.read(now)      # a huge commit may silence a healthy disk
        self._losses.append(Loss(now, late >= STALL))
        if late >= STALL:
            self._hangs += 1
            self._unreported += late
            self._add(now, waited, late)
            self._silenced = Silence(now, self.charge(now))

    def presume_slow(self, now: float) -> None:
        """Take it for slow until its answers have been prompt for a while."""
        self._charge.add(now, max(0.0, 2 * HEALTHY - self.charge(now)))
        self._is_slow = True

    # -- what follows from it -------------------------------------------------------------------
    def allowance(self, now: float) -> float:
        """Return the seconds that a request may take."""
        distance = min(self.round_trip or 0.0, FARTHEST)
        return 2 * distance + (BUSY_ALLOWANCE if self.is_busy(now) else limits.DELAY_FLOOR)

    def is_busy(self, now: float) -> bool:
        return now < self._busy_until

    def charge(self, now: float) -> float:
        return self._charge.read(now)

    def is_suspect(self, now: float) -> bool:
        return self.charge(now) > HEALTHY / 10

    def is_slow(self, now: float) -> bool:
        return self._is_slow and self.charge(now) >= HEALTHY

    def is_acute(self, now: float) -> bool:
        """Return whether it has kept callers waiting so recently that acting on it would help."""
        return now - self.last_late < ACUTE or self._stalls_by_flapping(now)

    def has_stalled_twice(self, now: float) -> bool:
        """Return whether its stalls may be about to count as recurring."""
        return sum(now - stall.end < 2 * MEMORY for stall in self._stalls) > 1

    def is_unusual(self) -> bool:
        """Return whether the recent delays are known to be well above the usual ones."""
        return self.usual is not None and self.recent >= UNUSUAL * self.usual

    def losses(self, only_stalling: bool = False) -> int:
        """Count the lost connections within FLAP_WINDOW before the last one."""
        return sum(self._losses[-1].time - loss.time < FLAP_WINDOW for loss in self._losses
                   if loss.has_stalled or not only_stalling)

    def is_flapping(self, now: float) -> bool:
        return self._stalls_by_flapping(now) or self._is_unsettled(now) and self.losses() >= FLAPS

    def stalls(self, now: float) -> bool:
        """Return whether it keeps callers waiting, by slow answers or by falling silent."""
        return self.is_slow(now) or self._stalls_by_flapping(now)

    def keeps_hanging(self, now: float) -> bool:
        """Return whether it falls silent again and again, and writes nothing in between."""
        return self._is_unsettled(now) and self._hangs >= STALLING_FLAPS

    def _stalls_by_flapping(self, now: float) -> bool:
        return self._is_unsettled(now) and self.losses(only_stalling=True) >= STALLING_FLAPS

    def _is_unsettled(self, now: float) -> bool:
        """Return whether the last lost connection is recent, and the link has not proved stable."""
        return self._steady_for(now) < STABLE and now - self._losses[-1].time < FLAP_WINDOW

    def _steady_for(self, now: float) -> float:
        """Return the seconds for which it has been connected since it was last `lost`."""
        if self._connected is None:
            return self._steady
        return self._steady + now - self._connected

    def cause(self, now: float) -> Cause:
        """Return the likely cause.  What the node itself has not noticed arose on the way."""
        on_disk = self._on_disk.read(now)
        noticed = max(on_disk, self._paused.read(now))
        if 2 * noticed < self._waited.read(now):
            return Cause.NETWORK
        return Cause.DISK if 2 * on_disk >= noticed > 0 else Cause.PROCESS
