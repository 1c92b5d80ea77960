"""The policy `keep-history`: when the primary orders a pack by itself (docs/design/policies.md).

    tick       is a pack due, by time or by the bytes written?  Does anything hold it back?
    measure    storages report their growth, and the last transaction that is old enough
    poll       clients report their oldest snapshots
    start      an ordinary pack up to the lowest of these tids, without garbage collection
"""
from collections.abc import Callable
from typing import Any

from ....cluster.durations import period_words
from ....cluster.formatting import duration
from ....cluster.ids import tid_at, tid_text, time_of, utc
from ....cluster.nodes.context import Gathering
from ....cluster.nodes.node import Node, Peer
from ....cluster.table.policies import KEEP_HISTORY, POLICIES
from ....protocol.limits import PackCadence
from ....protocol.packets import MeasureGrowth, PlanHistory
from ....protocol.types import MAX_ID, Figure, PolicyStatus
from ...tables import Tables
from ..commit.tids import Transactions
from .hold_limits import LimitedHolds
from .holds import Hold, Holds
from .lagging_copies import LaggingCopies
from .packing import Packing

POLICY = POLICIES[KEEP_HISTORY]
TICK = 'automatic packs'        # timer
LOG_EVERY = 60.0                # seconds; packs in between are counted in the next line


