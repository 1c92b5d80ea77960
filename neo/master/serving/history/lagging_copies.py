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
from ..reachability.planned_stops import RETURNS_WITHIN
from .holds import Hold, Holds

MAY_FLAP = 300.0                # seconds in which an absent storage may yet return to be bypassed


class Progress(NamedTuple):
    """A storage has everything up to `tid`, and could last replicate at `time`."""
    tid: int
    time: float


class Copy(NamedTuple):
    storage: str
    hold: Hold
    absent: float               # seconds for which the storage has been unable to replicate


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
        return [copy.hold for copy in self._needed_copies(kept)]

    def _needed_copies(self, kept: int) -> list[Copy]:
        """Return the out-of-date copies that hold history back."""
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
                found.append(Copy(id, Hold('the bypassed storage ' + id, tid or 0), 0.0))
            elif not is_present:
                holder = 'the %s storage %s' % ('absent' if peer is None else 'unreachable', id)
                hold = Hold(holder, estimate if tid is None else tid, since + kept + limit, limit)
                found.append(Copy(id, hold, now - since))
        return found

    def _lacking(self, tid: int) -> list[Copy]:
        """Return the copies that lack transactions up to this tid, and are within their limit."""
        kept = POLICIES[KEEP_HISTORY].of(self._tables.in_force.policies) or 0
        return [copy for copy in self._needed_copies(kept)
                if copy.hold.tid < tid and copy.hold.until > self._holds.now()]

    def set_aside_below(self, tid: int) -> str:
        """Describe a copy that a bypass has set aside below this tid, or return ''.  A sick storage
        often reconnects, but one that stays away is like any other absent storage."""
        for copy in self._lacking(tid):
            if copy.storage in self._set_aside() and copy.absent < RETURNS_WITHIN:
                return copy.hold.holder
        return ''

    def unconfirmed(self, tid: int) -> str:
        """Describe a copy that a bypass has set aside, or may soon, and that has not confirmed this
        tid.  Otherwise return ''."""
        self._positions.request(tid)
        if self.confirmed() < tid:
            return 'the storages'
        for copy in self._lacking(tid):
            if copy.absent < MAY_FLAP:
                return copy.hold.holder
        return ''
