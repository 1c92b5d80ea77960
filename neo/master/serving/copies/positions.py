"""Up to which tid the copies of each storage are complete on its disk, so that a forced start
could use them (docs/design/slow-machines.md, "The copy stays usable")."""
from collections.abc import Collection
from math import inf

from ....cluster.ids import time_of
from ....cluster.nodes.context import Context
from ....cluster.nodes.node import Node, Peer
from ....cluster.table.facts import packed_so_far
from ....cluster.table.policies import KEEP_HISTORY, POLICIES
from ....protocol.packets import ConfirmComplete, Error
from ....protocol.types import MAX_TID
from ...members import Members
from ...tables import Tables
from ..commit.tids import Transactions

FRESH = 0.01                    # of keep-history: a readable storage confirms so often


class Positions(Context):
    """Of one term.  The context of ConfirmComplete."""

    def __init__(self, node: Node, members: Members, tables: Tables,
                 transactions: Transactions) -> None:
        self._node = node
        self._members = members
        self._tables = tables
        self._transactions = transactions
        self.may_bypass = False                     # the policy allows it
        self._wanted = 0                            # a collection waits for this tid
        self._tids: dict[str, int] = {}             # by storage id
        self._reporters: set[Peer] = set()          # a new process may have another disk
        self._current_at: dict[str, float] = {}     # when each last lacked nothing
        self._asked: set[Peer] = set()

    def of(self, id: str) -> int | None:
        """Return the last position that this storage has reported in this term."""
        return self._tids.get(id)

    def of_readable(self) -> int:
        """Return the lowest position among the storages that a bypass may yet set aside."""
        return min([self._tids.get(peer.id, 0) for peer in self._at_risk()], default=MAX_TID)

    def request(self, tid: int) -> None:
        """Have the readable storages confirm this tid soon."""
        self._wanted = tid

    def seconds_behind(self, id: str) -> float | None:
        """Return the age of the oldest commit that this storage may lack, if that is known.  It is
        infinite if a forced start could not use the copy at all."""
        tid = self._tids.get(id)
        if tid is None:
            return None
        if tid >= self._transactions.last_told:
            return 0.0
        if tid < max(1, packed_so_far(self._tables.in_force.last_pack)):
            return inf
        # After a quiet night, the last commit that it has is much older than the first it lacks.
        committed = time_of(tid) - self._node.system_clock.followed     # by the clock of `now`
        since = max(committed, self._current_at.get(id, 0.0))
        return max(0.0, float(self._node.now - since))

    def _at_risk(self) -> list[Peer]:
        """Return the readable storages, if they can be bypassed while packs run by themselves.  A
        full one can record nothing, and needs those packs."""
        table = self._tables.in_force
        packs = POLICIES[KEEP_HISTORY].active(table.policies) is not None and not table.follows
        if not (self.may_bypass and table.replicas and packs):
            return []
        return [peer for peer in self._tables.present()
                if peer.knows(ConfirmComplete) and peer.id not in table.out_of_date
                and not (peer.data.disk and peer.data.disk.full)]

    def poll(self, set_aside: Collection[str], may_bypass: bool) -> None:
        """Ask the storages whose position matters, and may have changed."""
        self.may_bypass = may_bypass
        storages = self._members.storages
        self._reporters.intersection_update(storages.values())
        last = self._transactions.last_told
        at_risk = self._at_risk()
        for id in self._tables.in_force.readers():
            if id in set_aside or id not in storages:
                continue
            self._current_at[id] = self._node.now
            if storages[id] not in at_risk:
                self._forget(storages[id])      # or it would hold packs at a tid of long ago
        for peer in at_risk:
            if not self._is_fresh(peer):
                self._ask(peer, last)
        for id in set_aside:
            if id in storages:
                self._ask(storages[id], last)

    def _forget(self, peer: Peer) -> None:
        self._tids.pop(peer.id, None)
        self._reporters.discard(peer)

    def _is_fresh(self, peer: Peer) -> bool:
        """Return whether its position is far enough ahead of the packs.  Each new one may cost the
        storage an fsync."""
        if peer not in self._reporters or self._tids[peer.id] < self._wanted:
            return False
        kept = self._tables.in_force.policies.keep_history
        return bool(abs(self._node.followed_time() - time_of(self._tids[peer.id])) < FRESH * kept)

    def _ask(self, peer: Peer, last: int) -> None:
        if peer in self._reporters and self._tids[peer.id] >= last:
            self._current_at[peer.id] = self._node.now
        elif self._may_ask(peer):
            self._asked.add(peer)
            self._node.ask(peer, ConfirmComplete(last), self)

    def _may_ask(self, peer: Peer) -> bool:
        """Without the committed table, it could take a copy for complete that is out of date."""
        return bool(peer not in self._asked and peer.knows(ConfirmComplete) and peer.data.settled
                    and peer.data.holds(self._tables.in_force))

    def answered(self, node: Node, peer: Peer, answer: ConfirmComplete.Answer) -> None:
        self._asked.discard(peer)
        self._tids[peer.id] = min(answer.tid, self._transactions.last_told)
        self._reporters.add(peer)

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        self._asked.discard(peer)

    def lost(self, node: Node, peer: Peer) -> None:
        self._asked.discard(peer)
