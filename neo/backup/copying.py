"""Appending new transactions to a backup: choosing the branch, and writing file after file."""
import time
from collections.abc import Callable
from typing import NamedTuple

from ZODB.POSException import POSError

from ..cluster.facts import Facts
from ..cluster.ids import tid_text
from ..cluster.timelines import since
from ..migrate.migration import Interrupted
from ..protocol.limits import MiB
from .branches import Branch
from .entries import BLOB, REMOVED
from .errors import BackupError
from .files import Name, Summary, Writer
from .directory import Directory
from .holes import Holes
from .source import Source, State

# A file ends with the transaction that exceeds one of these limits; a crash loses that much.
FILE_SIZE = 64 * MiB
FILE_SECONDS = 30.0
SHARE = 10              # percent of the time
WORK = 0.02             # seconds between two pauses, at least
LONGEST = 0.25          # longest pause, in seconds: Ctrl-C is noticed, and --follow keeps up


class Tip(NamedTuple):
    """Where the next file goes, as in Name and Summary."""
    copy: int
    branch: int
    parent: int = 0
    fork: int = 0
    after: int = 0
    whole_from: int = 0         # where the holes of earlier files end
    complete: bool = False      # was a backup completed in this branch?


class Copying:
    """`stop()` is asked after each transaction, and `notify(text)` announces a new branch.
    `copied` counts transactions, `written` bytes.  While applications commit, copying takes only
    `share` of the time."""

    def __init__(self, directory: Directory, source: Source, notify: Callable[[str], None],
                 stop: Callable[[], bool], share: float = 1.0) -> None:
        self._directory, self.source, self._notify, self._stop = directory, source, notify, stop
        self.copied = self.written = 0
        self._pace = Pace(share)
        self._has_begun = False

    def catch_up(self) -> State:
        """Copy until the backup is complete or the cluster is empty, and return the cluster's
        state.  Raises Interrupted."""
        while True:
            state = self.read_state()
            if not state.last or self._advance(self._tip(state), state, FILE_SECONDS):
                return state

    def copy_all(self, seconds: float) -> bool:
        """Add a file to a new full backup beside the current one.  Return whether it is
        complete."""
        state = self.read_state()
        return not state.last or self._advance(
            self.unfinished(state) or self._new_copy(), state, seconds)

    def read_state(self) -> State:
        state, file = self.source.read_state(), self._directory.any_file
        if file is not None and file.cluster_id != state.cluster_id:
            raise BackupError('%s holds the backup of another cluster, %snamed %s: use a new'
                              ' directory' % (self._directory.path, 'also ' * (
                                  file.cluster == self.source.name), file.cluster))
        return state

    # -- to which branch ------------------------------------------------------------------------
    def _tip(self, state: State) -> Tip:
        current = self._directory.current
        tip = current and self._continued(current, state) or self.unfinished(state)
        if tip:
            return tip
        if current is None:
            return self._new_copy()
        tip = self._forked(current, state)
        if tip:
            self._notify('the cluster was rolled back or promoted: branch %d continues from %s' % (
                tip.branch, tid_text(tip.fork)))
            return tip
        self._notify('%s; starting a new full backup' % (
            current.problem or 'the cluster was rolled back to an earlier state'))
        return self._new_copy()

    def unfinished(self, state: State) -> Tip | None:
        """Return the tip of the newest branch if that is unfinished and can be continued."""
        branches = self._directory.branches
        if branches and not branches[-1].complete:
            return self._continued(branches[-1], state)
        return None

    def can_continue(self, branch: Branch) -> bool:
        return self._continued(branch, self.read_state()) is not None

    def spare_copies(self, state: State) -> list[Branch]:
        """Return the unfinished full backups of timelines that have an intact backup."""
        current, branches = self._directory.current, self._directory.branches
        if current is None:
            return []
        if not self.can_continue(current) and self.unfinished(state):
            branches = branches[:-1]    # no backup can be completed without the newest one
        intact = {branch.origin.history for branch in branches
                  if branch.origin and branch.complete and not branch.problem}
        return [branch for branch in branches if not branch.complete and branch.origin
                and branch.number == branch.copy and branch.origin.history in intact]

    def _continued(self, branch: Branch, state: State) -> Tip | None:
        origin = branch.origin
        # A database restored from an old copy has the same timeline, but lacks its end.
        if (branch.problem or origin is None or origin.history != state.history
                or not self._has(branch.last, state)):
            return None
        return Tip(branch.copy, branch.number, origin.parent, origin.fork, branch.last,
                   max([hole.stop for hole in branch.holes], default=0), branch.complete)

    def _forked(self, branch: Branch, state: State) -> Tip | None:
        history = branch.origin.history if branch.origin else b''
        cuts = since(state.cuts, history)
        if not cuts or state.lacks_deletions(history):
            return None
        fork = min(branch.last, *[cut.tid for cut in cuts])
        if not branch.best((fork, fork)) or not self._has(fork, state):
            return None
        return Tip(branch.copy, self._new_copy().branch, branch.number, fork, fork)

    def _has(self, tid: int, state: State) -> bool:
        return tid <= state.last and self.source.metadata(tid) is not None

    def _new_copy(self) -> Tip:
        number = self._directory.next_number()
        return Tip(number, number)

    # -- one file ---------------------------------------------------------------------------------
    def _advance(self, tip: Tip, state: State, seconds: float) -> bool:
        """Write the next file.  Return whether it completes the backup."""
        if self._stop():
            raise Interrupted
        self.source.hold(min(tip.after, (self.unfinished(state) or tip).after))
        if tip.complete and tip.after == state.last and self._has_settings(tip):
            return True
        if not (self._has_begun and tip.after):     # a run or a new full backup starts
            self._pace.begin(state.last)
            self._has_begun = True
        with self._directory.new_file() as writer:
            try:
                summary = self._write_file(writer, tip, state, time.monotonic() + seconds)
            except (BackupError, POSError):
                if self.source.read_state().past == state.past:
                    raise
                summary = None
            if summary is None:
                return False
            self._directory.add(writer, summary)
        self.written += self._directory.size([summary.name])
        return summary.complete

    def _has_settings(self, tip: Tip) -> bool:
        """Return whether the branch has the cluster's settings.  If not, it gets a file without
        transactions."""
        branch, = [it for it in self._directory.branches if it.number == tip.branch]
        return (branch.files[-1].facts or Facts()).collects == self.source.facts.read().collects

    def _write_file(self, writer: Writer, tip: Tip, state: State,
                    deadline: float) -> Summary | None:
        """Write transactions, and return their summary.  Return None if the cluster was rolled back
        meanwhile, since their timeline is then unknown."""
        holes = Holes(state, self.source.metadata(tip.after) if tip.after else None,
                      [branch.last for branch in self._directory.branches])
        first, last, count, blobs = 0, tip.after, 0, 0
        for metadata, entries in self.source.transactions(tip.after + 1, state.last + 1):
            holes.see(metadata)
            for entry in entries:
                writer.add(entry)
                if entry[0] == REMOVED:
                    holes.removed(entry[1])
                blobs += entry[0] == BLOB
                self._pace.worked(metadata.tid, self.source.heard)
            first, last, count = first or metadata.tid, metadata.tid, count + 1
            self.copied += 1
            if self._stop() or writer.size >= FILE_SIZE or time.monotonic() >= deadline:
                break
        else:
            if last != state.last:
                raise BackupError('the cluster is missing its last transaction, %#018x: run'
                                  ' `neoctl check`' % state.last)
        facts, after = self.source.facts.read(), self.source.read_state()
        if after.past != state.past:
            return None
        at_end = last == state.last
        found = holes.end(after, at_end)
        return Summary(
            Name(tip.copy, tip.branch, tip.after, last), self.source.name, state.cluster_id,
            state.history, tip.parent, tip.fork, first, count, blobs, found, state.packed,
            complete=at_end and max([tip.whole_from, *[hole.stop for hole in found]]) <= last,
            upto=last, began=state.time, time=state.time, level=0, facts=facts)


class Pace:
    """Limits the backup to `share` of the time, from 0 to 1, while applications commit
    (docs/design/backups.md, "Pauses")."""

    def __init__(self, share: float, clock: Callable[[], float] = time.monotonic,
                 sleep: Callable[[float], None] = time.sleep) -> None:
        self._share, self._clock, self._sleep = share, clock, sleep
        self._old = 0                   # the last tid when the work began …
        self._heard = 0                 # … and at the last check
        self._since = 0.0

    def begin(self, last: int) -> None:
        """Start pacing.  Transactions after `last` are copied without pauses, or the backup might
        never catch up."""
        self._old = self._heard = last
        self._since = self._clock()

    def worked(self, tid: int, heard: int) -> None:
        """Pause if it is due after work on `tid`.  `heard` is the cluster's last tid."""
        took = self._clock() - self._since
        if took >= WORK:
            if tid <= self._old and heard != self._heard:
                self._sleep(min(LONGEST, took * (1 / self._share - 1)))
            self._heard, self._since = heard, self._clock()
