"""The engine on SQLite: one file, one writer, write-ahead log, an fsync per commit.

The choices made here are explained in docs/design/databases.md.
"""
import logging
import os
import secrets
import sqlite3
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import chain
from urllib.parse import parse_qsl, unquote, urlsplit

import msgpack

from ....protocol.limits import FREE_SPACE_RESERVE, KiB, MiB
from ..columns import cut, cut_sums
from ..guard import guard
from ..interface import FEWEST_ROWS, LARGE_COMMIT, EngineError
from ..reserved_space import MARGIN, WORST_ROW, Reserve
from ..sql import schema
from .large_files import LargeDirectory
from .sqlite_files import RESCUE_TIMEOUT, Files, Watermark, left_behind
from .sqlite_large import SqliteLarge
from .sqlite_matching import check_matching, forget_lost_log
from .sqlite_opening import (APPLICATION_ID, DIALECT, check_file, check_ids, check_leftovers,
                             create_file, ids_of, is_busy, is_full, renew_log, uri_of, version_of)
from .sqlite_sharing import Gate, SharedLog
from .sqlite_snapshots import SqliteSnapshots
from .sqlite_sorted_packs import SqliteSortedPacks

LOGGER = logging.getLogger(__name__)
# SQLite's unit: pages, or KiB if negative.
CACHE_SIZE = -64 * KiB
# A checkpoint runs inside a commit, which is late by so much copying; a page that changes often is
# copied once for all of its changes since the last one.
CHECKPOINT_AFTER = 8 * MiB
# … but for large data: they are written once, so that it only takes longer to wait for more.
# Bytes as `Reserve.turn` counts them, in the log and in the file, of several LARGE_COMMITs: for a
# checkpoint after what has waited for them, and for one that is late.
LARGE_LOG, LARGE_LOG_MOST = 4 * MiB, 8 * MiB
# What a large transaction made of the log is given back.
LOG_KEPT = 64 * MiB
# Rows of one INSERT: each begins with opening the table and all of its indexes, which takes a third
# of the time for a row of 1 KiB.  More at once gain nothing.
TOGETHER = 50
# Seconds for the readers of a killed storage to notice that, and exit.
READERS_EXIT = 2.0
# Pages.  SQLite reads the lowest byte of this setting as a boolean too.
NEVER_SPILL = (1 << 30) - 1

# OFF is not among the journal modes: close and errors need to roll back.
SETTINGS = dict(
    synchronous=('OFF', 'NORMAL', 'FULL', 'EXTRA'),
    journal_mode=('WAL', 'DELETE', 'TRUNCATE', 'PERSIST', 'MEMORY'),
    cache_size=None,                # an integer
)
# With a log EXTRA is FULL; without one, the end of a commit is the removal of a file.
DEFAULTS = dict(synchronous='EXTRA', journal_mode='WAL', cache_size=str(CACHE_SIZE))


def _together(statement):
    """Return the same INSERT for so many rows.  OR FAIL saves a third of its time: SQLite keeps no
    journal to undo only this statement, and any error ends the whole transaction anyway."""
    head, row = statement.replace('INSERT ', 'INSERT OR FAIL ').split(' VALUES ')
    return '%s VALUES %s' % (head, ', '.join([row] * TOGETHER))


# Errors of a page or of the disk below it, at which SQLite ends one statement.
HARMLESS = sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_IOERR

# All bytes that are written are looked up among the adapters: that there is none takes longer to
# find out than one that does nothing.
sqlite3.register_adapter(bytes, bytes.__bytes__)


def parse(database):
    """A path, or a `file:` URI -> `(absolute path, settings)`; raises EngineError."""
    settings = dict(DEFAULTS)
    path = database
    if database.startswith('file:'):
        uri = urlsplit(database)
        if uri.netloc not in ('', 'localhost') or uri.fragment:
            raise EngineError('%r: expected file:PATH?KEY=VALUE&…' % database)
        path = unquote(uri.path)
        for key, value in parse_qsl(uri.query, keep_blank_values=True):
            settings[key] = _setting(database, key, value)
    if not path or '\0' in path or path.endswith('/') or os.path.isdir(path):
        raise EngineError('%r is not the path of a file' % database)
    return os.path.realpath(path), settings


