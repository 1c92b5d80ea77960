"""Catching up with an upstream that has pruned transactions before they were copied
(docs/design/standby.md, "Pruned transactions").

Their deletions are gone without a trace.  So both clusters list their objects as of the last copied
transaction, and those that only the standby has are deleted in a transaction of its own.
"""
from collections.abc import Callable, Iterator
from contextlib import closing
from heapq import merge
from itertools import chain, groupby, islice
from operator import itemgetter

from ..client.packing.deletions import METADATA
from ..cluster.ids import without_chunks
from ..protocol.checksum import NO_DATA
from ..protocol.types import CHUNKS, REMOVED_BY_PACK, Record, StoredMetadata
from .batch import Batch
from .connection import Site, State

DELETED_AT_ONCE = 2000          # objects


class Diverged(Exception):
    """The upstream has another revision of the object `args[0]` than the standby has copied."""


def free_tids(there: Site, after: int, pruned: int) -> range:
    """Return the first run of tids above `after`, up to `pruned`, that no transaction has."""
    for metadata in there.transactions(after, pruned):
        if metadata.tid > after + 1:
            return range(after + 1, metadata.tid)
        after = metadata.tid
    return range(after + 1, pruned + 1)


def leftovers(here: Site, ours: State, there: Site, theirs: State) -> Iterator[int]:
    """Yield the oids, blob chunks included, whose last revision here the upstream no longer has in
    any copy.  Each was deleted, or a later revision follows.  Raises Diverged."""
    before = ours.last + 1
    both = merge(((*serial, True) for serial in here.serials(ours.table, before)),
                 ((*serial, False) for serial in there.serials(theirs.table, before)))
    for oid, group in groupby(both, itemgetter(0)):
        # Copies may differ while they are packed: the latest revision counts.
        found = {is_here: (tid, exists) for _, tid, exists, is_here in sorted(group)}
        tid, exists = found.get(True, (0, False))
        their_tid, remains = found.get(False, (0, False))
        # A seeded standby has only the chunks that a blob names, possibly under a later tid.
        if remains and their_tid != tid and oid < CHUNKS:
            raise Diverged(oid)
        if exists and not remains:
            yield oid


def delete(here: Site, state: State, oids: Iterator[int], tids: range,
           check: Callable[[int], None]) -> int:
    """Delete the objects in transactions with these tids, and return their number.  `check(last)`
    is called before each commit with the last tid so far, and raises to prevent it."""
    count = 0
    for tid in tids:
        some = tuple(chain(islice(oids, DELETED_AT_ONCE), oids if tid == tids[-1] else ()))
        if not some:
            break
        check(tid - 1)
        with closing(Batch(here, state, 1)) as batch:
            batch.add(StoredMetadata(tid, 0, *METADATA, without_chunks(some)), (
                Record(oid, None, tid, REMOVED_BY_PACK, NO_DATA, None, None) for oid in some))
            batch.commit()
        count += len(some)
    return count
