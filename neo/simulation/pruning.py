"""The metadata that packs have removed: the disks remember it, so that the oracles can judge."""
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any

from ..cluster.ids import term_of
from ..protocol.packets import PrunedUpTo
from .history import was_removed
from .past import Past

ROUNDS = 3                      # over the same tids: a late copy or a pack asks for another one


class Progress:
    """Counts the steps of pruning from now on.  Rounds that repeat endlessly stop counting."""

    def __init__(self, world: Any) -> None:
        self.steps = 0
        self._confirmed = Counter[tuple[str, int]]()    # by storage and tid
        world.packet_oracles.append(self._observe)

    def _observe(self, sender: Any, receiver: Any, packet: Any, request_id: int) -> None:
        if type(packet) is PrunedUpTo:
            place = receiver.name, packet.stop
            self._confirmed[place] += 1
            if self._confirmed[place] <= ROUNDS:
                self.steps += 1


def put_back(past: Past, disks: Iterable[Any]) -> None:
    """Add the pruned transactions of the present timeline to `past.transactions`."""
    for tid, ttid, oids in sorted(set().union(*[disk.pruned for disk in disks])):
        if tid not in past.transactions and not was_removed(past.cuts, tid, term_of(ttid)):
            past.transactions[tid] = ttid, oids
            past.pruned.add(tid)


def pruned(history: Any, past: Past) -> Iterator[str]:
    """Exactly the transactions without a record are pruned, below the last one up to the limit."""
    recorded = {tid for _, tid in {*past.data, *past.chunks} - past.packed}
    limit = min(past.prunable, past.pack.tid)
    last = max([tid for tid in past.transactions if tid <= limit], default=0)
    for tid in sorted(past.transactions):
        if tid in past.pruned and (tid in recorded or tid >= last):
            yield 'the metadata of %d is gone, although %s' % (
                tid, 'it has a record' if tid in recorded else 'the last to stay is %d' % last)
        elif tid < last and tid not in recorded and tid not in past.pruned:
            yield 'the metadata of %d is there, although it has no record' % tid
