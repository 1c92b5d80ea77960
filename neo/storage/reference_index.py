"""What a storage does for garbage collection: it lists the current revisions, and keeps the blocks
of the reference index, which only clients can interpret (docs/design/history.md, "Garbage").

The index is a cache.  A block that cannot be read or written is not an error.
"""
import logging
from array import array
from bisect import bisect_left
from collections.abc import Callable
from operator import itemgetter
from typing import Any

from ..cluster.balancing.nearly_full import low_space
from ..cluster.nodes.node import Peer, handles, refused
from ..cluster.nodes.roles import may_send
from ..cluster.records import columns
from ..protocol.limits import INDEX_SPAN, INDEX_TRIMMED, INDEX_VARIANTS
from ..protocol.packets import ListCurrent, LoadIndex, LoadObjects, StoreIndex, TrimIndex
from ..protocol.types import MAX_ID, ClusterState, NodeKind, StoredRecord
from .engine.interface import INDEXED, BrokenData
from .queries import Queried
from .reads import LOOKED_UP, chunk_for, not_readable, range_must_wait, scan_must_wait

CLIENT, RUNNING = NodeKind.CLIENT, ClusterState.RUNNING
KEYS_PER_RECORD = 10            # an SQL index yields so many keys in the time of one record


def _must_wait(node: Queried, peer: Peer, packet: Any, request_id: int) -> bool:
    return bool(scan_must_wait(node, peer, packet, request_id)
                or range_must_wait(node, peer, packet, packet.before, request_id))


@handles(ListCurrent, sender=CLIENT, phase=RUNNING)
def list_current(node: Queried, peer: Peer, packet: ListCurrent, request_id: int) -> None:
    if _must_wait(node, peer, packet, request_id):
        return
    base = packet.start - packet.start % INDEX_SPAN
    found, following = node.query(
        node.engine.serials, packet.start, min(base + INDEX_SPAN, MAX_ID), packet.before,
        node.placement, packet.rows, KEYS_PER_RECORD * node.amounts.chunk_rows)
    try:
        serials = columns.compress([array('H', [oid - base for oid, _ in found]),
                                    array('Q', [*map(itemgetter(1), found)])])
        if following is not None and type(following) is not int:
            raise TypeError
    except (OverflowError, TypeError):
        raise node.conditions.broken(BrokenData(
            'the keys of the objects from %#x on are corrupt' % packet.start)) from None
    if packet.packs and may_send(peer.role, StoreIndex) and not node.packing.lacks(node.readable):
        node.packing.rewrites.expect(peer, node.packing.pack._replace(tid=packet.before - 1))
    is_rewriting = packet.packs and node.packing.rewrites.early is not None
    node.answer(peer, request_id, ListCurrent.Answer(serials, following, is_rewriting))


@handles(LoadObjects, sender=CLIENT, phase=RUNNING)
def load_objects(node: Queried, peer: Peer, packet: LoadObjects, request_id: int) -> None:
    for partition in node.placement.of_any(packet.oids) - node.readable:
        raise not_readable(node, partition)
    if not _must_wait(node, peer, packet, request_id):
        node.answer(peer, request_id, LoadObjects.Answer(*node.query(
            _scan if _is_dense(node, packet) else _load, node, packet, chunk_for(node, peer)[1])))


def _is_dense(node: Queried, packet: LoadObjects) -> bool:
    """Return whether most objects of a range are wanted, as by a first pack.  A scan is then a
    third faster."""
    oids = packet.oids
    return len(oids) >= LOOKED_UP and 0 < (oids[-1] - oids[0]) * len(packet.rows) < (
        1.5 * len(oids) * node.placement.partitions)


def _scan(node: Queried, packet: LoadObjects, room: int) -> tuple[list[StoredRecord], int]:
    """Like `_load`, by one scan."""
    oids, wanted = packet.oids, set(packet.oids)
    records, following = node.engine.objects(oids[0], packet.before, node.placement, packet.rows,
                                             len(oids), room)
    return ([record for record in records if record.oid in wanted],
            len(oids) if following is None else bisect_left(oids, following))


