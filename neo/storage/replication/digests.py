"""The digests by which the primary compares this storage's copies with others
(docs/design/copies.md)."""
from collections import defaultdict
from collections.abc import Collection
from typing import Any, NamedTuple

import msgpack

from ...cluster.formatting import rows_text
from ...cluster.nodes.node import Node, Peer, Refused, handles
from ...protocol.checksum import checksum
from ...protocol.packets import Digest, DigestRows, FindRecords, FoundEqual, ListEntries, Outvoted
from ...protocol.types import ClusterState, Entry, ErrorCode, NodeKind, RecordPosition, RowDigest
from ..engine.interface import BrokenData
from ..pack_slices import PackSlices
from ..queries import Queried
from ..reads import not_readable
from ..serve_master import obeyed
from .damage import Damage
from .origins import Origins
from .repair import Repair

MASTER, RUNNING = NodeKind.MASTER, ClusterState.RUNNING
NOTHING = checksum(b'')
COMPARED = 'compared'           # timer
QUIET = 10.0                    # seconds without a request, after which a check has ended
OVERHEAD = 60                   # bytes that a row takes in the database besides its data, at least
INDEX_PACE = 10                 # pages' worth of index keys that are verified with each page
Range = Digest | DigestRows | ListEntries


class Compared:
    """Logs which partitions the primary compares one by one."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._partitions: set[int] = set()

    def asked(self, partition: int) -> None:
        if not self._partitions:
            self._node.log('the primary is comparing partitions with other copies')
        self._partitions.add(partition)
        self._node.set_timer(COMPARED, self._node.now + QUIET)

    def timer(self) -> None:
        self._node.log('compared with other copies: %s', rows_text(sorted(self._partitions)))
        self._partitions = set()


class Page(NamedTuple):
    """The start of a range, as much as is read at once."""
    content: list[Any]              # what is compared of each record, or each StoredMetadata
    next: RecordPosition
    size: int = 0                   # bytes
    broken: BrokenData | None = None        # instead of any content


class Checked(Queried):
    """The parts of a storage that a comparison of copies involves."""

    compared: Compared
    damage: Damage
    origins: Origins
    packing: PackSlices
    repair: Repair
    background_share: float


@handles(Digest, sender=MASTER, phase=RUNNING)
def digest(node: Checked, peer: Peer, packet: Digest, request_id: int) -> None:
    page = _read(node, peer, packet, (packet.row,))
    node.compared.asked(packet.row)
    if page.broken is None:
        answer = Digest.Answer(
            checksum(msgpack.packb(page.content)), len(page.content), False, page.next)
    else:
        place = page.broken.position
        answer = Digest.Answer(NOTHING, int(place is not None), True, page.next,
                               node.damage.found(place))
    node.answer(peer, request_id, answer)


@handles(DigestRows, sender=MASTER, phase=RUNNING)
def digest_rows(node: Checked, peer: Peer, packet: DigestRows, request_id: int) -> None:
    page, placement = _read(node, peer, packet, packet.rows), node.placement
    ids = [entry[0] for entry in page.content]
    partitions = map(placement.of_tid, ids) if packet.metadata else placement.of_oids(ids)
    sums: dict[int, int] = defaultdict(int)
    for partition, value in zip(partitions, map(int.from_bytes, _digests(page))):
        sums[partition] += value
    corrupt = (() if page.broken is None else packet.rows if page.broken.position is None
               else (placement.of_place(*page.broken.position),))
    node.answer(peer, request_id, DigestRows.Answer(
        tuple([RowDigest(partition, (value % (1 << 128)).to_bytes(16))
               for partition, value in sums.items()]),
        corrupt, page.next, page.size, _size(node) if packet.measures else 0,
        round(1000 * node.background_share) if node.has_active_clients() else 1000))


@handles(ListEntries, sender=MASTER, phase=RUNNING)
def list_entries(node: Checked, peer: Peer, packet: ListEntries, request_id: int) -> None:
    page = _read(node, peer, packet, (packet.row,))
    # A page that is full may end with the last entry of the range.
    rest = page if page.next == packet.stop else _read(
        node, peer, ListEntries(packet.row, packet.metadata, page.next, packet.stop), (packet.row,))
    if page.broken or rest.broken or rest is not page and rest.content:
        raise Refused(ErrorCode.NOT_READY, 'partition %d has changed in this range' % packet.row)
    node.answer(peer, request_id, ListEntries.Answer(tuple([
        Entry(entry[0], None, value) if packet.metadata else Entry(entry[1], entry[0], value)
        for entry, value in zip(page.content, _digests(page))])))


@handles(FindRecords, sender=MASTER, phase=RUNNING)
def find_records(node: Checked, peer: Peer, packet: FindRecords, request_id: int) -> None:
    obeyed(node, peer)
    partitions = node.readable.difference(node.state.passed)      # a pack has left records in those
    node.answer(peer, request_id, FindRecords.Answer(tuple(
        node.query(node.engine.recorded, packet.tids, node.placement, partitions))))


@handles(Outvoted, sender=MASTER, phase=RUNNING)
def outvoted(node: Checked, peer: Peer, packet: Outvoted, request_id: int) -> None:
    obeyed(node, peer)
    for tid, oid in packet.places:
        if tid and node.placement.of_place(tid, oid) in node.readable:
            node.repair.outvoted((tid, oid))


@handles(FoundEqual, sender=MASTER)
def found_equal(node: Checked, peer: Peer, packet: FoundEqual, request_id: int) -> None:
    node.origins.forget(packet.rows)
    node.repair.compared(set(packet.rows))


def _read(node: Checked, peer: Peer, packet: Range, partitions: Collection[int]) -> Page:
    """Read the start of the range, and list what is corrupt there.  Raises Refused."""
    obeyed(node, peer)
    if not node.readable.issuperset(partitions):
        raise not_readable(node, min(set(partitions) - node.readable))
    # The primary asks only for acknowledged transactions, and has unlocked them before.
    if node.transactions.locked_below(_end(packet.stop)) is not None:
        raise Refused(ErrorCode.NOT_READY, 'an earlier transaction is still locked')
    if packet.start.tid <= node.table.last_pack.last and node.packing.lacks(partitions):
        # A record that was in the way of a pack is repaired, and other copies have removed more.
        raise Refused(ErrorCode.NOT_READY, 'the pack of %s has not finished'
                      % rows_text(sorted(partitions)))
    if packet.metadata and packet.start.tid == 0:
        node.damage.check_begins(partitions)
    try:
        return (_metadata if packet.metadata else _records)(node, packet, partitions)
    except BrokenData as error:
        next = packet.stop
        if error.position is not None:
            tid, oid = error.position
            next = RecordPosition(tid + 1, None) if oid is None else RecordPosition(tid, oid)
            if next.place > packet.stop.place:
                return Page([], packet.stop)
        node.conditions.broken(error)
        return Page([], next, broken=error)


def _metadata(node: Checked, packet: Range, partitions: Collection[int]) -> Page:
    node.engine.expect_check(0, 0)      # each check begins here, and must not trust an earlier one
    found, next = node.engine.transactions(
        packet.start.tid, packet.stop.tid, node.placement, partitions, *_chunk(node))
    size = sum([OVERHEAD + len(txn.user) + len(txn.description) + len(txn.extension)
                + 8 * len(txn.oids) for txn in found])
    return Page(found, packet.stop if next is None else RecordPosition(next, None), size)


def _records(node: Checked, packet: Range, partitions: Collection[int]) -> Page:
    start, stop = packet.start, packet.stop
    found, next = node.engine.records(*start, _end(stop), node.placement, partitions, *_chunk(node))
    last = stop.place
    # The engine has verified their data against their checksums.
    content = [(oid, tid, encoding, sum, data is None, data_tid)
               for oid, tid, encoding, sum, data, data_tid in found if (tid, oid) <= last]
    if next is None or len(content) < len(found) or next.place > last:
        next = stop
    if start.tid == 0 and next != stop and 2 * len(partitions) > len(node.readable):
        node.engine.expect_check(stop.tid, INDEX_PACE * node.amounts.fill_rows)
    if content:
        _check_index(node, start.place, next.place, partitions)
    size = sum([OVERHEAD + len(record[4] or b'') for record in found[:len(content)]])
    return Page(content, next, size)


def _check_index(node: Checked, after: tuple[int, int], last: tuple[int, int],
                 partitions: Collection[int]) -> None:
    """Verify that loads, which use another index, find the records of this range."""
    try:
        place = node.engine.unindexed(after, last, node.placement, partitions)
    except BrokenData as error:
        node.conditions.broken(error)
    else:
        if place is not None:
            node.conditions.damaged_index(*place)


def _digests(page: Page) -> list[bytes]:
    return list(map(checksum, map(msgpack.Packer().pack, page.content)))


def _size(node: Checked) -> int:
    try:
        return int(node.engine.measure()[1])
    except BrokenData:
        return 0


def _end(stop: RecordPosition) -> int:
    """Return the lowest tid that is entirely after this position."""
    return stop.tid if stop.after_oid is None else stop.tid + 1


def _chunk(node: Checked) -> tuple[int, int]:
    return node.amounts.fill_rows, node.amounts.fill_chunk
