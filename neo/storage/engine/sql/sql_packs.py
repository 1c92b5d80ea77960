"""How an engine on an SQL database removes what a pack is about.

Nearly all of it is decided by an index that tells which revisions of an object follow each other.
A small one has those that are deletions, or have their data elsewhere.
"""
from contextlib import suppress

from ....protocol.checksum import NO_DATA
from ....protocol.types import Encoding
from ..interface import LOOKED_AT, UNDONE, BrokenData, Engine, Packed
from ..rows import as_json, parts
from .schema import INLINE
from .sql_reads import map_of, oids_in
from .sql_writes import ROW_OF_DATA

NO_KEY = None, None
OBJECTS = 500           # in one statement: MariaDB turns a list of 1000 into a slow subquery


class SqlPacks(Engine):

    def pack(self, *args):
        return self._carefully(self._pack, *args)

    def _pack(self, after, pack, placement, rows, amount):
        left, look, looked_at, removed, oids, tids = amount, amount, 0, 0, [], set()
        # Looking for the last few would cost as many statements as for all before.
        while after is not None and left > amount // 2 and looked_at < LOOKED_AT * amount:
            looked_at += look
            (after, count, deleted, emptied), left = self._pack_some(
                after, pack, placement, rows, look, left)
            removed += count
            oids += deleted
            tids.update(emptied)
            look = min(2 * look, LOOKED_AT * amount - looked_at)
        return Packed(after, removed, oids, tids)

    def _pack_some(self, after, pack, placement, rows, look, limit):
        """Look at so many.  Returns what came of it, and how much of `limit` is left."""
        found = list(self._execute(self._sql.pack, (*after, look + 1)).fetchall())
        beyond = found.pop() if len(found) > look else None
        next = beyond and found[-1]
        gone, special = self._gone(pack, placement, rows, found, beyond)
        if not gone:
            return Packed(next, 0, ()), limit
        removed, left = self._remove_packed(gone, special, limit, len(gone) / len(found))
        if len(removed) < len(gone):
            next = removed[-1] if removed else after
        return self._packed(next, removed, special), left

    def _gone(self, pack, placement, rows, found, beyond):
        """Return those of these consecutive keys that the pack removes, and their Special.
        `beyond` is the next key, or None."""
        wanted, everything = map_of(placement, rows)
        keys = found if everything else [
            key for key, row in zip(found, placement.of_oids([key[0] for key in found]))
            if wanted[row]]
        if self._hidden.ranges:
            keys = [key for key in keys if self._hidden.around(key[1]) is None]
        if not keys:
            return [], Special((), pack)
        following = [*keys[1:], self._next(*keys[-1]) if self._hidden.ranges else
                     beyond or NO_KEY]
        special = Special(self._special(keys, following[-1]), pack)
        return self._superseded(keys, following, special, pack.tid), special

    def _packed(self, next, removed, special):
        deleted = [key[0] for key in removed if key in special.deletions]
        self._uncount(set(deleted))     # of all others there is a later one
        return Packed(next, len(removed), deleted, {key[1] for key in removed})

    # -- what has changed since the previous pack -------------------------------------------
    def pack_written(self, after, pack, *args):
        def find(after, limit):
            found = self._execute(self._sql.written, (*after, pack.tid, limit)).fetchall()
            # Earlier calls have left about one revision of each object, however often it changed.
            return found, found[-1][0] if found else 0
        return self._carefully(self._pack_found, find, after, pack, *args)

    def pack_collected(self, after, pack, *args):
        def find(after, limit):
            found = self._execute(self._sql.collected_oids, (*after, limit)).fetchall()
            return found, pack.collected
        return self._carefully(self._pack_found, find, after, pack, *args)

    def _pack_found(self, find, after, pack, placement, rows, amount):
        """Pack the objects of `find(after, limit)`, which returns positions that end with an oid,
        and the tid up to which to read their revisions."""
        left, unseen, removed, oids, tids = amount, amount, 0, [], set()
        wanted = set(rows)
        while after is not None and unseen > 0 and left > 0:
            limit = min(unseen, OBJECTS)
            unseen -= limit
            found, upto = find(after, limit)
            objects = placement.within({position[-1] for position in found}, wanted)
            (is_done, count, deleted, emptied), left = self._pack_objects(objects, upto, pack, left)
            if is_done:
                after = tuple(found[-1]) if len(found) == limit else None
            removed += count
            oids += deleted
            tids.update(emptied)
        return Packed(after, removed, oids, tids)

    def _pack_objects(self, oids, upto, pack, amount):
        """Return a Packed whose `next` says whether these are done, and the rest of `amount`."""
        if not oids:
            return Packed(True, 0, ()), amount
        sql, around, among = self._sql, self._hidden.around, (self._as_set(oids), upto)
        special = Special([row for statement in (sql.special_of, sql.pointing_of)
                           for row in self._execute(statement, among).fetchall()
                           if around(row[1]) is None], pack)
        limit = 2 * OBJECTS + amount
        while True:
            found = self._execute(sql.keys_of, (*among, limit)).fetchall()
            keys = list(found) if not self._hidden.ranges else [
                key for key in found if around(key[1]) is None]
            gone = self._superseded(keys, [*keys[1:], NO_KEY], special, pack.tid)
            if gone or len(found) < limit:
                break
            limit *= 2                  # all of these stay, or are hidden
        removed, left = self._remove_packed(gone, special, amount)
        return self._packed(len(found) < limit and removed == gone, removed, special), left

    def _as_set(self, oids):
        return as_json(oids)

    # -- pruning ----------------------------------------------------------------------------
    def metadata_tids(self, start, stop, limit):
        found = self._execute(self._sql.metadata_between, (start, stop - 1, limit)).fetchall()
        return [tid for tid, in found]

    def recorded(self, tids, placement, rows):
        wanted = oids_in(placement, rows)
        return [tid for part in parts(tids) for tid, in self._execute(
            self._sql.recorded, (as_json(part), *wanted)).fetchall()]

    def prune(self, tids):
        self._carefully(self._prune, tids)

    def _prune(self, tids):
        self._write_many(self._sql.drop_metadata, [(tid,) for tid in tids])
        self._space.removed(len(tids))

    # -- shared by all kinds of packs -------------------------------------------------------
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

    def _remove_packed(self, gone, special, amount, density=0):
        """As many of these as cost about `amount`.  Returns them, and what is left of that.
        `density` is their share of a range of keys, if a scan has found them."""
        removed = []
        for key in gone:
            if amount <= 0:
                break
            amount -= 1
            removed.append(key)
            large = special.larges.get(key)
            if large is not None:
                amount -= (self._large_size(large) or 0) // ROW_OF_DATA
        while not self._has_room_for_undos(removed, special):
            del removed[len(removed) // 2:]
            amount = 0
        larges = {special.larges[key]: None for key in removed if key in special.larges}
        for key, data_tid in special.left_by(removed):
            self._take_data(*key, data_tid, larges)
        self._drop_large([(large,) for large in larges])
        self._drop_packed(removed, density)
        self._space.removed(len(removed))
        return removed, amount

    def _drop_packed(self, keys, density):
        self._drop_records(keys)

    def _has_room_for_undos(self, removed, special):
        """Return whether the undos that point to these revisions can get their data.  The first
        undo takes the place of its source, and each further one needs space for a copy."""
        sources = set()
        size = 0
        for (oid, tid), data_tid in special.left_by(removed):
            with suppress(BrokenData):
                if found := self._follow(oid, tid, data_tid):
                    source, _, _, data, large = found
                    if (oid, source) in sources:
                        size += len(data) if large is None else self._large_size(large) or 0
                    sources.add((oid, source))
        if size and not self._space.promise(UNDONE, size, 0, True):
            self.pack_lacks = size
            return False
        self._space.release(UNDONE)     # `_take_data` accounts for what it writes
        return True

    def _large_to_keep(self, key):
        """Read a large value whose original is about to be removed."""
        return self._large(key)

    def _take_data(self, oid, tid, data_tid, unused):
        """From the revision to which this one points.  A large value among the keys of `unused` is
        taken from there instead of being copied."""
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
            if large in unused:
                del unused[large]
            else:
                if large is not None:
                    large, data = None, self._large_to_keep(large)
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
        self._unusual = set()           # oids with a deletion or a pointer
        for oid, tid, encoding, sum, data_tid, large in rows:
            if large is None or data_tid is not None:
                self._unusual.add(oid)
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

    def touches_current(self, oid):
        """Return whether the pack may remove or change the last revision of this object."""
        return oid in self._unusual

    def targets(self):
        """Return the keys to which undos point."""
        return {(oid, data_tid) for (oid, _), data_tid in self._pointers}

    def left_by(self, removed):
        """`(key, data_tid)` of those that stay, and point to what is removed."""
        if not self._pointers:
            return []
        removed = set(removed)
        return [(key, data_tid) for key, data_tid in self._pointers
                if key not in removed and data_tid < key[1] and (key[0], data_tid) in removed]
