"""How the engine in plain Python reads the history."""
from bisect import bisect_left, bisect_right

from ...cluster.ids import without_chunks
from ...protocol.checksum import matches
from ...protocol.limits import POINTER_SIZE, SCAN_ROWS
from ...protocol.types import (CHUNKS, MAX_ID, Encoding, Loaded, RecordPosition, Revision,
                               StoredRecord)
from ...storage.engine.interface import SMALL, UNREADABLE_TTID, BrokenData, Engine, Outline


class MemoryReads(Engine):

    # -- one object -----------------------------------------------------------------------
    def _visible(self, oid):
        """Its tids, sorted."""
        tids = self._revisions.get(oid, ())
        if self._hidden.ranges:
            return [tid for tid in tids if self._hidden.around(tid) is None]
        return tids

    def load(self, oid, before):
        tids = self._visible(oid)
        i = bisect_left(tids, before)
        if i:
            tid = tids[i - 1]
            return tid, tids[i] if i < len(tids) else None, *self._whole(oid, tid)

    def _whole(self, oid, tid):
        """(encoding, checksum, data, data_tid), with the data wherever they are; raises
        BrokenData."""
        found = self._found(oid, tid)
        if (tid, oid) in self.broken or not matches(found[2], found[1]):
            raise BrokenData('object %#x is corrupt at %#x' % (oid, tid), (tid, oid))
        return found

    def _found(self, oid, tid):
        return self._follow(oid, tid, self._data[oid, tid])

    def _follow(self, oid, tid, revision):
        """This one of (oid, tid), with the data wherever they are; BrokenData if they are lost."""
        encoding, sum, data, data_tid = revision
        if data is not None or data_tid is None:
            return revision
        at, there = tid, data_tid
        while data is None and there is not None:
            # Tids only get lower on the way: there is no circle, whatever was stored.
            if there < at and (oid, there) in self._data and not self._hidden.around(there):
                at = there
                encoding, sum, data, there = self._data[oid, at]
            elif there < at and self._points_to_deletion(oid, at, there):
                break
            else:
                raise BrokenData('object %#x is corrupt at %#x: the revision that this undo'
                                 ' restores is missing' % (oid, tid), (tid, oid))
        return revision if data is None else (encoding, sum, data, data_tid)

    def small(self, oids, before):
        return [found for oid in oids if (found := self._small(oid, before))]

    def _small(self, oid, before):
        tids = self._visible(oid)
        i = bisect_left(tids, before)
        if i:
            tid = tids[i - 1]
            encoding, sum, data, data_tid = self._data[oid, tid]
            if (data is not None and data_tid is None and len(data) <= SMALL
                    and (tid, oid) not in self.broken and matches(data, sum)):
                return Loaded(oid, tid, tids[i] if i < len(tids) else None, encoding, sum, data)

    def outlines(self, wanted):
        return [self._outline(oid, before) for oid, before in wanted]

    def _outline(self, oid, before):
        tids = self._visible(oid)
        i = bisect_left(tids, before)
        if i:
            encoding, sum, data, _ = self._found(oid, tids[i - 1])
            return Outline(tids[i - 1], encoding, sum, data is not None)

    def current(self, oid):
        tids = self._visible(oid)
        return tids[-1] if tids else None

    def currents(self, oids):
        return [self.current(oid) for oid in oids]

    def history(self, oid, before, limit):
        tids = self._visible(oid)
        stop = bisect_left(tids, before)
        return [Revision(tid, len(self._found(oid, tid)[2] or b''))
                for tid in reversed(tids[max(0, stop - limit):stop])]

    # -- ranges of tids -------------------------------------------------------------------
    def transactions(self, start, stop, placement, rows, max_rows, max_bytes):
        start, stop, after = self._hidden.part(start, stop)
        rows, found, size = set(rows), [], 0
        first, end = bisect_left(self._tids, start), bisect_left(self._tids, stop)
        tid = None
        for tid in self._tids[first:min(end, first + SCAN_ROWS)]:
            if placement.of_tid(tid) in rows:
                if (tid, None) in self.broken or self._transactions[tid].ttid == UNREADABLE_TTID:
                    if found:
                        return found, found[-1].tid + 1
                    raise BrokenData('the metadata of transaction %#x is corrupt' % tid,
                                     (tid, None))
                found.append(self._transactions[tid])
                size += size_of(found[-1])
                if size >= max_bytes or len(found) >= max_rows:
                    break
        return found, tid + 1 if tid is not None and tid != self._tids[end - 1] else after

    def records(self, start, after_oid, stop, placement, rows, max_rows, max_bytes, top=MAX_ID,
                verify=True):
        first, stop, after = self._hidden.part(start, stop)
        after = after and RecordPosition(after, None)
        after_oid = -1 if after_oid is None or first > start else after_oid
        rows, found, size = set(rows), [], 0
        first = bisect_right(self._order, (first, after_oid))
        end = bisect_right(self._order, (stop - 1, MAX_ID))
        at = None
        for at in self._order[first:min(end, first + SCAN_ROWS)]:
            tid, oid = at
            if placement.of_oid(oid) in rows and (
                    oid <= top or self._data[oid, tid][2:] == (None, None)):
                try:
                    found.append(StoredRecord(oid, tid, *self._whole(oid, tid)))
                except BrokenData:
                    if found:
                        return found, RecordPosition(found[-1].tid, found[-1].oid)
                    raise
                size += size_of(found[-1])
                if size >= max_bytes or len(found) >= max_rows:
                    break
        return found, (RecordPosition(*at) if at is not None and at != self._order[end - 1]
                       else after)

    def sizes(self, start, after_oid, stop, placement, rows):
        first = bisect_right(self._order, (start, -1 if after_oid is None else after_oid))
        end = bisect_right(self._order, (stop - 1, MAX_ID))
        keys = self._order[first:min(end, first + SCAN_ROWS)]
        found = []
        for tid, oid in keys:
            if oid < CHUNKS and placement.of_oid(oid) in rows:
                _, _, data, data_tid = self._data[oid, tid]
                found.append((tid, POINTER_SIZE if data is None or data_tid else len(data)))
        return found, RecordPosition(*keys[-1]) if first + SCAN_ROWS < end else None

    def unindexed(self, after, last, placement, rows):
        return None                     # no disk can damage these indexes

    def objects(self, start, before, placement, rows, max_rows, max_bytes):
        rows, found, size = set(rows), [], 0
        for oid in self._oids[bisect_left(self._oids, start):]:
            tids = self._visible(oid)
            stop = bisect_left(tids, before)
            if placement.of_oid(oid) not in rows or not stop:
                continue
            if size >= max_bytes or len(found) >= max_rows:
                return found, oid
            try:
                found.append(self._last_of(oid, tids[stop - 1]))
            except BrokenData:
                if found:
                    return found, oid
                raise
            size += size_of(found[-1])
        return found, None

    def possible_blobs(self, start, placement, rows, max_rows):
        oids = self._oids[bisect_left(self._oids, start):bisect_left(self._oids, CHUNKS)]
        found = [oid for oid in oids if any(
            encoding == Encoding.BLOB or data is None or data_tid is not None
            for encoding, _, data, data_tid in [self._data[oid, at] for at in self._revisions[oid]]
        )]
        return (placement.within(found[:max_rows], set(rows)),
                found[max_rows] if len(found) > max_rows else None)

    def _last_of(self, oid, tid):
        encoding, sum, *_ = self._data[oid, tid]
        if encoding == Encoding.CHUNK:
            return StoredRecord(oid, tid, encoding, sum, None, None)
        return StoredRecord(oid, tid, *self._whole(oid, tid))

    def find(self, first, tid):
        start, stop = first, tid + 1
        while start is not None:
            start, end, after = self._hidden.part(start, stop)
            i, j = bisect_left(self._order, (start, -1)), bisect_left(self._tids, start)
            if (i < len(self._order) and self._order[i][0] < end
                    or j < len(self._tids) and self._tids[j] < end):
                return True
            start = after
        return False

    # -- the whole ------------------------------------------------------------------------
    def earlier(self, before, count):
        end = bisect_left(self._tids, before)
        return self._tids[max(0, end - count)] if end else None

    def tid_of(self, ttid):
        tids = self._tids_of.get(ttid)
        return None if not tids or self._hidden.around(tids[-1]) else tids[-1]

    def last_tid(self, upto=MAX_ID):
        return max(self._last(self._order, lambda item: item[0], lambda tid: (tid, -1), upto),
                   self._last(self._tids, lambda item: item, lambda tid: tid, upto))

    def _last(self, items, tid_of, lowest, upto):
        stop = bisect_left(items, lowest(upto + 1))
        while stop:
            tid = tid_of(items[stop - 1])
            around = self._hidden.around(tid)
            if around is None:
                return tid
            stop = bisect_left(items, lowest(around[0]))
        return 0

    def last_oid(self):
        return max(without_chunks(self._revisions), default=-1)

    def measure(self):
        collected = {oid for (oid, _), revision in self._data.items()
                     if revision[0] == Encoding.COLLECTED}
        return len(set(without_chunks(self._revisions)) - collected), self._used


def size_of(row):
    """Bytes of a record, a revision or metadata; oids and tids count for 8."""
    size = 8
    for field in row:
        kind = type(field)
        if kind is bytes or kind is str:
            size += len(field)
        elif kind is tuple:
            size += 8 * len(field)
    return size
