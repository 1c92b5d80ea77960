"""What another storage sends of its rows is looked at before it is put in: who sends something else
than was asked for, or something broken, must not spoil what is here."""
from operator import lt

from ....protocol.checksum import all_match, matches
from ....protocol.packets import FindMissing, ListRecords, ListTombstones, ListTransactions
from ....protocol.types import MAX_ID
from ...engine.columns import is_well_formed

MISMATCH = 'a record does not match its checksum'       # in columns, which no source verifies


def before(tid, after_oid):
    """The position, (tid, oid), after which records go on."""
    return (tid - 1, MAX_ID) if after_oid is None else (tid, after_oid)


def wrong_with(answer, packet, placement):
    """In words, if this can't be the answer to `packet`; else None."""
    rows = set(packet.rows)
    if type(packet) is ListTransactions:
        return _wrong_with_transactions(answer, packet, rows, placement)
    if type(packet) is ListRecords:
        return _wrong_with_records(answer, packet, rows, placement)
    if type(packet) is ListTombstones:
        if any(first > last for it in answer.segments for first, last in it.ranges):
            return 'it sent invalid tombstones'
    elif type(packet) is FindMissing:
        if not _grow(-1, answer.missing, len(packet.keys)):
            return 'it answered for records that were not requested'
    elif not rows.issuperset([it.row for it in answer.told]):
        return 'it answered for partitions that were not requested'
    return None


def _wrong_with_transactions(answer, packet, rows, placement):
    tids, next = [it.tid for it in answer.transactions], answer.next
    if not _grow(packet.start - 1, tids, packet.stop if next is None else next) or (
            next is not None and not packet.start < next < packet.stop) or (
            not rows.issuperset(map(placement.of_tid, tids))) or (
            not rows.issuperset([it.row for it in answer.origins])):
        return 'it sent transactions that were not requested'
    broken = answer.broken
    if broken is not None and (
            tids or not packet.around or not packet.start <= broken < packet.stop
            or placement.of_tid(broken) not in rows
            or next != (None if broken + 1 == packet.stop else broken + 1)):
        return 'it reported corrupt data that was not requested'
    return None


def _wrong_with_records(answer, packet, rows, placement):
    first, last = before(packet.start, packet.after_oid), (packet.stop, -1)
    records, columns, next = answer.records, answer.columns, answer.next
    if columns and not (packet.columns and is_well_formed(columns)):
        return 'it sent invalid columns'
    oids, tids = columns[:2] if columns else ((), ())
    keys, small = [(it.tid, it.oid) for it in records], list(zip(tids, oids))
    ends = sorted(keys[-1:] + small[-1:])
    if not (_grow(first, keys, last) and _grow(first, small, last)) or (
            keys and not set(keys).isdisjoint(small)) or (
            next is not None and not _goes_on(before(*next), first, ends, last)) or (
            len(rows) < placement.partitions
            and not rows.issuperset(placement.of_any([*oids, *[it.oid for it in records]]))):
        return 'it sent records that were not requested'
    if answer.broken and (ends or not packet.around or next is None or next.after_oid is None
                          or placement.of_oid(next.after_oid) not in rows):
        return 'it reported corrupt data that was not requested'
    for record in records:
        if not matches(record.data, record.checksum):
            return 'object %#x at %#x does not match its checksum' % (record.oid, record.tid)
    if columns and not all_match(columns.data, columns.sizes, columns.checksums):
        return MISMATCH
    return None


def _goes_on(next, first, keys, last):
    return first < next < last and (not keys or keys[-1] <= next)


def _grow(first, between, last):
    values = [first, *between, last]
    return all(map(lt, values, values[1:]))
