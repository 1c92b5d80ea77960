"""Disk space that is guaranteed, whatever else fills the disk meanwhile.

A file next to the database holds the space promised to open transactions, and a reserve for the
rest.  It shrinks when a commit would not fit.  So a promise costs no system call, as long as that
file is large enough.  The sizes are estimates: a commit that does not fit is repeated with all of
the file's space.
"""
import os
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property

from ...disk import file_system_id, open_as_owner
from ...protocol.limits import FREE_SPACE_RESERVE, KiB, MiB
from .interface import Space

STEP = 16 * MiB         # the file grows by this much, at a cost of some 10 µs
SHRINK_ABOVE = 128 * MiB    # more than is needed is given back beyond this
# A commit finds so much beside what it writes itself: a checkpoint may follow it.
MARGIN = 16 * MiB
# What a row costs beside its data: in the log a page of an index (its neighbours are elsewhere, at
# worst), in the file its entries in three trees.
LOG_ROW, FILE_ROW = 8 * KiB, 256
# Of the log, for one changed row at worst: its pages in three trees, and their neighbors.
WORST_ROW = 64 * KiB
# The file takes this much back after a commit, besides the promises.  Otherwise, a program that
# keeps filling the disk would get one MARGIN after the other.
MINIMUM = 24 * MiB


