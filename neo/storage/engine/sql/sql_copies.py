"""How an engine on an SQL database makes a part of the history what it is elsewhere, and removes
rows that are not needed here any more."""
from ....protocol.checksum import NO_DATA
from ....protocol.types import MAX_ID
from .. import rows as packing
from ..columns import cut, cut_sums, merge, split
from ..interface import COPIED, UNREADABLE_TTID, BrokenData, Engine
from .schema import INLINE
from .sql_reads import map_of, oids_in
from .sql_writes import EVERYTHING

NO_SUM = b'\xff' * 16           # is that of nothing


class SqlCopies(Engine):

    def replace_records(self, *args):
        self._carefully(self._replace_records, *args)

    def _replace_records(self, after, last, placement, rows, records, columns=None):
        self._space.locked(COPIED)
        self._make_room(after[0], last[0])
        span = *after, *last, *oids_in(placement, rows)
        found = self._execute(self._sql.keys, span).fetchall()
        if found:
            records, columns = self._missing_of(merge(records, columns), found), None
        if columns is None:
            records, columns = split(records)
        self._count({record.oid for record in records}.union(columns.oids if columns else ()))
        if columns:
            self._add_columns(*columns)
        self._write_many(self._sql.add_record,
                         [self._row(record) for record in records if record.data_tid is None])
        for record in records:
            if record.data_tid is not None:
                self._write(self._sql.add_record, self._row(self._pointer(record)))

    def _add_columns(self, oids, tids, encodings, sums, sizes, data):
        self._write_many(self._sql.add_inline,
                         list(zip(oids, tids, encodings, cut_sums(sums), cut(data, sizes))))

    def _missing_of(self, records, found):
        """Those that are not among what is here, with these keys; what else is here is removed."""
        wanted = {record[:2]: record for record in records}      # by (oid, tid)
        for key in found:
            if key in wanted and self._is(wanted[key]):
                del wanted[key]
            else:
                self._drop_record(*key)
        return list(wanted.values())

    def _is(self, record):
        """Is this in the history, and whole?"""
        oid, tid, *wanted = record
        revision = self._execute(self._sql.revision, (oid, tid)).fetchone()
        try:
            return self._whole(oid, tid, *revision) == tuple(wanted)
        except BrokenData:
            return False

    def _pointer(self, record):
        """Without its data, if they are there where it points to."""
        if record.data is None:
            self._mark_deletion(record.oid, record.tid, record.data_tid)
            return record
        oid, tid, *wanted = record
        pointer = record._replace(encoding=0, checksum=NO_DATA, data=None)
        try:
            same = self._whole(*pointer, None) == tuple(wanted)
        except BrokenData:
            same = False
        return pointer if same else record

    def _row(self, record):
        oid, tid, encoding, sum, data, data_tid = record
        large = None
        if data is not None and len(data) > INLINE:
            large, data = self._add_large(data), None
        return oid, tid, encoding, sum, data, data_tid, large

    def replace_transactions(self, *args):
        self._carefully(self._replace_transactions, *args)

    def _replace_transactions(self, start, stop, placement, rows, transactions):
        self._space.locked(COPIED)
        self._make_room(start, stop - 1)
        wanted = {it.tid: packing.metadata_row(it.tid, it.ttid, it) for it in transactions}
        wanted.update({it.tid: (*wanted[it.tid][:-1], NO_SUM) for it in transactions
                       if it.ttid == UNREADABLE_TTID})
        span = start, stop, map_of(placement, rows)[0], placement.partitions
        for tid, sum in self._execute(self._sql.transaction_sums, span).fetchall():
            if tid in wanted and sum == wanted[tid][-1] and self._is_whole(tid):
                del wanted[tid]
            else:
                self._write(self._sql.drop_metadata, (tid,))
        self._write_many(self._sql.add_metadata, list(wanted.values()))

    def _is_whole(self, tid):
        return packing.read_metadata(
            self._execute(self._sql.transaction, (tid,)).fetchone()) is not None

    # -- purging --------------------------------------------------------------------------
    def revisions(self, after, last_oid, limit):
        return list(self._execute(self._sql.revisions, (*after, last_oid, limit)).fetchall())

    def missing(self, keys):
        return [place for place, (oid, tid) in enumerate(keys) if self._below(oid, tid) != tid]

    def discard(self, keys):
        self._carefully(self._discard, keys)

    def _discard(self, keys):
        sql = self._sql
        found = {(oid, tid): row for oid, tid in keys
                 if (row := self._execute(sql.large_of, (oid, tid)).fetchone())}
        self._drop_large([row for row in found.values() if row[0] is not None])
        self._drop_records(list(found))
        self._uncount({oid for oid, _ in found})
        self._space.removed(len(found))

    # -- removing -------------------------------------------------------------------------
    def remove_records(self, after, placement, rows, amount):
        return self._carefully(self._remove_records, after, placement, rows, amount)

    def _remove_records(self, after, placement, rows, amount):
        sql = self._sql
        end = self._execute(sql.records_end, (*after, *EVERYTHING, amount)).fetchone()
        keys, _ = self._some(sql.some_keys, (
            *after, *(end or EVERYTHING), *oids_in(placement, rows)), amount)
        if not keys:
            return end and tuple(end)
        self._drop_records(keys)
        self._uncount({oid for oid, tid in keys})
        oid, tid = keys[-1]
        return tid, oid

    def remove_transactions(self, start, placement, rows, amount):
        return self._carefully(self._remove_transactions, start, placement, rows, amount)

    def _remove_transactions(self, start, placement, rows, amount):
        sql = self._sql
        end, = self._execute(sql.transactions_end, (start, MAX_ID, amount)).fetchone() or (None,)
        tids = self._execute(sql.some_tids, (
            start, MAX_ID if end is None else end, map_of(placement, rows)[0], placement.partitions,
            amount)).fetchall()
        self._write_many(sql.drop_metadata, tids)
        self._space.removed(len(tids))
        return end
