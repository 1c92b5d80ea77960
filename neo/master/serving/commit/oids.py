"""Oids: given in blocks, each below a mark that is durable on the storages."""
from collections import Counter
from collections.abc import Callable, Collection

from ....cluster.nodes.node import Node, Peer, Refused
from ....protocol.packets import ReserveOids, TakeOids
from ....protocol.types import MAX_OID, ErrorCode
from ...round import Obedience, Round
from ...tables import Tables

MAX_WAITING = 100               # requests of one client


class LateMark(Obedience):
    """The context of a mark for a bypassed storage, which calls `on_durable(peer)`."""

    __slots__ = '_on_durable',

    def __init__(self, on_durable: Callable[[Peer], None]) -> None:
        self._on_durable = on_durable

    def answered(self, node: Node, peer: Peer, answer: object) -> None:
        self._on_durable(peer)

    def lost(self, node: Node, peer: Peer) -> None:
        self._on_durable(peer)          # it gets the mark again when it rejoins


class Oids:
    """`filled()` returns the storages that are catching up: they may be needed by the time the oids
    are given out.  One that `is_bypassed` is not awaited, but must not become readable while it
    `lacks_mark`; `on_marked()` is called when that has ended."""

    def __init__(self, node: Node, tables: Tables, filled: Callable[[], Collection[Peer]],
                 next_oid: int, reserved: int, is_bypassed: Callable[[str], bool],
                 on_marked: Callable[[], None]) -> None:
        self._node, self._tables, self._filled = node, tables, filled
        self._is_bypassed, self._on_marked = is_bypassed, on_marked
        self._late_marks: Counter[Peer] = Counter()     # that are not durable yet
        self._term = tables.term
        self._reserved = reserved           # how many at a time
        self.next = max(next_oid, 1)        # 0 is the root object
        self.mark = 0                       # durable everywhere: nothing below is given again
        self.asked = 0                      # the mark that is being made durable
        self.waiting: list[tuple[Peer, int, int]] = []      # with request ids and counts, in order

    # -- plain state --------------------------------------------------------------------------
    def are_left(self, count: int) -> bool:
        # The mark above them is an oid too.
        return self.next + count <= MAX_OID

    def take(self, count: int) -> int | None:
        """Return the first of `count` consecutive oids, or None until a mark is durable."""
        if self.next + count > self.mark:
            return None
        first = self.next
        self.next += count
        return first

    @property
    def reserved_up_to(self) -> int:
        """Return the oid from which none is given before another mark is durable."""
        return max(self.mark, self.asked, self.next)

    @property
    def unused(self) -> range:
        return range(self.next, self.mark)

    def resume(self, unused: range) -> None:
        """Give out what an interrupted term has left, since no new mark can become durable."""
        if unused and unused.stop <= self.next:     # a replica that lags may lack their mark
            self.next = unused.start
            self.mark = unused.stop

    # -- in a running cluster -----------------------------------------------------------------
    def seen(self, oid: int) -> None:
        """Never give out this imported oid.  Storages must learn of it too: they refuse oids far
        above all others."""
        if oid >= self.next:
            self.next = oid + 1
            self.reserve()

    def ask(self, peer: Peer, request_id: int, count: int) -> None:
        """Answer a client's request as soon as the oids can be given."""
        if not self.are_left(count):
            raise Refused(ErrorCode.REFUSED, 'no oids are left above %#x' % self.next)
        if [waiting for waiting, _, _ in self.waiting].count(peer) >= MAX_WAITING:
            raise Refused(ErrorCode.NOT_READY, 'too many requests for oids')
        self.waiting.append((peer, request_id, count))
        self.reserve(count)
        self._give()

    def reserve(self, count: int = 0) -> None:
        """Make a mark above the next `count` oids durable on all storages.  A new mark is requested
        when half of the last is used up, so that clients do not wait for it."""
        wanted = min(MAX_OID, self.next + count + self._reserved // 2)
        if wanted > max(self.mark, self.asked) and self.are_left(count):
            self.asked = min(MAX_OID, self.next + count + self._reserved)
            self._write(self.asked)

    def skip(self, next_oid: int, then: Callable[[], None]) -> None:
        """Give out no oid below `next_oid`, and call `then` when that is durable."""
        self.next = max(self.next, next_oid)
        if next_oid <= self.mark:
            then()
        else:
            self.flush(then)

    def flush(self, then: Callable[[], None]) -> None:
        """Write the mark, and call `then` when it is durable, with all that was sent before."""
        self.asked = max(self.asked, min(MAX_OID, self.next + self._reserved))
        self._write(self.asked, then)

    def _write(self, mark: int, then: Callable[[], None] = lambda: None) -> None:
        def written(answers: object) -> None:
            self.mark = max(self.mark, mark)
            self._give()
            then()
        bypassed = [peer for peer in self._filled() if self._is_bypassed(peer.id)]
        filled = [peer for peer in self._filled() if peer not in bypassed]
        needed = dict.fromkeys([*self._tables.present(), *filled], ReserveOids(mark))
        Round(self._node, self._tables, needed, written)
        for peer in bypassed:
            self._late_marks[peer] += 1
            self._node.ask(peer, ReserveOids(mark), LateMark(self._late_mark_ended))
        for peer in self._tables.holders():
            if peer not in needed and peer not in bypassed:
                self.send_mark(peer)

    def lacks_mark(self, peer: Peer) -> bool:
        return peer in self._late_marks

    def _late_mark_ended(self, peer: Peer) -> None:
        self._late_marks -= Counter([peer])
        if not self.lacks_mark(peer) and not self._term.is_over:
            self._on_marked()

    def send_mark(self, peer: Peer) -> None:
        """Send the mark to a storage that may get partitions soon, so that it can validate oids."""
        self._node.ask(peer, ReserveOids(max(self.mark, self.asked)), Obedience())

    def _give(self) -> None:
        node = self._node
        while self.waiting:
            peer, request_id, count = self.waiting[0]
            if peer.connection not in node.peers:
                pass                            # it has left
            elif not self.are_left(count):
                node.refuse(peer, request_id, ErrorCode.REFUSED,
                            'no oids are left above %#x' % self.next)
            else:
                # A block ends with a run, so that the next client gets runs of its own.
                beyond = (self.next + count) % self._tables.in_force.run
                count -= beyond if beyond < count else 0
                first = self.take(count)
                if first is None:
                    self.reserve(count)
                    return
                node.answer(peer, request_id, TakeOids.Answer(first, count))
            self.waiting.pop(0)
