"""All that is committed, as the engines hold it at the end."""
from bisect import bisect_left

from ..protocol.types import CHUNKS, MAX_ID, NO_PACK


def all_of(call):
    """All that `transactions` or `records` of an engine gives: `call(place)` gives a part."""
    found, place = call(None)
    found = list(found)
    while place is not None:
        more, place = call(place)
        found += more
    return found


class Past:
    """`revisions[oid]` is a sorted list of tids, `data[oid, tid]` what was written,
    `transactions[tid]` is (ttid, oids), `chunks[oid, tid]` the data of a part of a blob."""

    def __init__(self):
        self.transactions = {}
        self.revisions = {}
        self.data = {}
        self.chunks = {}
        self.cuts = ()              # of the table
        self.pack = NO_PACK         # likewise
        self.packed = set()         # (oid, tid) of what that has removed, once it is put back
        self.prunable = 0           # `pruned` of the table
        self.pruned = set()         # tids whose metadata is gone, and was put back here
        self.different = []         # complaints: cells of one row that do not hold the same
        self.left_over = []         # complaints: what is of rows that are not there
        self.strange = set()        # tids of Strangers: nothing else is told of these

    def before(self, oid, tid):
        """`(tid, next tid)` of the last revision below `tid`, or None."""
        tids = self.revisions.get(oid, ())
        at = bisect_left(tids, tid)
        if at:
            return tids[at - 1], tids[at] if at < len(tids) else None


def read_past(table, engines, strangers=None):
    """Collect a Past from `{storage id: engine}`, and compare the cells of each row."""
    past = Past()
    past.cuts, past.pack, past.prunable = table.cuts, table.last_pack, table.pruned
    placement = table.placement
    for row in range(table.partitions):
        contents = {storage: _row(engines[storage], placement, row)
                    for storage in table.readable[row]}
        if strangers is not None:
            contents = {storage: strangers.left_out_of(content, past.strange)
                        for storage, content in contents.items()}
        (first, content), *others = contents.items()
        for other, their in others:
            for here, there, what in zip(content, their, ('transactions', 'records')):
                if here != there:
                    past.different.append('row %d: %s of %s and %s differ: %s' % (
                        row, what, first, other, sorted(_keys(here) ^ _keys(there))[:3]))
        transactions, records = content
        for transaction in transactions:
            past.transactions[transaction[0]] = transaction[1], transaction[-1]
        for record in records:
            oid, tid, data = record[0], record[1], record[4]
            if oid >= CHUNKS:
                past.chunks[oid, tid] = data
            else:
                past.revisions.setdefault(oid, []).append(tid)
                past.data[oid, tid] = data
        for storage in table.storages():
            if storage not in table.rows[row] and any(_row(engines[storage], placement, row)):
                past.left_over.append('%s has something of row %d' % (storage, row))
    for tids in past.revisions.values():
        tids.sort()
    return past


def _keys(rows):
    return {row[:2] for row in rows}


def _row(engine, placement, row):
    limits = placement, (row,), 1000, 1 << 20
    return (all_of(lambda place: engine.transactions(place or 0, MAX_ID, *limits)),
            all_of(lambda place: engine.records(*(place or (0, None)), MAX_ID, *limits)))
