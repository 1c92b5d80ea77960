"""The holds of out-of-date copies (docs/design/policies.md, "Automatic packs").

A forced start cannot use a copy once a pack or a collection has passed its end.  So a copy that
its partition cannot spare holds them back, until it has caught up or was replaced.
"""
from collections.abc import Callable, Collection
from typing import NamedTuple

from ....cluster.table.policies import KEEP_HISTORY, POLICIES
from ....protocol.limits import HoldLimits
from ....protocol.types import MAX_TID
from ...members import Members
from ...tables import Tables
from ..copies.positions import Positions
from .holds import Hold, Holds


class Progress(NamedTuple):
    """A storage has everything up to `tid`, and could last replicate at `time`."""
    tid: int
    time: float


class LaggingCopies:
    """Of one term.  `set_aside()` returns the storages that a bypass has left out of date."""

    def __init__(self, members: Members, tables: Tables, holds: Holds, positions: Positions,
                 set_aside: Callable[[], Collection[str]], limits: HoldLimits) -> None:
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
        """Return the holds, including those beyond their limit, which comes on top of the `kept`
        seconds of keep-history."""
        if self._tables.in_force.follows:
            return []
        holds = self._of_bypassed()
        limit = self._limits.storage
        for id, (estimate, since) in self._behind.items():
            peer = self._members.storages.get(id)
            if peer is not None and (id in self._set_aside() or not peer.data.unreachable):
                self._behind[id] = Progress(estimate, self._holds.now())
            elif self._is_needed(id):
                holder = 'the %s storage %s' % ('absent' if peer is None else 'unreachable', id)
                tid = self._positions.of(id)
                holds.append(Hold(holder, estimate if tid is None else tid,
                                  since + kept + limit, limit))
        return holds

    def _of_bypassed(self) -> list[Hold]:
        """These have no limit: the cluster itself has set the copy aside."""
        return [Hold('the bypassed storage ' + id, self._positions.of(id) or 0)
                for id in self._set_aside()
                if id in self._members.storages and self._is_needed(id)]

    def _is_needed(self, id: str) -> bool:
        return id in self._tables.newest.needed_out_of_date()

    def lacking(self, tid: int) -> str:
        """Describe a copy that a collection up to this tid would make unusable, or return ''."""
        kept = POLICIES[KEEP_HISTORY].of(self._tables.in_force.policies) or 0
        for hold in self.holds(kept):
            if hold.tid < tid and hold.until > self._holds.now():
                return hold.holder
        return 'the storages' if self.confirmed() < tid else ''

    def end_of_bypassed(self) -> int:
        """Return the tid up to which all bypassed copies that are needed are complete."""
        return min([hold.tid for hold in self._of_bypassed()], default=MAX_TID)