def _setting(database, key, value):
    if key not in SETTINGS:
        raise EngineError('%r: unknown key %r; valid keys are %s'
                          % (database, key, ', '.join(sorted(SETTINGS))))
    allowed = SETTINGS[key]
    if allowed is None:
        digits = value.removeprefix('-')
        if not (digits.isascii() and digits.isdigit() and len(digits) < 10):
            raise EngineError('%r: %s must be an integer, not %r' % (database, key, value))
        return value
    if value.upper() not in allowed:
        raise EngineError('%r: %s must be one of %s, not %r'
                          % (database, key, ', '.join(allowed), value))
    return value.upper()


def _explain(path, error):
    """The EngineError for what sqlite3 or the system has raised."""
    if is_busy(error):
        return EngineError('%s is used by another process' % path)
    if isinstance(error, OSError):
        return EngineError('%s: %s' % (path, error.strerror))
    code = (getattr(error, 'sqlite_errorcode', None) or 0) & 0xff
    if is_full(error):
        return EngineError('%s: the disk is full' % path)
    if code in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB):
        return EngineError('%s is corrupted: %s' % (path, error))
    if code == sqlite3.SQLITE_CANTOPEN and os.path.exists(path) and not os.access(path, os.R_OK):
        return EngineError('no permission to read %s: check the owner of its files' % path)
    return EngineError('%s: %s' % (path, error))


@contextmanager
def _unless_full() -> Iterator[None]:
    """Postpone a checkpoint that does not fit on the disk: its commits are safe in the log."""
    try:
        yield
    except sqlite3.Error as error:
        if not is_full(error):
            raise


