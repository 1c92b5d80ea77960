"""Copy the records that survive a pack.  Meanwhile, commits only append to `obj`.

SQLite does the work for each key, and Python only sees the survivors.
"""
import json
from collections.abc import Callable, Iterator

from .....protocol.types import MAX_ID
from ...interface import BrokenData, RewriteOrder
from ...sql.schema import OID_WANTED, POINTING, SPECIAL
from ...sql.sql_packs import Special
from ...sql.sql_reads import oids_in
from ...sql.sql_writes import EVERYTHING, NOTHING
from ..large_files import FIRST_KEY
from ..sqlite_large import is_in_file
from ..sqlite_opening import HAS_ROW, OID_INDEX, PAGE_SIZE
from ..sqlite_tables import Execute, Key, Tables
from .new_file import NewFile, Obstacle
from .rowids import BLOCK, Rowids

FindGone = Callable[[list[Key], Key | None], tuple[list[Key], Special]]
DISTURBED = 'other work has changed old records'
COPY_COST = 12          # rows are passed in the time in which one is copied
INDEXES = {OID_INDEX: 'oid, tid', 'obj_tid_oid': 'tid, oid'}

# It does not depend on the order of the keys.  The last term tells an empty value from oid 0.
DIGEST = "IFNULL(SUM((tid - oid) % (rowid + 2147483647) + (rowid & 2147483647) + (oid < '')), 0)"
FURTHER = 'SELECT {1} FROM obj INDEXED BY {0} WHERE ({1}) > (?, ?) ORDER BY {1} LIMIT 2 OFFSET ?'
_SPAN = 'obj INDEXED BY {0} WHERE ({1}) > (?1, ?2) AND ({1}) <= (?3, ?4)'
_BY_OID = _SPAN.format(OID_INDEX, 'oid, tid')
# A key above the rowid ?5 was committed meanwhile, unless the table has lost its last rows.
OLD_INDEX_DIGEST = f'SELECT {DIGEST} FROM {_BY_OID} AND (+rowid <= ?5 OR NOT {HAS_ROW})'
NEW_INDEX_DIGEST = f'SELECT {DIGEST} FROM {_SPAN}'
UNUSUAL = (f"SELECT DISTINCT oid FROM {_SPAN.format('obj_special', 'oid, tid')} AND {SPECIAL}"
           f' AND ({POINTING} OR large >= {FIRST_KEY})')
KEYS = (f'SELECT oid, tid, obj.rowid FROM JSON_EACH(?5) CROSS JOIN obj INDEXED BY {OID_INDEX}'
        ' ON oid = value AND tid > IIF(value = ?1, ?2, -1)'
        f' AND tid <= IIF(value = ?3, ?4, {MAX_ID})')
CURRENT = (f'SELECT JSON_GROUP_ARRAY(id) FROM (SELECT rowid AS id, MAX(tid) FROM {_BY_OID}'
           ' AND +tid <= ?5 GROUP BY oid)')
NEXT_ROW = 'SELECT MIN(rowid) FROM obj WHERE rowid > ?'
# The digest, the rows that are not subject to the pack, and the large values by rowid.  ?3 is the
# pack's tid, and ?4 stands for all partitions.
SIFT = f"""SELECT COUNT(*), {DIGEST},
        JSON_GROUP_ARRAY(rowid) FILTER (WHERE tid > ?3 OR NOT (?4 OR {OID_WANTED})),
        JSON_GROUP_ARRAY(JSON_ARRAY(rowid, large)) FILTER (
            WHERE large < {FIRST_KEY} AND TYPEOF(large) = 'integer' AND data IS NULL)
    FROM obj NOT INDEXED WHERE rowid >= ?1 AND rowid <= ?2"""
ADDED = 'SELECT oid, tid FROM obj NOT INDEXED WHERE rowid > ? ORDER BY rowid LIMIT ?'
# Consecutive rowids tell sqlite_compaction.py that the pages are full.
RENUMBERED = 'SELECT ? + key, obj.* FROM JSON_EACH(?) CROSS JOIN obj ON obj.rowid = value'
NEW_DIGEST = f'SELECT {DIGEST} FROM obj NOT INDEXED WHERE rowid > ?'
ROWID_OF = f'SELECT rowid FROM obj WHERE oid = ? AND tid = ? AND tid <= ? AND {OID_WANTED}'


