"""Making backups, once or continuously, and the maintenance chores that follow."""
import errno
import math
import time
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, suppress

from transaction.interfaces import TransientError
from ZODB.POSException import POSError

from ..client.exception import (BrokenData, BucketRefused, BucketUnavailable, ClusterRefused,
                                NEOStorageError)
from ..migrate.cluster import report_backup
from ..migrate.migration import Interrupted
from ..migrate.progress import Progress
from ..migrate.sides import reason
from .medium.coordination import LeaseLost
from .retention.clock import ClockGuard
from .retention.consolidation import consolidate
from .retention.merging import merge, remove_merged, remove_old_extents, remove_spare
from .retention.old_full_backups import remove_expired
from .retention.unused_contents import sweep
from .saving.appending import FILE_SECONDS, Copying
from .saving.repair import Repair, read_marked
from .source.source import Source, State
from .store.branches import Branch
from .store.directory import Directory
from .store.errors import BackupError, Damaged, LostObjects
from .verifying.losses import check_no_loss

# Intervals of --follow, in seconds:
ROUND = .5                      # between two polls of the cluster
REPORT = 10.0                   # … two reports to it
BUCKET_INTERVAL = 60            # … two files in a bucket, by default
CHORES = 60.0                   # … the end of all chores, and their next beginning
REPAIRS = 3600.0                # … two searches for missing blobs, unless a check finds damage
AFTER_REFUSAL = 2.0             # … a refused connection, and the next attempt
AFTER_FAILURE = 6 * 3600.0      # … a full copy or an expiry that has failed, and the next attempt
LAST_FILE = 15.0                # seconds after a stop in which the waiting commits are saved
FULL_DISK = errno.ENOSPC, errno.EDQUOT


class ChoreFailed(BackupError):
    """The backup is up to date, but a new full backup or an expiry has failed."""


