"""Disk space of a MySQL or MariaDB server.

Such a server must never run out of space.  InnoDB needs space to roll back the failed statement:
without it, MariaDB crashes, and again soon after each start.  So writes are checked against the
free space beforehand, and a table holds a reserve, which is released when a commit would not fit.
The free space is read from the file system, reported by the server, or probed.
"""
import logging
import os
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from ....protocol.limits import FREE_SPACE_RESERVE, SPACE_BACK, SPACE_LOW, KiB, MiB
from ....protocol.types import Pricing
from ..interface import FEWEST_ROWS, SMALL, EngineError, Space
from ..reserved_space import FILE_ROW, WORST_ROW
from . import mysql_probe
from .mysql_dialect import COMMENT
from .mysql_locks import patiently
from .mysql_probe import NotConnected, probe
from .mysql_server import IMPATIENT, Address, ReadOnly, Server

LOGGER = logging.getLogger(__name__)

# A table of MyISAM can be emptied where nothing is free; InnoDB needs some space to remove one.  On
# the disk each row is as long as a row can be, and in dumps and binary logs it is nearly empty.
TABLE = 'reserve'
COLUMNS = ["f%d CHAR(255) CHARACTER SET utf8mb4 NOT NULL DEFAULT ''" % n for n in range(64)]
ROW = len(COLUMNS) * 4 * 255
CREATE = ("CREATE TABLE IF NOT EXISTS %s (id INT AUTO_INCREMENT PRIMARY KEY, %s) ENGINE=MyISAM"
          " COMMENT='%s'" % (TABLE, ', '.join(COLUMNS), COMMENT))
EMPTY = 'TRUNCATE TABLE ' + TABLE
FILL = ('INSERT INTO %s (f0) WITH RECURSIVE numbers AS (SELECT 1 AS n UNION ALL SELECT n + 1'
        " FROM numbers WHERE n < %%d) SELECT '' FROM numbers" % TABLE)
SIZE = ('SELECT data_length FROM information_schema.tables'
        " WHERE table_schema = DATABASE() AND table_name = '%s' AND engine = 'MyISAM'" % TABLE)
# A server without MyISAM silently takes InnoDB, also when it loads a dump.
OTHER_ENGINE = ('SELECT engine FROM information_schema.tables WHERE table_schema = DATABASE()'
                " AND table_name = '%s' AND engine <> '%s'")
DROP = 'DROP TABLE IF EXISTS '

KEPT = 2 * FREE_SPACE_RESERVE       # bytes that the table has when it is complete
STEP = 16 * MiB         # it grows by this much at a time, which takes up to 0.1 s
# Files grow ahead of what is written, tables by 4 MiB each, and the one that may have the undo log
# by 64.  A commit finds as much.
AHEAD = 16 * MiB
MARGIN = 64 * MiB + AHEAD
# Stores are refused below: the reserve is still complete then.
FULL = KEPT + MARGIN + AHEAD
# The server does not report the space inside the files, which never shrink.  Once something was
# removed, it is tried: the disk may become fuller by so much, if as much as a pack needs is left.
TRIED = SPACE_BACK + AHEAD

# InnoDB leaves a sixteenth of a page of 16 KiB free, and files have some pages to spare.  Revisions
# arrive in the middle of their table, where pages are split in halves.
PRICING = Pricing(page=17 * KiB, usable=15_200, header=64, index=128, inline=SMALL, local=8100,
                  overflow=16_300, stub=84, splits=False, in_file=0, block=1, fill=50,
                  working=64 * MiB, promise=2 * FILE_ROW)

# A plugin of MariaDB reports this to users with the FILE privilege.
DISK_OF = ("SELECT 1024 * available, 1024 * total FROM information_schema.disks"
           " WHERE {} LIKE CONCAT(TRIM(TRAILING '/' FROM path), '/%%')"
           ' ORDER BY LENGTH(path) DESC LIMIT 1')
DISK = DISK_OF.format('@@datadir')
FRESH = 1.0             # seconds for which that is good enough, as long as SPACE_LOW is free

