"""The engine on SQLite: one file, one writer, write-ahead log, an fsync per commit.

The choices made here are explained in docs/design/databases.md.
"""
import logging
import os
import secrets
import sqlite3
from contextlib import suppress
from copy import deepcopy
from functools import partial
from itertools import chain

from ....protocol.limits import FREE_SPACE_RESERVE, MiB
from ..columns import cut, cut_sums
from ..guard import guard
from ..interface import FEWEST_ROWS, LARGE_COMMIT, MERGED, BrokenData, EngineError, Unreadable
from ..reserved_space import MARGIN, WORST_ROW
from ..sql.sql import SqlEngine
from ..sql.sql_writes import ROW_OF_DATA
from . import sqlite_load_schema as load
from . import sqlite_loading as loading
from .rewriting.rewrite import SqliteRewrite
from .sqlite_compaction import Compaction
from .sqlite_database import Database, explain
from .sqlite_files import left_behind
from .sqlite_large import CLAIMED, STATE, URGENT, LargeValues, is_in_file, size_in_files
from .sqlite_matching import check_matching
from .sqlite_opening import DIALECT, check_file, check_leftovers, is_failed_write, is_full
from .sqlite_pricing import PRICING
from .sqlite_reset import peek
from .sqlite_reset import reset as reset
from .sqlite_settings import parse
from .sqlite_tables import TOGETHER, Tables, insert_together

LOGGER = logging.getLogger(__name__)
# Large data is written once, so its checkpoint gains nothing by waiting for more.
# Bytes as `Reserve.turn` counts them, in the log and in the file, of several LARGE_COMMITs: for a
# checkpoint after what has waited for them, and for one that is late.
LARGE_LOG, LARGE_LOG_MOST = 4 * MiB, 8 * MiB

# Errors of a page or of the disk below it, at which SQLite ends one statement.
HARMLESS = sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_IOERR

# All bytes that are written are looked up among the adapters: that there is none takes longer to
# find out than one that does nothing.
sqlite3.register_adapter(bytes, bytes.__bytes__)
sqlite3.register_adapter(type(None), {None: None}.get)


