"""A backup directory: its files, and the locks for reading, adding and removing them."""
import time
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from functools import partial

from ...client.exception import BucketRefused, NEOStorageError
from ...protocol.limits import MiB
from ..medium.coordination import Identity, LeaseLost
from ..medium.interface import UNFINISHED, Listed, Medium
from ..medium.local import as_medium
from ..medium.read_ahead import ReadAhead
from .branches import Branch, branches_of, not_diverged
from .catalog import Catalog, Stamp
from .contents import Contents
from .decisions import Decisions
from .entries import METADATA, Entry
from .errors import BackupError, Busy, Damaged
from .file_format import DISCARDED, Extent, IndexedBlob, Name, Summary
from .file_reader import blobs_in, entries_in, read_entries, read_frames, read_index, read_summary
from .file_writer import Writer
from .idle_periods import IdlePeriods
from .sides import Side, assign_sides, decision_for, head_of, sides_of
from .timeline_record import TimelineRecord

UNSWEPT = UNFINISHED + 'sweep'  # an empty file: there may be contents that no file names
CLAIM = '.cluster'              # ends an empty file in a bucket, which is named by the cluster id
SETTINGS = '0000-settings'      # names the latest file without transactions, which no extent shows
UNCATALOGED = 50                # files: a long run adds so many to the catalog at once
STEP_BYTES, STEP_FILES = 256 * MiB, 1000        # that are removed at once by a chore
SEVERAL_CLUSTERS = ('%s holds files of several clusters. If you have fetched the backup of a lost'
                    ' site into it, run `neoctl restore --in-place`. Otherwise, use one directory'
                    ' for each')