# A probe looks for so much more than is needed: the next one comes after half of it was written.
CREDIT = 128 * MiB
# Others may fill the disk: so much is probed before a write, if the last probe is seconds old.
LITTLE, STALE = 8 * MiB, 5.0
# A probe of a disk that is nearly full leaves nothing for a moment.  The next one comes after a
# quarter of the time for which that has lasted, within these seconds.
SOONEST, LATEST = 2.0, 60.0

Disk = Callable[[], tuple[int, int]]            # how many bytes are free, of how many


class Promises:
    """What transactions will write; nothing is known of the disk."""

    probe_failure = ''                  # why a probe that was asked for does not work

    def __init__(self) -> None:
        self.turn = 0                   # bytes that the next commit will have written
        self._promises: dict[int, int] = {}             # ttid -> bytes

    def promise(self, ttid: int, size: int, count: int, frees: bool) -> bool:
        self._promises[ttid] = self._promises.get(ttid, 0) + size + count * FILE_ROW
        return True

    def pended(self, ttid: int, size: int, inline: int, count: int) -> None:
        """Note that this much of a promise is being written; `inline` bytes are moved later."""
        size, moved = size + count * FILE_ROW, inline + count * FILE_ROW
        self._promises[ttid] = max(0, self._promises.get(ttid, 0) - size) + moved
        self.wrote(size)

    def locked(self, ttid: int) -> None:
        self.wrote(self.release(ttid))

    def release(self, ttid: int) -> int:
        return self._promises.pop(ttid, 0)

    def wrote(self, size: int) -> None:
        self.turn += size

    def removed(self, count: int) -> None:
        self.wrote(count * KiB)

    def make_room(self, size: int = 0) -> None:
        """Prepare for writing `size` bytes."""

    def affordable(self, amount: int) -> int:
        """Prepare for changing up to `amount` rows, and return for how many there is space."""
        return amount

    def check(self, size: int) -> None:
        """Raise EngineError unless `size` bytes of large data fit."""

    def maintain(self) -> None:
        """Do periodic maintenance."""

    def committed(self) -> None:
        self.turn = 0

    def space(self) -> Space | None:
        return None


