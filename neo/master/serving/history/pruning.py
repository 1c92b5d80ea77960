"""How the primary removes the metadata of emptied transactions (docs/design/history.md).

No storage knows by itself whether a transaction has a record left.  So a *round* follows each pack,
among all storages with a readable cell:

    survey     where do their candidates begin, and has one of them missed a step?
    propose    each names its next candidates of which it has no record itself
    ask        each says of which of all these it has a record
    prune      all remove the metadata of the others, durably
    confirm    all forget these candidates; the next step proposes again

The storages keep the candidates, so a round can be abandoned at any point.
"""
from collections.abc import Callable
from functools import partial
from typing import Any

from ....cluster.nodes.context import Gathering
from ....cluster.nodes.node import Node, Peer
from ....cluster.table.partition_table import PartitionTable
from ....protocol.limits import PRUNED_AT_ONCE
from ....protocol.packets import FindRecorded, ListEmptied, Prune, PrunedUpTo, SurveyPruning
from ...members import Members
from ...tables import Tables
from ..commit.tids import Transactions
from .holds import Holds
from .packing import Packing

PRUNE = 'prune'                 # timer
RETRY = .5                      # seconds after a round has failed
STEPS = 1 << 40                 # of one term


class Pruning:
    """The rounds of one term.  `on_over()` is called when the last one that was due has ended."""

    def __init__(self, node: Node, members: Members, tables: Tables, transactions: Transactions,
                 holds: Holds, packing: Packing, on_over: Callable[[], None]) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._transactions, self._holds = transactions, holds
        self._packing, self._on_over = packing, on_over
        self._covered: Any = None       # the `_subject` of the last round, unless another is wanted
        self._asking: Gathering | None = None
        self._rests = False             # until the timer, or for good
        self._last_step = tables.in_force.term * STEPS
        # Of the running round.
        self._partitions: dict[Peer, tuple[int, ...]] = {}      # the readable ones
        self._step = 0                  # the last one that all have applied, or need not
        self._sweep = 0                 # from this tid on, every transaction is a candidate
        self._stop = 0                  # the last transaction up to the limit, which stays

    # -- how far ----------------------------------------------------------------------------------
    def raised(self, table: PartitionTable) -> PartitionTable:
        """Return this table with a pack, and with `pruned` raised as far as the pack may."""
        pruned = self._target(table)
        return table if pruned <= table.pruned else table.amended(pruned=pruned)

    def is_behind(self, table: PartitionTable) -> bool:
        """Return whether another pack up to the same tid could remove more metadata."""
        return self._target(table) > min(table.pruned, table.last_pack.tid)

    def _target(self, table: PartitionTable) -> int:
        return min(table.packed, self._holds.for_copies()) if table.policies.prunes else 0

    def _limit(self) -> int:
        """An adopted pack removes nothing, and an import may still add tids below a pack."""
        table = self._tables.in_force
        limit: int = min(table.pruned, table.last_pack.tid, self._transactions.last_told)
        return limit

    # -- when -------------------------------------------------------------------------------------
    def is_over(self) -> bool:
        """Return whether all connected readable copies are packed and pruned alike."""
        return self._asking is None and not self._is_wanted() and self._packing.is_over()

    def _is_wanted(self) -> bool:
        return bool(self._limit()) and self._covered != self._subject()

    def _subject(self) -> Any:
        table = self._tables.in_force
        return table.last_pack, table.pruned, table.readable

    def want(self) -> None:
        self._covered = None
        self.advance()

    def advance(self) -> None:
        """Begin a round if one is wanted, and possible."""
        if self._asking is not None or self._rests or not (
                self._is_wanted() and self._packing.has_run()):
            return
        table, storages = self._tables.in_force, self._members.storages
        if not all(id in storages for id in table.readers()):
            self._fail()
            return
        self._covered = self._subject()
        self._partitions = {
            storages[id]: tuple([partition for partition, ids in enumerate(table.readable)
                                 if id in ids])
            for id in table.readers()}
        self._ask_all(SurveyPruning(self._limit()), self._surveyed)

    def timer(self) -> None:
        if self._rests:
            self._rests = False
            self.advance()
            self._report()

    def give_up(self) -> None:
        if self._asking is not None:
            self._asking.cancel()
        self._asking, self._rests = None, True

    def _fail(self) -> None:
        self._covered, self._rests = None, True
        self._node.set_timer(PRUNE, self._node.now + RETRY)

    def _report(self) -> None:
        if self.is_over():
            self._on_over()

    # -- a round ----------------------------------------------------------------------------------
    def _ask_all(self, packet: Any, then: Callable[[list[Any]], None]) -> None:
        self._ask(dict.fromkeys(self._partitions, packet), then)

    def _ask(self, questions: dict[Peer, Any], then: Callable[[list[Any]], None]) -> None:
        def done(node: Node, answers: dict[Peer, Any]) -> None:
            self._asking = None
            if all(type(answers[peer]) is question.Answer for peer, question in questions.items()):
                then(list(answers.values()))
            else:
                self._fail()
        self._asking = Gathering(self._node, questions, done)

    def _surveyed(self, answers: list[SurveyPruning.Answer]) -> None:
        self._stop = min(self._limit(), max(answer.last for answer in answers))
        self._step = min(self._last_step, max(answer.confirmed for answer in answers))
        # A storage that has missed a step may have any metadata that the others have removed.
        self._sweep = min(answer.sweep if answer.applied >= self._step else 0 for answer in answers)
        self._propose(min(self._sweep, *[answer.first for answer in answers]))

    def _propose(self, start: int) -> None:
        if start < self._stop:
            self._ask_all(ListEmptied(start, self._stop, self._sweep),
                          partial(self._proposed, start))
        else:
            self.advance()
            self._report()

    def _proposed(self, start: int, answers: list[ListEmptied.Answer]) -> None:
        end = min(self._stop, *[answer.next for answer in answers])
        tids = sorted({tid for answer in answers for tid in answer.tids if start <= tid < end})
        if len(tids) > PRUNED_AT_ONCE:
            tids, end = tids[:PRUNED_AT_ONCE], tids[PRUNED_AT_ONCE]
        if end <= start:
            self._fail()
        elif tids:
            self._ask({peer: FindRecorded(partitions, tuple(tids))
                       for peer, partitions in self._partitions.items()},
                      partial(self._found, tids, end))
        else:
            self._confirm(end)

    def _found(self, tids: list[int], end: int, answers: list[FindRecorded.Answer]) -> None:
        emptied = set(tids).difference(*[answer.tids for answer in answers])
        if emptied:
            self._step = self._last_step = self._last_step + 1
            self._ask_all(Prune(self._step, tuple(sorted(emptied))), lambda _: self._confirm(end))
        else:
            self._confirm(end)

    def _confirm(self, end: int) -> None:
        for peer in self._partitions:
            if peer.connection in self._node.peers:
                self._node.send(peer, PrunedUpTo(self._step, end))
        self._propose(end)
