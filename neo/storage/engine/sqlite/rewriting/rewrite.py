"""The stages of a rewrite.  Each is a generator that yields its progress after every slice."""
import sqlite3
from collections.abc import Generator, Iterator
from itertools import accumulate, islice, product
from random import Random

from .....protocol.limits import MiB
from .....protocol.types import Encoding
from ... import rows
from ...interface import BrokenData, Rewrite, RewriteOrder
from ...sql.lock_journal import LockJournal
from ...sql.schema import OID_WANTED, POINTING
from ...sql.sql_reads import oids_in
from .. import sqlite_load_schema as load
from ..large_files import FIRST_KEY
from ..sqlite_database import Database
from ..sqlite_loading import Loader
from ..sqlite_tables import Tables
from .new_file import NewFile, Obstacle
from .records import COPY_COST, DISTURBED, FindGone, Records
from .rowids import Rowids
from .table_copy import TableCopy

SAMPLES = 400           # rowids, from which the outcome is estimated
WORTHWHILE = 8          # a rewrite must remove one such part of the file
MOST_RUNS = 4000
SLICES_PER_RUN = 32     # at most
MOST_BACKLOG = 1000     # rows in a slice that follows: each may write a page of the oid index
MOST_EXTRA = 5000       # further rows, to keep up with commits
OUTGROWN = 256 * MiB    # beyond the size of the old file, a rewrite has lost its race with commits
JOURNAL_GAP = 100       # entries, so that sqlite_matching.py never takes one file for the other
UNEXPECTED = None, sqlite3.SQLITE_ERROR, sqlite3.SQLITE_TOOBIG      # these roll nothing back

ROWIDS = 'SELECT IFNULL((SELECT MIN(rowid) FROM obj), 1), IFNULL((SELECT MAX(rowid) FROM obj), 0)'
_OLDEST_LARGE = '(SELECT IFNULL(large, 0) FROM obj WHERE oid = found.oid ORDER BY tid LIMIT 1)'
_POINTING = f'SELECT 1 FROM obj INDEXED BY obj_pointing WHERE oid = found.oid AND {POINTING}'
# The revision `found` is superseded up to the tid ?2, or collected up to ?3.  Objects with any
# other deletion, or with an undo, are left to the scan.
REMOVABLE = f"""CASE WHEN EXISTS ({_POINTING}) THEN NOT EXISTS ({_POINTING} AND NOT (
        tid > found.tid AND tid <= ?3 AND encoding IS {Encoding.COLLECTED:d}))
    ELSE EXISTS (SELECT 1 FROM obj WHERE oid = found.oid AND tid > found.tid AND tid <= ?2)
    END AND {OID_WANTED}"""
# A row takes about 90 bytes besides its data.  From a value in a file on, all revisions stay.
SAMPLE = f"""SELECT COUNT(*), TOTAL(CASE
        WHEN tid <= ?2 AND {REMOVABLE} AND MAX(IFNULL(large, 0), {_OLDEST_LARGE}) < {FIRST_KEY} THEN
        90 + COALESCE(LENGTH(data), (SELECT LENGTH(data) FROM large WHERE id = found.large), 0) END)
    FROM obj AS found WHERE rowid IN (SELECT value FROM JSON_EACH(?1))"""
SCHEMA = "SELECT type, name, sql FROM sqlite_master WHERE name NOT LIKE 'sqlite%' ORDER BY rowid"
TRIGGERS = "SELECT name FROM sqlite_temp_master WHERE name LIKE 'rewrite %'"
EVENTS = dict(INSERT='new', UPDATE='old', DELETE='old')     # no update changes a copied rowid