class ServerReserve(Promises):
    """On a `disk` with this name, where the table has `size` bytes.  `execute` is for statements
    that are no part of a commit, returns the rows of the last one, and raises EngineError."""

    def __init__(self, name: str, disk: Disk, size: int, execute: Callable[..., Any]) -> None:
        super().__init__()
        self._name, self._disk, self._size, self._execute = name, disk, size, execute
        self._can_grow = True
        # So many bytes are not promised to anybody.  A full disk may have been packed.
        self._floor = FULL if self._left() + size > FULL + AHEAD else self._tried()
        self.make_room()

    def _left(self) -> int:
        return self._disk()[0]

    def _tried(self) -> int:
        return max(MARGIN, min(FULL, self._left() + self._size - TRIED))

    def _free(self, floor: int) -> int:
        """Return the bytes that are not promised.  Pages are half full, at worst."""
        return self._left() + self._size - floor - 2 * sum(self._promises.values())

    def promise(self, ttid: int, size: int, count: int, frees: bool) -> bool:
        return (self._free(AHEAD if frees else self._floor) >= 2 * (size + count * FILE_ROW)
                and super().promise(ttid, size, count, frees))

    def wrote(self, size: int) -> None:
        super().wrote(size)
        self.make_room(size)

    def removed(self, count: int) -> None:
        super().removed(count)
        if count:
            self._floor = self._tried()

    def make_room(self, size: int = 0) -> None:
        if self._size and self._left() < 2 * size + MARGIN:
            with suppress(ReadOnly):    # each commit calls this again, and waits for the server
                self._execute(EMPTY)
                self._size = 0

    def affordable(self, amount: int) -> int:
        self.make_room()
        return min(amount, max(FEWEST_ROWS, self._left() // WORST_ROW))

    def check(self, size: int) -> None:
        """Refuse a write that InnoDB could not roll back: others need the server."""
        if self._left() < size + AHEAD // 4:
            raise EngineError('%s: the disk is full' % self._name)

    def maintain(self) -> None:
        """Grow the reserve, if there is space for all of it."""
        missing = KEPT - self._size
        if self._can_grow and missing > 0 and self._left() > missing + 2 * MARGIN:
            rows = min(missing, STEP) // ROW + 1
            try:
                if not self._size:
                    self._create()
                self._execute(FILL % rows)
                self._size += rows * ROW
            except ReadOnly:
                pass                    # a later call continues
            except EngineError as error:
                LOGGER.warning('%s; no space is kept in reserve', error)
                self._can_grow = False

    def _create(self) -> None:
        """Create the table, and check that it can be emptied."""
        if self._execute(CREATE, EMPTY, OTHER_ENGINE % (TABLE, 'MyISAM')):
            self._execute(DROP + TABLE)
            raise EngineError('%s: the server does not allow the engine MyISAM' % self._name)

    def space(self) -> Space | None:
        self._floor = max(self._floor, self._tried())
        left, size = self._disk()
        return Space(self._name, max(0, self._free(self._floor)),
                     min(self._floor, left + self._size), 2 * sum(self._promises.values()), size,
                     self._floor)


class ProbedReserve(ServerReserve):
    """On a disk that can't be seen.  `probe(size)` counts the free bytes up to `size`, and takes
    as long as to write them: so what it has found is used up before it is asked again."""

    def __init__(self, name: str, probe: Callable[[int], int], size: int,
                 execute: Callable[..., Any], now: Callable[[], float] = time.monotonic) -> None:
        self._probe, self._now, self._size = probe, now, size
        self._known = 0                 # bytes that are free at least, unless others took them
        # What the last probe has found, if that was all; and since when probes find so little.
        self._found: int | None = None
        self._short_since = self._probed_at = self._next_at = now()
        self._has_refused = self._has_warned = False
        self._measure(0)
        super().__init__(name, lambda: (self._known, 0), size, execute)

    def _count(self, size: int) -> int:
        """Probe the disk; while that is impossible, assume the last result."""
        try:
            found = self._probe(size)
        except (NotConnected, ReadOnly) as error:
            if not self._has_warned:
                LOGGER.warning('%s; the disk is not probed until this is resolved', error)
            self._has_warned = True
            return size if self._found is None else min(size, self._known)
        self._has_warned = False
        return found

    def _measure(self, needed: int) -> None:
        # With a part of it, or a large transaction would be probed for again and again.
        wanted = max(needed, FULL - self._size) + max(CREDIT, needed // 2)
        self._learn(self._count(wanted), wanted)

    def _learn(self, found: int, wanted: int) -> None:
        now = self._probed_at = self._now()
        if self._found is None:
            self._short_since = now
        self._known, self._found = found, found if found < wanted else None
        self._next_at = now + min(LATEST, max(SOONEST, (now - self._short_since) / 4))

    def _need(self, size: int) -> None:
        """Probe if that may show so many bytes.  What was written may have needed none."""
        if self._known < size and (self._found is None or self._found >= size + LITTLE // 2
                                   or self._now() >= self._next_at):
            self._measure(size)

    def _confirm(self, size: int) -> None:
        """Check that other writers have left `size` bytes free."""
        if self._now() - self._probed_at > STALE:
            found = self._count(size)
            self._probed_at = self._now()
            if found < size:
                self._learn(found, size)

    def _resized(self, before: int) -> None:
        """Account for the change of the table, which had `before` bytes."""
        self._known += before - self._size
        if self._found is not None:
            self._found += before - self._size

    def _tried(self) -> int:
        return FULL if self._found is None else super()._tried()

    def promise(self, ttid: int, size: int, count: int, frees: bool) -> bool:
        self._need(self._known - self._free(AHEAD if frees else self._floor)
                   + 2 * (size + count * FILE_ROW))
        self._has_refused = not super().promise(ttid, size, count, frees)
        return not self._has_refused

    def wrote(self, size: int) -> None:
        super().wrote(size)
        self._known = max(0, self._known - 2 * size)

    def make_room(self, size: int = 0) -> None:
        self._confirm(LITTLE)
        before = self._size
        self._need(2 * size + (MARGIN if before else AHEAD))
        super().make_room(size)
        self._resized(before)

    def check(self, size: int) -> None:
        """Check only the margin: `wrote` has subtracted `size` already."""
        self._need(AHEAD // 4)
        super().check(0)

    def maintain(self) -> None:
        if self._has_refused:           # the error will report the last probe
            self._has_refused = False
        elif self._found is not None and self._now() >= self._next_at:
            self._measure(0)
        elif self._found is None and self._can_grow and self._size < KEPT:
            self._need(KEPT - self._size + 2 * MARGIN + 1)
            self._confirm(2 * STEP)
        before = self._size
        super().maintain()
        self._resized(before)

    def space(self) -> Space | None:
        """Return None as long as probes find all the space that they ask for."""
        if self._found is None:
            self._floor = FULL
            return None
        return super().space()


class ReportedDisk:

    def __init__(self, server: Server, found: tuple[int, int]) -> None:
        self._server, self._found, self._at = server, found, time.monotonic()

    def __call__(self) -> tuple[int, int]:
        if self._found[0] < SPACE_LOW or time.monotonic() - self._at > FRESH:
            self._found = self._server.execute(DISK).fetchone() or self._found
            self._at = time.monotonic()
        return self._found


def _local(directory: str) -> tuple[int, int]:
    found = os.statvfs(directory)
    return found.f_bavail * found.f_frsize, found.f_blocks * found.f_frsize


def _reported(server: Server) -> Disk | None:
    try:
        found = server.execute(DISK).fetchone()
    except server.Error:                # it does not have the plugin
        return None
    return found and ReportedDisk(server, found)


def free_space_in(server: Server, directory: str) -> int | None:
    """Return the free bytes in a directory of the server, or None if that is unknown."""
    host, = server.execute('SELECT @@hostname').fetchone()
    if host == socket.gethostname() and os.path.isdir(directory):
        return _local(directory)[0]
    if _reported(server) is None:
        return None
    found = server.execute(DISK_OF.format('BINARY %s'), (directory + '/',)).fetchone()
    return found[0] if found else None


def _drop_substitutes(server: Server) -> None:
    """Drop tables that hold only space, if the server has given them another engine."""
    for table, wanted in (TABLE, 'MyISAM'), (mysql_probe.TABLE, mysql_probe.ENGINES[server.kind]):
        for engine, in server.execute(OTHER_ENGINE % (table, wanted)):
            LOGGER.warning('%s: dropping the table %s, which holds no data and has the engine %s'
                           ' instead of %s', server.name, table, engine, wanted)
            try:
                server.execute(DROP + table)
            except server.Error as error:
                LOGGER.warning('%s', server.explain(error))


def space_of(server: Server, address: Address, answered: Callable[[], None]) -> Promises:
    """Return the space accounting for this server.  Long probes call `answered`."""
    host, directory = server.execute('SELECT @@hostname, @@datadir').fetchone()
    is_here = host == socket.gethostname() and os.path.isdir(directory)
    name = directory if is_here else '%s:%s' % (host, directory)
    disk = partial(_local, directory) if is_here else _reported(server)
    _drop_substitutes(server)
    found = server.execute(SIZE).fetchone()
    size = found[0] or 0 if found else 0
    execute = partial(patiently, server, _execute, address)
    if disk is not None:
        return ServerReserve(name, disk, size, execute)
    unknown = Promises()
    why = '--database does not have ?probe=yes'
    if address.settings.get('probe') == 'yes':
        try:
            return ProbedReserve(name, partial(patiently, server, probe, address, answered), size,
                                 execute)
        except EngineError as error:
            why = unknown.probe_failure = str(error)
    LOGGER.warning('the free disk space on %s is unknown (%s). Monitor it: this storage exits'
                   ' when the disk is full (docs/install.md#a-full-disk)', host, why)
    return unknown


def _execute(address: Address, *statements: str) -> Any:
    """Execute the statements on a separate connection."""
    server = Server(address)
    try:
        server.execute(IMPATIENT)
        return [server.execute(statement) for statement in statements][-1]
    except server.Error as error:
        raise server.explain(error) from error
    finally:
        server.close()
