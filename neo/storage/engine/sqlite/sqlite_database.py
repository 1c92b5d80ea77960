"""The open files of an SQLite database: its connection, its log, its reserve and its readers
(docs/design/databases.md)."""
import logging
import os
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from ....disk import fsync_path
from ....protocol.limits import MiB
from ..interface import CorruptFile, Engine, EngineError
from ..reserved_space import Reserve
from .sqlite_files import RESCUE_TIMEOUT, REWRITE, Files, Watermark, close_later
from .sqlite_matching import check_matching, forget_lost_log
from .sqlite_opening import (check_file, check_ids, create_file, is_busy, is_failed_write, is_full,
                             renew_log, uri_of, version_of)
from .sqlite_sharing import Gate, SharedLog
from .sqlite_snapshots import SqliteSnapshots

LOGGER = logging.getLogger(__name__)
# A checkpoint runs inside a commit, which is late by so much copying; a page that changes often is
# copied once for all of its changes since the last one.
CHECKPOINT_AFTER = 8 * MiB
# What a large transaction made of the log is given back.
LOG_KEPT = 64 * MiB
# Seconds for the readers of a killed storage to notice that, and exit.
READERS_EXIT = 2.0
# Pages.  SQLite reads the lowest byte of this setting as a boolean too.
NEVER_SPILL = (1 << 30) - 1
READERS_REOPEN = 1.0        # seconds for readers to let go of a replaced file


def explain(path: str, error: BaseException) -> EngineError:
    """The EngineError for what sqlite3 or the system has raised."""
    if is_busy(error):
        return EngineError('%s is used by another process' % path)
    if isinstance(error, OSError):
        return EngineError('%s: %s' % (path, error.strerror))
    code = (getattr(error, 'sqlite_errorcode', None) or 0) & 0xff
    if is_full(error):
        return EngineError('%s: the disk is full' % path)
    if is_failed_write(error):
        return EngineError('%s: %s: the disk has failed to write. The kernel log may say why. No'
                           ' acknowledged commit is lost: correct the cause, and start the storage'
                           ' with all its files' % (path, error))
    if code in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB):
        return CorruptFile('%s is corrupted: %s' % (path, error))
    if code == sqlite3.SQLITE_CANTOPEN and os.path.exists(path) and not os.access(path, os.R_OK):
        return EngineError('no permission to read %s: check the owner of its files' % path)
    return EngineError('%s: %s' % (path, error))


@contextmanager
def _unless_refused() -> Iterator[None]:
    """Postpone a checkpoint that does not fit on the disk, or that meets a lock.  Its commits are
    safe in the log, and the next checkpoint copies the same pages."""
    try:
        yield
    except sqlite3.Error as error:
        if not is_full(error) and not is_busy(error):
            raise