def _load(node: Queried, packet: LoadObjects, room: int) -> tuple[list[StoredRecord], int]:
    """Return the records of the first oids, about `room` bytes, and how many oids they cover."""
    records: list[StoredRecord] = []
    engine, oids, before = node.engine, packet.oids, packet.before
    for first in range(0, len(oids), LOOKED_UP):
        part = oids[first:first + LOOKED_UP]
        small = {record.oid: record for record in engine.small(part, before)}
        for count, oid in enumerate(part, first):
            if room <= 0:
                return records, count
            if found := small.get(oid):
                _, tid, _, encoding, checksum, data = found
            elif found := engine.load(oid, before):
                tid, _, encoding, checksum, data, _ = found
            else:
                continue
            records.append(StoredRecord(oid, tid, encoding, checksum, data, None))
            room -= len(data or b'')
    return records, len(oids)


def _attempt(node: Queried, method: Callable[..., Any], *arguments: Any) -> Any:
    """Call the engine; return None if the index is corrupt."""
    try:
        return method(*arguments)
    except BrokenData as error:
        node.log('part of the reference index is unusable, so packs read more records: %s', error,
                 level=logging.WARNING)
        return None


def _is_here(node: Queried, number: int) -> bool:
    return node.placement.of_block(number) in node.readable


def _key(node: Queried, packet: LoadIndex | StoreIndex) -> int:
    if packet.variant >= INDEX_VARIANTS or packet.number > MAX_ID // INDEX_SPAN:
        raise refused('the reference index has no block %d.%d', packet.number, packet.variant)
    if not _is_here(node, packet.number):
        raise not_readable(node, node.placement.of_block(packet.number))
    return packet.number * INDEX_VARIANTS + packet.variant


@handles(LoadIndex, sender=CLIENT, phase=RUNNING)
def load_index(node: Queried, peer: Peer, packet: LoadIndex, request_id: int) -> None:
    block = _attempt(node, node.engine.index_block, _key(node, packet))
    node.answer(peer, request_id, LoadIndex.Answer(block or b''))


@handles(StoreIndex, sender=CLIENT, phase=RUNNING)
def store_index(node: Queried, peer: Peer, packet: StoreIndex, request_id: int) -> None:
    key, engine, space = _key(node, packet), node.engine, node.space.seen
    is_short = node.space.full or space is not None and space.free < low_space(space.size)
    if not is_short and engine.promise(INDEXED, len(packet.block), 2):
        _attempt(node, engine.put_index_block, key, packet.block)
        node.lazily()
    node.answer(peer, request_id, StoreIndex.Answer())


@handles(TrimIndex, sender=CLIENT, phase=RUNNING)
def trim_index(node: Queried, peer: Peer, packet: TrimIndex, request_id: int) -> None:
    if not packet.first <= packet.last <= MAX_ID // INDEX_SPAN:
        raise refused('the reference index has no blocks %d to %d', packet.first, packet.last)
    kept = {number for number in packet.kept if _is_here(node, number)}
    keys = _attempt(node, node.engine.index_keys, packet.first * INDEX_VARIANTS,
                    (packet.last + 1) * INDEX_VARIANTS - 1,
                    len(kept) * INDEX_VARIANTS + INDEX_TRIMMED) or ()
    gone = [key for key in keys if key // INDEX_VARIANTS not in kept][:INDEX_TRIMMED]
    more = False
    if gone:
        _attempt(node, node.engine.drop_index_blocks, gone)
        more = len(gone) == INDEX_TRIMMED and _attempt(
            node, node.engine.index_keys, gone[0], gone[0], 1) == []
        node.lazily()
    node.answer(peer, request_id, TrimIndex.Answer(more))
