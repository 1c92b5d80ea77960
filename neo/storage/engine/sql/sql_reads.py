"""How an engine on an SQL database reads the history.

Ranges of hidden tids are rare: a look whether there are any is all they cost otherwise.
"""
from collections.abc import Iterator
from contextlib import closing
from json import dumps

from ....protocol.checksum import NO_DATA, matches
from ....protocol.limits import SCAN_ROWS
from ....protocol.types import MAX_ID, Encoding, Loaded, RecordPosition, Revision, StoredRecord
from ..columns import SUM
from ..interface import SMALL, BrokenData, Engine, Outline, Unreadable
from ..rows import KEYS, as_json, parts, read_metadata

_new = tuple.__new__        # of a named tuple, in half of the time
NEWER_SLICES = 2            # a check that omits more slices of newer keys counts as partial


class SqlReads(Engine):

    _index_comparison: Iterator[int] = iter(())

    # -- one object -----------------------------------------------------------------------
    def load(self, oid, before):
        if self._hidden.ranges:
            return self._load_visible(oid, before)
        row = self._execute(self._sql.newest, (oid,)).fetchone()
        if row is None:
            return None
        next_tid = None
        if row[0] >= before:
            row = self._execute(self._sql.older, (oid, before - 1, oid, before - 1)).fetchone()
            if row is None:
                return None
            *row, next_tid = row
        tid, *revision = row
        return tid, next_tid, *self._whole(oid, tid, *revision)

    def _load_visible(self, oid, before):
        tid = self._below(oid, before - 1)
        if tid is not None:
            revision = self._execute(self._sql.revision, (oid, tid)).fetchone()
            return tid, self._above(oid, tid + 1), *self._whole(oid, tid, *revision)

    def _below(self, oid, tid):
        """The highest tid of a revision that is not above `tid`, or None."""
        while True:
            tid, = self._execute(self._sql.below, (oid, tid)).fetchone()
            around = None if tid is None else self._hidden.around(tid)
            if around is None:
                return tid
            tid = around[0] - 1

    def _above(self, oid, tid):
        """The lowest tid of a revision that is not below `tid`, or None."""
        while tid <= MAX_ID:            # MariaDB takes a larger number for MAX_ID
            tid, = self._execute(self._sql.above, (oid, tid)).fetchone()
            around = None if tid is None else self._hidden.around(tid)
            if around is None:
                return tid
            tid = around[1] + 1

    def _whole(self, oid, tid, encoding, sum, data, data_tid, large):
        """`(encoding, checksum, data, data_tid)`, with the data wherever they are; raises
        BrokenData."""
        at = tid
        if data is None:
            if large is None and data_tid is not None:
                found = self._follow(oid, tid, data_tid)
                if found is not None:
                    at, encoding, sum, data, large = found
            if large is not None:
                try:
                    data = self._large(large)
                except Unreadable as error:
                    raise error.in_record(tid, oid) from error
        try:
            if (matches(data, sum) and type(encoding) is int
                    and (data_tid is None or type(data_tid) is int)):
                return encoding, sum, data, data_tid
        except TypeError:
            pass                        # neither data nor nothing
        raise BrokenData('%s: object %#x is corrupt at %#x' % (self.path, oid, at), (tid, oid))

    def _follow(self, oid, tid, data_tid):
        """`(its tid, encoding, checksum, data, large)` of the revision pointed to, None if it
        is a deletion.  Raises BrokenData if it is lost."""
        ends, passed, position = self._chains.ends(oid), [], (tid, oid)
        # Tids only get lower on the way: there is no circle, whatever was stored.
        while type(data_tid) is int and data_tid < tid:
            target = ends.get(data_tid, data_tid)
            row = self._execute(self._sql.revision, (oid, target)).fetchone()
            if row is None or self._hidden.around(target):
                if self._points_to_deletion(oid, tid, data_tid):
                    data_tid = None
                break
            tid = target
            encoding, sum, data, data_tid, large = row
            if data is not None or large is not None:
                self._chains.followed(oid, passed, tid)
                return tid, encoding, sum, data, large
            if data_tid is None and sum != NO_DATA:     # its data is lost
                raise lost_target(self.path, position)
            passed.append(tid)
        if passed:
            self._chains.followed(oid, passed, passed[-1])
        if data_tid is not None:
            raise lost_target(self.path, position)
        return None

    def small(self, oids, before):
        if self._hidden.ranges:
            return [found for oid in oids if (found := self._small_visible(oid, before))]
        last = before - 1
        return [_new(Loaded, row) for part in parts(oids)
                for row in self._small_rows(part, last)
                if type(row[5]) is bytes and matches(row[5], row[4]) and type(row[3]) is int]

    def _small_rows(self, oids, last):
        return self._execute(self._sql.small, (last, as_json(oids), last)).fetchall()

    def _small_visible(self, oid, before):
        try:
            found = self._load_visible(oid, before)
        except BrokenData:
            return None
        if found is None or found[4] is None or found[5] is not None or len(found[4]) > SMALL:
            return None
        return Loaded(oid, *found[:5])

    def outlines(self, wanted):
        last = [(oid, before - 1) for oid, before in wanted]
        if self._hidden.ranges:
            last = [(oid, self._below(oid, tid)) for oid, tid in last]
        outlines = [None] * len(last)
        for first, part in zip(range(0, len(last), KEYS), parts(last)):
            for place, *row in self._execute(self._sql.outlines, (dumps(part),)).fetchall():
                outlines[first + place] = self._outline(wanted[first + place][0], *row)
        return outlines

    def _outline(self, oid, tid, encoding, sum, has_data, data_tid):
        if not has_data and data_tid is not None:
            found = self._follow(oid, tid, data_tid)
            if found is not None:
                has_data, (_, encoding, sum, _, _) = True, found
        return Outline(tid, encoding, sum, bool(has_data))

    def current(self, oid):
        if self._hidden.ranges:
            return self._below(oid, MAX_ID)
        return self._execute(self._sql.current, (oid,)).fetchone()[0]

    def currents(self, oids):
        if self._hidden.ranges:
            return [self._below(oid, MAX_ID) for oid in oids]
        found = {}
        for part in parts(oids):
            found.update(self._execute(self._sql.currents, (as_json(part),)).fetchall())
        return [found[oid] for oid in oids]

    def history(self, oid, before, limit):
        history, last = [], before - 1
        while len(history) < limit:
            wanted = limit - len(history)
            rows = self._execute(self._sql.history, (oid, last, wanted)).fetchall()
            for tid, size, data_tid, large in rows:
                if self._hidden.around(tid) is None:
                    history.append(Revision(tid, self._length(oid, tid, size, data_tid, large)))
            if len(rows) < wanted:
                break
            last = rows[-1][0] - 1
        return history

    def _length(self, oid, tid, size, data_tid, large):
        if size is None and large is None:
            found = self._follow(oid, tid, data_tid)
            if found is None:
                return 0
            size, large = found[3] and len(found[3]), found[4]
        if large is not None:
            size = self._large_size(large)
            if size is None:
                raise BrokenData('%s: object %#x is corrupt at %#x' % (self.path, oid, tid),
                                 (tid, oid))
        return size or 0

    def _large(self, key):
        """The data that stand there; none if they are lost, which no checksum is of."""
        row = self._execute(self._sql.large, (key,)).fetchone()
        return row[0] if row else b''

    def _large_size(self, key):
        """None if they are lost."""
        row = self._execute(self._sql.large_size, (key,)).fetchone()
        return row and row[0]

    # -- ranges of tids -------------------------------------------------------------------
    def transactions(self, start, stop, placement, rows, max_rows, max_bytes):
        start, stop, after = self._hidden.part(start, stop)
        if start >= stop:
            return [], after
        found, next = self._transactions(start, stop, placement, rows, max_rows, max_bytes)
        return found, after if next is None else next

    def _transactions(self, start, stop, placement, rows, max_rows, max_bytes):
        sql = self._sql
        wanted, everything = map_of(placement, rows)
        last, end = stop - 1, None
        found, size = [], 0
        try:
            if not everything:
                end = self._scan_end(sql.transactions_end, (start, last))
            span = start, end[0] if end else last
            max_rows = self._fitting(span, wanted, placement, max_rows, max_bytes)
            if everything:
                query = sql.transactions, (*span, max_rows)
            else:
                query = sql.some_transactions, (*span, wanted, placement.partitions, max_rows)
            with closing(self._execute(*query)) as cursor:
                for row in cursor:
                    metadata = read_metadata(row)
                    if metadata is None:
                        raise BrokenData('%s: the metadata of transaction %#x is corrupt'
                                         % (self.path, row[0]), (row[0], None))
                    found.append(metadata)
                    size += sum(map(len, row[3:7]))
                    if size >= max_bytes or len(found) == max_rows:
                        return found, row[0] + 1 if row[0] < last else None
        except (self.Error, BrokenData) as error:
            if not self._survives(error):
                raise
            if not found:
                if _may_hide_a_row(error, max_rows):
                    return self._transactions(start, stop, placement, rows, 1, max_bytes)
                raise self._broken(error, None) from error
            return found, found[-1].tid + 1
        return found, end[0] + 1 if end and end[0] < last else None

    def _fitting(self, span, wanted, placement, max_rows, max_bytes):
        """How many of these transactions to ask for, where all come before the first is looked
        at."""
        return max_rows

    def records(self, start, after_oid, stop, placement, rows, max_rows, max_bytes, top=MAX_ID,
                verify=True):
        first, stop, after = self._hidden.part(start, stop)
        after = after and RecordPosition(after, None)
        if first >= stop:
            return [], after
        if first > start:
            after_oid = None
        span = first, -1 if after_oid is None else after_oid, stop - 1, MAX_ID
        found, next = self._records(span, *map_of(placement, rows), placement,
                                    max_rows, max_bytes, top, verify)
        return found, after if next is None else next

    def _records(self, span, wanted, everything, placement, max_rows, max_bytes, top, verify):
        sql = self._sql
        end = None
        found, size, left = [], 0, max_rows
        try:
            if everything:
                query = sql.records, (*span, max_rows)
            else:
                end = self._scan_end(sql.records_end, span)
                query = sql.some_records, (
                    *(span[:2] + end if end else span), wanted, *placement.sql_values, max_rows)
            with closing(self._execute(*query)) as cursor:
                for oid, tid, encoding, sum, data, data_tid, large in cursor:
                    left -= 1
                    if oid > top and not (data is large is data_tid is None):
                        if left:
                            continue
                        return found, RecordPosition(tid, oid)
                    # Nearly all have their data with them, and are whole.
                    if (type(data) is not bytes or type(encoding) is not int or data_tid is not None
                            or (not matches(data, sum) if verify or len(data) > SMALL else
                                type(sum) is not bytes or len(sum) != SUM)):
                        encoding, sum, data, data_tid = self._whole(
                            oid, tid, encoding, sum, data, data_tid, large)
                    found.append(_new(StoredRecord, (oid, tid, encoding, sum, data, data_tid)))
                    if data is not None:
                        size += len(data)
                    if size >= max_bytes or not left:
                        return found, RecordPosition(tid, oid)
        except (self.Error, BrokenData) as error:
            if not self._survives(error):
                raise
            if not found:
                if _may_hide_a_row(error, max_rows) and not self._is_before_corrupt_keys(span):
                    return self._records(span, wanted, everything, placement, 1, max_bytes, top,
                                         verify)
                raise self._broken(error, self._first(span, wanted, placement)) from error
            return found, RecordPosition(found[-1].tid, found[-1].oid)
        return found, end and RecordPosition(*end)

    def sizes(self, start, after_oid, stop, placement, rows):
        after = start, -1 if after_oid is None else after_oid
        last = stop - 1, MAX_ID
        end = self._execute(self._sql.records_end, (*after, *last, SCAN_ROWS)).fetchone()
        values = *after, *(end or last), *oids_in(placement, rows)
        found = []
        for tid, inline, keys in self._execute(self._sql.sizes, values).fetchall():
            large = [self._large_size(int(it)) or 0 for it in (keys or '').split() if it.isdigit()]
            if type(tid) is int:        # corrupt tids and keys do not count
                found.append((tid, int(inline or 0) + sum(large)))
        return found, end and RecordPosition(*end)

    def expect_check(self, stop: int, amount: int) -> None:
        self._index_comparison = self._compare_indexes(stop, amount) if stop else iter(())

    def _compare_indexes(self, stop: int, amount: int) -> Iterator[int]:
        """Read one slice per step.  Yield the tid below which both indexes are known to agree."""
        sql = self._sql
        end = MAX_ID, MAX_ID
        if self._execute(sql.records_end, (stop, -1, *end, NEWER_SLICES * amount)).fetchone():
            return
        difference = 0
        for sign, slice_end, digest in ((1, sql.records_end, sql.tid_index_digest),
                                        (-1, sql.oid_index_end, sql.oid_index_digest)):
            after = -1, -1
            while after != end:
                yield 0
                last = self._execute(slice_end, (*after, *end, amount)).fetchone() or end
                value, = self._execute(digest, (stop, *after, *last)).fetchone()
                difference += sign * (value or 0)
                after = last
        while not difference:           # otherwise the lookups decide: a pack may be the cause
            yield stop

    def unindexed(self, after, last, placement, rows):
        if self._sql.unindexed and (
                self.index_deferred or last[0] >= next(self._index_comparison, 0)):
            return self._execute(self._sql.unindexed,
                                 (*after, *last, *oids_in(placement, rows))).fetchone()

    # -- all objects ----------------------------------------------------------------------
    def objects(self, start, before, placement, rows, max_rows, max_bytes):
        found, size, count, oid = [], 0, 0, None
        try:
            first, = self._execute(self._sql.first_oid, (start,)).fetchone()
            if first is None:
                return found, None
            stop = first + SCAN_ROWS
            with closing(self._execute(self._sql.objects, (
                    first, stop, before, *oids_in(placement, rows), max_rows))) as cursor:
                for oid, tid, *revision in cursor:
                    count += 1
                    record = self._last_of(oid, tid, before, revision)
                    if record is not None:
                        found.append(record)
                        size += len(record.data or b'')
                    if size >= max_bytes:
                        return found, oid + 1
        except (self.Error, BrokenData) as error:
            if not self._survives(error):
                raise
            if not found:
                if _may_hide_a_row(error, max_rows):
                    return self.objects(start, before, placement, rows, 1, max_bytes)
                raise self._broken(error, None) from error
            return found, found[-1].oid + 1
        return found, stop if count < max_rows else oid + 1

    def _last_of(self, oid, tid, before, revision):
        """The StoredRecord of the last revision below `before`, which is this one unless it is
        hidden; None if all are."""
        if self._hidden.ranges and self._hidden.around(tid):
            tid = self._below(oid, before - 1)
            if tid is None:
                return None
            revision = self._execute(self._sql.revision, (oid, tid)).fetchone()
        if revision[0] == Encoding.CHUNK:
            return StoredRecord(oid, tid, Encoding.CHUNK, revision[1], None, None)
        return _new(StoredRecord, (oid, tid) + self._whole(oid, tid, *revision))

    def _first(self, span, wanted, placement):
        """The position of the first record wanted, or None if that can't be known."""
        try:
            return self._execute(self._sql.first_record,
                                 (*span, wanted, *placement.sql_values)).fetchone()
        except self.Error as error:
            if not self._survives(error):
                raise
            return None

    def _scan_end(self, query, span):
        """Return the last key that this call may scan, or None for all.  It lies before any corrupt
        page, so that the intact rows on the way are read, and not blamed."""
        rows = SCAN_ROWS
        while True:
            try:
                return self._execute(query, (*span, rows)).fetchone()
            except self.Error as error:
                if not rows or not self._survives(error):
                    raise
            rows //= 2

    def _is_before_corrupt_keys(self, span) -> bool:
        """Return whether a corrupt page of the tid index follows the first key.  The keys of that
        page are unknown, so the damage is recorded under the last record before it."""
        try:
            self._execute(self._sql.records_end, (*span, 1)).fetchone()
        except self.Error as error:
            if not self._survives(error):
                raise
            return True
        return False

    def _survives(self, error):
        """Does this error harm nothing but the call that has met it?"""
        if not isinstance(error, BrokenData):
            if not self._harmless(error):
                return False
            if self._changed:
                try:
                    self._write_again()
                except self.Error:
                    return False
        return True

    def _broken(self, error, position):
        """What to raise for an error that harms one call."""
        if isinstance(error, BrokenData):
            return error
        return BrokenData('%s is corrupt%s: %s' % (
            self.path, '' if position is None else ' at %#x' % position[0], error), position)

    def find(self, first, tid):
        start, stop = first, tid + 1
        while start is not None:
            start, end, after = self._hidden.part(start, stop)
            if start < end:
                if self._execute(self._sql.records_between, (start, 0, end - 1, 1)).fetchone() or (
                        self._execute(self._sql.metadata_between, (start, end - 1, 1)).fetchone()):
                    return True
            start = after
        return False

    # -- the whole ------------------------------------------------------------------------
    def earlier(self, before, count):
        row = self._execute(self._sql.earlier, (before, count - 1)).fetchone()
        return row[0] if row else self._execute(self._sql.first_metadata, (before,)).fetchone()[0]

    def tid_of(self, ttid):
        tid, = self._execute(self._sql.tid_of, (ttid,)).fetchone()
        return None if tid is None or self._hidden.around(tid) else tid

    def last_tid(self, upto=MAX_ID):
        # Two statements: each is one descent of an index, which a union of both would not be.
        return max(self._last(self._sql.last_tid, upto),
                   self._last(self._sql.last_metadata_tid, upto))

    def _last(self, statement, tid):
        while True:
            tid, = self._execute(statement, (tid,)).fetchone()
            around = None if tid is None else self._hidden.around(tid)
            if around is None:
                return tid or 0
            tid = around[0] - 1

    def last_oid(self):
        last = self._execute(self._sql.last_oid).fetchone()[0]
        return -1 if last is None else last

    def measure(self):
        collected, = self._execute(self._sql.collected).fetchone()
        return max(0, self._objects - collected), self._size()


def _may_hide_a_row(error: Exception, max_rows: int) -> bool:
    """A cursor reads one row ahead, so it raises the error of a corrupt page in place of the last
    intact row.  A query for a single row does not."""
    return max_rows > 1 and not isinstance(error, BrokenData)


def lost_target(path, position):
    tid, oid = position
    return BrokenData('%s: object %#x is corrupt at %#x: the revision that this undo restores is'
                      ' missing' % (path, oid, tid), position)


def oids_in(placement, rows):
    """Return the parameters of the SQL condition that selects the objects of these partitions."""
    return map_of(placement, rows)[0], *placement.sql_values


def map_of(placement, rows):
    """`(bytes with 1 for each row wanted, are all of them)`."""
    wanted = bytearray(placement.partitions)
    for row in rows:
        if row < placement.partitions:
            wanted[row] = 1
    return bytes(wanted), 0 not in wanted
