"""The limits of the holds on automatic packs, and the warnings before one is passed."""
import logging

from ....cluster.formatting import duration
from ....cluster.ids import time_of, utc
from ....cluster.nodes.node import Node
from ....cluster.notes.declared import SLOW_CLOCK, SlowClock
from ....cluster.table.policies import KEEP_HISTORY, POLICIES
from ....protocol.limits import HoldLimits
from ...notes import Notes
from ...tables import Tables
from ..commit.tids import Clock
from .holds import Hold, Holds
from .lagging_copies import LaggingCopies
from .registry import Registry

NOTICE = 3600.0                 # seconds between a warning and its limit, at least


class LimitedHolds:
    """Adds the cluster's own holds to those of `holds`.  In all methods, `kept` is the value of
    keep-history."""

    def __init__(self, node: Node, tables: Tables, clock: Clock, holds: Holds,
                 lagging: LaggingCopies, registry: Registry, notes: Notes, limits: HoldLimits,
                 last_told: int) -> None:
        self._node, self._tables, self._clock, self._lagging = node, tables, clock, lagging
        self._holds, self._registry, self._notes, self._limits = holds, registry, notes, limits
        self._first_tid = last_told     # of the term
        self._snapshots: list[Hold] = []
        self._stopped_at = 0.0          # since when there have been such snapshots
        self._warned: dict[str, float] = {}             # by holder: since when

    # -- the cluster's own holds ----------------------------------------------------------------
    def _of_clock(self, kept: int) -> list[Hold]:
        """The tids from a primary whose clock was behind look older than they are."""
        noted = self._notes.first(SLOW_CLOCK)
        tid, ended = noted or SlowClock(0, 0)
        now, holder = self._holds.now(), 'the tids from a master whose clock was behind'
        is_noted = noted is not None and (not ended or now < ended + kept)
        if self._clock.is_behind:
            tid = tid if is_noted else self._first_tid
            self._notes.put(SLOW_CLOCK, SlowClock(tid, ended=0))
            return [Hold(holder, tid)] if kept else []
        if is_noted and not ended:
            ended = int(now)
            self._notes.put(SLOW_CLOCK, SlowClock(tid, ended))
        return [Hold(holder, tid, ended + kept)] if is_noted else []

    # -- limits ---------------------------------------------------------------------------------
    def _limited(self, kept: int) -> list[Hold]:
        """Return the holds of copies.  None expires without a warning, even after a downtime."""
        now, packed = self._holds.now(), self._tables.in_force.packed
        holds = [hold if hold.tid < packed else hold._replace(until=max(
            hold.until, self._warned.get(hold.key, now) + min(NOTICE, hold.limit / 4)))
            for hold in [*self._holds.copies(kept), *self._lagging.holds(kept)]]
        return [hold for hold in holds if hold.until > now]

    def _of_dependents(self) -> list[Hold]:
        """Without automatic packs, nothing warns, and a hold ends at its limit."""
        policies, now = self._tables.in_force.policies, self._holds.now()
        kept = POLICIES[KEEP_HISTORY].active(policies)
        holds = (self._holds.copies(policies.keep_history or 0) if kept is None
                 else self._limited(kept))
        return [hold for hold in holds if hold.id and hold.until > now]

    def deadlines(self) -> dict[str, float]:
        """Return until when each standby and backup holds the history, by id."""
        return {hold.id: hold.until for hold in self._of_dependents()}

    def for_upstream(self) -> int | None:
        """Return the tid at which this standby's own backups and standbys hold the history.  It
        repeats every pack of its upstream, so that cluster has to wait for them."""
        kept = POLICIES[KEEP_HISTORY].active(self._tables.in_force.policies)
        if kept is not None:
            self.warn(kept)
        return min([hold.tid for hold in self._of_dependents()], default=None)

    def without_snapshots(self, kept: int) -> list[Hold]:
        return [*self._limited(kept), *self._of_clock(kept), *self._holds.of_importers()]

    def stopped_by(self, snapshots: list[Hold]) -> None:
        """Record the clients' holds if they have prevented the last attempt to pack, else []."""
        if not self._snapshots:
            self._stopped_at = self._holds.now()
        self._snapshots = snapshots

    def _expiring(self, holds: list[Hold]) -> list[Hold]:
        now = self._holds.now()
        return [hold for hold in holds if hold.limit and hold.until - now <= hold.limit / 4]

    def warn(self, kept: int) -> None:
        """Log each hold that has used up three quarters of its limit, once."""
        self._of_clock(kept)
        now = self._holds.now()
        for hold in self._expiring([*self._limited(kept), *self._snapshots]):
            if hold.key not in self._warned:
                self._warned[hold.key] = now
                self._node.log('%s', self._warning(hold), level=logging.WARNING)
        if self._warned:
            self._warned = {hold.key: self._warned[hold.key] for hold in self._expiring([
                *self._holds.copies(kept), *self._lagging.holds(kept), *self._snapshots])
                if hold.key in self._warned}

    def problem(self, kept: int) -> str:
        if kept and self._clock.is_behind:
            return ("the primary's clock is behind those of the storages, so newer revisions are"
                    ' not removed: correct the clock, and restart that master')
        remedy = 'or run `neoctl pack --no-gc --days %g`' % (kept / 86400)
        endless = 1.5 * self._limits.snapshot   # each client applies the limit by itself
        if self._snapshots and self._holds.now() - self._stopped_at > endless:
            return ('clients have prevented every pack for more than %s: end the one that `neoctl'
                    ' print summary` names, %s' % (duration(endless), remedy))
        return self.expiry_warning(kept)

    def expiry_warning(self, kept: int) -> str:
        expiring = self._expiring([*self._limited(kept), *self._snapshots])
        return self._warning(min(expiring, key=lambda hold: hold.holder)) if expiring else ''

    # -- in words -------------------------------------------------------------------------------
    def describe(self, hold: Hold) -> str:
        text = 'packs are held back by ' + hold.holder
        if hold.tid:
            text += ' at ' + utc(time_of(hold.tid))
        if hold.until < float('inf'):
            text += ', for %s more at most' % duration(max(1, hold.until - self._holds.now()))
        return text

    def effects(self, kept: int, wanted: int) -> list[str]:
        """Describe how packs up to `wanted` would affect each backup and standby."""
        lines = []
        for hold in self._holds.copies(kept):
            has = '%s has %s' % (hold.holder, 'everything up to ' + utc(time_of(hold.tid))
                                 if hold.tid else 'nothing yet')
            if hold.until <= self._holds.now():
                lines.append('%s, and is beyond its limit of %s: it will miss the revisions that'
                             ' are removed' % (has, duration(hold.limit)))
            else:
                lines.append('%s, and %s packs back until %s at the latest' % (
                    has, 'holds' if hold.tid < wanted else 'can hold', utc(hold.until)))
        return lines

    def _warning(self, hold: Hold) -> str:
        text = ('%s is close to the limit of %s for which it can hold back packs; then revisions'
                ' that it needs are removed. Bring it up to date or end it, or raise keep-history'
                % (hold.holder, duration(hold.limit)))
        for entry in self._registry.dependents():
            if entry.id == hold.id:
                return text + '. If it is no longer used, run `neoctl retire %s`' % (
                    self._registry.argument(entry))
        return text
