"""Truncation of the cluster to a tid (docs/design/history.md).

    find       which transaction is the last one that stays?
    command    a table that starts a new timeline; once it is committed, no node can bypass it
    recover    in another term: in-doubt transactions are resolved as usual
    remove     each storage of a previous timeline removes what is above, durably, before it serves
               (starting/verification.py)
"""
from collections.abc import Collection
from typing import Any, NamedTuple

from ....cluster.ids import tid_text
from ....cluster.nodes.node import Node, Peer, Refused, refused
from ....cluster.notes.declared import CLEAN_CUTS, CleanCut
from ....cluster.table.partition_table import PartitionTable, read_only_text
from ....cluster.table.timeline_ids import Event
from ....cluster.table.timelines import PACKED, binding
from ....protocol.packets import FindLast, Truncate
from ....protocol.types import NO_PACK, Cut, ErrorCode
from ...announcements import ordered
from ...new_timelines import next_timeline
from ...notes import Notes
from ...tables import Tables
from ..commit.tids import Clock, Transactions
from .packing import Packing

REMEMBERED = 32                 # clean cuts


class Order(NamedTuple):
    """A truncation command, which outlives its term."""
    peer: Peer
    request_id: int
    cut: Cut
    answer: Any = None          # if it is not that of a Truncate


class Truncation:
    """The truncations of one term; `orders` are the unanswered ones, from earlier terms too."""

    def __init__(self, node: Node, tables: Tables, transactions: Transactions, packing: Packing,
                 orders: list[Order], notes: Notes, clock: Clock) -> None:
        self._node, self._tables, self._notes = node, tables, notes
        self._transactions, self._packing, self._orders = transactions, packing, orders
        self._clock = clock

    def check(self, tid: int) -> None:
        last_told, table = self._transactions.last_told, self._tables.newest
        if table.follows or table.site.offer is not None:
            raise Refused(ErrorCode.READ_ONLY, read_only_text(table))
        if tid > last_told == 0:
            raise refused('there is nothing to remove: the cluster has no transactions')
        if tid > last_told:
            raise refused('%s is above the last transaction, %s', tid_text(tid),
                          tid_text(last_told))
        if 0 < tid < table.packed:
            raise refused(PACKED, tid_text(tid), tid_text(table.packed))
        self._packing.wait_for_automatic()
        if not self._packing.is_over():
            raise refused('a pack is running: wait until it has finished (`neoctl print pack`)')

    def order(self, peer: Peer, request_id: int, tid: int, answers: Collection[Any]) -> None:
        """Truncate to the last transaction up to `tid` in the storages' `answers`.  Raises
        Refused."""
        self.check(tid)
        last = max([answer.tid for answer in answers if type(answer) is FindLast.Answer], default=0)
        if last < tid and not last:
            raise refused('%s is before the first transaction: nothing would be left. To remove'
                          ' everything: neoctl truncate 0x0', tid_text(tid))
        node, transactions, table = self._node, self._transactions, self._tables.newest
        is_marked = not last and (table.restoring or table.policies.placeholders)
        if last == transactions.last and not is_marked and all(
                cut.last <= last for cut in binding(table.cuts)):
            node.answer(peer, request_id, Truncate.Answer('there is nothing to remove: %s' % (
                'nothing was committed after ' + tid_text(last) if last
                else 'the cluster has no transactions')))
            return
        ordered(node, peer, 'removing all transactions%s', (
            ' after %s' % tid_text(last) if last else ''))
        table = table.suspending_deletion('a truncation')
        if table.restoring and not last:
            table = table.with_restore(False, table.policies)
        cut = self.cut(table, last, self.new_timeline(Event.TRUNCATION))
        self._orders.append(Order(peer, request_id, cut))

    def new_timeline(self, event: Event) -> bytes:
        """Return the id of a timeline that begins now."""
        return next_timeline(self._node, self._tables, self._notes, event, self._clock.stamp(),
                             self._transactions.last_given)

    def cut(self, table: PartitionTable, last: int, history: bytes) -> Cut:
        """Write a successor of `table` that branches to timeline `history` after tid `last`."""
        # No tid is given any more until that is committed, and then this term ends.
        cut = Cut(self._tables.history_of(table), history, last,
                  self._transactions.last_given, (), table.term, table.last_pack.tid)
        following = table.cut(cut)
        if not last:                    # where nothing is left, nothing was packed
            following = following.amended(packed=0, last_pack=NO_PACK, pruned=0,
                                          policies=table.policies._replace(placeholders=False))
        if cut.packed and table.last_pack.collected <= last:
            clean = [*self.clean_cuts(), history][-REMEMBERED:]
            self._notes.put(CLEAN_CUTS, *[CleanCut(timeline.hex()) for timeline in clean])
        self._tables.write(following)
        return cut

    def clean_cuts(self) -> tuple[bytes, ...]:
        """Return the timelines whose cut is known to have kept all completed collections."""
        noted = [cut.timeline for cut in self._notes.read(CLEAN_CUTS)]
        return tuple([cut.history for cut in self._tables.newest.cuts
                      if cut.history.hex() in noted])

    def answer_later(self, order: Order) -> None:
        self._orders.append(order)

    def answer(self) -> None:
        """Answer the commands after recovery: only those whose table was committed took effect."""
        node = self._node
        for peer, request_id, cut, answer in self._orders:
            if peer.connection not in node.peers:
                continue
            if cut in self._tables.in_force.cuts:
                node.answer(peer, request_id, answer or Truncate.Answer(
                    'all transactions after %s were removed: the last transaction is %s' % (
                        tid_text(cut.tid), tid_text(self._transactions.last_told)) if cut.tid
                    else 'all transactions were removed'))
            else:
                node.refuse(peer, request_id, ErrorCode.NOT_READY, 'nothing was removed: another'
                            ' master took over before the truncation was committed. Repeat the'
                            ' command')
        self._orders.clear()
