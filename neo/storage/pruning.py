"""A storage's part in removing the metadata of emptied transactions
(master/serving/history/pruning.py).

It remembers the candidates until the primary confirms that all storages have dealt with them.  Only
the lowest one is durable: after a restart, every transaction from there on is a candidate.
"""
from collections.abc import Callable, Collection
from typing import Any

from ..cluster.nodes.node import Peer, Refused, refused
from ..cluster.table.partition_table import PartitionTable
from ..protocol.limits import PRUNED_AT_ONCE
from ..protocol.packets import (FindRecorded, ListEmptied, Prune, PrunedUpTo, PruningWanted,
                                SurveyPruning)
from ..protocol.types import MAX_ID, ClusterState, ErrorCode
from .base import StorageBase
from .commit.transactions import Transactions
from .conditions import Conditions
from .engine.interface import BrokenData
from .pruning_candidates import Candidates
from .replication.damage import Damage
from .replication.watermarks import Cells

PRUNE = 'prune'                 # background work
DOUBT = 3600.0                  # seconds until a round returns to what was kept in doubt

Step = ListEmptied | FindRecorded | Prune


class Pruner:

    def __init__(self, node: StorageBase, transactions: Transactions, damage: Damage,
                 conditions: Conditions, cells: Cells) -> None:
        self._node, self._transactions, self._damage = node, transactions, damage
        self._conditions, self._cells = conditions, cells
        # The last step that was applied here, and the last one that all storages have applied.
        # `_is_stale`: a partition that is not readable yet may get metadata that others prune.
        self._history, first, self._applied, self._confirmed, self._is_stale = node.state.pruning
        self._surveyed = Candidates(first)      # a round may confirm these …
        self._fresh = Candidates()              # … but not those that came after its survey
        self._upto = first              # all later transactions are among the surveyed anyway
        self._doubt, self._doubt_until = MAX_ID, 0.0    # the lowest tid that was kept in doubt
        self._has_asked = False         # for a round, since the last survey
        self._waiting: tuple[Peer, int, Step] | None = None     # for a slice

    # -- candidates -------------------------------------------------------------------------------
    def add(self, tids: Collection[int] | None) -> None:
        """Reconsider these transactions, or all: they have lost a record, or were copied."""
        node = self._node
        if tids is None:
            self._fresh.add_from(0)
        elif tids := [tid for tid in tids if tid < self._upto]:
            self._fresh.add(tids)
        else:
            return
        self._save()
        if node.phase == ClusterState.RUNNING and node.table.pruned and not self._has_asked:
            self._has_asked = True
            node.send(node.master, PruningWanted())

    def table_committed(self, before: PartitionTable | None, table: PartitionTable) -> None:
        """Reconsider everything once a partition is readable that has missed a pack or a step."""
        node = self._node
        if self._is_stale and before is not None and any(
                node.id not in before.readable[partition] for partition in node.readable):
            self.add(None)
        last = max(table.last_pack.tid, table.last_pack.collected, table.pruned)
        behind = self._cells.complete.values()
        self._is_stale = self._is_stale and self._lacks_some(table) or any(
            tid < last or not tid for tid in behind)
        self._save()

    def _lacks_some(self, table: PartitionTable) -> bool:
        return self._node.id in table.out_of_date or self._node.id in table.corrupted

    def _save(self) -> None:
        first = min(self._surveyed.first, self._fresh.first, self._doubt)
        value = self._history, first, self._applied, self._confirmed, self._is_stale
        if value != self._node.state.pruning:
            self._node.state.put(pruning=value)
            self._node.lazily()

    # -- a round ----------------------------------------------------------------------------------
    def survey(self, upto: int) -> SurveyPruning.Answer:
        node, candidates = self._node, self._surveyed
        self._check_limit(upto)
        if self._transactions.locked_below(upto + 1) is not None:
            raise Refused(ErrorCode.NOT_READY, 'an earlier transaction is still locked')
        if self._history != node.state.history:     # tids may have been used again
            self._history = node.state.history
            candidates.add_from(0)
        if node.now >= self._doubt_until:
            candidates.add_from(self._doubt)
            self._doubt = MAX_ID
        candidates.merge(self._fresh)
        self._fresh, self._has_asked, self._upto = Candidates(), False, max(upto, self._upto)
        self._save()
        return SurveyPruning.Answer(
            self._carefully(candidates.first, 0, node.engine.last_tid, upto), candidates.first,
            candidates.sweep, self._applied, self._confirmed)

    def _check_limit(self, tid: int) -> None:
        if tid > self._node.table.pruned:
            raise refused('the partition table does not allow pruning up to %#x', tid)

    def request(self, peer: Peer, request_id: int, packet: Step) -> None:
        """Answer in the next slice, so that clients keep their share of the time."""
        self._drop_request()
        self._waiting = peer, request_id, packet
        self._node.want_slices(PRUNE)

    def stop(self) -> None:
        self._has_asked = False
        self._drop_request()

    def _drop_request(self) -> None:
        node, waiting, self._waiting = self._node, self._waiting, None
        node.no_slices(PRUNE)
        if waiting is not None and waiting[0].connection in node.peers:
            node.refuse(waiting[0], waiting[1], ErrorCode.NOT_READY, 'the round was interrupted')

    def slice(self, amount: int) -> None:
        assert self._waiting is not None
        node, (peer, request_id, packet), self._waiting = self._node, self._waiting, None
        node.no_slices(PRUNE)
        try:
            answer = (self._list(packet) if isinstance(packet, ListEmptied) else
                      self._prune(packet) if isinstance(packet, Prune) else self._find(packet))
        except Refused as error:
            node.refuse(peer, request_id, error.error, str(error))
        else:
            self._save()
            node.answer(peer, request_id, answer)

    def _list(self, packet: ListEmptied) -> ListEmptied.Answer:
        node, start, stop = self._node, packet.start, packet.stop
        self._check_limit(stop)
        limit, sweep = min(PRUNED_AT_ONCE, node.amounts.fill_rows), max(start, packet.sweep)
        self._surveyed.add_from(sweep)          # another primary must finish this sweep
        swept = [] if sweep >= stop else self._carefully(
            sweep, [], node.engine.metadata_tids, sweep, stop, limit + 1)
        tids = sorted({*swept, *self._surveyed.single(start, stop, limit + 1)})
        tids, next = tids[:limit], tids[limit] if len(tids) > limit else stop
        recorded = set(self._recorded(tids, node.readable))
        return ListEmptied.Answer(tuple([tid for tid in tids if tid not in recorded]), next)

    def _find(self, packet: FindRecorded) -> FindRecorded.Answer:
        if not self._node.readable.issuperset(packet.rows):
            raise Refused(ErrorCode.NOT_HERE, 'some of these partitions are not readable here')
        return FindRecorded.Answer(tuple(self._recorded(list(packet.tids), packet.rows)))

    def _recorded(self, tids: list[int], partitions: Collection[int]) -> list[int]:
        """Return the tids that have a record in these partitions, or may have one."""
        node, damage = self._node, self._damage
        if not tids or not damage.unnamed.isdisjoint(partitions):
            return self._in_doubt(tids)
        hidden = node.engine.hidden_from()
        if hidden is not None and hidden <= max(tids):
            self._in_doubt([max(hidden, min(tids))])    # its records count until they are cleaned
        found = self._carefully(min(tids), tids, node.engine.recorded, tids, node.placement,
                                partitions)
        corrupt = {tid for tid, oid in damage.places if oid is not None}
        return sorted(corrupt.intersection(tids).union(found))

    def _prune(self, packet: Prune) -> Prune.Answer:
        node = self._node
        self._check_limit(max(packet.tids, default=0))
        self._carefully(min(packet.tids, default=MAX_ID), None, node.engine.prune, packet.tids)
        self._applied = max(self._applied, packet.step)
        self._is_stale |= self._lacks_some(node.table)
        if any(oid is None and tid in packet.tids for tid, oid in self._damage.places):
            self._damage.retry(self._damage.partitions())       # it needs no repair any more
        node.durable()                  # the storages that proposed these will forget them
        return Prune.Answer()

    def confirm(self, packet: PrunedUpTo) -> None:
        self._surveyed.forget_below(min(packet.stop, self._upto))
        self._applied = max(self._applied, packet.step)
        self._confirmed = max(self._confirmed, packet.step)
        self._save()

    def _carefully(self, tid: int, default: Any, method: Callable[..., Any], *args: Any) -> Any:
        """Call the engine.  If it meets corrupt data, a later round returns to this tid."""
        try:
            return method(*args)
        except BrokenData as error:
            self._conditions.broken(error)
            self._in_doubt([tid])
            return default

    def _in_doubt(self, tids: list[int]) -> list[int]:
        if self._doubt == MAX_ID:
            self._doubt_until = self._node.now + DOUBT
        self._doubt = min([self._doubt, *tids])
        return tids
