"""Removing the points in time before the retention period, without making a backup."""
from contextlib import closing, suppress
from dataclasses import dataclass

from ...cli.console import Console
from ...client.exception import NEOStorageError
from ...cluster.durations import period_words
from ...cluster.ids import tid_text
from ...history.errors import Interrupted, writing
from ..retention.clock import ClockGuard
from ..retention.expiry import expire, may_be_held, state_of_backup
from ..retention.preview import Preview, expiring, given_up
from ..saving.appending import Copying
from ..saving.machines import hosts_of, is_same_place
from ..source.connector import Connector
from ..source.source import State
from ..store.directory import Directory
from ..store.errors import BackupError
from ..verifying import report
from .request import JobRequest, own_state


@dataclass(frozen=True)
class ExpiryRequest(JobRequest):
    keep: int                           # seconds
    connect: Connector | None = None    # without a cluster, the backup says how old its points are
    trusts_clock: bool = False
    dry_run: bool = False
    may_lack_blobs: bool = False

    @property
    def changes_backup(self) -> bool:
        return not self.dry_run

    def run(self, console: Console) -> int:
        with self.medium(console) as medium:
            directory = self.access.directory_on(medium)
            if self.connect:
                directory.inspect()
                own_state(directory, self.connect, console)
            lock = directory.reading() if self.dry_run else directory.expiring()
            with writing(directory.path), lock:
                self._expire(directory, console)
        return 0

    def _expire(self, directory: Directory, console: Console) -> None:
        expiry = Expiry(directory, self.keep, self.trusts_clock, console, self.may_lack_blobs)
        if self.connect:
            state = state_for_expiry(directory, self.connect, console)
        else:
            state = state_of_backup(directory, self.keep)
        if not self.dry_run and expiry.guard(state) and self.connect:
            state = state_for_expiry(directory, self.connect, console)      # the guard has waited
        awaits_decision = directory.undecided or directory.unconfirmed
        if self.dry_run or state.incomplete or directory.ends_incomplete or awaits_decision:
            expiry.preview(state)
            return

        console.stop.listen()
        try:
            clock = ClockGuard(directory, self.keep, self.trusts_clock)
            is_held = expire(directory, state, self.keep, clock, console.inform, console.stop,
                             self.may_lack_blobs)
        except Interrupted:
            raise BackupError('interrupted. To resume, run the same command')
        if is_held or not may_be_held(directory, state, self.keep):
            self._report_hold(directory, is_held)
        oldest = min([first for branch in directory.branches for first, _ in branch.spans()],
                     default=0)
        console.show('%s keeps the points from %s' % (directory.path, tid_text(oldest)))

    def _report_hold(self, directory: Directory, is_held: bool) -> None:
        if self.connect is None:
            return
        with suppress(NEOStorageError):         # the expiry is done, even if the cluster is lost
            source = self.connect()
            with closing(source.storage):
                source.report_held_expiry(directory.medium, is_held)


@dataclass(frozen=True)
class Expiry:
    """Tells the operator what a retention period removes from an open backup."""
    directory: Directory
    keep: int
    trusts_clock: bool
    console: Console
    may_lack_blobs: bool = False

    def guard(self, state: State) -> bool:
        """Return whether anything expires.  Raises Declined."""
        directory = self.directory
        lost = expiring(directory, state, self.keep)
        if not lost or not directory.may_remove or self._objection(state):
            return False
        assert directory.any_file is not None
        loss = 'keeping %s removes %s from %s' % (period_words(self.keep), ', '.join(lost),
                                                  directory.path)
        if self.may_lack_blobs and (files := given_up(directory, state, self.keep)):
            loss += '\nthat gives up ' + files
        self.console.confirm(directory.any_file.cluster, loss)
        return True

    def preview(self, state: State) -> None:
        if objection := self._objection(state):
            self.console.show(objection)
            return
        for line in Preview(self.directory, state, self.keep, self.may_lack_blobs).lines():
            self.console.show(line)

    def _objection(self, state: State) -> str | None:
        """Return why nothing may expire."""
        directory = self.directory
        if state.incomplete or directory.ends_incomplete:
            return 'nothing expires until the cluster has all of its data, and is backed up'
        if directory.undecided:
            return 'nothing expires until you decide between the diverged branches: see --list'
        if directory.unconfirmed:
            return report.doubt(directory)
        return ClockGuard(directory, self.keep, self.trusts_clock).objection(state.time)


def state_for_expiry(directory: Directory, connect: Connector, console: Console) -> State:
    """Refuse a cluster of another side: its tids and timelines say nothing about the default.
    Count only the commits that are known to be production's."""
    source = connect()
    with closing(source.storage):
        copying = Copying(directory, source, console.notify, console.stop)
        state = copying.read_state()
        if copying.tips.is_rejected(state):
            raise BackupError('nothing expires: this cluster is on a rejected branch. Name the'
                              ' cluster of the default branch, or none')
        if state.incomplete or directory.undecided:
            return state                # nothing expires, and the preview says why
        if copying.tips.is_diverged(state):
            raise BackupError('nothing expires: this cluster does not continue the backup. It'
                              ' may be a clone, or have old disks. If it is production, a clone'
                              ' has written to the backup: back up production, and see --list')
        current = directory.current
        if current and current.last < state.last and not is_same_place(current, hosts_of(source)):
            console.notify('it is unknown whether this cluster is production or a clone: its hosts'
                           ' are not known to be those of the last backup. Its later commits do'
                           ' not count for the expiry until they are backed up')
            return state._replace(last=current.last)
        return state
