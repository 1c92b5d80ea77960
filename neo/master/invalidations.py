"""Invalidations on their way to clients (docs/design/transactions.md, "Invalidations").

One write per client and commit would be most of a primary's work.  So the invalidations of a turn
are sent together, and with many clients those of several turns.  A client receives its pending
invalidations before any other packet, so it cannot tell this from a slower network.
"""
from collections.abc import Collection
from itertools import groupby

from ..cluster.ids import without_chunks
from ..cluster.nodes.events import Broadcast, Shared
from ..cluster.nodes.node import Node, Peer
from ..protocol import limits
from ..protocol.packets import Invalidate
from .members import Members

TIMER = 'invalidations'


class Invalidations:
    """The master calls `send_to` before it sends anything to a peer or closes it, `flush` before it
    exits, and `end_turn` at the end of a turn if it `holds_back`."""

    def __init__(self, node: Node, members: Members, amounts: limits.Amounts) -> None:
        self._node, self._members, self._amounts = node, members, amounts
        self._pending: list[Shared] = []         # in tid order
        self._next: dict[Peer, int] = {}        # client -> index of the first one that it lacks
        self._size = 0                  # transactions and oids in `_pending`
        self._due = 0.0                 # until then, invalidations are held back
        self._timer_is_set = False

    def add(self, author: Peer, changes: Collection[tuple[int, Collection[int]]],
            sequence: int = 0) -> None:
        """Queue `(tid, oids)`s for all clients but their author, which has had its answer."""
        clients = self._members.clients
        if len(clients) == 1 and clients.get(author.id) is author:
            return
        size = sum([1 + len(oids) for _, oids in changes])
        if self._size + size > limits.INVALIDATIONS_HELD:
            self.flush()
        if not self._pending:
            self._next = dict.fromkeys(clients.values(), 0)
        self._pending += [Shared(Invalidate(tid, without_chunks(oids), sequence))
                          for tid, oids in changes]
        self._size += size
        self._node.holds_back = True
        if author in self._next:
            self._next[author] = len(self._pending)

    def send_to(self, peer: Peer) -> None:
        end = len(self._pending)
        start = self._next.get(peer, end)
        if start < end:
            self._next[peer] = end
            self._node.batch.effects.append(Broadcast([peer.connection], self._pending[start:]))

    def end_turn(self) -> None:
        if self._node.now >= self._due or self._size > limits.INVALIDATIONS_HELD:
            self.flush()
        elif not self._timer_is_set:
            self._timer_is_set = True
            self._node.set_timer(TIMER, self._due, lambda node: self.flush())

    def flush(self) -> None:
        pending, starts = self._pending, self._next
        self._pending, self._next, self._size, self._timer_is_set = [], {}, 0, False
        self._node.holds_back = False
        if not pending:
            return
        for start, peers in groupby(sorted(starts, key=starts.__getitem__), starts.__getitem__):
            if start < len(pending):
                self._node.batch.effects.append(
                    Broadcast([peer.connection for peer in peers], pending[start:]))
        self._due = self._node.now + self._interval(starts)

    def _interval(self, clients: Collection[Peer]) -> float:
        """Return the seconds between two writes to all clients."""
        if len(clients) < self._amounts.many_clients:
            return 0.0
        return min(len(clients) * self._amounts.delay_per_client, self._amounts.invalidation_delay)
