"""Ids allocated in advance by the primary, so that `begin` and `new_oid` need no round trip."""
from collections import deque
from collections.abc import Callable, Iterable
from typing import Protocol

from ...cluster.ids import term_of
from ...cluster.nodes.context import Context
from ...cluster.nodes.node import Peer
from ...protocol import limits
from ...protocol.errors import ProtocolError
from ...protocol.packets import Error, TakeOids, TakeTtids
from ...protocol.types import MAX_OID, ClusterState
from .operation import Operation
from .wait_timeout import Waiter


class Allocator(Waiter, Protocol):
    """The client, as its pools of ids need it."""

    oids: 'Pool'
    ttids: 'Pool'
    term: int
    may_write: bool

    def ttids_in_use(self) -> Iterable[int]: ...


class Pool(Context):
    """Blocks of ids.  The next block is requested when less than half of `amount` is left."""

    def __init__(self, request: Callable[[int], object], amount: int, maximum: int,
                 is_valid: Callable[[Allocator, int, int], bool]) -> None:
        self.request = request          # the packet that asks for a block
        self.amount = amount            # grows when ids are used faster than they arrive
        self.maximum = maximum
        self.is_valid = is_valid        # checks the first id and the end of a block
        self.left = 0
        self.used = 0                   # since `keep_together`
        self.width = 1                  # the last id taken stands for so many: see TakeTtids
        self.asked = False
        self._blocks: deque[list[int]] = deque()        # [next id, end, width]

    def take(self, client: Allocator) -> int:
        """Return the next id; one must be left."""
        block = self._blocks[0]
        id, _, self.width = block
        block[0] += self.width
        self.used += 1
        if block[0] == block[1]:
            self._blocks.popleft()
        self.left -= 1
        if self.left * 2 < self.amount:
            self.refill(client)
        return id

    def put(self, first: int, count: int, width: int = 1) -> None:
        if count:
            self._blocks.append([first, first + count * width, width])
            self.left += count

    def skip(self, ids: Iterable[int]) -> None:
        """Skip `ids`, which were used (perhaps by an import), and the lower ids of their blocks."""
        for id in ids:
            for block in self._blocks:
                if block[0] <= id < block[1]:
                    self.left -= id + 1 - block[0]
                    block[0] = id + 1
                    if block[0] == block[1]:
                        self._blocks.remove(block)
                    break

    def keep_together(self, client: Allocator) -> None:
        """Skip the rest of the current run of oids if it is too short for another small transaction
        like the last one, whose new objects would otherwise be in two partitions."""
        used, self.used, run = self.used, 0, client.table.run
        if self._blocks and used <= run // 4:
            next, end, _ = self._blocks[0]
            rest = -next % run
            if 0 < rest < used and next + rest <= end:
                self.skip([next + rest - 1])
                self.refill(client)

    def clear(self) -> None:
        self._blocks.clear()
        self.left = 0

    def refill(self, client: Allocator) -> None:
        if self.left * 2 < self.amount and not self.asked and (
                client.phase == ClusterState.RUNNING and wants_ids(client, self)):
            self.asked = True
            client.ask(client.primary, self.request(self.amount), self)

    def missed(self) -> None:
        """Request larger blocks from now on, because a caller had to wait."""
        self.amount = min(self.amount * 2, self.maximum)

    def answered(self, client: Allocator, peer: Peer,
                 answer: TakeOids.Answer | TakeTtids.Answer) -> None:
        self.asked = False
        width = answer.width if isinstance(answer, TakeTtids.Answer) else 1
        end = answer.first + answer.count * width
        is_in_range = answer.count <= self.amount and self.is_valid(client, answer.first, end)
        if not (is_in_range and (width == 1 or client.table and width == client.table.partitions)):
            client.operations.retry_soon(client)
            raise ProtocolError('the ids from %#x to %#x are not valid for this client'
                                % (answer.first, end))
        if client.sites is None or may_use_ids(client, self, answer.first, end):
            self.put(answer.first, answer.count, width)
        client.operations.resume_stalled(client)
        self.refill(client)

    def refused(self, client: Allocator, peer: Peer, error: Error) -> None:
        self.asked = False
        client.operations.retry_soon(client)

    def lost(self, client: Allocator, peer: Peer) -> None:
        self.asked = False


def wants_ids(client: Allocator, pool: Pool) -> bool:
    """Return whether to take such ids from this site.  The commits for which a fenced site waits
    need oids.  Those of a standby would not be valid upstream."""
    return bool(client.may_write or pool is client.oids and not client.table.follows)


def may_use_ids(client: Allocator, pool: Pool, first: int, end: int) -> bool:
    """Return whether a new block is usable: no ttid may name a transaction of the other site."""
    return wants_ids(client, pool) and not (
        pool is client.ttids and any(first <= ttid < end for ttid in client.ttids_in_use()))


def ttids(amount: int) -> Pool:
    return Pool(TakeTtids, amount, limits.MAX_TTIDS_AHEAD,
                lambda client, first, end: term_of(first) == client.term == term_of(end - 1))


def oids(amount: int) -> Pool:
    return Pool(TakeOids, amount, limits.MAX_OIDS_AHEAD,
                lambda client, first, end: 0 < first and end <= MAX_OID + 1)


class Take(Operation):

    __slots__ = 'pool',

    def __init__(self, pool: Pool) -> None:
        super().__init__()
        self.pool = pool

    def resume(self, client: Allocator) -> None:
        pool = self.pool
        if pool.left:
            self.succeed(client, pool.take(client))
        else:
            if pool.asked:
                pool.missed()
            client.stall_write(self)
            pool.refill(client)

