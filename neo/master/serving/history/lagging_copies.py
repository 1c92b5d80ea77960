"""The holds of out-of-date copies (docs/design/policies.md, "Automatic packs").

A forced start cannot use a copy once a pack or a collection has passed its end.  So a copy that
its partition cannot spare holds them back, until it has caught up or was replaced.
"""
from collections.abc import Callable, Collection
from typing import NamedTuple

from ....cluster.nodes.node import Node
from ....cluster.table.policies import KEEP_HISTORY, POLICIES
from ....protocol.limits import HoldLimits
from ...members import Members
from ...tables import Tables
from ..copies.positions import Positions
from .holds import Hold, Holds

MAY_FLAP = 300.0                # seconds in which an absent storage may yet return to be bypassed


class Progress(NamedTuple):
    """A storage has everything up to `tid`, and could last replicate at `time`."""
    tid: int
    time: float


class LaggingCopies:
    """Of one term.  `set_aside()` returns the storages that a bypass has left out of date."""

    def __init__(self, node: Node, members: Members, tables: Tables, holds: Holds,
                 positions: Positions, set_aside: Callable[[], Collection[str]],
                 limits: HoldLimits) -> None:
        self._node = node
        self._members = members
        self._tables = tables
        self._holds = holds
        self._positions = positions
        self._set_aside = set_aside
        self._limits = limits
        self._behind: dict[str, Progress] = {}          # storages with out-of-date copies
        self._is_new = True

    def table_changed(self, settled: int) -> None:
        """All readable copies had the transactions up to `settled` before this table."""
        new = Progress(0 if self._is_new else settled, self._holds.now())
        self._behind = {id: self._behind.get(id, new) for id in self._tables.in_force.out_of_date}
        self._is_new = False

    def confirmed(self) -> int:
        """Return the tid up to which a readable copy would still be usable after a bypass."""
        return self._positions.of_readable()

    def holds(self, kept: int) -> list[Hold]:
        """Return the holds on automatic packs, including those beyond their limit, which comes on
        top of the `kept` seconds of keep-history."""
        if self._tables.in_force.follows:
            return []
        return [hold for hold, _ in self._holds_and_absences(kept)]

    def _holds_and_absences(self, kept: int) -> list[tuple[Hold, float]]:
        """Return each hold, and the seconds for which its storage has been unable to replicate."""
        now, limit = self._holds.now(), self._limits.storage
        set_aside = self._set_aside()
        found = []
        for id in self._tables.newest.out_of_date:
            estimate, since = self._behind.get(id, Progress(0, now))
            if id in set_aside and id in self._members.last_heard:
                # On a standby, `since` is renewed only when a pack is due.
                silent = self._node.now - self._members.last_heard[id]
                since = max(since, now - silent)
            peer = self._members.storages.get(id)
            is_present = peer is not None and (id in set_aside or not peer.data.unreachable)
            if is_present and id in self._behind:
                self._behind[id] = Progress(estimate, now)
            if id not in self._tables.newest.needed_out_of_date():
                continue
            tid = self._positions.of(id)
            if is_present and id in set_aside:
                # No limit: the cluster itself has decided to do without this copy.
                found.append((Hold('the bypassed storage ' + id, tid or 0), 0.0))
            elif not is_present:
                holder = 'the %s storage %s' % ('absent' if peer is None else 'unreachable', id)
                hold = Hold(holder, estimate if tid is None else tid, since + kept + limit, limit)
                found.append((hold, 0.0 if id in set_aside else now - since))
        return found

    def lacking(self, tid: int) -> str:
        """Describe a copy that a bypass has set aside, or may soon, and that lacks transactions up
        to this tid.  Otherwise return ''."""
        kept = POLICIES[KEEP_HISTORY].of(self._tables.in_force.policies) or 0
        for hold, absent in self._holds_and_absences(kept):
            if hold.tid < tid and hold.until > self._holds.now() and absent < MAY_FLAP:
                return hold.holder
        return ''

    def is_set_aside_below(self, tid: int) -> bool:
        """Like `lacking`, but only during a bypass and the catch-up after it."""
        return bool(self._set_aside() and self.lacking(tid))

    def unconfirmed(self, tid: int) -> str:
        """Like `lacking`, but the readable copies must have confirmed this tid too."""
        self._positions.request(tid)
        if self.confirmed() < tid:
            return 'the storages'
        return self.lacking(tid)
