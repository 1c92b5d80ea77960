"""The last backup and the last check: backup tools report them, and storages keep them for later
primaries (docs/design/backups.md)."""
from collections.abc import Callable
from typing import Any

from ..cluster.formatting import printable
from ..cluster.ids import time_of, utc
from ..cluster.nodes.context import Gathering
from ..cluster.nodes.node import Node, Peer, Refused
from ..cluster.monitoring.health import HELD_MARK
from ..cluster.notes.declared import (BACKUP_TIMELINE, CHECKED_BACKUPS, DIVERGED_BACKUPS,
                                      FAILED_CHECKS, Directory, Failure)
from ..cluster.notes.layout import Declared
from ..cluster.table.timelines import is_removed
from ..protocol.limits import CLOCK_TOLERANCE, FOLLOWER_LAG, MAX_NAME
from ..protocol.packets import KeepBackup, ReportBackup
from ..protocol.types import MAX_TID, Backup, BackupAge, ErrorCode, NodeKind
from .import_progress import Imports, TimelineNote
from .members import Members
from .notes import Notes
from .tables import Tables

MAX_FOUND = 64                  # directories; the one that was checked longest ago is forgotten
MAX_FAILURES = 8                # directories; their descriptions have to fit in one Text
FAILURE_LIFETIME = 30 * 86400   # seconds; several weekly checks, so only a retired directory ends


class Backups:
    """`now()` returns the time by which backups and checks are dated."""

    def __init__(self, node: Node, members: Members, tables: Tables, notes: Notes,
                 imports: Imports, now: Callable[[], float]) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._notes, self._imports = notes, imports
        self.now = now
        self._timeline = TimelineNote(BACKUP_TIMELINE, notes, tables)
        self.last: Backup | None = None
        self._writing = False           # storages have not answered yet

    def age(self, last_tid: int = MAX_TID) -> BackupAge | None:
        """Return the age of the last backup, or why it is no backup of the data up to `last_tid`.
        """
        if self.last is None:
            return None
        if last_tid and self._was_cut(self.last.tid, last_tid):
            return BackupAge(None, 0, 0, 'the cluster was rolled back after the last backup')
        if self.last.tid < min(self._imports.last.remaining(), last_tid):
            return BackupAge(None, 0, 0, 'data was imported after the last backup')
        return BackupAge(self.last, max(0, int(self.now() - self.last.time)), 0)

    def _was_cut(self, tid: int, last_tid: int) -> bool:
        """Return whether the backup's last transaction was removed.  Its tid may be used again."""
        if tid > last_tid:
            return True
        if tid == self._timeline.written():
            return self._timeline.remaining() < tid
        return bool(is_removed(self._tables.cuts, tid))

    def importing(self, previous: int, first: int, last: int) -> None:
        """Record an import of these tids, unless a standby merely keeps up with its upstream."""
        if self._tables.in_force.follows:
            self._imports.end_migration()       # the upstream cluster completes the data
            backup = self.last
            covered = self.now() if backup is None else backup.time
            tolerance = 0 if backup and not backup.tid else FOLLOWER_LAG
            if time_of(first) >= covered - tolerance:
                return
        self._imports.record(previous, last)

    def checked(self, directory: str, passed: bool) -> None:
        self._record(FAILED_CHECKS, directory, not passed, int(self.now()))

    def was_found(self, directory: str) -> bool:
        """Return whether a check has found a backup there.  A mirror is known in no other way."""
        return Directory(directory) in self._notes.read(CHECKED_BACKUPS)

    def set_found(self, directory: str, is_found: bool) -> None:
        found = [other for other in self._notes.read(CHECKED_BACKUPS) if other.path != directory]
        if is_found:
            found.append(Directory(directory))
        self._notes.put(CHECKED_BACKUPS, *found[-MAX_FOUND:])

    def set_diverged(self, directory: str, is_undecided: bool) -> None:
        hour = int(self.now()) // 3600 * 3600           # --follow reports every few seconds
        self._record(DIVERGED_BACKUPS, directory, is_undecided, hour)

    def _record(self, note: Declared[Failure], directory: str, has_failed: bool, time: int) -> None:
        failures = [failure for failure in self._failures(note) if failure.path != directory]
        if has_failed:
            failures.append(Failure(directory, time))
        self._notes.put(note, *failures[-MAX_FAILURES:])

    def _failures(self, note: Declared[Failure]) -> list[Failure]:
        """Return the recent failures, oldest first.  An earlier primary's clock may have been
        ahead, but a time in the far future is invalid."""
        return [failure for failure in self._notes.read(note)
                if abs(self.now() - failure.time) < FAILURE_LIFETIME][-MAX_FAILURES:]

    def failed_check(self) -> str:
        """Return a description of the directories whose last check has failed, or ''."""
        return ', and '.join(
            'the check of the backup in %s failed at %s' % (
                printable(failure.path)[-MAX_NAME:], utc(failure.time))
            for failure in self._failures(FAILED_CHECKS) if not failure.path.endswith(HELD_MARK))

    def held(self) -> str:
        """Return the directories in which left-out blobs hold the expiry back, or ''."""
        return ' and '.join(sorted(
            printable(failure.path.removesuffix(HELD_MARK))[-MAX_NAME:]
            for failure in self._failures(FAILED_CHECKS) if failure.path.endswith(HELD_MARK)))

    def diverged(self) -> str:
        """Return the directories that have undecided branches, or ''."""
        return ' and '.join(sorted(printable(failure.path)[-MAX_NAME:]
                                   for failure in self._failures(DIVERGED_BACKUPS)))

    def learn(self, backup: Backup) -> None:
        """Record a backup, unless it is dated in the future: it would hide all later ones."""
        latest = self.now() + CLOCK_TOLERANCE
        # The last one is in the future if a step that was followed has been taken back.
        if backup.time <= latest and (
                self.last is None or not backup.time < self.last.time <= latest):
            self.last = backup

    def send_to(self, storage: Peer) -> None:
        """Have a storage record the last backup, which may be older than that storage."""
        if self.last is not None:
            Gathering(self._node, {storage: KeepBackup(self.last)}, lambda node, answers: None)

    def report(self, client: Peer, request_id: int, backup: Backup) -> None:
        """Record a backup on the storages, one at a time: each costs an fsync.  Raises Refused."""
        if self._writing:
            raise Refused(ErrorCode.NOT_READY, 'another backup is being recorded')

        def written(node: Node, answers: dict[Peer, Any]) -> None:
            self._writing = False
            if client.connection not in node.peers:
                return
            if answers and KeepBackup.Answer not in map(type, answers.values()):
                node.refuse(client, request_id, ErrorCode.NOT_READY,
                            'no storage has recorded the backup')
            else:
                node.answer(client, request_id, ReportBackup.Answer())

        self.learn(backup)
        if self.last == backup and is_removed(self._tables.cuts, backup.tid):
            self._timeline.put(backup.tid)
        if self._imports.has_commits_after_migration(backup.tid):
            self._imports.end_migration()       # it can no longer be resumed
        self._writing = True
        Gathering(self._node, {peer: KeepBackup(self.last or backup)
                               for peer in self._members.obedient()
                               if peer.kind == NodeKind.STORAGE}, written)