class Reserve:
    """`unused()` returns the number of reusable bytes inside the database."""

    def __init__(self, database: str, unused: Callable[[], int],
                 kept: int = FREE_SPACE_RESERVE) -> None:
        self.path, self.database = database + '-reserve', database
        self.kept = kept                # bytes for what was not promised
        self.size = 0                   # of the file
        self.turn = 0                   # bytes that the next commit will have written
        self.is_short = False           # the file system had little space at the last look
        self.volume: Reserve | None = None        # if large values are on another disk
        self._lent = 0                  # bytes that the file has released since `take_back`
        self._unused = unused
        self._promises: dict[int, tuple[int, int]] = {}     # ttid -> bytes in the log, in the file
        self._log = self._file = 0      # their sums
        self._checked = 0               # the turn for which there was room
        self._descriptor = open_as_owner(self.path, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
        self._grow(kept + STEP) or self._grow(kept) or self._grow(self._left() // STEP * STEP)

    def close(self) -> None:
        os.close(self._descriptor)
        with suppress(OSError):         # a failing disk may be read-only by now
            os.unlink(self.path)

    def release_all(self) -> None:
        self._lend(self.size)

    # -- promises -------------------------------------------------------------------------
    def promise(self, ttid: int, size: int, count: int, frees: bool) -> bool:
        log, file = size + count * LOG_ROW, size + count * FILE_ROW
        # The reserve is written twice as well, and has half of it in the log.
        half = (min(self.kept, MARGIN) if frees else self.kept) // 2
        all_log, all_file = half + self.turn + self._log + log, half + self._file + file
        if all_log + all_file > self.size and not self._grows(all_log, all_file):
            return False
        self._add(ttid, log, file)
        return True

    def change_promise(self, ttid: int, change: int) -> None:
        """Promise more or less of a volume, where data is written only once."""
        self._add(ttid, 0, max(0, self.release(ttid) + change))

    def _grows(self, log: int, file: int) -> bool:
        # Less of the disk is needed if the database itself has room.
        return self._covers(log + file) or self._covers(log + max(0, file - self._unused()))

    def is_covered(self) -> bool:
        """Return whether the promises hold without the unused space inside the database.  The
        reserve does not count: it can only get what the database releases."""
        return self._covers(self.turn + self._log + self._file)

    def is_ample(self, more: int = 0) -> bool:
        """Return whether the reserve holds too, so that data may go beside the database."""
        return self._covers(self.kept + self.turn + self._log + self._file + more)

    def is_mostly_inside(self) -> bool:
        """Return whether the database has more free space than its file system."""
        return self._unused() > self._left()

    def pended(self, ttid: int, size: int, inline: int, count: int) -> None:
        """Note that this much of a promise is being written; `inline` bytes are moved later."""
        log, file = self._promises.get(ttid, (0, 0))
        moved = count * FILE_ROW
        self._add(ttid, inline + moved - min(log, size + count * LOG_ROW),
                  moved - min(file, size + moved))
        self.wrote(2 * size + count * FILE_ROW)

    def locked(self, ttid: int) -> None:
        """Note that the whole promise is being written."""
        self.wrote(self.release(ttid))

    def release(self, ttid: int) -> int:
        """End a promise, and return its size."""
        if self.volume is not None:
            self.volume.release(ttid)
        log, file = self._promises.pop(ttid, (0, 0))
        self._log -= log
        self._file -= file
        return log + file

    def _add(self, ttid: int, log: int, file: int) -> None:
        self._log += log
        self._file += file
        before = self._promises.get(ttid)
        self._promises[ttid] = (log, file) if before is None else (
            before[0] + log, before[1] + file)

    # -- the disk -------------------------------------------------------------------------
    def wrote(self, size: int) -> None:
        self.turn += size
        if self.turn - self._checked > MARGIN:
            # The log grows before the commit if it does not fit into the cache of pages.
            self.make_room()

    def wrote_beside(self, size: int) -> None:
        """Note that a value which was counted for the log and the file is on the disk already."""
        self.turn = self._checked = max(0, self.turn - 2 * size)

    def removed(self, count: int) -> None:
        """Account for the deletion of `count` SQL rows."""
        self.wrote(count * KiB)

    def make_room(self, margin: int = MARGIN) -> None:
        """Release the space that the next commit lacks."""
        self._checked = self.turn
        lacks = self.turn + margin - self._left()
        if lacks > 0 and self.size:
            self._lend(min(lacks, self.size))

    def _lend(self, size: int) -> None:
        self.is_short = True
        self._lent += size
        self._resize(self.size - size)

    def take_back(self) -> None:
        """Reserve again what was released for a write, and is still free."""
        if self._lent:
            wanted = min(self.kept, MINIMUM) + self._log + self._file
            size = min(self._lent, wanted - self.size, self._left())
            self._lent = 0
            if size > 0:
                self._grow(self.size + size)

    def room(self) -> int:
        """Return the bytes that the next commit can use, with the reserve but not the promises."""
        file = max(0, self._file - self._unused()) if self._file else 0
        return self._left() + self.size - self._log - file - self.turn

    def committed(self) -> None:
        self.turn = self._checked = 0
        self.take_back()
        need = self.kept + self._log + self._file
        if self.size > need + SHRINK_ABOVE:
            self._resize(need + STEP)

    def space(self) -> Space:
        promised = self._log + self._file
        # A disk that is smaller than the reserve is kept as a whole, also where there is no room
        # for the file.
        there = self._left() + self.size
        free = there + self._unused() - self.kept - promised - self.turn
        return Space(self.database, max(0, free), min(self.kept, there), promised, self._size(),
                     file_system=self._file_system)

    @cached_property
    def _file_system(self) -> str | None:
        return file_system_id(self._descriptor)

    def _covers(self, need: int) -> bool:
        return need <= self.size or self._grow(-(-need // STEP) * STEP) or self._grow(need)

    def _size(self) -> int:
        found = os.fstatvfs(self._descriptor)
        return found.f_blocks * found.f_frsize

    def _left(self) -> int:
        found = os.fstatvfs(self._descriptor)
        left = found.f_bavail * found.f_frsize
        self.is_short = left < self.turn + self.size + MARGIN
        return left

    def _grow(self, size: int) -> bool:
        if size - self.size > self._left():
            return False
        try:
            os.posix_fallocate(self._descriptor, 0, size)
        except OSError:
            # Some of it may have been there.
            self._resize(self.size)
            return False
        self.size = size
        return True

    def _resize(self, size: int) -> None:
        os.ftruncate(self._descriptor, size)
        self.size = size