class AutomaticPacks:
    """`obstacle()` returns what else a pack has to wait for, in words, or ''."""

    def __init__(self, node: Node, tables: Tables, transactions: Transactions, packing: Packing,
                 holds: Holds, limited: LimitedHolds, lagging: LaggingCopies,
                 obstacle: Callable[[], str], cadence: PackCadence) -> None:
        self._node, self._tables, self._transactions = node, tables, transactions
        self._packing, self._holds, self._limited = packing, holds, limited
        self._lagging, self._obstacle, self._cadence = lagging, obstacle, cadence
        self._kept: int | None = None           # the seconds of the active policy
        self._term = tables.term
        self._is_asking = False
        # Packs stay a tick behind: a forced start may lose what was acknowledged a moment ago.
        self._settled = self._seen = transactions.last_told
        self._measured = 0                      # `_settled` at the last measurement
        self._written: dict[Peer, int] = {}     # by each storage, when the last pack began
        self._due_at = 0.0                      # the next pack, however little is written
        self._retry_at = self._pause = 0.0      # while snapshots hold it back
        self._holding: Hold | None = None
        self._count = self._logged_count = 0
        self._log_at = 0.0

    def table_changed(self) -> None:
        table = self._tables.in_force
        kept = None if table.read_only else POLICY.active(table.policies)
        if kept != self._kept:
            self._kept = kept
            self._held_by(None)
            self._due_at = self._retry_at = self._log_at = 0.0
            if kept is not None:
                self._term.set_timer(TICK, self._node.now, self._tick)
        self._lagging.table_changed(self._settled)

    # -- when -----------------------------------------------------------------------------------
    def wanted(self, kept: int) -> int:
        """Return the tid up to which the history is older than `kept` seconds."""
        last = self._transactions.last_told
        return min(last, tid_at(self._holds.time_before(kept))) if kept else last

    def _interval(self, kept: int) -> float:
        return min(max(kept / 10, self._cadence.shortest), self._cadence.longest)

    def _follows_growth(self, kept: int) -> bool:
        return self._interval(kept) == self._cadence.shortest

    def _waits_for(self) -> str:
        if self._packing.is_claimed():
            return 'a command'
        return self._obstacle()

    def _should_ask(self, kept: int) -> bool:
        """Return whether a pack may start, and is due by time or possibly by growth."""
        now = self._node.now
        if self._is_asking or now < self._retry_at or not self._may_start(kept):
            return False
        if now >= self._due_at:
            return True
        return self._follows_growth(kept) and self._settled != self._measured

    def _may_start(self, kept: int) -> bool:
        return (not self._term.is_over and self._kept == kept and not self._tables.pending
                and self._packing.is_over() and not self._waits_for())

    def _tick(self) -> None:
        node, kept, cadence = self._node, self._kept, self._cadence
        if kept is None:
            return
        self._term.set_timer(TICK, node.now + (
            cadence.tick if self._follows_growth(kept) or node.now >= self._due_at
            else cadence.shortest), self._tick)
        self._settled, self._seen = self._seen, self._transactions.last_told
        self._limited.warn(kept)
        wanted = min(self.wanted(kept), self._settled)
        packed = self._tables.in_force.packed
        if wanted <= packed:
            self._held_by(None)
        elif self._should_ask(kept):
            hold = _lowest(self._limited.without_snapshots(kept), wanted)
            if hold is not None and hold.tid <= packed:
                self._held_by(hold)
            else:
                self._measure(kept, wanted if hold is None else hold.tid, hold)

    def _measure(self, kept: int, upto: int, hold: Hold | None) -> None:
        def measured(node: Node, answers: dict[Peer, Any]) -> None:
            self._is_asking = False
            found = {peer: answer for peer, answer in answers.items()
                     if type(answer) is MeasureGrowth.Answer}
            reason = self._reason(kept, found) if found and self._may_start(kept) else ''
            if not reason:
                return
            last = min(upto, max([growth.last_tid for growth in found.values()]))
            if last <= self._tables.in_force.packed:
                self._held_by(hold)
                self._schedule(kept, hold)
                return
            self._is_asking = True
            self._holds.poll(last, lambda: self._start(kept, last, reason, found, hold))

        self._is_asking, self._measured = True, self._settled
        Gathering(self._node, dict.fromkeys(self._tables.present(), MeasureGrowth(upto)), measured)

    def _reason(self, kept: int, found: dict[Peer, MeasureGrowth.Answer]) -> str:
        """Return why a pack is due, or ''."""
        if self._node.now >= self._due_at:
            return 'older revisions are due for removal'
        cadence = self._cadence
        for peer, growth in found.items():
            written = growth.written - self._written.setdefault(peer, growth.written)
            if written >= max(cadence.least, cadence.growth * (growth.used or 0)):
                return '%s has stored %d KiB since the last pack' % (peer.id, written >> 10)
        return ''

    def _start(self, kept: int, tid: int, reason: str,
               found: dict[Peer, MeasureGrowth.Answer], shortened_by: Hold | None) -> None:
        self._is_asking = False
        if not self._may_start(kept):
            self._measured = 0
            return
        node, snapshots = self._node, self._holds.snapshots()
        hold = _lowest([*self._limited.without_snapshots(kept), *snapshots], tid)
        if hold is not None and hold.tid <= self._tables.in_force.packed:
            self._held_by(hold, snapshots)
            self._pause = min(max(2 * self._pause, self._cadence.tick), self._cadence.shortest)
            self._due_at, self._retry_at = 0.0, node.now + self._pause
            return
        self._held_by(None)
        self._written = {peer: growth.written for peer, growth in found.items()}
        self._schedule(kept, hold or shortened_by)
        tid = tid if hold is None else hold.tid
        self._count += 1
        if node.now >= self._log_at:
            unlogged = self._count - self._logged_count - 1
            node.log('an automatic pack up to %s begins: keep-history is %s, and %s%s',
                     tid_text(tid), period_words(kept), reason,
                     ' (%d more since the last message)' % unlogged if unlogged else '')
            self._log_at, self._logged_count = node.now + LOG_EVERY, self._count
        self._packing.start_automatic(tid)

    def _schedule(self, kept: int, hold: Hold | None) -> None:
        """Set the time of the next pack, which comes early if `hold` has shortened this one."""
        self._pause = 0.0
        self._due_at = self._node.now + (self._cadence.shortest if hold else self._interval(kept))

    def _held_by(self, hold: Hold | None, snapshots: list[Hold] | None = None) -> None:
        self._holding = hold
        self._limited.stopped_by(snapshots or [])

    # -- reports --------------------------------------------------------------------------------
    def status(self) -> PolicyStatus | None:
        table, kept = self._tables.in_force, self._kept
        if POLICY.active(table.policies) is None:
            return None
        if kept is None:
            return PolicyStatus(KEEP_HISTORY, 'a standby packs when its upstream does',
                                self._limited.expiry_warning(table.policies.keep_history), ())
        text = ('old revisions were removed up to %s' % utc(time_of(table.packed)) if table.packed
                else 'no revision was removed yet')
        figures = [Figure('automatic_packs', None, self._count),
                   Figure('history_held', None, int(self._holding is not None))]
        if table.packed:
            figures.append(Figure('history_seconds', None, max(0, min(
                MAX_ID, int(self._holds.time_before(0) - time_of(table.packed))))))
        return PolicyStatus(KEEP_HISTORY, '%s; %s' % (text, self._next_step(kept)),
                            self._limited.problem(kept), tuple(figures))

    def _next_step(self, kept: int) -> str:
        if not self._packing.is_over():
            return 'a pack is running'
        if self._transactions.last_told <= self._tables.in_force.packed:
            return 'nothing was committed since'
        if waits_for := self._waits_for():
            return 'the next pack waits for ' + waits_for
        if self._holding is not None:
            return self._limited.describe(self._holding)
        expiry = time_of(self._tables.in_force.packed) - self._holds.time_before(kept) if (
            self._tables.in_force.packed) else 0
        return 'the next pack is due within ' + duration(
            max(1, self._due_at - self._node.now, expiry))

    def plan(self, kept: int) -> PlanHistory.Answer:
        wanted = self.wanted(kept)
        return PlanHistory.Answer(wanted, tuple(self._limited.effects(kept, wanted)))


def _lowest(holds: list[Hold], below: int) -> Hold | None:
    lower = [hold for hold in holds if hold.tid < below]
    return min(lower, key=lambda hold: hold.tid, default=None)
