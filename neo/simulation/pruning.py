"""The metadata that packs have removed: the disks remember it, so that the oracles can judge."""
from collections.abc import Iterable, Iterator
from typing import Any

from ..cluster.ids import term_of
from ..cluster.table.timelines import was_removed
from .past import Past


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