class SqliteRewrite(Rewrite):

    def __init__(self, file: Database, old: Tables, order: RewriteOrder,
                 find_gone: FindGone) -> None:
        self._file, self._old, self._order, self._find_gone = file, old, order, find_gone
        self._new = NewFile(file.path, order.spare)
        self._copies: dict[str, TableCopy] = {}
        self._is_disturbed = False
        self._amount = 0                # of the current slice
        self._changes = 0               # the old connection's count at the previous slice
        self._slices = self._run()

    def advance(self, amount: int) -> None:
        self._amount = amount
        try:
            self._resume()
            self.share = self._old.carefully(next, self._slices)
            self._new.pause()
        except Obstacle as obstacle:
            self.abandon(str(obstacle))
        except BrokenData:
            self.abandon('the file has corrupt data')
            raise
        except (sqlite3.Error, UnicodeError) as error:
            if getattr(error, 'sqlite_errorcode', None) not in UNEXPECTED:
                raise
            self.abandon('the file has unexpected contents: %s' % error)
        self._changes = self._file.connection.total_changes

    def _resume(self) -> None:
        self._new.resume()
        if self._is_disturbed:
            raise Obstacle(DISTURBED)

    def abandon(self, obstacle: str, at_once: bool = False) -> None:
        if self.removed is None and not self.obstacle:
            self.obstacle, self.is_ready = obstacle, False
            self._copies.clear()
            self._new.close(at_once)

    def _run(self) -> Iterator[float]:
        count, expected = yield from self._estimate()
        self._begin(expected)
        records = self._records
        kept = count * expected // (self._file.size() - self._file.unused())
        yield from self._stage(records.mark(), count, 0.2)
        yield from self._stage(self._load(count), count + COPY_COST * kept, 0.65)
        yield from self._stage(self._merge(), 2 * records.copied, 0.1)      # merged, and cleared
        yield from self._stage(records.verify(), 2 * records.copied, 0.03)
        yield from self._stage(self._follow(), expected - self._new.size(), 0.02)

    def _stage(self, slices: Iterator[int], total: int, weight: float) -> Iterator[float]:
        start = self.share
        for done in accumulate(slices):
            yield start + weight * min(1, done / max(1, total))

    # -- the beginning ------------------------------------------------------------------------
    def _estimate(self) -> Generator[float, None, tuple[int, int]]:
        """Return about how many records there are, and the size of the new file."""
        pack, placement, partitions, least, *_ = self._order
        first, last = self._old.execute(ROWIDS).fetchone()
        rowids = range(max(1, first), last + 1)
        sample = iter(Random(pack.tid).sample(rowids, min(SAMPLES, len(rowids))))
        scale = max(1, len(rowids) / SAMPLES)
        count = removable = 0
        while some := list(islice(sample, 1 + self._amount // 4)):
            found, size = self._old.execute(SAMPLE, (
                str(some), pack.tid, pack.collected, *oids_in(placement, partitions))).fetchone()
            count += scale * found
            removable += scale * size
            yield 0
        used = self._file.size() - self._file.unused()
        if least and removable < max(least, used / WORTHWHILE):
            raise Obstacle(self.TOO_LITTLE)
        return int(count) + 1, max(0, int(used - removable))

    def _begin(self, expected: int) -> None:
        if not load.is_supported():
            raise Obstacle('SQLite %s cannot defer an index' % sqlite3.sqlite_version)
        for first, in self._old.execute('SELECT first FROM hidden').fetchall():
            self._changed('hidden', first)
        self._schema = self._old.execute(SCHEMA).fetchall()
        self._new.create([sql.decode() for _, _, sql in self._schema], expected)
        self._limit = self._file.size() + OUTGROWN
        _, top = self._old.execute(ROWIDS).fetchone()
        self._records = Records(self._old, self._new, self._order, self._find_gone, top,
                                self._keys)
        for name in [name.decode() for kind, name, _ in self._schema if kind == b'table']:
            if name not in ('obj', 'lock_journal'):
                omitted = self._records.omitted_large if name == 'large' else Rowids()
                self._copies[name] = TableCopy(name, self._old, self._new, omitted)
        self._file.connection.create_function('changed', 2, self._changed)
        self._old.execute('PRAGMA recursive_triggers = ON')     # for rows that REPLACE deletes
        for table, event in ('obj', 'UPDATE'), ('obj', 'DELETE'), *product(self._copies, EVENTS):
            self._old.write(
                f'CREATE TEMP TRIGGER "rewrite {table} {event}" AFTER {event} ON main."{table}"'
                f" BEGIN SELECT changed('{table}', {EVENTS[event]}.rowid); END")

    def drop_triggers(self) -> None:
        for name, in self._old.execute(TRIGGERS).fetchall():
            self._old.write('DROP TRIGGER IF EXISTS "%s"' % name.decode())

    def _changed(self, table: str, rowid: int) -> None:
        pack = self._order.pack
        if table == 'obj' or table == 'hidden' and rowid <= max(pack.tid, pack.collected):
            self._is_disturbed = True
        elif table in self._copies:
            self._copies[table].changed(rowid)

    # -- the records --------------------------------------------------------------------------
    def _keys(self) -> int:
        """Return the size of a sequential slice.  Each sync makes the node's amount far smaller."""
        return max(self._amount, self._order.run_size // SLICES_PER_RUN)

    def _load(self, count: int) -> Iterator[int]:
        new = self._new
        run_size = self._order.run_size // 2 + 1        # clients wait while a run is sorted
        load.detach_index(new.execute, max(run_size, count // MOST_RUNS), 0)
        self._loader = Loader(new.path, new.execute, new.execute, new.wrote)
        for passed in self._records.copy():
            self._loader.index_recent()
            yield passed

    def _merge(self) -> Iterator[int]:
        while self._loader.build(self._keys()):
            yield self._keys()
        load.attach_index(self._new.execute)
        self._new.sync()

    # -- the other tables, and the commits since the beginning --------------------------------
    def _follow(self) -> Iterator[int]:
        while (size := self._new.size()) < self._limit:
            self.is_ready = self._catch_up()
            yield self._new.size() - size
        raise Obstacle('commits arrive faster than they can be copied')

    def _catch_up(self) -> bool:
        """Return whether the new file lacks nothing."""
        if self._old.execute(SCHEMA).fetchall() != self._schema:
            raise Obstacle('a table was added meanwhile')
        extra = min(MOST_EXTRA, self._file.connection.total_changes - self._changes)
        amount = min(self._amount, MOST_BACKLOG) + extra
        return self._records.step(amount) and all(
            copy.step(amount) for copy in self._copies.values())

    def swap(self, locks: LockJournal, objects: int) -> bool:
        """Replace the old file, right after a commit.  If this returns True, `locks` is the journal
        of the new file."""
        self.is_ready = False
        try:
            self._resume()
            if not self._catch_up():
                self._new.pause()
                return False
            locks.number = (locks.number or 0) + JOURNAL_GAP
            number, changes, _ = locks.entry(complete=True)
            packed = rows.packb((objects, changes))
            self._new.insert(
                'lock_journal', [(number, number, packed, rows.journal_sum(number, packed))])
            self._new.complete(has_log=self._file.settings['journal_mode'] == 'WAL')
        except (Obstacle, BrokenData) as error:
            self.abandon(str(error))
            return False
        if obstacle := self._file.replace(self._new.close):
            self.abandon(obstacle)
            return False
        self.removed, self.first_left = self._records.removed, self._records.first_left
        return True