class Backup:
    """`connect()` returns a Source, `notify(text)` prints a message, and `stop()` returns whether
    to exit.  `keep` is the retention period in seconds (None: forever).  `full` requests a new full
    backup.  For `share`, see Pace."""

    def __init__(self, directory: Directory, connect: Callable[[], Source], progress: Progress,
                 notify: Callable[[str], None], stop: Callable[[], bool], keep: float | None = None,
                 full: bool = False, share: float | None = 1.0,
                 inform: Callable[[str], None] | None = None, trusts_clock: bool = False) -> None:
        self._directory, self._connect, self._progress = directory, connect, progress
        self._notify, self._stop, self._keep = notify, stop, keep
        self._inform = inform or notify         # for routine messages, which are not warnings
        self._clock = ClockGuard(directory, keep, trusts_clock) if keep else None
        # A new full backup is due as long as this is the current one.
        self._outdated = self._current_copy() if full else None
        self._coordination = directory.medium.coordination
        if keep is not None and not directory.may_remove:
            notify('nothing expires: these credentials cannot delete in %s. Use --expire with'
                   ' credentials that can, and omit --keep here' % directory.path)
        self._shows_progress = True
        self._warning: str | None = None
        self._pin_problem: str | None = None
        self._repair: Repair | None = None      # the one that is running
        self._has_blobs = False         # by the last one, the latest point in time lacks none
        self._blob_problem = ''
        self._repair_at, self._marked = 0.0, set[str]()
        self._in_drill = False
        self._retry_at = self._stop_at = 0.0
        self._replaced: Branch | None = None    # not yet compared with its successor
        self._running_chores: Generator[None, None, None] | None = None     # of `follow`
        self.copying = Copying(directory, connect(), notify, self._should_stop, share)

    def close(self) -> None:
        self.copying.source.storage.close()

    @property
    def owes_full_backup(self) -> bool:
        return self._outdated is not None and self._outdated == self._current_copy()

    def _should_stop(self) -> bool:
        if self._shows_progress:
            self._progress.update(self.copying.copied, self.copying.copied)
        return self._stop() and time.monotonic() >= self._stop_at

    def run(self) -> State:
        """Make one backup, and return the state that it covers.  Retry after losing the cluster,
        unless nothing was written since the previous loss.  Raises Interrupted, or BackupError
        (also if a chore fails)."""
        self._progress.start('copying', 0, None, False)
        written = None
        while True:
            try:
                if written is not None:
                    self._directory.resume()
                state = self._catch_up_and_repair()
                self._coordination.confirm()
                self._report(state)
                self._finish(self._chores(self._copy_all))
                if self._blob_problem:
                    raise ChoreFailed('the backup has all transactions, but may lack blobs')
                if self._pin_problem or self.copying.pinning.was_unpinned:
                    raise ChoreFailed('the backup is up to date, but its pin needs attention')
                return state
            except (TransientError, POSError) as error:
                if self._stop():        # the client may have been closed for that
                    raise Interrupted
                if written == self.copying.written or not isinstance(error, TransientError):
                    raise
                written = self.copying.written
                self._notify('trying again: %s' % reason(error))

    def _catch_up_and_repair(self) -> State:
        self._finish(read_marked(self._directory))
        while True:
            state, damaged = self._catch_up(), len(self._directory.damaged)
            self._finish(self._repair_blobs())
            if len(self._directory.damaged) <= damaged:
                return state

    def _finish(self, chore: Generator[None, None, None]) -> None:
        with closing(chore):
            for _ in chore:
                if self._stop():
                    raise Interrupted

    def follow(self, interval: float = 0) -> None:
        """Back up continuously until asked to stop, whatever happens to the cluster.  After each
        file, new commits wait for `interval` seconds, or for the stop."""
        self._progress.start('copying', 0, None, False)
        lost = False
        while not self._stop():
            try:
                if lost:
                    self._reconnect()
                    lost = False
                    self._give_turn()
                self._follow(interval)
            except (TransientError, POSError) as error:
                lost = True
                if self._stop():
                    break
                if isinstance(error, ClusterRefused):   # perhaps by another one, at an old address
                    time.sleep(AFTER_REFUSAL)
                elif not isinstance(error, TransientError):
                    raise
                self._notify('trying again: %s' % reason(error))
            except Interrupted:
                break
        if interval and self._directory.current:
            self._save_rest(lost)
        with suppress(BucketUnavailable):       # the previous extent is valid
            self._record_extent()

    def _reconnect(self) -> None:
        self._directory.resume()
        self.close()                    # a client does not reconnect to a truncated cluster
        self.copying.source = self._connect()

    def _save_rest(self, lost: bool) -> None:
        self._stop_at = time.monotonic() + LAST_FILE
        try:
            if lost:
                self._reconnect()
            self._directory.refresh()
            self._report(self._catch_up())
        except (TransientError, POSError, Interrupted, LeaseLost) as error:
            self._notify('the last commits may not be saved: %s' % reason(error))

    def _follow(self, interval: float) -> None:
        report_at, file_at, was_sound = 0.0, 0.0, False
        with closing(self._chores_forever()) as chores:
            while True:
                began, written = time.monotonic(), self.copying.written
                if self._is_sound() != was_sound:
                    report_at, was_sound = began, not was_sound
                if began >= report_at:
                    self._directory.refresh()  # report only files that still exist
                current = self._directory.current
                if began >= file_at or current is None or current.problem:
                    state = self._catch_up()
                self._shows_progress = False
                self._progress.clear()
                if self.copying.written != written:
                    file_at = began + interval
                    if interval >= REPORT:
                        report_at = began
                if began >= report_at:
                    self._report(state)
                    report_at = began + max(REPORT, interval)
                while next(chores) and time.monotonic() < began + ROUND / 2:
                    pass
                time.sleep(max(0.0, began + ROUND - time.monotonic()))
                if self._stop():
                    return

    def _chores_forever(self) -> Generator[bool, None, None]:
        """Run the chores from time to time.  After each step, yield whether another one is due."""
        while True:
            try:
                with closing(self._chores_of_follow()) as self._running_chores:
                    for _ in self._running_chores:
                        yield True
            except ChoreFailed as error:
                self._notify(str(error))
                self._retry_at = time.monotonic() + AFTER_FAILURE
            self._give_turn()
            due = time.monotonic() + CHORES
            while time.monotonic() < due:
                yield False
                self._give_turn()

    def _give_turn(self) -> None:
        if self._coordination.has_other_expiry:
            self._record_extent()       # this process may be stopped before its next turn
        self._directory.give_turn()

    def _chores_of_follow(self) -> Generator[None, None, None]:
        yield from read_marked(self._directory)
        if time.monotonic() >= self._repair_at or self._directory.contents.marked() != self._marked:
            yield from self._repair_blobs()
        yield from self._chores(self.copying.copy_beside)

    def _catch_up(self) -> State:
        before = self._directory.current
        try:
            state = self.copying.catch_up()
        except OSError as error:
            if error.errno not in FULL_DISK:
                raise
            self._make_room()           # otherwise a full disk would stay full
            state = self.copying.catch_up()
        if before is not None and before.copy != self._current_copy():
            self._replaced = before
        return state

    def _make_room(self) -> None:
        if self._running_chores is not None:
            self._running_chores.close()        # this removes the file that a chore is writing
        self._remove_spare_copies()
        try:
            for _ in self._remove(math.inf):    # an off-site copy matters less than the backup
                pass
        except ChoreFailed as error:
            self._notify(str(error))

    def _remove_spare_copies(self) -> None:
        for branch in self.copying.spare_copies(self.copying.read_state()):
            if self._directory.remove(branch.names):
                self._notify('the disk is full: removed the unfinished full backup %d'
                             % branch.copy)
        if not self._may_expire():
            return
        self._directory.unswept += 1    # an unfinished file may have left contents
        with suppress(Damaged):
            for _ in sweep(self._directory, self._inform):
                pass

    def _record_extent(self) -> None:
        """A full disk must not keep the chores from making room: the previous extent is valid."""
        try:
            self._directory.record_extent()
        except OSError as error:
            if error.errno not in FULL_DISK:
                raise
            self._notify('%s: %s. The backup is complete, but its extent was not recorded. Free'
                      ' some disk space' % (self._directory.path, error.strerror))

    def _is_sound(self) -> bool:
        return self._has_blobs and (self._repair is None or self._repair.is_complete)

    def _report(self, state: State) -> None:
        self._record_extent()
        was_emptied = not state.last and self._directory.branches       # that is not backed up
        if self._is_sound() and not was_emptied:
            warning = report_backup(self.copying.source.storage, state.last,
                                    time.time() - state.time)
            if warning and warning != self._warning:
                self._notify(warning)
            self._warning = warning
        with suppress(NEOStorageError):     # the backup is complete, even if the cluster is lost
            self._warn_of_drill()

    def _warn_of_drill(self) -> None:
        source = self.copying.source
        upstream = source.drill_upstream()
        if upstream and not self._in_drill:
            self._notify("cluster %s is in a drill: this backup has the drill's commits, and lacks"
                         ' those of cluster %s since it began' % (source.name, upstream))
        self._in_drill = bool(upstream)

    # -- chores -----------------------------------------------------------------------------------
    def _chores(self, copy: Callable[[], Iterator[None]]) -> Generator[None, None, None]:
        """Run the chores; `copy` makes a full backup.  New commits wait for each step, so a call
        that can take long belongs `in_thread`."""
        yield from self._maintain_pins()
        try:
            if not self._coordination.has_other_expiry:
                yield from merge(self._directory, self._keep)
        except Damaged as error:
            self._notify(str(error))
        except OSError as error:
            if error.errno not in FULL_DISK:
                raise
            self._notify('cannot merge files: %s' % error.strerror)
        yield from self._compare()
        yield from self._remove(self._coordination.now())
        yield from self._expire(consolidate)
        if time.monotonic() >= self._retry_at and self._wants_new_copy():
            yield from self._make_full_copy(copy)
        yield from self._complete()

    def _complete(self) -> Iterator[None]:
        state = self.copying.read_state()
        try:
            yield from self.copying.completion.run(self.copying.source, state)
        except (Damaged, NEOStorageError, OSError) as error:
            raise ChoreFailed('the backup is up to date, but still lacks blobs of a prefix that was'
                              ' forgotten: %s' % reason(error))

    def _repair_blobs(self) -> Generator[None, None, None]:
        """Nothing is reported to the cluster until this has found the blobs, or replaced them."""
        self._has_blobs = self._is_sound()      # the previous pass may have been cut short
        self._repair = repair = Repair(
            self._directory, self.copying.source, self.copying.read_state(), self._notify,
            self.copying.may_lack_blobs)
        self._repair_at, self._marked = 0.0, self._directory.contents.marked()
        try:
            yield from repair.run()
            problem = repair.problem
            if not repair.errors:
                self._repair_at = time.monotonic() + REPAIRS
        except OSError as error:
            if error.errno not in FULL_DISK:
                raise
            problem = 'cannot replace a missing or damaged blob file: %s' % error.strerror
        self.copying.pinning.is_needed = bool(repair.referenced)
        if problem and problem != self._blob_problem:
            self._notify(problem)
        self._repair, self._has_blobs, self._blob_problem = None, repair.is_complete, problem

    def _maintain_pins(self) -> Iterator[None]:
        state, problem = self.copying.read_state(), None
        try:
            yield from self.copying.pinning.maintain(self.copying.source, state)
        except (BackupError, NEOStorageError, OSError) as error:
            problem = ('cannot confirm the pin of the backup, so the cluster deletes no blob: %s'
                       % reason(error))
            if problem != self._pin_problem:
                self._notify(problem)
        self._pin_problem = problem

    def _copy_all(self) -> Iterator[None]:
        while not self.copying.copy_all(FILE_SECONDS):
            yield

    def _make_full_copy(self, copy: Callable[[], Iterator[None]]) -> Iterator[None]:
        self._inform('making a new full backup')
        before = self._current_copy()
        try:
            yield from copy()
        except OSError as error:
            if error.errno not in FULL_DISK:
                raise
            self._remove_spare_copies()
            raise ChoreFailed('%s: %s for a second full backup. Free some space; incremental'
                              ' backups still run' % (self._directory.path, error.strerror))
        except (BackupError, BrokenData, BucketRefused) as error:
            raise ChoreFailed('the new full backup has failed: %s' % reason(error))
        if self._current_copy() == before:
            return                      # the cluster was rolled back, or emptied
        self._replaced = next((branch for branch in reversed(self._directory.branches)
                               if branch.copy == before and branch.complete), None)
        yield from self._compare()
        self._record_extent()

    def _compare(self) -> Iterator[None]:
        """Check that a new full backup has every live object of its predecessor.  If not, and the
        old one can be continued, remove the new one."""
        old, new = self._replaced, self._directory.current
        if old is None or new is None or old.copy == new.copy:
            return
        failure = None
        try:
            yield from check_no_loss(self._directory, old, new, self.copying.read_state())
        except Damaged as error:
            failure = str(error)
        except LostObjects as error:
            names = [name for branch in self._directory.branches if branch.copy == new.copy
                     for name in branch.names]
            removed = self.copying.can_continue(old) and self._directory.remove(names)
            failure = '%s. The new full backup %s' % (
                error, 'was removed, and the old one continues' if removed else 'is incomplete')
        self._replaced = None
        if failure:
            raise ChoreFailed(failure)

    def _may_expire(self) -> bool:
        return not self._coordination.has_other_expiry and self._directory.may_remove

    def _remove(self, now: float) -> Iterator[None]:
        if not self._may_expire():
            return
        remove_old_extents(self._directory, self._coordination.now())
        try:
            yield from remove_spare(self._directory, self._notify)
            yield from remove_merged(self._directory, now)
            yield from self._expire(remove_expired)
            yield from sweep(self._directory, self._inform)
        except Damaged as error:
            self._notify('%s; no older file is removed' % error)

    def _expire(self, chore: Callable[..., Iterator[None]]) -> Iterator[None]:
        if self._keep is None or time.monotonic() < self._retry_at or not self._may_expire():
            return
        state = self.copying.read_state()
        if self._clock and self._directory.current and not self._clock.allows(
                state.time, self._notify):
            return
        try:
            yield from chore(self._directory, state, self._keep, self._inform)
        except LostObjects as error:
            raise ChoreFailed('%s. Until then, no old backup is removed' % error)
        except Damaged as error:
            if not self._wants_new_copy():
                raise ChoreFailed('%s, so nothing expires. Run --check' % error)
            self._notify(str(error))
        except OSError as error:
            if error.errno not in FULL_DISK:
                raise
            raise ChoreFailed('%s: %s to rewrite expired files. Free some space; incremental'
                              ' backups still run' % (self._directory.path, error.strerror))

    def _current_copy(self) -> int | None:
        current = self._directory.current
        return None if current is None else current.copy

    def _wants_new_copy(self) -> bool:
        state, current = self.copying.read_state(), self._directory.current
        if not state.last:
            return False
        # A chore may have found damage in the only file that had completed a backup.
        if current is None or current.copy == self._outdated:
            return True
        is_damaged = current.problem or self._directory.branches[-1].problem
        return bool(is_damaged or self.copying.unfinished(state))
