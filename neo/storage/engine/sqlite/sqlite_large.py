"""Large values beside SQLite: the rows that name them, and the order of writes
(docs/design/databases.md).

1. A value is synced before the commit that puts it into the history.
2. It is never moved or overwritten, and a committed key is never used again.
3. The commit that drops it moves its row from `extent` to `dropped_extent`.  Its space is released
   once that commit is durable, and the row is deleted once the release is durable.
4. Whatever follows the last committed value was left by a crash, and is removed at the start.
"""
import logging
import os
import secrets
import sqlite3
import zlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from ....disk import fsync_path
from ....protocol.limits import KiB
from .. import rows
from ..interface import BrokenData, CorruptFile, EngineError, Unreadable
from ..reserved_space import Reserve
from ..sql.schema import STATEMENTS
from ..sql.sql_writes import ROW_OF_DATA
from .large_files import FIRST_KEY, HELP, LargeFiles, NotDone, Stamp, address_of, key_of, padded
from .sqlite_tables import Tables

LOGGER = logging.getLogger(__name__)
SMALLEST = 32 * KiB         # of a value in a file: smaller ones would waste much of a block
WORTH_A_SYNC = 128 * KiB    # of such values in one commit
FILE_COST = 20              # rows that take as long as releasing anything in one more file
URGENT = 2000               # rows of releasing that a write waits for on a full disk
PATROL = 100                # files that one call of `lost_files` looks for
RETRY = 12                  # calls of `lost_files` until a failed release is tried again
STATE = 'large files'       # the named value: identity, generation, last file, bytes
CLAIMED = 'large volume'    # the named value: the first generation on a volume, or 0

_COLUMNS = 'size INTEGER NOT NULL, checksum INTEGER NOT NULL'
CREATE = (f'CREATE TABLE IF NOT EXISTS extent (id INTEGER PRIMARY KEY, {_COLUMNS})',
          'CREATE TABLE IF NOT EXISTS dropped_extent'
          f' (number INTEGER PRIMARY KEY, id INTEGER NOT NULL, {_COLUMNS})')
HAS_TABLES = "SELECT 1 FROM sqlite_master WHERE name = 'extent'"
ADD = 'INSERT INTO extent VALUES (?, ?, ?)'
EXTENT = 'SELECT id, size, checksum FROM extent WHERE id = ?'
BELOW = 'SELECT id, size, checksum FROM extent WHERE id < ? ORDER BY id DESC LIMIT 1'
FROM = 'SELECT id, size, checksum FROM extent WHERE id >= ? ORDER BY id LIMIT 1'
DROP = 'DELETE FROM extent WHERE id = ?'
ADD_DROPPED = 'INSERT INTO dropped_extent VALUES (?, ?, ?, ?)'
LAST_DROPPED = 'SELECT MAX(number) FROM dropped_extent'
DROPPED = ('SELECT number, id, size, checksum FROM dropped_extent WHERE number > ? AND number <= ?'
           ' ORDER BY number LIMIT ?')
RELEASED = 'DELETE FROM dropped_extent WHERE number = ?'
# Unlike `put`, it does not dirty a page of the index.
UPDATE_STATE = 'UPDATE config SET value = ?2, checksum = ?3 WHERE name = ?1'


def _row(key: int, size: int) -> tuple[int, int, int]:
    """Add a checksum: releasing a corrupt extent would destroy its neighbours."""
    return key, size, zlib.crc32(b'%r %r' % (key, size))


def size_in(row: Sequence[Any] | None) -> int | None:
    """Return the size of an extent, or None if its row is missing or corrupt."""
    return row[1] if row and _row(row[0], row[1])[2] == row[2] else None


def is_in_file(key: object) -> bool:
    return type(key) is int and key >= FIRST_KEY


def size_in_files(records: Sequence[Any]) -> int:
    sizes = [len(record.data) for record in records if record.data]
    return sum([padded(size) for size in sizes if size >= SMALLEST])