class Database:
    """`large_path()` returns the directory of the large values, or '' if there are none."""

    def __init__(self, engine: Engine, path: str, settings: dict[str, str],
                 large_path: Callable[[], str]) -> None:
        self._engine, self._large_path = engine, large_path
        self.path, self.settings = path, settings
        self.failed = ''                    # why nothing may be committed any more
        self._keeps_log = False             # no checkpoint may run, not even at the close
        self.large_log = 0                  # bytes that large commits have added since a checkpoint
        self.connection: Any = None
        self.space: Any = None
        self._gate: Any = None
        self._log: Any = None
        self._files: Files | None = None
        self._watermark: Watermark | None = None
        self._cache_size = int(settings['cache_size'])
        self._own_readers: list[SqliteSnapshots] = []

    # -- opening ----------------------------------------------------------------------------
    def open(self, reserve: int, shared: bool) -> None:
        if not (os.path.exists(self.path) and os.path.getsize(self.path)):
            create_file(self.path)
        checked = os.stat(self.path)
        check_file(self.path)
        check_matching(self.path)
        forget_lost_log(self.path)
        wait = wait_for_readers(self.path)
        renew_log(self.path)
        self._connect(shared, wait)
        check_not_replaced(self.path, checked)
        with suppress(OSError):
            os.unlink(self.path + REWRITE)
        fsync_path(os.path.dirname(self.path))      # the last process may have died in `replace`
        self.space = Reserve(self.path, self.unused, reserve)

    def _connect(self, shared: bool, wait: float) -> None:
        self._spills = True
        if shared and self.settings['journal_mode'] == 'WAL':
            self._share(self.settings, wait)
        else:
            self._keep_private(self.settings, wait)

    def watch(self) -> None:
        """From now on, notice if other programs change the files."""
        has_log = self.settings['journal_mode'] == 'WAL'
        if has_log and self.settings['synchronous'] in ('FULL', 'EXTRA'):
            self._watermark = Watermark(self.path)
        self._files = Files(self.path, has_log, partial(version_of, self.path))

    def _keep_private(self, settings: dict[str, str], wait: float) -> None:
        self.connection = _connect(self.path, settings, wait)
        with suppress(FileNotFoundError):
            os.unlink(self.path + '-shm')

    def _share(self, settings: dict[str, str], wait: float) -> None:
        """Connect so that readers can too, unless the index of the log cannot be in a file: the
        disk may be full, or its file system may be unable to map files."""
        try:
            self.connection = _connect(self.path, settings, wait, shared=True)
        except sqlite3.Error as error:
            if is_busy(error) or is_failed_write(error):
                raise
            self._keep_private(settings, wait)          # raises any other problem again
            self._warn_unshared('the disk is full' if is_full(error) else
                                'its file %s-shm is unusable (%s)' % (self.path, error))
            return
        self._gate = Gate(self.path)
        if not self._gate.lock():
            raise EngineError('%s is used by another process' % self.path)
        self._log = SharedLog(self.path, self.connection, CHECKPOINT_AFTER, LOG_KEPT,
                              lambda: self._engine.stop_readers())
        self._log.begin()

    def snapshot_source(self) -> tuple[Any, ...] | None:
        if self._log is None or self._files is None:
            return None
        try:
            return 'SQLite', self.path, self._cache_size, self._gate.address(), (
                *self._files.inodes(), self._log.index_status().st_ino)
        except (OSError, RuntimeError) as error:        # the gate gets no socket, or no thread
            self._gate.stop_admitting()
            self._warn_unshared(getattr(error, 'strerror', None) or error)
            return None

    def _warn_unshared(self, reason: object) -> None:
        self._engine.why_unshared = str(reason)
        LOGGER.warning('%s cannot be shared with readers: %s; this storage has no reader processes'
                       ' until it is restarted', self.path, reason)

    def snapshot_reads(self) -> SqliteSnapshots:
        """The gate does not stop this process.  The result is closed with the engine."""
        if self._log is None:
            raise EngineError('%s is not shared with readers' % self.path)
        self._own_readers.append(SqliteSnapshots(self.path, self._cache_size))
        return self._own_readers[-1]

    # -- closing ----------------------------------------------------------------------------
    def note_failure(self, error: BaseException) -> None:
        """After a failed write, leave the log to the next process, which copies all of it.

        A checkpoint that a reader has cut short syncs nothing, yet SQLite never copies its pages
        again.  If the disk has lost them, only one sync reports that.  The checkpoint after it
        would succeed, and discard the log with the only durable copy of those pages."""
        if is_failed_write(error) or isinstance(error, OSError):
            self._keeps_log = True
            self.failed = self.failed or str(explain(self.path, error))

    def close(self) -> None:
        self._exclude_readers()
        try:
            self.check_files()
        except EngineError as error:
            LOGGER.error('%s', error)
        except OSError as error:
            LOGGER.error('%s', explain(self.path, error))
        if self.space is not None:
            # First, so that it is not that of another process, and there is room for the log.
            self.space.close()
            self.space = None
        if self._files is not None and not self._keeps_log:
            self._remove_log()
        self._disconnect()

    def _exclude_readers(self) -> None:
        for reader in self._own_readers:
            reader.close()
        if self._gate is not None:
            self._gate.stop_admitting()

    def _disconnect(self) -> None:
        """Roll back what was not committed."""
        if self._keeps_log and self.connection is not None:
            _skip_last_checkpoint(self.connection)
        for opened in self._files, self.connection, self._log, self._gate, self._watermark:
            if opened is not None:
                opened.close()
        self._files = self._log = self._gate = self._watermark = None

    def replace(self, unlock_new: Callable[[], None]) -> str:
        """Continue with the rewritten file, which is durable and has all commits.  Return why the
        old file stays, or ''.  After an exception, a restart finds one of them, complete."""
        self.cut_log()
        if self.log_size():
            self._engine.stop_readers()
            self.cut_log()
        if self.log_size():
            return 'the write-ahead log cannot be emptied'
        is_shared = self._log is not None
        self._exclude_readers()
        self.undo()
        self.check_files()
        assert self._files is not None
        self._files.close()
        self._files = None
        old = os.open(self.path, os.O_PATH)
        try:
            obstacle = self._rename()
            self._disconnect()          # SQLite leaves the log of a replaced file alone
            unlock_new()
            self.space.make_room()      # for the index of the new log
            self._connect(is_shared, READERS_EXIT)
            self.space.take_back()
            # For the name of the new log too: SQLite ignores a failure of its own sync of that.
            fsync_path(os.path.dirname(self.path))
        except BaseException:
            os.close(old)               # untouched: a power failure may give it its name back
            raise
        close_later(old, READERS_REOPEN if is_shared else 0)
        self.watch()
        for reader in self._own_readers:
            reader.open()
        self._engine.reopen_readers()
        return obstacle

    def _rename(self) -> str:
        """Both files are locked meanwhile.  The old log must never meet the new file."""
        for suffix in '-wal', '-journal', '-shm':
            with suppress(FileNotFoundError):
                os.unlink(self.path + suffix)
        fsync_path(os.path.dirname(self.path))
        try:
            os.rename(self.path + REWRITE, self.path)
        except OSError as error:
            self._engine.stop_readers()         # they would keep the next connection out
            return 'the file cannot be replaced: %s' % error.strerror
        return ''

    def _remove_log(self) -> None:
        """SQLite does this at the end only if no reader is left, and reports no error."""
        try:
            if self._log is None:
                self._move_log()
            elif self._log.empty():
                os.unlink(self.path + '-wal')
                os.unlink(self.path + '-shm')
        except (sqlite3.Error, OSError) as error:
            self.note_failure(error)
            if self._keeps_log:
                LOGGER.error('%s. The last commits stay in %s-wal', self.failed, self.path)

    def check_files(self) -> None:
        """Raise EngineError if a restart would not find the next commit."""
        if self._files is None:
            return
        is_foreign = self._log is not None and self._log.discard_foreign_index()
        if self._files.are_intact():
            if is_foreign:
                self.failed = ('%s-shm was overwritten while in use. No commit is lost: start the'
                               ' storage again' % self.path)
                raise EngineError(self.failed)
            return
        files, self._files = self._files, None
        try:
            self.space.release_all()
            self.failed = files.save(self._move_log, self._engine.gets_on)
            if directory := self._large_path():
                self.failed += '. Its large values are only in the directory ' + directory
        except (sqlite3.Error, OSError) as error:
            self.failed = ('%s or its write-ahead log was removed or replaced while in use, and'
                           ' could not be saved: %s' % (self.path, error))
            self.note_failure(error)
        finally:
            files.close()
        raise EngineError(self.failed)

    def _move_log(self) -> None:
        self.undo()
        if self._log is None:
            self.connection.execute('PRAGMA wal_checkpoint(TRUNCATE)').fetchall()
            return
        deadline = time.monotonic() + RESCUE_TIMEOUT
        while not self._log.empty():
            if time.monotonic() > deadline:
                raise TimeoutError('a reader process has not finished its read')
            LOGGER.error('%s cannot be saved until its reader processes finish or exit', self.path)
            self._engine.stop_readers()
            self._engine.gets_on()

    # -- transactions and checkpoints ---------------------------------------------------------
    def begin(self) -> None:
        if self._log is None:
            self.connection.execute('BEGIN IMMEDIATE')
        elif not self.connection.in_transaction:
            self._log.begin()

    def undo(self) -> None:
        if self.connection.in_transaction:
            self.connection.execute('ROLLBACK')

    def commit(self, number: int, is_awaited: bool) -> None:
        """Commit the lock journal's entry `number`.  If a client is waiting, its unlock will begin
        the next transaction."""
        if self._log is None:
            self._write_files('COMMIT')
            is_due = self._files is not None and self._files.log_uses(CHECKPOINT_AFTER)
        else:
            is_due = self._write_shared(self._log.commit, begins=not is_awaited)
        if is_due:
            self._checkpoint()
        if self._watermark is not None and self._files is not None:
            self._files.mark(self._watermark, number)

    def choose_spilling(self) -> None:
        """Keep changed pages in memory while space is short.  Otherwise any statement, even a read,
        could write to the log and fail, and only a commit can be repeated."""
        spills = not self.space.is_short
        if spills != self._spills:
            self._spills = spills
            self.connection.execute('PRAGMA cache_spill = %d' % (1 if spills else NEVER_SPILL))

    def log_size(self) -> int:
        try:
            return os.path.getsize(self.path + '-wal')
        except FileNotFoundError:
            return 0

    def empty_log(self) -> None:
        self._checkpoint()
        self.large_log = 0

    def _checkpoint(self) -> None:
        with _unless_refused():
            if self._log is None:
                self._write_files('PRAGMA wal_checkpoint(PASSIVE)')
            else:
                self._write_shared(self._log.checkpoint)

    def cut_log(self) -> None:
        """Also discard the old pages in the log, which may hold pruned metadata."""
        with _unless_refused():
            if self._log is None:
                self._write_files('PRAGMA wal_checkpoint(TRUNCATE)')
            else:
                self._write_shared(self._log.empty)
        self.large_log = 0

    def _write_shared(self, write: Callable[[], object], begins: bool = True) -> Any:
        """Call a method of the SharedLog that ends the transaction, and begin the next one."""
        self._check_writable()
        try:
            result = write()
        finally:
            if self._files is not None:
                self._files.written()
        if begins:
            self._log.begin()
        return result

    def _write_files(self, statement: str) -> Any:
        """Execute a commit or a checkpoint."""
        self._check_writable()
        try:
            return self.connection.execute(statement).fetchall()
        finally:
            if self._files is not None:
                self._files.written()

    def _check_writable(self) -> None:
        if self.failed:
            raise EngineError(self.failed)
        self.check_files()

    def unused(self) -> int:
        return self._pragma('freelist_count') * self._pragma('page_size')

    def size(self) -> int:
        return self._pragma('page_count') * self._pragma('page_size')

    def _pragma(self, name: str) -> int:
        return int(self.connection.execute('PRAGMA ' + name).fetchone()[0])


def _skip_last_checkpoint(connection: sqlite3.Connection) -> None:
    """Call this right before closing the connection."""
    with suppress(sqlite3.ProgrammingError):        # it is closed already
        connection.setconfig(sqlite3.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE)


def check_not_replaced(path: str, before: os.stat_result) -> None:
    """Call this after waiting for the lock, which a storage also releases by rewriting its file."""
    if not os.path.samestat(before, os.stat(path)):
        raise EngineError('%s is used by another process' % path)


def wait_for_readers(path: str) -> float:
    """Return how many seconds to wait for other processes to close the database."""
    return READERS_EXIT if os.path.exists(path + '-shm') else 0


def _connect(path: str, settings: dict[str, str], wait: float,
             shared: bool = False) -> sqlite3.Connection:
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
        execute('PRAGMA wal_autocheckpoint = 0')        # SQLite ignores the errors of its own
    except BaseException:
        connection.close()
        raise
    return connection