@guard
class SqliteEngine(SqlEngine):
    """`database` is a path or a `file:` URI; a file is made if there is none, its folder is not.
    If it is `shared`, readers can open it too, provided that it has a write-ahead log."""

    pricing = PRICING

    Error = sqlite3.Error
    has_exact_size = True
    _journals_every_commit = True       # for sqlite_matching.py

    def __init__(self, database, reserve=FREE_SPACE_RESERVE, shared=False):
        super().__init__()
        self.path, settings = parse(database)
        self._file = file = Database(self, self.path, settings,
                                     lambda: self._extents.files.path if self._extents.size else '')
        self._begin, self._undo, self._unused = file.begin, file.undo, file.unused
        self._extents = self._rewrite = None
        self._sql = sql = DIALECT.statements()
        self._together = {one: insert_together(one) for one in (
            sql.add_inline, sql.pend_inline, sql.add_metadata)}
        try:
            file.open(reserve, shared)
            self._space = file.space
            self._tables = Tables(self.path, file.space, lambda *args: self._execute(*args),
                                  self._write, self._write_many, self._carefully, self._survives)
            self._extents = LargeValues(self._tables, settings['synchronous'])
            self._connected()
            self._resume_load()
            self._read_state()
            self._locks.sign(secrets.randbits(62))
            self._extents.open(self._values.get(STATE), self._values.get(CLAIMED, 0))
            self._indexes_blobs = bool(self._execute(sql.indexes_blobs).fetchall())
            file.watch()
            self._end_damaged_load()
            self._remember_volume()
            for name in left_behind(self.path):
                LOGGER.warning('%s was set aside when %s was replaced while in use, and may have'
                               ' later commits. Delete it once it is no longer needed',
                               name, self.path)
        except BaseException as error:
            file.note_failure(error)
            self.close()
            if isinstance(error, (sqlite3.Error, OSError)):
                raise explain(self.path, error) from error
            raise

    def _remember_volume(self) -> None:
        """Make later starts refuse a missing volume, even one that has no values yet."""
        is_volume = self._extents.uses_volume
        if is_volume != bool(self._values.get(CLAIMED)):
            self._change()
            self.put(CLAIMED, self._extents.claim(self.commit) if is_volume else 0)
            self.commit()
            self._file.cut_log()        # `reset` reads the file without its log

    def _connected(self) -> None:
        self._connection = self._file.connection
        self._committed_rows = self._connection.total_changes
        self._compaction = Compaction(self._tables, self._sql, self._has_room)
        self._use_statements(is_deferred=False)

    def snapshot_source(self):
        return self._file.snapshot_source()

    def snapshot_reads(self):
        return self._file.snapshot_reads()

    def close(self):
        if self._rewrite is not None:
            self._rewrite.abandon('the storage stops', at_once=True)
        if self._extents is not None:
            self._extents.files.close()
        self._file.close()

    @property
    def description(self):
        return 'SQLite %s' % sqlite3.sqlite_version

    def space(self):
        """Also check the files: an idle storage commits nothing."""
        self._file.check_files()
        files = self._extents.files
        volume = files.reserve and files.reserve.space()._replace(path=os.path.realpath(files.path))
        return super().space()._replace(volume=volume)

    def _failure(self, error):
        """What to raise for an error after which nothing is certain."""
        try:
            with suppress(OSError):
                self._file.check_files()         # which may be the cause
        finally:
            self._file.note_failure(error)
        explained = explain(self.path, error)
        if getattr(error, 'sqlite_errorcode', None) == sqlite3.SQLITE_FULL:
            space = self._space.space()
            explained = EngineError(
                '%s: %.1f MiB free, %.1f MiB kept in reserve, %.1f MiB promised'
                % (explained, *[size / MiB for size in space[1:4]]))
        self._failed = str(explained)
        return explained

    def _harmless(self, error):
        code = (getattr(error, 'sqlite_errorcode', None) or 0) & 0xff
        return code in HARMLESS and not is_full(error) and not is_failed_write(error)

    def _survives(self, error):
        if not super()._survives(error):
            return False
        if not self._changed:
            # SQLite refuses writes in a transaction that has met a corrupt page.
            with suppress(sqlite3.Error):
                self._undo()
        return True

    def _executemany(self, statement, rows):
        together = self._together.get(statement)
        if together is not None and len(rows) >= TOGETHER:
            rest = len(rows) // TOGETHER * TOGETHER
            for start in range(0, rest, TOGETHER):
                self._execute(together, [*chain.from_iterable(rows[start:start + TOGETHER])])
            rows = rows[rest:]
        self._connection.executemany(statement, rows)

    def _add_columns(self, oids, tids, encodings, sums, sizes, data):
        columns = oids, tids, encodings, cut_sums(sums), cut(data, sizes)
        statement, width = self._sql.add_inline, len(columns)
        together = len(oids) // TOGETHER * TOGETHER
        values = [None] * (together * width)
        for place, column in enumerate(columns):
            values[place::width] = column[:together]
        for start in range(0, len(values), TOGETHER * width):
            self._write(self._together[statement], values[start:start + TOGETHER * width])
        self._write_many(statement, list(zip(*[column[together:] for column in columns])))

    def shrink(self, amount):
        if not self._unused():
            if not self._changed:
                # The file ends there only when the log has been copied to it.
                self._file.cut_log()
            return self._changed
        if not self._space.is_covered():
            return False
        self._change()
        for _ in range(amount):
            # It gives one page for each step, and this module makes one only.
            self._write('PRAGMA incremental_vacuum(1)', ())
        return True

    def commit(self):
        if failed := self._file.failed or self._failed:
            raise EngineError(failed)
        if self._changed and (self.index_deferred or self._run_size):
            self._commit_load()
        if self._rewrite is not None and self._rewrite.obstacle:
            self._carefully(self._rewrite.drop_triggers)
            self._rewrite = None
        super().commit()
        if self._rewrite is not None and self._rewrite.is_ready and not self._rewrite.is_early:
            self._swap()

    def _end(self):
        if self._extents.is_touched:
            self._extents.before_commit()
        try:
            self._file.commit(self._locks.number, bool(self._locks.locked))
        except sqlite3.Error as error:
            if not is_full(error):
                raise
            self._commit_with_reserve()
        self._committed_rows = self._connection.total_changes
        if self._extents.is_touched:
            self._extents.after_commit()
        if (self._space.is_short or self.trims_log) and self._file.log_size() > MARGIN:
            self._file.cut_log()
        self.trims_log = False
        self._file.choose_spilling()
        # `turn` allows for a page of the oid index per record, which a bulk load does not write.
        if self._space.turn > LARGE_COMMIT and not self.index_deferred:
            self._file.large_log += self._space.turn
            if self._file.large_log > LARGE_LOG_MOST:
                self._file.empty_log()

    def _commit_with_reserve(self) -> None:
        """Repeat a transaction that did not fit, with an empty log and the whole reserve."""
        self._undo()
        self._execute('PRAGMA writable_schema = RESET')     # a bulk load may have edited it
        self._space.release_all()
        self._file.choose_spilling()
        self._file.cut_log()
        self._write_again()
        self._file.commit(self._locks.number, bool(self._locks.locked))

    def affordable(self, amount: int) -> int:
        rows: int = self._space.room() // WORST_ROW
        if self._changed:
            rows -= self._connection.total_changes - self._committed_rows
        self._file.choose_spilling()
        return min(amount, max(FEWEST_ROWS, rows))

    def checkpoint(self):
        if self._file.large_log > LARGE_LOG and not self._changed:
            self._space.make_room()
            self._file.empty_log()
            self._space.take_back()

    def _size(self):
        return self._file.size() + self._extents.size

    def _has_room(self, rows: int, size: int) -> bool:
        if self.affordable(rows) < rows:
            return False
        free = self.free_space()
        return free is None or free > size

    def promise(self, ttid: int, size: int, count: int, frees: bool = False, records=()) -> bool:
        """Do not refuse a write for space that a pack has just freed, or is using.  Promise large
        values on both disks: the database takes those that a volume rejects."""
        volume = self._space.volume
        large = size_in_files(records) if volume else 0
        if large and not volume.is_ample(large):
            self.release(URGENT + 4 * size // ROW_OF_DATA)
            if not volume.is_ample(large):
                return False
        if not self._space.promise(ttid, size, count, frees):
            if self._rewrite is not None:
                self._rewrite.abandon('commits need the free space', at_once=True)
            self.release(URGENT + 4 * size // ROW_OF_DATA)
            if not self._space.promise(ttid, size, count, frees):
                return False
        if large:
            volume.change_promise(ttid, large)
        return True

    # -- large values: in a file, or else in the table ----------------------------------------
    @property
    def has_dropped(self):
        return self._extents.has_dropped

    def release(self, amount):
        return self._extents.release(amount)

    def lost_files(self):
        return self._extents.lost_files(self.needs_cleaning)

    def _large(self, key):
        return self._extents.read(key) if is_in_file(key) else super()._large(key)

    def _large_to_keep(self, key: int) -> bytes:
        """Fail as on a corrupt page, so that the original stays: its file may come back."""
        try:
            return self._large(key)
        except Unreadable as error:
            failure = sqlite3.OperationalError(str(error))
            failure.sqlite_errorcode = sqlite3.SQLITE_IOERR
            raise failure from error

    def _large_size(self, key):
        return self._extents.size_of(key) if is_in_file(key) else super()._large_size(key)

    def _add_large(self, data):
        return self._extents.add(data) or super()._add_large(data)

    def _drop_large(self, keys):
        for key, in keys:
            if is_in_file(key):
                self._extents.drop(key)
        super()._drop_large([row for row in keys if not is_in_file(row[0])])

    def pend(self, ttid, records):
        """A crash forgets pending records, so the commits of others need not sync them."""
        needs_sync = self._extents.needs_sync
        super().pend(ttid, records)
        if self._space.volume is not None:
            self._space.volume.change_promise(ttid, -size_in_files(records))
        self._extents.needs_sync = needs_sync

    def _lock_pended(self, *args):
        self._extents.is_touched = self._extents.needs_sync = True
        super()._lock_pended(*args)

    def _carefully(self, change, *args):
        savepoint = self._extents.savepoint()
        try:
            return super()._carefully(change, *args)
        except BrokenData as error:
            if isinstance(error.__cause__, sqlite3.Error):      # else nothing was rolled back
                self._extents.rolled_back(savepoint)
            raise

    # -- the deferred index -------------------------------------------------------------------
    def _resume_load(self) -> None:
        if self._execute(load.IS_DEFERRED).fetchall():
            self._undo()        # no later rollback may take the temporary tables away
            load.create_recent(self._execute)
            self._use_statements(is_deferred=True)
            try:
                self.last_oid()
            except BrokenData:
                self._change()
                if not self._loader.rescue(self._survives):
                    raise

    def _end_damaged_load(self) -> None:
        """Without the last page of `obj`, new rows would go unnoticed: end the load before any."""
        while self._loader.corrupt_end:
            if self.build_index(loading.LARGEST_SLICE) is None:
                raise EngineError('%s: the oid index cannot be built: the disk is full' % self.path)
            self.commit()

    def _use_statements(self, is_deferred: bool) -> None:
        self.index_deferred = is_deferred
        self._run_size = 0              # of the load that the next commit begins
        self._is_built = False          # the next commit ends the load
        self._execute = self._execute_deferred if is_deferred else self._connection.execute
        self._loader = loading.Loader(self.path, self._execute, self._write, self._space.wrote)
        ordinary = vars(DIALECT.statements())
        for name, statement in (load.LOOKUPS | load.OWN_READS).items():
            setattr(self._sql, name, statement if is_deferred else ordinary[name])

    def _execute_deferred(self, statement, values=()):
        is_lookup = statement in loading.LOOKUPS
        if (is_lookup or statement in loading.OWN_READS) and not self._loader.corrupt_end:
            self.lookups += is_lookup
            for update in load.SEE_RECENT:
                self._connection.execute(update)
        return self._connection.execute(statement, values)

    def defer_index(self, rewrites: int, run_size: int) -> bool:
        if self.index_deferred or self._rewrite is not None or not load.is_supported():
            return False
        rows, = self._execute(self._sql.last_row).fetchone()
        if rewrites * loading.WORTHWHILE < (rows or 0):
            return False
        self._change()
        self._run_size = run_size
        return True

    def _commit_load(self) -> None:
        """Only here does the schema change, so that no rollback has to undo that."""
        if self._run_size:
            load.detach_index(self._write, self._run_size, self._objects)
            self._use_statements(is_deferred=True)
            return
        is_built, self._is_built = self._is_built, False
        with suppress(BrokenData):      # the rows stay recent, and `build_index` reports it
            self._carefully(self._loader.index_recent)
            if is_built:
                self._objects = self._loader.state().objects
                load.attach_index(self._write)
                self._use_statements(is_deferred=False)

    def build_index(self, amount: int) -> bool | None:
        self._run_size = 0
        if not self.index_deferred:
            return False
        amount = min(amount, loading.LARGEST_SLICE)
        if not self.promise(MERGED, loading.KEY_SIZE * loading.PASSED * amount, 0):
            return None
        self._space.release(MERGED)     # each stage accounts for what it really writes
        try:
            self._is_built = not self._carefully(self._loader.build, amount)
        except BrokenData:
            self._use_statements(is_deferred=True)      # the loader is ahead of the rollback
            raise
        return not self._is_built

    # -- packs --------------------------------------------------------------------------------
    def pack_written(self, *args):
        packed = super().pack_written(*args)
        if not self.index_deferred:     # its keys would keep the old rowids
            self._compaction.removed(packed.removed)
        return packed

    def begin_rewrite(self, order):
        if self.index_deferred or self._run_size or self._rewrite is not None:
            return None
        find_gone = partial(self._gone, order.pack, order.placement, order.partitions)
        self._rewrite = SqliteRewrite(self._file, self._tables, order, find_gone)
        return self._rewrite

    def rewrite(self, amount):
        self._rewrite.advance(amount)

    def _swap(self) -> None:
        locks = deepcopy(self._locks)
        if self._rewrite.swap(locks, self._objects):
            self._locks, self._rewrite = locks, None
            self._chains.clear()
        self._connected()


# -- as an adapter, see __init__.py -----------------------------------------------------------
def open_engine(database, engine, wait, shared):
    _check_choice(engine)
    return SqliteEngine(database, FREE_SPACE_RESERVE, shared)


def public(database):
    return database, ''


def _check_choice(engine):
    if engine is not None:
        raise EngineError('engine %s: SQLite has no choice of engines' % engine)


def check(database, engine, wait):
    _check_choice(engine)
    path, _ = parse(database)
    folder = os.path.dirname(path)
    if not os.path.isdir(folder):
        raise EngineError('%s: directory %s does not exist' % (path, folder))
    try:
        there = os.path.exists(path) and os.path.getsize(path)
        if there:
            check_file(path)
    except (sqlite3.Error, OSError) as error:
        raise explain(path, error) from error
    for needed in [path, folder] if there else [folder]:
        if not os.access(needed, os.W_OK):
            raise EngineError('no permission to write %s' % needed)
    return peek(path, 'cluster') if there else None


def check_complete(database):
    path, _ = parse(database)
    try:
        if os.path.exists(path) and os.path.getsize(path):
            check_matching(path)
        else:
            check_leftovers(path)
    except OSError as error:
        raise explain(path, error) from error