class LargeValues:

    def __init__(self, tables: Tables, synchronous: str) -> None:
        self._tables, self._synchronous = tables, synchronous
        self.has_dropped = self.uses_volume = False
        self.files = LargeFiles(tables.path, syncs=synchronous != 'OFF')
        self._stamp = Stamp(secrets.token_hex(16), 0)       # as of the last commit
        self.size = 0                       # bytes
        self._has_extents = False           # the tables exist
        # Numbers in `dropped_extent`: the last one, the last durable one, the last one released.
        self._dropped = self._releasable = self._released = 0
        self._retry_in = 0
        self._lost_files: set[int] = set()
        self._removed_files: set[int] = set()       # that further dropped extents may name
        self._patrolled = 0                 # `lost_files` continues below this file
        self._warned: set[str] = set()
        # Since the last commit:
        self.is_touched = False             # any of the following has changed
        self._offered = 0                   # bytes of values of at least SMALLEST
        self._appended: list[tuple[int, int]] = []          # key, size
        self._dropped_from: set[int] = set()                # numbers of files
        self.needs_sync = False

    def _warn_once(self, text: str) -> None:
        if text not in self._warned:
            self._warned.add(text)
            LOGGER.warning('%s: %s', self.files.path, text)

    # -- opening ----------------------------------------------------------------------------
    def open(self, state: tuple[str, int, int, int] | None, claimed: int) -> None:
        """Refuse a directory that does not match the database, and clean up after a crash."""
        files = self.files
        self._has_extents = bool(self._tables.execute(HAS_TABLES).fetchall())
        if self._has_extents:
            if state is None:
                raise CorruptFile('%s: the state of its large values is corrupt'
                                  % self._tables.path)
            identity, generation, files.last, self.size = state
            self._stamp = Stamp(identity, generation)
        expected = self._stamp if self._has_extents else None
        if files.matching_stamp(expected, self.size, claimed) is None and self.size:
            self._warn_once('its stamp is empty or corrupt, and is written again')
        self.uses_volume = files.is_volume() and os.access(files.path, os.W_OK)
        try:
            with suppress(FileNotFoundError):
                files.open_stamp(os.O_CREAT if self.uses_volume else 0)
        except PermissionError:
            raise EngineError('no permission to write %s' % files.stamp_path) from None
        if self.uses_volume and files.is_on_another_disk():
            files.reserve = Reserve(files.path + '/space', lambda: 0, self._tables.space.kept)
            self._tables.space.volume = files.reserve
        if self._has_extents or os.path.exists(files.stamp_path):
            self._recover()
            self._tables.space.take_back()

    def claim(self, commit: Callable[[], None]) -> int:
        """Stamp the directory with a generation that no earlier copy of it has, and return that."""
        self._create_extents()
        self.is_touched = True
        self._dropped_from.add(0)           # no file has this number
        commit()
        self.files.write_stamp(self._stamp, durably=True)
        return self._stamp.generation

    def _recover(self) -> None:
        self._tables.space.make_room()
        self._sync_commits()
        self.files.write_stamp(self._stamp, durably=True)
        try:
            end: int | None = 0
            if self._has_extents:
                last, = self._tables.execute(LAST_DROPPED).fetchone()
                self._dropped = self._releasable = last or 0
                self.has_dropped = self._dropped > 0
                end = self._end_of(self.files.last)
            self.files.trim(end)
        except (sqlite3.DatabaseError, NotDone) as error:
            if not isinstance(error, NotDone) and not self._tables.survives(error):
                raise
            self._warn_once('unused space cannot be released: %s' % error)

    def _end_of(self, number: int) -> int | None:
        """Return where the last value of a file ends: 0 if it has none, None if that is unknown.
        Any corrupt key can mislead SQLite's search, so the rows on both sides are verified."""
        limit = key_of(number + 1)
        following = self._tables.execute(FROM, (limit,)).fetchone()
        if following and (size_in(following) is None or following[0] < limit):
            return None
        row = self._tables.execute(BELOW, (limit,)).fetchone()
        if row is None:
            return 0
        size, (found, offset) = size_in(row), address_of(row[0])
        if size is None or found > number:
            return None
        return offset + size if found == number else 0

    # -- reading ----------------------------------------------------------------------------
    def read(self, key: int) -> bytes:
        size = self.size_of(key)
        try:
            return b'' if size is None else self.files.read(key, size)
        except OSError as error:
            raise Unreadable('%s cannot be read: %s. %s' % (
                self.files.path_of(address_of(key)[0]), error.strerror, HELP)) from error

    def size_of(self, key: int) -> int | None:
        if self._has_extents:
            return size_in(self._tables.execute(EXTENT, (key,)).fetchone())
        return None

    def lost_files(self, needs_cleaning: bool) -> list[str]:
        files = self.files
        if not self._has_extents:
            return []
        files.check_stamp()
        if self._retry_in and not self.has_dropped:
            self._retry_in -= 1
            if not self._retry_in:
                self._released, self.has_dropped = 0, True
        if not needs_cleaning:              # else a crash may have cut off values of nobody
            try:
                suspects = {*sorted(self._lost_files)[:PATROL], *self._next_files()}
                lost = set(filter(self._is_lost, suspects))
                self._lost_files = self._lost_files - suspects | lost
            except sqlite3.Error as error:
                if not self._tables.survives(error):
                    raise
                self._patrolled = 0
        return [files.path_of(number) for number in sorted(self._lost_files)]

    def _next_files(self) -> list[int]:
        """Circle through the files that have values, newest first."""
        numbers: list[int] = []
        below = self._patrolled or self.files.last + 1
        while len(numbers) < PATROL and (
                row := self._tables.execute(BELOW, (key_of(below),)).fetchone()):
            below, _ = address_of(row[0])
            numbers.append(below)
        self._patrolled = below if len(numbers) == PATROL else 0
        return numbers

    def _is_lost(self, number: int) -> bool:
        end, path = self._end_of(number), self.files.path_of(number)
        if not end:
            return False
        try:
            return os.path.getsize(path) < end or not os.access(path, os.R_OK)
        except OSError:
            return True

    # -- writing ----------------------------------------------------------------------------
    def add(self, data: bytes) -> int | None:
        """Return the key of a new value, or None if it belongs in the database file."""
        if len(data) >= SMALLEST:
            self.is_touched = True
            self._offered += len(data)
            if self.files.reserve or self._offered >= WORTH_A_SYNC and self._has_room_beside():
                try:
                    return self._add_extent(data)
                except NotDone as error:
                    self._warn_once('%s; large values go into the database file instead' % error)
        return None

    def _has_room_beside(self) -> bool:
        """Files must not fill the disk while the pages that a pack has freed stay unused."""
        if not self._appended and self._tables.space.is_mostly_inside():
            return False
        return self._tables.space.is_ample()

    def _add_extent(self, data: bytes) -> int:
        size = len(data)
        self._tables.space.make_room()
        key = self.files.append(data, self._stamp)
        self._tables.space.wrote_beside(size)
        self._appended.append((key, size))
        self.size += padded(size)
        self.needs_sync = True
        if not self._has_extents:
            self._create_extents()
        self._tables.write(ADD, _row(key, size))
        return key

    def _create_extents(self) -> None:
        for statement in CREATE:
            self._tables.write(statement, ())
        self._has_extents = True

    def drop(self, key: int) -> None:
        if self._has_extents:
            size = self.size_of(key) or 0
            self._tables.write(DROP, (key,))
            self.size -= padded(size)
            self._add_dropped(key, size)

    def _add_dropped(self, key: int, size: int) -> None:
        self.is_touched = self.has_dropped = True
        self._dropped_from.add(address_of(key)[0])
        self._dropped += 1
        self._tables.write(ADD_DROPPED, (self._dropped, *_row(key, size)))

    def savepoint(self) -> tuple[int, int]:
        return len(self._appended), self.size

    def rolled_back(self, savepoint: tuple[int, int]) -> None:
        """Drop the values that a change has appended before it was rolled back."""
        appended, self.size = savepoint
        for key, size in self._appended[appended:]:
            self._create_extents()
            self._add_dropped(key, size)

    # -- committing -------------------------------------------------------------------------
    def before_commit(self) -> None:
        files = self.files
        if self.needs_sync:
            files.sync()
        if self._appended or self._dropped_from:
            files.check_stamp()
            identity, generation = self._stamp
            state = rows.packb((identity, generation + 1, files.last, self.size))
            self._tables.write(UPDATE_STATE if generation else STATEMENTS['put'],
                               (STATE, state, rows.value_sum(STATE.encode(), state)))

    def after_commit(self) -> None:
        if self._appended or self._dropped_from:
            self._sync_commits()
            identity, generation = self._stamp
            self._stamp = Stamp(identity, generation + 1)
            self.files.write_stamp(self._stamp, durably=not generation)
            self._releasable = self._dropped
        if self.files.reserve is not None:
            self.files.reserve.committed()
        self.is_touched = self.needs_sync = False
        self._offered, self._appended, self._dropped_from = 0, [], set()

    def _sync_commits(self) -> None:
        """With these settings, a power failure could undo a commit that the directory relies on."""
        if self._synchronous in ('NORMAL', 'FULL'):
            self.files.with_descriptor(self._sync_log)

    def _sync_log(self) -> None:
        try:
            fsync_path(self._tables.path + '-wal')
        except FileNotFoundError:
            with suppress(FileNotFoundError):
                fsync_path(self._tables.path + '-journal')
            fsync_path(os.path.dirname(self._tables.path))

    # -- releasing space --------------------------------------------------------------------
    def release(self, amount: int) -> bool:
        if self._released < self._releasable:
            self._tables.space.make_room()
            self.files.check_stamp()
            # From here on, older copies of the database file lack values, and must be refused.
            self.files.write_stamp(self._stamp, durably=True)
            try:
                self._tables.carefully(self._release, amount)
            except BrokenData as error:
                self._released, self._retry_in = self._releasable, RETRY
                self._warn_once('unused space cannot be released: %s' % error)
            self._tables.space.take_back()
        self.has_dropped = self._released < self._dropped
        if not self.has_dropped and not self._retry_in:
            self._removed_files.clear()
        return self._released < self._releasable

    def _release(self, amount: int) -> None:
        for file, extents in self._next_dropped(amount).items():
            try:
                released = self._release_in(file, extents)
            except NotDone as error:
                self._retry_in = RETRY
                self._warn_once('unused space cannot be released: %s' % error)
            else:
                self._tables.write_many(RELEASED, [(number,) for number in released])
                self._tables.space.removed(len(released))

    def _release_in(self, file: int, extents: dict[int, tuple[int, int]]) -> list[int]:
        """Release these extents, and return the numbers of the rows that are no longer needed."""
        files = self.files
        is_unused = self._end_of(file) == 0 and file not in self._dropped_from
        if file not in self._removed_files and not os.path.lexists(files.path_of(file)):
            # It may come back.  One row is enough to remove a whole file then.
            self._retry_in = RETRY
            return list(extents)[1:] if is_unused else []
        if is_unused:
            files.remove(file)
            self._removed_files.add(file)
        else:
            files.punch(file, [it for it in extents.values() if it[1]])
        return list(extents)

    def _next_dropped(self, amount: int) -> dict[int, dict[int, tuple[int, int]]]:
        """Take about `amount` rows of work: `{file: {number of the row: (key, size)}}`."""
        by_file: dict[int, dict[int, tuple[int, int]]] = {}
        found = self._tables.execute(
            DROPPED, (self._released, self._releasable, amount)).fetchall()
        if not found:
            self._released = self._releasable
        for number, *row in found:
            self._released, size = number, size_in(row)
            if size is not None:
                file, _ = address_of(row[0])
                amount -= 1 + size // ROW_OF_DATA + (0 if file in by_file else FILE_COST)
                by_file.setdefault(file, {})[number] = row[0], size
            if amount <= 0:
                break
        return by_file