@guard
class SqliteEngine(SqliteLarge, SqliteSortedPacks):
    """`database` is a path or a `file:` URI; a file is made if there is none, its folder is not.
    If it is `shared`, readers can open it too, provided that it has a write-ahead log."""

    Error = sqlite3.Error
    _journals_every_commit = True       # for sqlite_matching.py

    def __init__(self, database, reserve=FREE_SPACE_RESERVE, shared=False):
        path, settings = parse(database)
        super().__init__(path, settings['synchronous'])
        self._connection = self._space = self._files = self._gate = self._log = None
        self._cache_size = int(settings['cache_size'])
        self._own_readers = []
        self._watermark = None
        self._large_log = 0                 # bytes that large commits have added since a checkpoint
        self._committed_rows = 0            # the connection's count of changes at the last commit
        self._spills = True
        try:
            if not (os.path.exists(self.path) and os.path.getsize(self.path)):
                create_file(self.path)
            check_file(self.path)
            check_matching(self.path)
            forget_lost_log(self.path)
            wait = _wait_for_readers(self.path)
            renew_log(self.path)
            if shared and settings['journal_mode'] == 'WAL':
                self._share(settings, wait)
            else:
                self._keep_private(settings, wait)
            self._execute = self._connection.execute
            self._sql = sql = DIALECT.statements()
            self._together = {one: _together(one) for one in (
                sql.add_inline, sql.pend_inline, sql.add_metadata)}
            self._space = Reserve(self.path, self._unused, reserve)
            self._resume_load()
            self._read_state()
            self._locks.sign(secrets.randbits(62))
            if settings['journal_mode'] == 'WAL' and settings['synchronous'] in ('FULL', 'EXTRA'):
                self._watermark = Watermark(self.path)
            self._open_large()
            self._indexes_blobs = bool(self._execute(sql.indexes_blobs).fetchall())
            self._files = Files(self.path, settings['journal_mode'] == 'WAL',
                                partial(version_of, self.path))
            self._end_damaged_load()
            for name in left_behind(self.path):
                LOGGER.warning('%s was set aside when %s was replaced while in use, and may have'
                               ' later commits. Delete it once it is no longer needed',
                               name, self.path)
        except BaseException as error:
            self.close()
            if isinstance(error, (sqlite3.Error, OSError)):
                raise _explain(self.path, error) from error
            raise

    def _keep_private(self, settings, wait):
        self._connection = _connect(self.path, settings, wait)
        with suppress(FileNotFoundError):
            os.unlink(self.path + '-shm')

    def _share(self, settings, wait):
        """Connect so that readers can too, unless the index of the log cannot be in a file: the
        disk may be full, or its file system may be unable to map files."""
        try:
            self._connection = _connect(self.path, settings, wait, shared=True)
        except sqlite3.Error as error:
            if is_busy(error):
                raise
            self._keep_private(settings, wait)          # raises any other problem again
            self._warn_unshared('the disk is full' if is_full(error) else
                                'its file %s-shm is unusable (%s)' % (self.path, error))
            return
        self._gate = Gate(self.path)
        if not self._gate.lock():
            raise EngineError('%s is used by another process' % self.path)
        self._log = SharedLog(self.path, self._connection, CHECKPOINT_AFTER, LOG_KEPT,
                              lambda: self.stop_readers())
        self._log.begin()

    def snapshot_source(self):
        if self._log is None or self._files is None:
            return None
        try:
            return 'SQLite', self.path, self._cache_size, self._gate.address(), (
                *self._files.inodes(), self._log.index_status().st_ino)
        except (OSError, RuntimeError) as error:        # the gate gets no socket, or no thread
            self._gate.stop_admitting()
            self._warn_unshared(getattr(error, 'strerror', None) or error)
            return None

    def _warn_unshared(self, reason):
        self.why_unshared = str(reason)
        LOGGER.warning('%s cannot be shared with readers: %s; this storage has no reader processes'
                       ' until it is restarted', self.path, reason)

    def snapshot_reads(self):
        """The gate does not stop this process.  The result is closed with the engine."""
        if self._log is None:
            raise EngineError('%s is not shared with readers' % self.path)
        self._own_readers.append(SqliteSnapshots(self.path, self._cache_size))
        return self._own_readers[-1]

    @property
    def description(self):
        return 'SQLite %s' % sqlite3.sqlite_version

    def close(self):
        while self._own_readers:
            self._own_readers.pop().close()
        if self._gate is not None:
            self._gate.stop_admitting()
        try:
            self._check_files()
        except EngineError as error:
            LOGGER.error('%s', error)
        except OSError as error:
            LOGGER.error('%s', _explain(self.path, error))
        is_intact = self._files is not None
        if is_intact:
            self._files.close()
            self._files = None
        if self._space is not None:
            # First, so that it is not that of another process, and there is room for the log.
            self._space.close()
            self._space = None
        self._large_files.close()
        if self._log is not None and is_intact:
            self._remove_log()
        for opened in filter(None, (self._connection, self._log, self._gate, self._watermark)):
            opened.close()              # what was not committed is rolled back
        self._log = self._gate = self._watermark = None

    def _remove_log(self):
        """Do what SQLite does at the end only if no reader is left."""
        with suppress(sqlite3.Error, OSError):      # the next start finds the log then
            if self._log.empty():
                os.unlink(self.path + '-wal')
                os.unlink(self.path + '-shm')

    def _check_files(self):
        """Raise EngineError if a restart would not find the next commit."""
        if self._files is None:
            return
        is_foreign = self._log is not None and self._log.discard_foreign_index()
        if self._files.are_intact():
            if is_foreign:
                self._failed = ('%s-shm was overwritten while in use. No commit is lost: start the'
                                ' storage again' % self.path)
                raise EngineError(self._failed)
            return
        files, self._files = self._files, None
        try:
            self._space.release_all()
            self._failed = files.save(self._move_log, self.gets_on)
            if self._in_files:
                self._failed += ('. Its large values are only in the directory %s'
                                 % self._large_files.path)
        except (sqlite3.Error, OSError) as error:
            self._failed = ('%s or its write-ahead log was removed or replaced while in use, and'
                            ' could not be saved: %s' % (self.path, error))
        finally:
            files.close()
        raise EngineError(self._failed)

    def _move_log(self):
        self._undo()
        if self._log is None:
            self._execute('PRAGMA wal_checkpoint(TRUNCATE)').fetchall()
            return
        deadline = time.monotonic() + RESCUE_TIMEOUT
        while not self._log.empty():
            if time.monotonic() > deadline:
                raise TimeoutError('a reader process has not finished its read')
            LOGGER.error('%s cannot be saved until its reader processes finish or exit', self.path)
            self.stop_readers()
            self.gets_on()

    def space(self):
        """Also check the files: an idle storage commits nothing."""
        self._check_files()
        return super().space()

    def _failure(self, error):
        """What to raise for an error after which nothing is certain."""
        with suppress(OSError):
            self._check_files()         # which may be the cause
        explained = _explain(self.path, error)
        if getattr(error, 'sqlite_errorcode', None) == sqlite3.SQLITE_FULL:
            space = self._space.space()
            explained = EngineError(
                '%s: %.1f MiB free, %.1f MiB kept in reserve, %.1f MiB promised'
                % (explained, *[size / MiB for size in space[1:4]]))
        self._failed = str(explained)
        return explained

    def _harmless(self, error):
        code = (getattr(error, 'sqlite_errorcode', None) or 0) & 0xff
        return code in HARMLESS and not is_full(error)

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
            rest, width = len(rows) // TOGETHER * TOGETHER, len(rows[0])
            # As in `_add_columns`.  No column of these statements mixes bytes with other values.
            buffers = [slice(place, None, width) for place, value in enumerate(rows[0])
                       if type(value) is bytes]
            for start in range(0, rest, TOGETHER):
                values = [*chain.from_iterable(rows[start:start + TOGETHER])]
                for column in buffers:
                    values[column] = map(bytearray, values[column])
                self._execute(together, values)
            rows = rows[rest:]
        self._connection.executemany(statement, rows)

    def _add_columns(self, oids, tids, encodings, sums, sizes, data):
        """Pass bytearrays, for which sqlite3 looks up no adapter: that halves the time."""
        columns = oids, tids, encodings, cut_sums(bytearray(sums)), cut(bytearray(data), sizes)
        statement, width = self._sql.add_inline, len(columns)
        together = len(oids) // TOGETHER * TOGETHER
        values = [None] * (together * width)
        for place, column in enumerate(columns):
            values[place::width] = column[:together]
        for start in range(0, len(values), TOGETHER * width):
            self._write(self._together[statement], values[start:start + TOGETHER * width])
        self._write_many(statement, list(zip(*[column[together:] for column in columns])))

    def _undo(self):
        if self._connection.in_transaction:
            self._execute('ROLLBACK')

    def _unused(self):
        return (self._execute('PRAGMA freelist_count').fetchone()[0]
                * self._execute('PRAGMA page_size').fetchone()[0])

    def shrink(self, amount):
        if not self._unused():
            if not self._changed:
                # The file ends there only when the log has been copied to it.
                self._cut_log()
            return self._changed
        if not self._space.is_covered():
            return False
        self._change()
        for _ in range(amount):
            # It gives one page for each step, and this module makes one only.
            self._write('PRAGMA incremental_vacuum(1)', ())
        return True

    def _begin(self):
        if self._log is None:
            self._execute('BEGIN IMMEDIATE')
        elif not self._connection.in_transaction:
            self._log.begin()

    def _end(self):
        if self._touches_large:
            self._before_commit()
        try:
            self._commit()
        except sqlite3.Error as error:
            if not is_full(error):
                raise
            self._commit_with_reserve()
        self._committed_rows = self._connection.total_changes
        if self._watermark is not None:
            self._files.mark(self._watermark, self._locks.number)
        if self._touches_large:
            self._after_commit()
        if self._space.is_short and self._log_size() > MARGIN:
            self._cut_log()             # it would keep the space of the reserve
        self._choose_spilling()
        # `turn` allows for a page of the oid index per record, which a bulk load does not write.
        if self._space.turn > LARGE_COMMIT and not self.index_deferred:
            self._large_log += self._space.turn
            if self._large_log > LARGE_LOG_MOST:
                self._empty_log()

    def _commit(self) -> None:
        if self._log is None:
            self._write_files('COMMIT')
        else:
            self._write_shared(self._log.commit)

    def _commit_with_reserve(self) -> None:
        """Repeat a transaction that did not fit, with an empty log and the whole reserve."""
        self._undo()
        self._execute('PRAGMA writable_schema = RESET')     # a bulk load may have edited it
        self._space.release_all()
        self._choose_spilling()
        self._cut_log()
        self._write_again()
        self._commit()

    def _choose_spilling(self) -> None:
        """Keep changed pages in memory while space is short.  Otherwise any statement, even a read,
        could write to the log and fail, and only a commit can be repeated."""
        spills = not self._space.is_short
        if spills != self._spills:
            self._spills = spills
            self._execute('PRAGMA cache_spill = %d' % (1 if spills else NEVER_SPILL))

    def affordable(self, amount: int) -> int:
        rows: int = self._space.room() // WORST_ROW
        if self._changed:
            rows -= self._connection.total_changes - self._committed_rows
        self._choose_spilling()
        return min(amount, max(FEWEST_ROWS, rows))

    def _log_size(self) -> int:
        try:
            return os.path.getsize(self.path + '-wal')
        except FileNotFoundError:
            return 0

    def checkpoint(self):
        if self._large_log > LARGE_LOG and not self._changed:
            self._space.make_room()
            self._empty_log()
            self._space.take_back()

    def _empty_log(self):
        with _unless_full():
            if self._log is None:
                self._write_files('PRAGMA wal_checkpoint(PASSIVE)')
            else:
                self._write_shared(self._log.checkpoint)
        self._large_log = 0

    def _cut_log(self):
        """Also discard the old pages in the log, which may hold pruned metadata."""
        with _unless_full():
            if self._log is None:
                self._write_files('PRAGMA wal_checkpoint(TRUNCATE)')
            else:
                self._write_shared(self._log.empty)
        self._large_log = 0

    def _write_shared(self, write):
        """Call a method of the SharedLog that ends the transaction, and begin the next one."""
        self._check_files()
        try:
            write()
        finally:
            if self._files is not None:
                self._files.written()
        if not self._locks.locked:      # else a client is waiting, and the unlock will begin one
            self._log.begin()

    def _write_files(self, statement):
        """Execute a statement that may run a checkpoint."""
        self._check_files()
        try:
            return self._execute(statement).fetchall()
        finally:
            if self._files is not None:
                self._files.written()

    def _size(self):
        return (self._execute('PRAGMA page_count').fetchone()[0]
                * self._execute('PRAGMA page_size').fetchone()[0]) + self._in_files


