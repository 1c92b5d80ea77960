"""Transactions that are being finished, and the allocation of tids and ttids."""
import logging
from collections import Counter, deque
from collections.abc import Callable, Collection
from typing import Any

from ....cluster.ids import first_ttid, tid_after, tid_at, time_of
from ....cluster.nodes.context import Context
from ....cluster.nodes.node import Node, Peer, Refused
from ....cluster.nodes.system_clock import NOISE
from ....cluster.placement import Placement
from ....protocol import limits
from ....protocol.limits import CLOCK_TOLERANCE, MAX_TTIDS_AHEAD
from ....protocol.packets import DropLocked, Error, Finish, Lock
from ....protocol.types import ErrorCode, Spent
from ...new_timelines import clock_correction, followed_offsets
from ...tables import Tables

# Why a storage does not lock what its client has not stored there as it says.
NEVER_VOTED = ErrorCode.UNKNOWN_TTID, ErrorCode.REFUSED
Changes = list[tuple[int, Collection[int]]]     # tids, with the oids that have changed


class Finishing(Context):
    """A transaction that has its tid and waits for its storages to lock it; the context of its
    locks."""

    __slots__ = ('_transactions', 'ttid', 'tid', 'changes', 'client', 'request_id', 'storages',
                 'waiting', 'refusal', 'asked', 'missed_by', 'slowest', 'took', 'spent', 'rows',
                 'sequence')

    def __init__(self, transactions: 'Transactions', ttid: int, changes: Changes, client: Peer,
                 request_id: int, storages: list[Peer]) -> None:
        self._transactions, self.ttid = transactions, ttid
        self.changes = changes              # the invalidations for other clients
        self.tid = changes[-1][0]           # for an import, its last tid
        self.sequence = transactions.sequence
        self.client, self.request_id = client, request_id
        self.rows: tuple[int, ...] = ()     # the partitions that it writes to
        self.storages = storages            # that voted
        self.waiting = set(storages)        # those that have not answered
        self.refusal: Error | None = None   # of one that has not voted so
        self.asked = 0.0                    # when Lock was sent
        # Called with a storage that is catching up, and has not voted.
        self.missed_by: Callable[[Peer], None] = lambda peer: None
        # The id of the one that took longest to lock it, its seconds, and where they went.
        self.slowest: str | None = None
        self.took = 0.0
        self.spent: Spent | None = None

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        if type(answer) is Lock.Answer:
            self.slowest, self.took, self.spent = peer.id, node.now - self.asked, answer.spent
            peer.data.locks.add(self.took)
        self.waiting.discard(peer)
        if self.waiting or self._transactions.by_ttid.get(self.ttid) is not self:
            return
        if self.refusal is not None and self.storages:
            # Before any later tid is acknowledged: a recovery keeps what is below that.
            storages, self.storages = self.storages, []
            self.waiting = set(storages)
            for storage in storages:
                node.ask(storage, DropLocked(self.ttid), Dropping(self))
        else:
            self._transactions.on_end(self._transactions.ended(self))

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        """Handle a vote that the client claimed falsely, which is not the storage's fault."""
        if peer.id not in self._transactions.tables.readers():
            if error.error in NEVER_VOTED:
                self.missed_by(peer)
                self.storages.remove(peer)
                self.answered(node, peer, None)
                return
            node.part(peer, 'it refuses to lock a transaction that it voted for:'
                      ' %s' % error.message)
            self.lost(node, peer)
            return
        self.refusal = error
        self.storages.remove(peer)
        self.answered(node, peer, None)

    def lost(self, node: Node, peer: Peer) -> None:
        # Nothing is acknowledged until a table that marks it out of date is committed.
        self._transactions.tables.when_in_force(lambda: self.answered(node, peer, None))


class Dropping(Context):

    __slots__ = 'transaction',

    def __init__(self, transaction: Finishing) -> None:
        self.transaction = transaction

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        self.transaction.answered(node, peer, answer)

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        node.part(peer, 'it cannot drop a transaction: %s' % error.message)
        self.lost(node, peer)

    def lost(self, node: Node, peer: Peer) -> None:
        self.transaction.lost(node, peer)       # it is out of date then