class Records:
    """`top` is the last rowid when the rewrite begins, and `amount()` the size of the current
    slice.  The generators yield the cost of each slice, in keys passed."""

    def __init__(self, old: Tables, new: NewFile, order: RewriteOrder, find_gone: FindGone,
                 top: int, amount: Callable[[], int]) -> None:
        self._old, self._new, self._order, self._find_gone = old, new, order, find_gone
        self._top, self._amount = top, amount
        self._wanted = oids_in(order.placement, order.partitions)
        self._marks = Rowids()          # of the rows up to the pack's tid that are copied
        self.omitted_large = Rowids()   # of the table `large`
        self.first_left = MAX_ID        # no object below this oid is unusual
        self._spared = -1               # the oid whose further revisions are all copied
        self._passed = 0                # the last rowid that was copied or omitted
        self._old_digest = 0            # of the oid index, minus that of the rows passed
        self._new_digest = 0            # of the table
        self.copied = self.removed = 0

    def _spans(self, fetch: Execute, index: str) -> Iterator[tuple[tuple[int, ...], Key | None]]:
        """Yield the two keys that bound each slice of an index, and the key that follows."""
        after = NOTHING
        while after != EVERYTHING:
            keys = list(fetch(FURTHER.format(index, INDEXES[index]), (*after, self._amount() - 1)))
            self._check_types(keys)
            last, beyond = keys if len(keys) == 2 else (EVERYTHING, None)
            if last <= after:
                raise self._corrupt()
            yield (*after, *last), beyond
            after = last

    # -- which rows stay ----------------------------------------------------------------------
    def mark(self) -> Iterator[int]:
        """Most objects keep their last revision up to the pack.  The rules of the scan decide about
        unusual ones, and about those that reach beyond the slice."""
        execute = self._old.execute
        for span, beyond in self._spans(execute, OID_INDEX):
            self._old_digest += execute(OLD_INDEX_DIGEST, (*span, self._top)).fetchone()[0]
            unusual = execute(UNUSUAL, span).fetchall()
            self._check_types(unusual)
            oids = [oid for oid, in unusual]
            self.first_left = min([self.first_left, *oids])
            found = execute(KEYS, (*span, str(sorted({span[0], span[2], *oids})))).fetchall()
            self._check_types(found)
            rowids = {(oid, tid): rowid for oid, tid, rowid in found}
            gone = {rowids[key] for key in self._plain(*self._find_gone(list(rowids), beyond))}
            current, = execute(CURRENT, (*span, self._order.pack.tid)).fetchone()
            self._marks.update({*json.loads(current), *rowids.values()} - gone)
            yield self._amount()

    def _plain(self, gone: list[Key], special: Special) -> Iterator[Key]:
        """Leave the revisions whose removal has side effects to the scan.  Later revisions of the
        same object must stay too, or a load would find an older one in their place."""
        delicate = special.deletions | special.doubtful | special.targets()
        for key in gone:
            if key in delicate or is_in_file(special.larges.get(key)):
                self._spared = key[0]
            elif key[0] != self._spared:
                yield key

    # -- copying ------------------------------------------------------------------------------
    def copy(self) -> Iterator[int]:
        """Pass the rows up to `top`."""
        execute = self._old.execute
        is_everything = len(self._order.partitions) == self._order.placement.partitions
        while self._passed < self._top:
            first, = execute(NEXT_ROW, (self._passed,)).fetchone()
            if first is None or first <= self._passed:
                raise self._corrupt()
            self._passed = min(self._top, first + self._amount() - 1, first | BLOCK - 1)
            count, digest, others, larges = execute(SIFT, (
                first, self._passed, self._order.pack.tid, is_everything, *self._wanted)).fetchone()
            self._old_digest -= digest
            kept = {*self._marks.between(first, self._passed), *json.loads(others)}
            self.omitted_large.update(key for rowid, key in json.loads(larges) if rowid not in kept)
            before = self.copied
            self._copy(sorted(kept))
            self._new_digest += self._new.fetch(NEW_DIGEST, (before,))[0][0]
            self.removed += count - len(kept)
            yield count + COPY_COST * len(kept)
        if self._old_digest:
            raise self._corrupt()       # the marks may be wrong, and so may the new indexes

    def verify(self) -> Iterator[int]:
        for index, columns in INDEXES.items():
            total = 0
            for span, _ in self._spans(self._new.fetch, index):
                total += self._new.fetch(NEW_INDEX_DIGEST.format(index, columns), span)[0][0]
                yield self._amount()
            if total != self._new_digest:
                raise Obstacle('an index of %s does not match its records' % self._new.path)

    def step(self, amount: int) -> bool:
        """Copy rows that were added since, and return whether none is left."""
        keys = self._old.execute(ADDED, (self._passed, amount)).fetchall()
        self._check_types(keys)
        pack, placement, partitions, *_ = self._order
        early = [oid for oid, tid in keys if tid <= max(pack.tid, pack.collected)]
        if placement.within(early, set(partitions)):
            raise Obstacle(DISTURBED)
        self._copy([self._passed + 1 + place for place in range(len(keys))])
        self._passed += len(keys)
        self._new.wrote(len(keys) * PAGE_SIZE)      # of the oid index
        return len(keys) < amount

    def _copy(self, rowids: list[int]) -> None:
        rows = self._old.execute(RENUMBERED, (self.copied + 1, str(rowids))).fetchall()
        if len(rows) != len(rowids):
            raise self._corrupt()
        for target in [(row[1], row[6]) for row in rows if row[6] is not None]:
            found = self._old.execute(
                ROWID_OF, (*target, self._order.pack.tid, *self._wanted)).fetchone()
            if found and found[0] not in self._marks:       # this undo came after the mark
                raise Obstacle(DISTURBED)
        self._new.insert('obj', rows)
        self.copied += len(rows)

    def _check_types(self, keys: list[Key]) -> None:
        if not all([type(part) is int for key in keys for part in key]):
            raise self._corrupt()

    def _corrupt(self) -> BrokenData:
        return BrokenData('%s: the oid index does not match the records' % self._old.path)
