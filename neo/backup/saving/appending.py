"""Appending new transactions to a backup, file after file."""
import time
from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from itertools import chain, groupby, islice
from operator import itemgetter

from ZODB.POSException import POSError

from ...bucket.names import Reference
from ...client.exception import BrokenData, BucketForgotten
from ...cluster.table.cluster_version import is_finalized
from ...cluster.table.facts import Facts
from ...history.errors import Interrupted
from ...protocol.limits import MiB
from ...protocol.types import NO_POLICIES, StoredMetadata
from ..retention.horizon import packed_files
from ..source.downloads import Downloads, Vanished
from ..source.holes import Holes
from ..source.pauses import Pace, PaceBeside
from ..source.salvage import Consent
from ..source.source import BackupClient, State
from ..store.branches import not_diverged
from ..store.directory import Directory
from ..store.entries import LOST, NO_DIGEST, REMOVED, STORED, STORED_BLOB, Entry, Oids
from ..store.errors import ACCEPT_LOSS, FIND_COPY, BackupError
from ..store.file_format import Name, Summary
from ..store.file_writer import Writer
from ..store.overlap import refuse_blobs_of_cluster
from ..store.room import check_reserve
from ..store.tasks import in_thread
from ..verifying.losses import set_uncompared
from .forgotten import Completion, ForgottenBlobs
from .machines import hosts_of
from .ownership import check_owner
from .pinning import Pinning
from .pruning import is_valid, may_be_left_out
from .reuse import Reuse
from .tip import Tip
from .tips import Tips

# A file ends with the transaction that exceeds one of these limits; a crash loses that much.
FILE_SIZE = 64 * MiB
FILE_SECONDS = 30.0
UNPACED = 16            # records of one transaction between two checks whether a pause is due
KIND = itemgetter(0)    # of an entry
WAIT = 0.1              # seconds between two checks whether a pack has finished
# Seconds for which new commits wait, so that a full backup can draw level with the current branch.
# They wait so much longer after each attempt that fails.
HANDOVER = 0.1