class Transactions:
    """The transactions of one term.  No tid is acknowledged before every lower one is locked
    everywhere: `on_end(ended)` is called with those that may be acknowledged, in tid order."""

    def __init__(self, tables: Tables, last_told: int, last_given: int,
                 on_end: Callable[[list[Finishing]], None]) -> None:
        self.tables, self.on_end = tables, on_end
        self.first_ttid = self.next_ttid = first_ttid(tables.in_force.term)
        self.sequence = 0               # of the last commit: see Invalidate
        self.last_given = last_given    # highest tid chosen for a transaction
        self.last_told = last_told      # highest acknowledged tid
        self.finishing: deque[Finishing] = deque()      # in tid order
        self.by_ttid: dict[int, Finishing] = {}         # the same
        # Those that wait for a table, by ttid, with request ids
        self.parked: dict[int, tuple[Peer, Finish, int]] = {}
        self._objects: Counter[Peer] = Counter()        # their objects, by client

    @property
    def last_in_finish(self) -> int:
        """Return the highest tid that was chosen and not acknowledged, or 0."""
        return self.finishing[-1].tid if self.finishing else 0

    def are_over(self, tid: int) -> bool:
        """Return whether all transactions up to this tid were acknowledged or dropped."""
        return not self.finishing or self.finishing[0].tid > tid

    def idle_until(self, now: float) -> int:
        """Return a tid up to which no transaction can follow the last acknowledged one.  Later tids
        must be chosen by a clock that has reached `now`."""
        until = tid_at(now) - 1
        if self.finishing:
            first_tid, _ = self.finishing[0].changes[0]
            until = min(until, first_tid - 1)
        return until

    @property
    def last(self) -> int:
        """Return the highest tid of the current timeline, including those being finished.  After a
        truncation `last_given` is higher: only a removed transaction may come back with its tid."""
        return max(self.last_told, self.last_in_finish)

    @property
    def are_under_way(self) -> bool:
        return bool(self.finishing or self.parked)

    def are_left(self, count: int) -> bool:
        return self.next_ttid + count <= self.first_ttid + (1 << limits.TTID_BITS)

    def take_ttids(self, count: int, width: int) -> tuple[int, int]:
        """Allocate `count` slots of `width` ttids; return the first ttid, and the actual width.  In
        the second half of the term's ttids the width is 1, so that they do not run out early."""
        if self.next_ttid - self.first_ttid + (MAX_TTIDS_AHEAD + 1) * width > (
                1 << limits.TTID_BITS - 1):
            width = 1
        first = -(-self.next_ttid // width) * width
        self.next_ttid = first + count * width
        return first, width

    def park(self, peer: Peer, packet: Finish, request_id: int) -> None:
        """Defer a *finish*.  Raises Refused if the client has implausibly many objects waiting."""
        objects = len(packet.oids) + len(packet.checked) + sum(
            [len(imported.oids) for imported in packet.imposed])
        if self._objects[peer] + objects > limits.MAX_VALUES:
            raise Refused(ErrorCode.NOT_READY, 'this client already has transactions with %d'
                          ' objects waiting' % self._objects[peer])
        self._objects[peer] += objects
        self.parked[packet.ttid] = peer, packet, request_id

    def are_parked(self, peer: Peer) -> bool:
        return peer in self._objects

    def take_parked(self) -> list[tuple[Peer, Finish, int]]:
        """Remove and return the parked transactions, unless a table is pending."""
        if self.tables.pending:
            return []
        parked = list(self.parked.values())
        self.parked.clear()
        self._objects.clear()
        return parked

    def finish(self, ttid: int, oids: Collection[int], imposed: Collection[Any],
               storages: list[Peer], client: Peer, request_id: int, clock: float,
               placement: Placement) -> Finishing:
        """Choose the tid of `ttid`; it is in the same partition.  `imposed` is [(tid, oids)],
        increasing and above `last`, or empty.  Raises OverflowError when tids are exhausted."""
        changes: Changes = list(imposed) or [
            (tid_after(self.last_given, clock, ttid, placement), oids)]
        assert changes[0][0] > self.last and self.last_given >= self.last_told
        self.sequence = max(self.sequence + 1, self.next_ttid)
        transaction = Finishing(self, ttid, changes, client, request_id, storages)
        self.last_given = max(transaction.tid, self.last_given)
        self.finishing.append(transaction)
        self.by_ttid[ttid] = transaction
        return transaction

    def ended(self, transaction: Finishing) -> list[Finishing]:
        """Return what may be acknowledged now that all storages of `transaction` have answered.  A
        transaction with a `refusal` is not committed."""
        told = []
        if self.by_ttid.get(transaction.ttid) is transaction:
            while self.finishing and not self.finishing[0].waiting:
                transaction = self.finishing.popleft()
                del self.by_ttid[transaction.ttid]
                told.append(transaction)
                if transaction.refusal is None:
                    self.last_told = transaction.tid
        return told

    def give_up(self) -> None:
        """Abandon the unfinished transactions; the next term resolves them."""
        self.by_ttid.clear()


class Clock:
    """The time for tids, which never runs ahead of what the storages consider plausible.  An offset
    is the seconds by which a storage's clock is ahead of `node.now`."""

    def __init__(self, node: Node, storages: Collection[Peer], last_tid: int,
                 last_event: int) -> None:
        self._node = node
        self._followed = followed_offsets(storages)
        offsets = [peer.data.clock_offset for peer in storages]
        self._ahead = max(offsets)              # the largest offset
        votes = sorted([0.0, *offsets])
        self._behind = min(0.0, votes[(len(votes) - 1) // 2])
        self._lag = votes[len(votes) // 2]      # of `node.now`, behind half of the nodes
        self._offset = clock_correction(node, self._followed.values())      # added to `node.now`
        self._offsets = [(node.now, self._offset)]      # of this term, each with its start
        self._used = min(0.0, self._offset)             # the offset that cannot be taken back
        if time_of(max(last_tid, last_event)) > node.now + self._used:
            self._used = self._offset
        if self._offset < node.system_clock.followed:
            node.log('the clock of this master is %.0f s ahead of those of all storages: it is not'
                     ' used for tids', node.system_clock.followed - self._offset,
                     level=logging.WARNING)
        elif min(offsets) > CLOCK_TOLERANCE:
            node.log('the clock of this master is %.0f s behind those of all storages',
                     min(offsets), level=logging.WARNING)
        ahead = time_of(last_tid) - self.time() if last_tid else 0.0
        if ahead > CLOCK_TOLERANCE:
            node.log('the last transaction is %.0f s ahead of the clock: new tids continue from'
                     ' there', ahead, level=logging.WARNING)

    @property
    def is_behind(self) -> bool:
        """Whether half of the nodes are ahead of this master, with the steps that it follows."""
        return self._lag - self._node.system_clock.followed > CLOCK_TOLERANCE

    def time(self) -> float:
        return self._node.now + self._offset

    @property
    def offset(self) -> float:
        return self._offset

    def stamp(self) -> float:
        """Return the time for a tid, or for an event that later tids must follow."""
        self._used = self._offset
        return self._node.now + self._offset

    def learn(self, storage: str, offset: float) -> None:
        """Record a storage's offset, with the steps of its clock that have lasted."""
        self._followed[storage] = offset

    def follow(self) -> bool:
        """Take up a step forward that has lasted, and return whether there was one."""
        offset = clock_correction(self._node, self._followed.values())
        if offset - self._offset <= NOISE:
            return False
        self._node.log("tids follow the system's clock, by %.0f s", offset - self._offset)
        self._offset = offset
        self._offsets.append((self._node.now, offset))
        return True

    def take_back(self) -> bool:
        """Undo the steps that have ended before `stamp` used them.  Return whether there were any.
        """
        offset = max(self._used, clock_correction(self._node, self._followed.values()))
        if self._offset - offset <= NOISE:
            return False
        self._node.log("tids follow the system's clock back, by %.0f s: none has used that step",
                       self._offset - offset)
        self._offset = offset
        self._offsets = [(start, min(earlier, offset)) for start, earlier in self._offsets]
        return True

    def promised_time(self) -> float:
        """Return a time that no later tid is before, for the end of a backup."""
        return min(self.agreed_time(), self._node.now + self._used)

    def agreed_time(self) -> float:
        """Return a time that tids and most nodes have reached."""
        votes = sorted([self._node.system_clock.followed, *self._followed.values()])
        return max(0.0, self._node.now + min(self._offset, votes[(len(votes) - 1) // 2]))

    def cautious_time(self) -> float:
        """Return a time that this master and most nodes have reached, for removing history.  It
        follows no step: that would end holds, and age the tids that were given before."""
        return max(0.0, self._node.now + self._behind)

    def followed_before(self, seconds: float) -> float:
        """Return by how much tids had followed steps so long ago, in this term."""
        then = self._node.now - seconds
        return max([0.0, *[offset for start, offset in self._offsets if start <= then]])

    def ahead(self, tid: int) -> float:
        """Return how many seconds `tid` is ahead of every clock."""
        return time_of(tid) - self._node.now - max(self._ahead, self._offset, 0.0)