class Directory:
    """`intact` maps files to their summaries, and `damaged` maps the others to their errors, as far
    as they were read.  Use it within `reading` or `writing`.

    A writer ignores the small files that an intact merged file replaces: they can be the great
    majority.  `covered` has their names, by merged file."""

    def __init__(self, path: str | Medium, key: bytes | None = None) -> None:
        self.medium, self.key = as_medium(path), key
        self.path, self.location = self.medium.path, self.medium.location
        self.contents = Contents(self.medium, key)
        self.decisions = Decisions(self.medium)
        self.idle_periods = IdlePeriods(self.medium, key)
        self.timelines = TimelineRecord(self.medium, key)
        self.intact: dict[Name, Summary] = {}
        self.damaged: dict[Name, str] = {}
        self.damaged_indexes: set[Name] = set()         # a reader has done without them
        self.extents: set[Extent] = set()
        self.covered: dict[Name, list[str]] = {}
        self.unswept = 0                # the removals since the last sweep: see sweep.py
        self.claims: set[str] = set()   # cluster ids, in hex
        self.turns = 0                  # how often another process has written: see `give_turn`
        self.identity = Identity(0, '', '')                     # set by `writing`
        # It gets True if a backup is complete, and False if all files are gone.  It may then raise
        # an error, so that no new file takes their place.
        self.watch: Callable[[bool], None] | None = None
        self._stamps: dict[Name, Stamp | None] = {}     # at load
        self._listed: dict[str, Listed] = {}            # the last listing of a remote medium
        self._tids: dict[Name, tuple[int, Sequence[int]]] = {}  # how far it was read, and its tids
        self._catalog = Catalog(self.medium, key)
        self._ahead = ReadAhead[Name](self._frames_for_entries, Damaged)
        self._is_writer = False
        self._may_remove = None if self.medium.is_remote else True
        self._harmed: set[int] = set()  # branches in which a writer reads all summaries too
        self._branches: list[Branch] | None = None

    # -- locks --------------------------------------------------------------------------------
    @contextmanager
    def reading(self) -> Iterator['Directory']:
        """Lock the directory for reading: files may be added meanwhile, but not removed."""
        with self.medium.coordination.reading():
            self.refresh()
            if not self.branches:
                raise BackupError('there is no backup in %s' % self.path)
            if self.medium.is_remote:
                in_use = [(file.name, self.size([file.name]))
                          for branch in self.branches for file in branch.files]
                self._ahead.expect(lambda: in_use)
            yield self

    @contextmanager
    def writing(self) -> Iterator['Directory']:
        """Create the directory if necessary, and lock it for writing."""
        with self._exclusive(self.medium.coordination.writing()) as self.identity:
            self._recover()
            yield self
            self._save_catalog()

    @contextmanager
    def expiring(self) -> Iterator['Directory']:
        """Lock an existing backup for merges and removals.  In a bucket, see `give_turn`."""
        self.inspect()
        if not self.branches:
            raise BackupError('there is no backup in %s' % self.path)
        with self._exclusive(self.medium.coordination.expiring()):
            self._recover()
            yield self
            self._save_catalog()

    def inspect(self) -> None:
        """Read what a writer would, without a lock: files may seem damaged or missing."""
        was_writer, self._is_writer = self._is_writer, True
        self.refresh()
        self._is_writer = was_writer

    def _recover(self) -> None:
        unfinished = {name for name in self.medium.names() if name.startswith(UNFINISHED)}
        self.unswept = int(UNSWEPT in unfinished)
        self.sync()                     # a killed writer may have left a name that is not durable
        self._is_writer = True
        self.refresh()
        if not self.medium.coordination.has_other_expiry and self.may_remove:
            for name in unfinished - {UNSWEPT}:
                self.medium.remove(name)
            self.contents.recover()

    def give_turn(self) -> None:
        """Let a waiting process write.  A backup has no open file and no running chore then; an
        expiry is between two steps."""
        if self.medium.coordination.give_turn():
            self.turns += 1
            self.refresh()

    def resume(self) -> None:
        """Find out what has become of the changes that an error has interrupted."""
        self.medium.coordination.settle()
        self.medium.coordination.confirm()
        self.refresh()

    @property
    def may_remove(self) -> bool:
        """Whether the writer's credentials can delete."""
        if self._may_remove is None:
            try:
                self.medium.remove(UNFINISHED + 'probe')
                self._may_remove = True
            except PermissionError:
                self.medium.coordination.confirm()      # a late request is refused too
                self._may_remove = False
        return self._may_remove

    @property
    def key_of_hold(self) -> int:
        return self.identity.key_of_hold

    def alone(self) -> AbstractContextManager[object]:
        """Prevent other processes from adding files."""
        return self._exclusive(self.medium.coordination.alone())

    @contextmanager
    def _exclusive[T](self, lock: AbstractContextManager[T]) -> Iterator[T]:
        with ExitStack() as stack:
            try:
                held = stack.enter_context(lock)
            except BlockingIOError:
                raise Busy('another neobackup is using %s: stop it, or let it finish' % self.path)
            yield held

    # -- contents -----------------------------------------------------------------------------
    def refresh(self) -> None:
        self.contents.refresh()
        if self.medium.is_remote and not self._stamps:
            self._catalog.load()
        listing = self._list()
        self.claims = {name.removesuffix(CLAIM) for name in listing if name.endswith(CLAIM)}
        records = listing[:bisect_left(listing, '0001')]
        extents = set(filter(None, map(Extent.parse, records)))
        decision = self.decisions.latest
        self.decisions.refresh(records)
        if extents != self.extents or decision != self.decisions.latest:
            self.extents, self._branches = extents, None
        self.covered = {}
        # A reader lists again, because the writer adds an extent after the files that it counts.
        names = set(self._uncovered(listing) if self._is_writer else
                    filter(None, map(Name.parse, self._list())))
        for name in self._stamps.keys() - names:
            self.forget(name)
        for name in sorted(names - self.covered.keys()):
            self._update(name)
        self.contents.refresh(sum(file.blobs for file in self.intact.values()))
        if len({file.cluster_id for file in self.intact.values()}) > 1:
            raise BackupError(SEVERAL_CLUSTERS % self.path)
        harmed = {name.branch for name, within in self.covered.items() if within} & {
            branch.number for branch in self.branches if branch.problem}
        if harmed:
            self._harmed |= harmed
            self.refresh()
        has_files = bool(self.intact or self.damaged)       # an extent may be left without them
        if self.watch and (self.current or not has_files):
            self.watch(has_files)

    def _list(self) -> list[str]:
        if not self.medium.is_remote:
            return self.medium.names()
        self._listed = {file.name: file for file in self.medium.files()}
        return sorted(self._listed)

    def _uncovered(self, listing: list[str]) -> Iterator[Name]:
        """Yield the names in a sorted listing, and skip those that go into `covered`."""
        at = 0
        while at < len(listing):
            text, start, at = listing[at], at, at + 1
            name = Name.parse(text)
            if name is None:
                continue
            prefix = '%04d-%04d-' % name[:2]
            place = bisect_left(listing, '%s%016x.' % (prefix, name.after), start) - 1
            longest = name if place <= start else Name.parse(listing[place])
            if longest and not longest.rewrite and name.branch not in self._harmed:
                stop = bisect_left(listing, '%s%016x' % (prefix, longest.last), start)
                within = listing[start:place] + listing[place + 1:stop]
                if within and '.r' not in ''.join(within):
                    self._update(longest)
                    if longest in self.intact and _may_cover(self.intact[longest], within):
                        name, at, self.covered[longest] = longest, stop, within
            yield name

    def covered_by(self, merged: Name) -> list[Name]:
        return list(filter(None, map(Name.parse, self.covered.get(merged, ()))))

    def is_still_intact(self, name: Name) -> bool:
        """Return whether a file counts as intact.  One that has changed since it was listed is read
        again, which may raise Damaged."""
        self._listed.pop(str(name), None)
        return self._is_intact_as_listed(name)

    def are_still_intact(self, names: Collection[Name]) -> bool:
        if self.medium.is_remote and len(names) > 1:
            self._list()
            return all(map(self._is_intact_as_listed, names))
        return all(map(self.is_still_intact, names))

    def _is_intact_as_listed(self, name: Name) -> bool:
        stamp = self._stamp(name)
        if name in self.intact and stamp != self._stamps.get(name):
            for _ in self.frames(name):
                pass
            self._stamps[name] = stamp
        return name in self.intact

    def _update(self, name: Name) -> None:
        if name not in self._stamps or self._stamps[name] != self._stamp(name):
            self._load(name)

    def _load(self, name: Name) -> None:
        self.forget(name)
        stamp = self._stamp(name)
        try:
            self.intact[name] = (self._catalog.summary(name, stamp)
                                 or read_summary(self.medium, name, self.key))
        except Damaged as error:
            self.damaged[name] = str(error)
        self._stamps[name] = stamp      # only now: after an outage, the file is read again

    def _stamp(self, name: Name) -> Stamp | None:
        try:
            found = self.stat(name)
        except OSError:
            return None
        return found.size, found.version

    def forget(self, name: Name) -> None:
        """Act as if the file did not exist, until the next `refresh`."""
        self._stamps.pop(name, None)
        self._tids.pop(name, None)
        self.intact.pop(name, None)
        self.damaged.pop(name, None)
        self._branches = None

    @property
    def branches(self) -> list[Branch]:
        """All branches, oldest first."""
        if self._branches is None:
            self._branches = branches_of([*self.intact, *self.damaged], self.extents, self.intact)
            assign_sides(self._branches, self.decisions.latest)
        return self._branches

    @property
    def sides(self) -> list[Side]:
        return sides_of(self.branches)

    @property
    def current(self) -> Branch | None:
        """The newest branch in which a backup was completed, except for diverged ones."""
        branches = reversed(not_diverged(self.branches))
        return next((branch for branch in branches if branch.complete), None)

    @property
    def undecided(self) -> list[Branch]:
        """The diverged branches that await the operator's decision.  They stop the expiry."""
        return [branch for branch in self.branches if branch.is_diverged and not branch.is_rejected]

    @property
    def unconfirmed(self) -> list[Branch]:
        """The full backups that have succeeded another branch of the default side, although a clone
        may have made them.  They stop only the expiry, until a decision chooses them."""
        return [branch for branch in not_diverged(self.branches)[1:]
                if branch.is_unconfirmed and branch.complete
                and branch.number not in self.decisions.latest.chosen]

    @property
    def has_lost_decision(self) -> bool:
        """Whether a damaged decision may have rejected a branch, even within a single side."""
        return bool(self.decisions.problem) and len(self.branches) > 1

    @property
    def continued(self) -> list[Branch]:
        """The branches of the rejected sides that have grown since.  They do not expire."""
        ends = self.decisions.latest.rejected
        sides = {branch.side for branch in self.branches
                 if branch.is_rejected and branch.end > ends.get(branch.number, 0)}
        return [branch for branch in self.branches if branch.side in sides]

    @property
    def ends_incomplete(self) -> bool:
        """Whether the cluster's data was incomplete at the last backup.  Nothing expires then."""
        current = self.current
        return any(branch.incomplete_after is not None for branch in not_diverged(self.branches)
                   if current is None or branch.number >= current.number)

    @property
    def any_file(self) -> Summary | None:
        """The summary of any file, which identifies the cluster."""
        return next(iter(self.intact.values()), None)

    def stat(self, name: Name | Extent) -> Listed:
        return self._listed.get(str(name)) or self.medium.stat(str(name))

    def size(self, names: Iterable[Name]) -> int:
        return sum((self._stamps.get(name) or self._stamp(name) or (0,))[0] for name in names)

    def frames(self, name: Name) -> Iterator[bytes]:
        """Yield the frames of a file.  On Damaged, stop using that file."""
        with self._watched(name):
            yield from read_frames(self.medium, name, self.key)

    def _frames_for_entries(self, name: Name, size: int) -> Iterator[bytes]:
        on_damaged_index = None if self._is_writer else partial(self.damaged_indexes.add, name)
        return read_frames(self.medium, name, self.key, on_damaged_index)

    def file_entries(self, name: Name) -> Iterator[Entry]:
        """Yield the entries of a file.  On Damaged, stop using that file."""
        with self._watched(name):
            yield from read_entries(self.medium, name, self.key)

    @contextmanager
    def _watched(self, name: Name) -> Iterator[None]:
        try:
            yield
        except Damaged as error:
            self.set_damaged(name, str(error))
            self._stamps.setdefault(name, None)
            if name in self.covered:
                # Or the refresh would take the damage for a repair, and trust the file's summary.
                self._listed.pop(str(name), None)
                self._stamps[name] = self._stamp(name)
                self.refresh()
            raise

    def blobs(self, name: Name) -> Iterator[IndexedBlob]:
        """Yield the blobs of a file that have a content file or a reference.  Raises Damaged."""
        frames = self._catalog.index(name, self._stamps.get(name))
        for blob in read_index(self.medium, name, self.key) if frames is None else blobs_in(frames):
            if blob.lost and self.contents.was_fetched(blob.digest):
                blob = blob._replace(included=True, lost=False)
            yield blob

    def expect_contents(self, name: Name) -> None:
        """Note that the contents of this file may be read next, in their order."""
        if self.medium.is_remote:
            self.contents.ahead.expect(partial(self._contents_of, name))

    def _contents_of(self, name: Name) -> Iterator[tuple[bytes, int]]:
        with suppress(Damaged):
            yield from ((blob.digest, blob.size) for blob in self.blobs(name) if blob.included)

    def set_damaged(self, name: Name, error: str) -> None:
        """Stop using a file, until it changes."""
        self._tids.pop(name, None)
        self.intact.pop(name, None)
        self.damaged[name], self._branches = error, None

    def stored_entries(self, chain: Iterable[tuple[Summary, int]], point: int) -> Iterator[Entry]:
        """Yield the entries of a branch's chain up to a point in time.  This reads no content
        file.  Raises Damaged."""
        for file, last in chain:
            if file.name.after >= point:
                return
            last = min(last, point)
            self.expect_contents(file.name)
            data = self._ahead.read(file.name, self.size([file.name]))
            for entry in entries_in(file.name, data):
                if entry[0] == METADATA and entry[1] > last:
                    break
                yield entry

    def tids_up_to(self, file: Summary, last: int) -> Sequence[int]:
        """Return the tids of a file's transactions up to `last`.  Raises Damaged.

        They are remembered until the file changes.  A restore in place asks again while the site
        is stopped, and each time would have to decompress the file."""
        if last <= file.name.after:
            return ()
        reached, tids = self._tids.get(file.name, (0, ()))
        if reached < last:
            # A search asks again and again, so the second reading goes to the end.
            reached = file.name.last if reached else last
            tids = array('Q')
            try:
                for entry in self.stored_entries([(file, reached)], reached):
                    if entry[0] == METADATA:
                        tids.append(entry[1])
            except Damaged:
                if not tids or tids[-1] <= last:
                    raise
                reached = tids[-1] - 1
            self._tids[file.name] = reached, tids
        return tids[:bisect_right(tids, last)]

    # -- changes ------------------------------------------------------------------------------
    def new_file(self) -> closing[Writer]:
        return closing(Writer(self.contents))

    def add(self, writer: Writer, summary: Summary) -> None:
        if self.watch and self._was_emptied():
            self.watch(False)
        if self.medium.is_remote and not self.claims:
            self.medium.put(summary.cluster_id.hex() + CLAIM)
            self.claims = {summary.cluster_id.hex()}
        writer.finish(summary)
        self._listed.pop(str(summary.name), None)
        self._load(summary.name)
        if summary.name in self.damaged:
            raise Damaged('a file just written to %s cannot be read back: %s' % (
                self.path, self.damaged[summary.name]))
        if summary.name.after == summary.name.last:
            self.medium.put(SETTINGS, str(summary.name).encode())
        self._save_catalog(UNCATALOGED)
        if self.watch and summary.complete:
            self.watch(True)

    def _was_emptied(self) -> bool:
        newest = next(reversed(self.intact), None)
        if newest is None or self.medium.exists(str(newest)):
            return False
        return not any(map(Name.parse, self.medium.names()))

    def has_had_settings(self, name: Name) -> bool:
        """Return whether this is the latest file without transactions that was written."""
        with suppress(OSError, BucketRefused):
            return self.medium.get(SETTINGS) == str(name).encode()
        return False

    def _save_catalog(self, least: int = 1) -> None:
        """Save it if it lacks so many files.  After a failure, a later call makes up for it."""
        if self.medium.is_remote:
            files = {name: stamp for name in self.intact if (stamp := self._stamps[name])}
            if len(self._catalog.lacking(files)) >= least:
                with suppress(NEOStorageError, LeaseLost):
                    self._catalog.save(files)

    def sync(self) -> None:
        """Make durable which files exist, contents aside."""
        self.medium.publish(folders=[''])

    def decide(self, branch: Branch) -> bool:
        """Make this branch the default, as the writer.  Return False if nothing was to decide."""
        current = self.current
        is_open = self.undecided or self.continued or self.has_lost_decision or self.unconfirmed
        if current and current.number == branch.number and not is_open:
            return False
        decision = decision_for(branch, self.branches, time.time())
        # A restore must still know of the rejected branches that have expired.
        expired = {number: end for number, end in self.decisions.latest.rejected.items()
                   if all(number != other.number for other in self.branches)}
        decision = decision._replace(rejected={**expired, **decision.rejected})
        self.decisions.add(decision)
        self.refresh()
        if self.decisions.latest != decision:
            raise BackupError('the decision just written to %s cannot be read back' % self.path)
        return True

    def record_extent(self) -> None:
        others = sides_of([*self.undecided, *self.continued])
        for branch in self.current, *map(head_of, others):
            if branch is not None and not branch.problem:
                self._add_extent(Extent(branch.copy, branch.number, branch.last))

    def _add_extent(self, extent: Extent) -> None:
        if extent not in self.extents:
            self.medium.put(str(extent))
            self.sync()
            self.extents.add(extent)

    def next_number(self) -> int:
        """Return a number that no branch has had, not even a discarded one."""
        return max([0, *[branch.number for branch in self.branches],
                    *[extent.branch for extent in self.extents],
                    *self.decisions.latest.chosen, *self.decisions.latest.rejected]) + 1

    def remove_extents(self, extents: Iterable[Extent]) -> None:
        for extent in list(extents):
            self.medium.remove(str(extent))
            self.extents.discard(extent)
            self._branches = None

    def without_readers(self) -> AbstractContextManager[object]:
        """Keep readers out.  Raises BlockingIOError if there is one, or unless `may_remove`."""
        if not self.may_remove:
            raise BlockingIOError
        return self.medium.coordination.removing()

    def swept(self, removals: int) -> None:
        """Note that a sweep has ended, which began when `unswept` had this value."""
        if removals == self.unswept:
            self.unswept = 0
            self.medium.remove(UNSWEPT)

    def remove_in_steps(self, names: Iterable[Name],
                        frees_contents: bool = True) -> Generator[None, None, bool]:
        """Remove files that newer ones replace, as a chore.  Return False if a reader has
        interrupted that; it leaves what a crash in `remove` would."""
        left = sorted(names)
        gone = self._branches_within(set(left))
        try:
            with self.without_readers():
                self.remove_extents([extent for extent in self.extents if extent.branch in gone])
        except BlockingIOError:
            return False
        while left:
            step, size = list[Name](), 0
            while left and size < STEP_BYTES and len(step) < STEP_FILES:
                step.append(left.pop())
                size += self.size(step[-1:])
            if not self.remove(step, frees_contents):
                return False
            yield
        return True

    def discard(self, copy: int) -> None:
        """Stop using the newest full backup, even if its files cannot be removed now."""
        branches = [branch for branch in self.branches if branch.copy == copy]
        if not self.remove([name for branch in branches for name in branch.names]):
            for branch in reversed(branches):
                self._add_extent(Extent(DISCARDED, branch.number, branch.end))
                self._branches = None

    @property
    def discarded(self) -> list[Name]:
        """The files that `discard` has left."""
        in_use = {branch.number for branch in self.branches}
        return [name for name in (*self.intact, *self.damaged) if name.branch not in in_use]

    def _branches_within(self, names: set[Name]) -> set[int]:
        return {branch.number for branch in self.branches
                if branch.names and names.issuperset(branch.names)}

    def remove(self, names: Iterable[Name], frees_contents: bool = True) -> bool:
        """Remove files, or return False if a reader is active.  The newest go first, so that a
        crash leaves the beginning of a branch."""
        names = {covered for name in names for covered in (name, *self.covered_by(name))}
        gone = self._branches_within(names)
        remaining = [branch.number for branch in self.branches if branch.number not in gone]
        newest = max(remaining, default=0)
        # A mirror of the directory may keep these, and must not take them for the latest backup.
        discarded = [Extent(DISCARDED, branch.number, max(name.last for name in branch.names))
                     for branch in self.branches if branch.number > newest]
        with suppress(BlockingIOError), self.without_readers():
            if frees_contents:
                self.unswept += 1
                with suppress(OSError):         # a full disk must not keep us from making room
                    self.medium.put(UNSWEPT)
            self.remove_extents([extent for extent in self.extents if extent.branch in gone])
            for name in sorted(names, reverse=True):
                self.medium.remove(str(name))
                self.forget(name)
                self.covered.pop(name, None)
            for extent in discarded:
                self._add_extent(extent)
            return True
        return False


def _may_cover(file: Summary, within: list[str]) -> bool:
    """Return whether these files may have been merged into this one.  Covered files are removed
    unread, and the first merged file of a new cluster spans all the names of an older cluster."""
    first_names = filter(None, map(Name.parse, within[:2]))     # one may have only settings
    return bool(file.level) and not any(name.after < name.last < file.first for name in first_names)
