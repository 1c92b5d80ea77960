"""Loading in batches the two revisions that the resolution of each conflict needs.

This only fills the cache.  The resolver still loads each revision by its serial."""
from collections.abc import Iterator, Mapping
from contextlib import suppress

from ...protocol import limits
from ...protocol.types import Record
from ..cache.cache import OVERHEAD
from ..core.client import Client
from ..core.operation import DONE, Operation
from ..exception import NEOStorageError, NoObject, NoRevision
from ..session.access import Session
from .part import size_of
from .transactions import Unresolved

FEWEST = 3              # revisions for which a batch is faster than single loads
CACHE_SHARE = 0.25      # that a batch may take, so that it does not evict itself

Serials = dict[int, int]        # by oid


def prefetched(session: Session, conflicts: list[Unresolved],
               records: Mapping[int, Record]) -> Iterator[Unresolved]:
    """Yield the conflicts, and load the revisions of each batch before its turn."""
    # The first one often ends the commit, and then nothing must be loaded for the others.
    yield conflicts[0]
    room = session.core.cache.max_size * CACHE_SHARE
    for batch in _batches(conflicts[1:], records, room):
        bases = {}
        committed = {}
        for oid, base, serial, is_check in batch:
            if is_check:                # the commit ends here
                break
            if base and serial:
                bases[oid] = base
                committed[oid] = serial
        if len(bases) >= FEWEST:
            with suppress(NEOStorageError, NoObject, NoRevision):   # left to the resolver
                _load(session, bases)
                _load(session, committed)
        yield from batch


def _batches(conflicts: list[Unresolved], records: Mapping[int, Record],
             room: float) -> Iterator[list[Unresolved]]:
    """Assume that an object's other revisions are about as large as its new one."""
    batch: list[Unresolved] = []
    size = 0
    for conflict in conflicts:
        batch.append(conflict)
        if record := records.get(conflict.oid):
            size += 2 * (size_of(record) + OVERHEAD)
        if size >= room or len(batch) == limits.LOADS_AT_ONCE:
            yield batch
            batch = []
            size = 0
    yield batch


def _load(session: Session, serials: Serials) -> None:
    """Cache revisions that were all current at one time, and thus at the newest one's tid."""
    core = session.core
    missing = {}
    for oid, tid in serials.items():
        entry = core.cache.peek(oid, tid + 1)
        if entry is None or entry.tid != tid:   # its invalidation may be on the way
            missing[oid] = tid
    if len(missing) < FEWEST:
        return
    newest = max(missing.values())
    session.run(core.hear_of, newest)   # loads wait for a prefetch only at a known snapshot
    if newest > core.heard:
        return
    session.call(core.prefetch, list(missing), newest + 1)
    # Only one revision of an object can be prefetched at a time.
    for oid, tid in missing.items():
        session.run(_wait_for_prefetch, core, oid, tid)


def _wait_for_prefetch(core: Client, oid: int, tid: int) -> Operation:
    if oid in core.prefetches.coming:
        return core.load_before(oid, tid + 1)
    return DONE
