"""Loads from the readers of storages: what to ask them, and which answers to believe.

The thread that needs an object plans the requests without the core's lock, sends them on read
connections of its own, and takes the lock once to cache the answers (docs/design/reads.md).
"""
from collections.abc import Callable, Container, Sequence
from typing import TYPE_CHECKING, Any

from ...cluster.nodes.node import Peer
from ...protocol.checksum import matches
from ...protocol.limits import TRAIL
from ...protocol.packets import LeaveTrail, ReadSnapshot
from ...protocol.types import CHUNKS, ClusterState, Found
from ..cache.cache import AtSnapshot, Entry
from ..cache.changes import HORIZONS
from .read_ahead import Walk

if TYPE_CHECKING:
    from ..core.client import Client

RUNNING = ClusterState.RUNNING
SHORTEST = 8            # oids in a trail that is worth reporting
ALONE = 8               # changed objects that a thread loads at one snapshot without guesses

Requests = list[tuple[Peer, ReadSnapshot]]
Planned = tuple[Peer, Requests]         # with the primary of that time
Serves = Callable[[Peer], bool]         # whether this storage's readers can be asked


def plan(client: 'Client', walk: Walk, oid: int, before: int,
         serves: Serves) -> tuple[Peer, Requests] | None:
    """Return the present primary and the requests, of which the first is for `oid`; or None if
    the load has to take the ordinary path.

    The order matters, since another thread may change the core meanwhile.  The snapshot and then
    the table are read after the primary, which `accept` checks again; so the table is at least as
    new as the snapshot, and both belong to that primary's term."""
    primary = client.primary
    if client.phase != RUNNING or oid >= CHUNKS or oid in client.prefetches.coming:
        return None
    if before > client.last_tid + 1 or before > client.heard + 1:
        return None
    horizon = client.heard + 1 if before < client.changes.since else 0
    table, for_reading = client.table, client.links.for_reading
    peer = for_reading(table, table.placement.of_oid(oid))
    if peer is None or not serves(peer) or horizon and peer.version < HORIZONS:
        return None
    cached: Container[int] = client.cache.newest
    is_alone = False
    if oid in cached:
        # Then so are the objects that follow it, unless many of them have changed too.
        walk.changed = walk.changed + 1 if before == walk.snapshot else 1
        walk.snapshot, is_alone = before, walk.changed <= ALONE
        if not is_alone:
            cached = AtSnapshot(client.cache, before)
    if client.read_ahead is None or is_alone:
        return primary, [(peer, ReadSnapshot(before, oid, (), None, horizon))]
    guesses, last = client.read_ahead.guess(walk, oid, cached)
    if last is None or not guesses and last == oid:
        return primary, [(peer, ReadSnapshot(before, oid, (), last, horizon))]
    partitions = table.placement.of_oids([*guesses, last])
    peers = {partition: for_reading(table, partition) for partition in dict.fromkeys(partitions)}
    by_peer: dict[Peer | None, list[int]] = {storage: [] for storage in (peer, *peers.values())}
    for guess, partition in zip(guesses, partitions):
        by_peer[peers[partition]].append(guess)
    tells = peers[partitions[-1]]
    return primary, [
        (storage, ReadSnapshot(before, oid if storage is peer else None, tuple(others),
                               last if storage is tells else None, horizon))
        for storage, others in by_peer.items() if storage is not None and (
            storage is peer or serves(storage) and not storage.data.stalls.slow_until)]


def guesses(client: 'Client', walk: Walk, oid: int, before: int,
            serves: Serves) -> list[int] | None:
    """Return the oids to request with an ordinary load from a storage without usable readers.
    Unless that is None, the caller adds the loaded entry to `walk.used`."""
    if client.read_ahead is None or client.phase != RUNNING:
        return None
    if oid in client.prefetches.coming:
        return []
    table = client.table
    peer = client.links.for_reading(table, table.placement.of_oid(oid))
    if peer is None or serves(peer):
        return None
    planned = plan(client, walk, oid, before, lambda peer: True)
    packets = [packet for _, packet in planned[1]] if planned else []
    if all(packet.trail_of is None and not packet.others for packet in packets):
        return None
    return [guess for packet in packets for guess in packet.others]


def peek(client: 'Client', planned: tuple[Peer, Requests],
         answers: Sequence[ReadSnapshot.Answer | None]) -> tuple[Any, ...] | None:
    """Return the needed object as `accept` does, but without caching it, provided that it has
    not changed recently.  This needs no lock: `changes.since` is raised before changes are
    forgotten, and the primary is lost before the timeline changes."""
    primary, packet, answer = planned[0], planned[1][0][1], answers[0]
    if answer is None or not answer.records:
        return None
    oid, tid, encoding, checksum, data = answer.records[0]
    changes = client.changes
    if oid != packet.oid or oid in changes.tids or not tid < packet.before >= changes.since or (
            client.primary is not primary):
        return None
    return None, tid, None, encoding, checksum, data