class Copying:
    """`stop()` is asked after each transaction, and `notify(text)` announces a new branch.
    `copied` counts transactions, `written` bytes.  For `share`, see Pace."""

    def __init__(self, directory: Directory, source: BackupClient, notify: Callable[[str], None],
                 stop: Callable[[], bool], share: float | None = 1.0) -> None:
        self._directory, self.source, self._notify, self._stop = directory, source, notify, stop
        self.copied = self.written = 0
        self._pace = Pace(share, lambda: self.source.count_commits())
        self._has_begun = False
        self.tips = Tips(directory, lambda: self.source, self._announce)
        self.pinning = Pinning(directory, notify)
        self.completion = Completion(directory, notify)
        self._failures: dict[Reference, int] = {}       # see Downloads
        self.may_lack_blobs = False
        self.expires = False            # then it leaves room for that
        self._pace_beside = PaceBeside(share, lambda: self.source.count_commits())
        self._beside: Tip | None = None         # of the file that another thread is writing
        self._file_beside: Generator[None, None, Summary | None] | None = None
        # A directory that is used only once must not hold packs back for days.
        self._is_first_run = not directory.branches
        self._announced: set[str] = set()
        # The full backup that this process has begun: its number, and the oids that it has.
        self._stored: tuple[int, Oids] = 0, Oids()

    def catch_up(self) -> State:
        """Copy until the backup is complete or the cluster is empty, and return the cluster's
        state.  Raises Interrupted."""
        self._pace_beside.may_run.clear()
        try:
            while True:
                state = self.read_state()
                if not state.last:
                    self._hold(0)
                if not state.last or self._advance(self.tips.choose(state), state, FILE_SECONDS):
                    return state
        finally:
            self._pace_beside.may_run.set()

    def copy_all(self, seconds: float) -> bool:
        """Add a file to a new full backup, while the current one waits.  Return whether it is
        complete."""
        state = self.read_state()
        return not state.last or self.tips.is_diverged(state) or self._advance(
            self.tips.unfinished(state) or self.tips.new_copy(state), state, seconds)

    def copy_beside(self) -> Generator[None]:
        """Make a new full backup in another thread, and yield whenever `catch_up` may run.  End
        when it is complete, or when `catch_up` has had to leave the current branch."""
        handover, has_begun, pace = HANDOVER, False, self._pace_beside
        pace.cancelled.clear()
        while (state := self.read_state()).last and not pace.cancelled.is_set():
            if state.incomplete or self.tips.is_diverged(state):
                return
            tip = self.tips.unfinished(state) or self.tips.new_copy(state)
            if self._may_start(tip, state):
                if not (has_begun and tip.after):
                    pace.begin(state.last)
                    has_begun = True
                with self._directory.new_file() as writer:
                    summary = yield from self._write_beside(writer, tip, state, handover)
                    current = self._directory.current
                    # A restore takes the newest complete branch, so that must not lag behind.
                    if summary and summary.complete and current and summary.name.last < (
                            current.last) and self.tips.can_continue(current, self.read_state()):
                        summary, handover = summary._replace(complete=False), handover + HANDOVER
                    if self._add(writer, summary):
                        return
            yield

    def _write_beside(self, writer: Writer, tip: Tip, state: State,
                      first: float) -> Generator[None, None, Summary | None]:
        write = self._writing(writer, tip, state, FILE_SECONDS, self._pace_beside)

        def write_and_sync() -> Summary | None:
            summary = write()
            writer.sync()
            return summary
        self._beside = tip
        self._file_beside = in_thread(write_and_sync, self._pace_beside.cancel, first)
        try:
            return (yield from self._file_beside)
        finally:
            self._beside = self._file_beside = None

    def _cancel_beside(self) -> None:
        """Make `copy_beside` discard its current file and end."""
        self._pace_beside.cancel()
        if self._file_beside is not None:
            self._file_beside.close()
            self._beside = None

    def read_state(self) -> State:
        state = self.source.read_state()
        check_owner(self._directory, state, self.source.name)
        return state

    def _announce(self, text: str) -> None:
        """Notify once until the next file is written: a full backup may have to wait."""
        if text not in self._announced:
            self._announced.add(text)
            self._notify(text)

    # -- one file ---------------------------------------------------------------------------------
    def _advance(self, tip: Tip, state: State, seconds: float) -> bool:
        """Write the next file.  Return whether it completes the backup."""
        if not tip.complete:
            self._cancel_beside()       # it may be writing to this very branch
        if not self._may_start(tip, state):
            return False
        if tip.after == state.last and (state.incomplete or self._is_up_to_date(tip)):
            return True
        if not (self._has_begun and tip.after):     # a run or a new full backup starts
            self._pace.begin(state.last)
            self._has_begun = True
        with self._directory.new_file() as writer:
            summary = self._writing(writer, tip, state, seconds, self._pace)()
            if summary and self.expires and tip.complete:
                check_reserve(self._directory, writer, packed_files(self._directory))
            if self._add(writer, summary):
                return True
        return bool(summary and state.incomplete and summary.name.last == state.last)

    def _hold(self, tid: int) -> None:
        key, name = self._directory.key_of_hold, self._directory.location
        if self._is_first_run:
            self.source.hold(tid, 0, name, self.pinning.name_in_use, new_key=key)
        else:
            self.source.hold(tid, key, name, self.pinning.name_in_use)

    def _may_start(self, tip: Tip, state: State) -> bool:
        """Hold the history that the next file needs, and return whether it can be read now."""
        if self._stop():
            raise Interrupted
        tips = tip, self.tips.unfinished(state), self._beside
        self._hold(min(end.after for end in tips if end))
        if not tip.after:
            # A copy that is being packed may still serve objects whose deletion has been pruned.
            if state.pruned and self.source.facts.holds_full_backup():
                self._announce('the full backup starts once the running pack has finished')
                time.sleep(WAIT)
                return False
            self._stored = tip.branch, Oids()
        return True

    def _writing(self, writer: Writer, tip: Tip, state: State, seconds: float,
                 pace: Pace) -> Callable[[], Summary | None]:
        """Return a function that writes the file as `_write_file` does, in any thread."""
        refuse_blobs_of_cluster(self._directory.medium, state.buckets)
        holes = Holes(state, self._previous(tip), self._abandoned_ends(tip))
        known = Reuse(self._directory, writer, tip.copy)
        consent = Consent(self.tips.accepted_losses(), self.may_lack_blobs)
        self.completion.mark(state)
        if self.pinning.references:
            self.pinning.pin(self.source, state)

        def waiting(tid: int) -> None:
            pace.worked(tid)
            if self._stop():
                raise Interrupted

        def write() -> Summary | None:
            try:
                with closing(Downloads(writer.contents, self.source.buckets.client, pace.worked,
                                       waiting, self._failures, self.may_lack_blobs)) as downloads:
                    return self._write_file(writer, tip, state, time.monotonic() + seconds, holes,
                                            pace, known, downloads, consent)
            except (Vanished, BucketForgotten):
                return None
            except (BackupError, POSError) as error:
                if not is_valid(tip, state, self.source.read_state()):
                    return None
                if isinstance(error, BrokenData) and not consent.accepts_new:
                    raise BrokenData('%s. %s' % (error, ACCEPT_LOSS)) from error
                raise
        return write

    def _abandoned_ends(self, tip: Tip) -> list[int]:
        """Return the last tids of the branches that the cluster may have been on.  While it has
        continued a branch, the commits of other sides were those of other clusters."""
        branches = self._directory.branches
        own = {branch.side for branch in branches if branch.number == tip.branch}
        return [branch.last for branch in branches if branch.side in own or not tip.complete]

    def _add(self, writer: Writer, summary: Summary | None) -> bool:
        """Add the file if it has a summary.  Return whether it completes the backup."""
        if summary is None:
            return False
        current = self._directory.current
        default = {branch.number for branch in not_diverged(self._directory.branches)}
        is_default = summary.complete and not default.isdisjoint(
            [summary.name.branch, *summary.follows[-1:]])
        if is_default and current and current.copy != summary.name.copy:
            set_uncompared(self._directory, current, True)
        self._directory.add(writer, summary)
        self._announced.clear()
        self.written += self._directory.size([summary.name]) + writer.contents.written
        return summary.complete

    def _is_up_to_date(self, tip: Tip) -> bool:
        """Return whether the branch is complete, and has the cluster's settings.  If not, it gets a
        file without transactions."""
        if not tip.complete or tip.incomplete_after is not None:
            return False
        branch, = [branch for branch in self._directory.branches if branch.number == tip.branch]
        saved, now = branch.files[-1].facts or Facts(), self.source.facts.read()
        if now.unmarked and not saved.unmarked:
            return False
        if is_finalized(now) != is_finalized(saved):
            return False
        return (saved.collects, saved.policies or NO_POLICIES) == (now.collects, now.policies)

    def _write_file(self, writer: Writer, tip: Tip, state: State, deadline: float, holes: Holes,
                    pace: Pace, known: Reuse, downloads: Downloads,
                    consent: Consent) -> Summary | None:
        """Write transactions, and return their summary.  Return None unless it `is_valid`.  This
        may run in another thread, so it must not use the state of the directory."""
        first, last, count, blobs = 0, tip.after, 0, 0
        forgotten = ForgottenBlobs(state.forgotten, writer.contents)
        left_out = tip.after < state.pruned
        # A branch that forks can get the number of a full backup whose first file was discarded.
        is_own = self._stored[0] == tip.branch == tip.copy
        stored = self._stored[1] if is_own and not tip.complete else None
        for metadata, entries in self.source.stored_transactions(
                tip.after + 1, state.last + 1, known.digest, known.is_likely, consent, state.last):
            holes.see(metadata)
            last = metadata.tid
            if may_be_left_out(metadata, tip, state, stored):
                entries, emptied = _peek(entries)
                if consent.found and consent.found[-1].tid == last:
                    emptied = False
            else:
                emptied = False
            if emptied:
                left_out = True
                pace.worked(last)
            else:
                entries = forgotten.resolved(entries)
                entries = (self.pinning.checked(entries) if self.pinning.references
                           else downloads.including(last, entries))
                blobs += self._write_entries(writer, last, entries, holes, stored, pace)
                first, count = first or last, count + 1
                self.copied += 1
            if self._stop() or time.monotonic() >= deadline or (
                    writer.size + writer.contents.added >= FILE_SIZE):
                break
        else:
            if last != state.last:
                raise BackupError('the cluster is missing its last transaction, %#018x: %s. %s'
                                  % (state.last, FIND_COPY, ACCEPT_LOSS))
        try:
            downloads.finish()
        except Vanished:
            self.copied -= count
            raise
        facts, after = self.source.facts.read(), self.source.read_state()
        if not is_valid(tip, state, after):
            return None
        for tid, oid, reference in downloads.lost:
            self._notify('blob %#x of transaction %#018x is backed up without its file: %s is'
                         ' missing or corrupt in the bucket' % (oid, tid, reference.key))
        for loss in consent.found:
            self._notify('the backup continues without %s: no readable copy is intact' % (loss,))
        if consent.found and after.outdated:
            self._notify('%s could not be read, and may have that data: once all copies are up to'
                         ' date, make a backup with --full' % ', '.join(after.outdated))
        for warning in forgotten.warnings():
            self._notify(warning)
        at_end = last == state.last
        if left_out:
            holes.left_out(after)
        found = holes.end(after, at_end)
        summary = Summary(
            Name(tip.copy, tip.branch, tip.after, last), self.source.name, state.cluster_id,
            state.history, tip.parent, tip.fork, first, count, blobs, found, state.packed,
            complete=at_end and max([tip.whole_from, *[hole.stop for hole in found]]) <= last,
            losses=tuple(consent.found), diverged=tip.diverged, follows=tip.follows,
            hosts=hosts_of(self.source), unconfirmed=tip.unconfirmed,
            began=state.time, time=state.time, level=0, facts=facts, pruned=tip.pruned)
        return _marked(summary, tip, state)

    def _previous(self, tip: Tip) -> StoredMetadata | None:
        """Return the transaction that the file follows, or a blank one if that was pruned."""
        if not tip.after:
            return None
        return self.source.metadata(tip.after) or StoredMetadata(
            tip.after, 0, ' ', b'', b'', b'', ())

    def _write_entries(self, writer: Writer, tid: int, entries: Iterator[Entry], holes: Holes,
                       stored: Oids | None, pace: Pace) -> int:
        """Write one transaction, and return the number of its blobs."""
        blobs = 0
        for kind, run in groupby(entries, KIND):
            if kind == STORED:
                _write_records(writer, tid, run, stored, pace)
                continue
            for entry in run:
                writer.add(entry)
                if kind == REMOVED:
                    holes.removed(entry[1])
                elif kind == LOST and entry[7] == NO_DIGEST:
                    pass                # it replaces the blob that was just counted
                elif kind >= STORED_BLOB:
                    blobs += 1
                    if stored is not None:
                        stored.set(entry[1], True)
                pace.worked(tid)
        return blobs


def _write_records(writer: Writer, tid: int, entries: Iterator[Entry], stored: Oids | None,
                   pace: Pace) -> None:
    while True:
        oids = writer.add_stored(islice(entries, UNPACED))
        if stored is not None:
            stored.add_objects(oids)
        if len(oids) < UNPACED:
            return
        pace.worked(tid)


def _marked(summary: Summary, tip: Tip, state: State) -> Summary:
    """Mark a file of incomplete data.  The mark lasts until a later file completes the backup."""
    after = tip.incomplete_after
    if state.incomplete and after is None:
        after = tip.after if tip.complete else 0
    if state.incomplete or not summary.complete:
        return summary._replace(complete=False, incomplete_after=after)
    return summary


def _peek(entries: Iterator[Entry]) -> tuple[Iterator[Entry], bool]:
    """Return the same entries, and whether no record is left among them.  Records come first."""
    start = list(islice(entries, 2))
    return chain(start, entries), len(start) < 2 or start[1][0] == REMOVED