def _wait_for_readers(path):
    """Return how many seconds to wait for other processes to close the database."""
    return READERS_EXIT if os.path.exists(path + '-shm') else 0


def _connect(path, settings, wait, shared=False):
    """Open a database of ours that nobody else has open.  Unless it is `shared`, keep everybody
    else out for as long as it is open."""
    connection = sqlite3.connect(uri_of(path), uri=True, timeout=wait, isolation_level=None,
                                 check_same_thread=False)
    connection.text_factory = bytes
    try:
        execute = connection.execute
        if not shared:
            # Before the first access: so the index of the log is in private memory.
            execute('PRAGMA locking_mode = EXCLUSIVE')
        mode, = execute('PRAGMA journal_mode = %s' % settings['journal_mode']).fetchone()
        if mode.decode().upper() != settings['journal_mode']:
            raise EngineError('%s: journal_mode cannot be %s here'
                              % (path, settings['journal_mode']))
        execute('PRAGMA user_version').fetchall()       # opens a log that is new
        for locking_mode in ('EXCLUSIVE', 'NORMAL') if shared else ('EXCLUSIVE',):
            # The lock on the file follows the mode with the next write transaction.
            execute('PRAGMA locking_mode = %s' % locking_mode)
            execute('BEGIN EXCLUSIVE')
            execute('COMMIT')
        check_ids(path, execute('PRAGMA application_id').fetchone()[0],
                   execute('PRAGMA user_version').fetchone()[0])
        execute('PRAGMA synchronous = %s' % settings['synchronous'])
        execute('PRAGMA cache_size = %d' % int(settings['cache_size']))
        execute('PRAGMA temp_store = MEMORY')
        # Erase deleted rows only in pages that are written anyway.  `shrink` drops the free pages.
        execute('PRAGMA secure_delete = FAST')
        execute('PRAGMA journal_size_limit = %d' % LOG_KEPT)
        page_size, = execute('PRAGMA page_size').fetchone()
        execute('PRAGMA wal_autocheckpoint = %d' % (CHECKPOINT_AFTER // page_size))
    except BaseException:
        connection.close()
        raise
    return connection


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
        raise _explain(path, error) from error
    for needed in [path, folder] if there else [folder]:
        if not os.access(needed, os.W_OK):
            raise EngineError('no permission to write %s' % needed)
    return _peek(path, 'cluster') if there else None


def check_complete(database):
    path, _ = parse(database)
    try:
        if os.path.exists(path) and os.path.getsize(path):
            check_matching(path)
        else:
            check_leftovers(path)
    except OSError as error:
        raise _explain(path, error) from error


def _peek(path, name):
    connection = sqlite3.connect(uri_of(path, 'ro&immutable=1'), uri=True)
    try:
        packed = connection.execute(schema.STATEMENTS['value'], (name,)).fetchone()
        return packed and msgpack.unpackb(packed[0])
    except (sqlite3.DatabaseError, ValueError):
        return None                     # the log may have it
    finally:
        connection.close()


def reset(database, dry_run=False):
    """Whatever its state; a file that is not there or is empty is no error."""
    path, _ = parse(database)
    large = LargeDirectory(path)
    try:
        for aside in left_behind(path) if large.numbers() else ():
            raise EngineError('nothing was deleted, because %s needs the large values in %s. Delete'
                              ' that file first, or move both away' % (aside, large.path))
        has_file = os.path.exists(path) and os.path.getsize(path)
        if has_file and ids_of(path)[0] != APPLICATION_ID:
            raise EngineError('%s is not a NEO database, and was not deleted' % path)
        exists = bool(has_file or large.numbers() or os.path.exists(path + '-wal'))
        if dry_run:
            return exists
        if has_file:
            _delete(path)
        large.delete()
        for suffix in ('', '-wal', '-journal', '-shm', '-reserve'):
            if os.path.exists(path + suffix):
                os.unlink(path + suffix)
        return exists
    except (sqlite3.Error, OSError) as error:
        raise _explain(path, error) from error


def _delete(path):
    connection = sqlite3.connect(uri_of(path), uri=True, timeout=_wait_for_readers(path),
                                 isolation_level=None)
    try:
        try:
            connection.execute('PRAGMA locking_mode = EXCLUSIVE')
            connection.execute('BEGIN EXCLUSIVE')
            connection.execute('COMMIT')
            # A log that outlives its database stands in the way of the next one.
            connection.execute('PRAGMA wal_checkpoint(TRUNCATE)')
        except sqlite3.DatabaseError as error:
            if is_busy(error):
                raise
            # Corrupted: a reason to delete it.  It was locked before that showed.
        os.unlink(path)
    finally:
        connection.close()
