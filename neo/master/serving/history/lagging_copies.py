"""The holds of out-of-date copies (docs/design/policies.md, "Automatic packs").

A forced start cannot use a copy once a pack or a collection has passed its end.  So a copy that
its partition cannot spare holds them back, until it has caught up or was replaced.
"""
from collections.abc import Callable
from typing import NamedTuple

from ....cluster.table.policies import KEEP_HISTORY, POLICIES
from ....protocol.limits import HoldLimits
from ...members import Members
from ...tables import Tables
from .holds import Hold, Holds

BRIEF = 300.0                   # seconds for which a collection waits for an absent storage


class Progress(NamedTuple):
    """A storage has everything up to `tid`, and could last replicate at `time`."""
    tid: int
    time: float


class Copy(NamedTuple):
    hold: Hold
    absent: float               # seconds for which the storage has been unable to replicate


class LaggingCopies:
    """Of one term."""

    def __init__(self, members: Members, tables: Tables, holds: Holds,
                 is_bypassed: Callable[[str], bool], limits: HoldLimits) -> None:
        self._members = members
        self._tables = tables
        self._holds = holds
        self._is_bypassed = is_bypassed         # of a storage id
        self._limits = limits
        self._behind: dict[str, Progress] = {}          # storages with out-of-date copies
        self._is_new = True

    def table_changed(self, settled: int) -> None:
        """All readable copies had the transactions up to `settled` before this table."""
        new = Progress(0 if self._is_new else settled, self._holds.now())
        self._behind = {id: self._behind.get(id, new) for id in self._tables.in_force.out_of_date}
        self._is_new = False

    def holds(self, kept: int) -> list[Hold]:
        """Return the holds on automatic packs, including those beyond their limit, which comes on
        top of the `kept` seconds of keep-history."""
        if self._tables.in_force.follows:
            return []
        return [copy.hold for copy in self._needed_copies(kept)]

    def _needed_copies(self, kept: int) -> list[Copy]:
        """Return the out-of-date copies that hold history back."""
        now, limit = self._holds.now(), self._limits.storage
        found = []
        for id in self._tables.newest.out_of_date:
            estimate, since = self._behind.get(id, Progress(0, now))
            peer = self._members.storages.get(id)
            can_replicate = peer is not None and (
                self._is_bypassed(id) or not peer.data.unreachable)
            if can_replicate:
                if id in self._behind:
                    self._behind[id] = Progress(estimate, now)
            elif id in self._tables.newest.needed_out_of_date():
                holder = 'the %s storage %s' % ('absent' if peer is None else 'unreachable', id)
                found.append(Copy(Hold(holder, estimate, since + kept + limit, limit), now - since))
        return found

    def absent_below(self, tid: int) -> str:
        """Describe a storage that has only just gone, and lacks this tid.  Otherwise return ''."""
        kept = POLICIES[KEEP_HISTORY].of(self._tables.in_force.policies) or 0
        for hold, absent in self._needed_copies(kept):
            if hold.tid < tid and hold.until > self._holds.now() and absent < BRIEF:
                return hold.holder
        return ''