def accept(client: 'Client', walk: Walk, planned: tuple[Peer, Requests],
           answers: Sequence[ReadSnapshot.Answer | None], seconds: float) -> tuple[Any, ...] | None:
    """Cache the answers, which took `seconds`.  Return the needed object as `Cache.peek` does."""
    primary, requests = planned
    before, changes, cache = requests[0][1].before, client.changes, client.cache
    horizon = requests[0][1].horizon
    if client.primary is not primary or (horizon or before) < changes.since:
        return None             # the timeline may have changed, or later changes are forgotten
    needed = None
    for (peer, packet), answer in zip(requests, answers):
        if answer is None:
            continue
        if packet.trail_of is not None:
            walk.expected = answer.trail[:len(answer.trail) // 8 * 8]
        records, ends = answer.records, {}
        if horizon:
            if len(answer.ends) != len(records):
                continue        # NEO 2.2 ignores the horizon
            ends = {record[0]: end for record, end in zip(records, answer.ends) if end is not None}
        if records and records[0].oid == packet.oid:
            entry = _keep(client, records[0], before, ends, False)
            if entry is not None:
                needed = (entry, entry.tid, entry.next_tid, entry.encoding, entry.checksum,
                          entry.data or records[0].data)        # it may have been evicted at once
                cache.misses += 1
                client.activity.reads.add(seconds)
                if seconds >= client.slow.after:
                    client.slow.read_by_reader(client, entry, peer, seconds)
                if packet.trail_of is not None or packet.others or len(requests) > 1:
                    walk.used.append(entry)
        if packet.others:
            asked, plain = set(packet.others), []
            for record in records:
                oid = record[0]
                if oid in asked:
                    asked.remove(oid)
                    if (oid in changes.tids or oid in ends or oid in cache.newest
                            or record[1] >= before):
                        _keep(client, record, before, ends, True)
                    else:
                        plain.append(record)
            cache.add_guesses(plain)
    return needed


def _keep(client: 'Client', record: Found, before: int, ends: dict[int, int],
          is_guess: bool) -> Entry | None:
    """Cache a revision, unless it cannot be the last one below `before`."""
    oid, tid, encoding, checksum, data = record
    next_tid = ends[oid] if oid in ends else client.changes.after(oid, tid)
    if tid >= before or next_tid is not None and next_tid < before:
        return None
    entry: Entry = client.cache.add(oid, tid, next_tid, encoding, checksum, data, None, is_guess)
    return entry


def plan_uncached(client: 'Client', oid: int, before: int, serves: Serves) -> Planned | None:
    """As `plan`, for a revision whose end does not matter, such as a blob chunk."""
    primary = client.primary
    if client.phase != RUNNING or before > client.heard + 1:
        return None
    table = client.table
    peer = client.links.for_reading(table, table.placement.of_oid(oid))
    if peer is None or not serves(peer):
        return None
    return primary, [(peer, ReadSnapshot(before, oid, (), None))]


def verified(client: 'Client', planned: Planned,
             answer: ReadSnapshot.Answer | None) -> Found | None:
    """Return the revision that `plan_uncached` has asked for, if it has arrived intact."""
    primary, ((_, packet),) = planned
    if answer is None or not answer.records or client.primary is not primary:
        return None
    found = answer.records[0]
    is_asked = found.oid == packet.oid and found.tid < packet.before
    return found if is_asked and matches(found.data, found.checksum) else None


def trails(client: 'Client', walk: Walk, serves: Serves,
           is_over: bool = False) -> list[tuple[Peer, LeaveTrail]]:
    """Return the reports of a thread's trail, for all copies of its objects: each full part, and
    the rest too if its transaction `is_over`.  This needs no lock."""
    if client.read_ahead is None:
        walk.used.clear()
    elif is_over:
        client.read_ahead.settle(walk)
    trail, table, reports = walk.trail, client.table, []
    while len(trail) >= (SHORTEST if is_over else TRAIL):
        part = trail[:TRAIL]
        del trail[:len(part) - 1]       # the next part begins where this one ends
        if walk.news > 0 and table is not None:
            walk.news -= len(part) - 1
            packet = LeaveTrail(part.tobytes())
            partitions = set(table.placement.of_oids(part))
            ids = {id for partition in partitions for id in table.readable[partition]}
            reports += [(peer, packet) for peer in map(client.links.reach, sorted(ids))
                        if peer is not None and serves(peer)]
    if is_over:
        del trail[:]
        walk.news = 0
    return reports
