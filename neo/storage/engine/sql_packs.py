"""How an engine on an SQL database removes what a pack is about.

Nearly all of it is decided by an index that tells which revisions of an object follow each other.
A small one has those that are deletions, or have their data elsewhere.
"""
from ...protocol.checksum import NO_DATA
from ...protocol.types import Encoding
from .interface import LOOKED_AT, BrokenData, Engine, Packed
from .schema import INLINE
from .sql_reads import map_of
from .sql_writes import ROW_OF_DATA

NO_KEY = None, None


class SqlPacks(Engine):

    def pack(self, *args):
        return self._carefully(self._pack, *args)

    def _pack(self, after, pack, placement, rows, amount):
        left, look, looked_at, removed, oids = amount, amount, 0, 0, []
        # Looking for the last few would cost as many statements as for all before.
        while after is not None and left > amount // 4 and looked_at < LOOKED_AT * amount:
            looked_at += look
            (after, count, deleted), left = self._pack_some(
                after, pack, placement, rows, look, left)
            removed += count
            oids += deleted
            look = min(2 * look, LOOKED_AT * amount - looked_at)
        return Packed(after, removed, oids)

    def _pack_some(self, after, pack, placement, rows, look, limit):
        """Look at so many.  Returns what came of it, and how much of `limit` is left."""
        found = list(self._execute(self._sql.pack, (*after, look + 1)).fetchall())
        beyond = found.pop() if len(found) > look else None
        next = beyond and found[-1]
        wanted, everything = map_of(placement, rows)
        keys = found if everything else [
            key for key, row in zip(found, placement.of_oids([key[0] for key in found]))
            if wanted[row]]
        if self._hidden.ranges:
            keys = [key for key in keys if self._hidden.around(key[1]) is None]
        if not keys:
            return Packed(next, 0, ()), limit
        following = [*keys[1:], self._next(*keys[-1]) if self._hidden.ranges else
                     beyond or NO_KEY]
        special = Special(self._special(keys, following[-1]), pack)
        gone = self._superseded(keys, following, special, pack.tid)
        removed, left = self._remove_packed(gone, special, limit)
        if len(removed) < len(gone):
            next = removed[-1]
        deleted = [key[0] for key in removed if key in special.deletions]
        self._uncount(set(deleted))     # of all others there is a later one
        return Packed(next, len(removed), deleted), left

    def _special(self, keys, beyond):
        """Of these keys and all between, and what later revisions of the last object say of them: a
        slice must not cost more where an object has many."""
        rows = self._execute(self._sql.special, (*keys[0], *keys[-1])).fetchall()
        if beyond[0] == keys[-1][0]:
            rows += self._execute(self._sql.pointing, keys[-1]).fetchall()
        return [row for row in rows if self._hidden.around(row[1]) is None]

    def _superseded(self, keys, following, special, tid):
        """Those that go; `following` are the next revisions, maybe of other objects."""
        deletions, floors = special.deletions, special.floors
        if special.doubtful:
            following = [self._next_certain(key, special.doubtful) for key in following]
        return [key for key, (oid, next) in zip(keys, following)
                if oid == key[0] and next <= tid or key in deletions
                or floors and key[1] < floors.get(key[0], 0)]

    def _next(self, oid, tid):
        after = self._above(oid, tid + 1)
        return NO_KEY if after is None else (oid, after)

    def _next_certain(self, key, doubtful):
        while key in doubtful:
            key = self._next(*key)
        return key

    def _remove_packed(self, gone, special, amount):
        """As many of these as cost about `amount`.  Returns them, and what is left of that."""
        sql, removed, larges = self._sql, [], []
        for key in gone:
            if amount <= 0:
                break
            amount -= 1
            removed.append(key)
            large = special.larges.get(key)
            if large is not None:
                amount -= (self._large_size(large) or 0) // ROW_OF_DATA
                larges.append((large,))
        for key, data_tid in special.left_by(removed):
            self._take_data(*key, data_tid)
        self._write_many(sql.drop_large, larges)
        self._drop_records(removed)
        self._space.removed(len(removed))
        return removed, amount

    def _take_data(self, oid, tid, data_tid):
        """From the revision to which this one points."""
        encoding, sum, data, _, large = self._execute(self._sql.revision, (oid, tid)).fetchone()
        if data is None and large is None:
            try:
                found = self._follow(oid, tid, data_tid)
            except BrokenData:
                return                  # it stays corrupt, until another copy repairs it
            if found is None:
                self._mark_deletion(oid, tid, data_tid)
                return
            _, encoding, sum, data, large = found
            if large is not None:
                large, data = None, self._large(large)
            self._space.wrote(2 * len(data))    # to the log and to the file
            if len(data) > INLINE:
                large, data = self._add_large(data), None
        self._write(self._sql.take_data, (encoding, sum, data, large, oid, tid))


class Special:
    """Of some objects: `deletions`, (oid, tid), that go; `doubtful` ones, which count for nothing,
    as something may refer to what they have collected; `floors`, {oid: tid} below which all goes;
    `larges`, {(oid, tid): where the data are}; and what points to other revisions."""

    def __init__(self, rows, pack):
        self.deletions, self.doubtful, self.floors, self.larges = set(), set(), {}, {}
        self._pointers = []             # ((oid, tid), data_tid)
        for oid, tid, encoding, sum, data_tid, large in rows:
            if large is not None:
                self.larges[oid, tid] = large
            if type(data_tid) is int:
                self._pointers.append(((oid, tid), data_tid))
            elif large is data_tid is None and sum == NO_DATA:      # else its data are lost
                collected = encoding == Encoding.COLLECTED
                if collected and tid > pack.collected:
                    self.doubtful.add((oid, tid))
                elif tid <= pack.tid:
                    self.deletions.add((oid, tid))
                if collected and tid <= pack.collected:
                    self.floors[oid] = max(tid, self.floors.get(oid, 0))

    def left_by(self, removed):
        """`(key, data_tid)` of those that stay, and point to what is removed."""
        if not self._pointers:
            return []
        removed = set(removed)
        return [(key, data_tid) for key, data_tid in self._pointers
                if key not in removed and data_tid < key[1] and (key[0], data_tid) in removed]
