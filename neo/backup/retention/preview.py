"""`--keep -n`: what would expire, when the rest will, and the space that this frees."""
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress

from ...cli.progress import MB
from ...cluster.formatting import count
from ...cluster.ids import tid_text, utc
from ..source.source import State
from ..store.branches import Branch
from ..store.directory import Directory
from ..store.entries import STORED_BLOB, Entry
from ..store.errors import Damaged, LeftOutBlobs
from ..store.file_format import Name, Summary
from ..verifying.losses import check_no_loss
from .consolidation import Ends, before, check_end, dead_ends, divide_ends, goal, plan
from .deadline import confirmation, due_erasure, postponement
from .horizon import (age, consolidated, facts_of, find_horizon, is_due, longest_wait, newly_packed,
                      rolling_branch, without_rejected_copies)
from .merging import doubled
from .old_full_backups import check_copy, expired_copies, replaced_for
from .survey import Survey
from .unused_contents import Named

MOST_NAMED = 20                 # blobs in one line


def expiring(directory: Directory, state: State, keep: float) -> list[str]:
    """Name what would expire now, without reading any file."""
    current = directory.current
    if current is None:
        return []
    expired = expired_copies(directory, state, keep)
    lost = ['full backup %d' % copy for copy in sorted({branch.copy for branch in expired})]
    if _is_left_alone(directory, current, expired):
        for files, _ in dead_ends(directory, current, state, keep):
            if files[0].name.branch not in [branch.number for branch in expired]:
                lost.append('the end of branch %d' % files[0].name.branch)
        horizon = find_horizon(directory, current, state, keep)
        erasure = due_erasure(directory, current, horizon, state, keep)
        if erasure or is_due(directory, current, horizon, state, keep):
            lost.append('the points before ' + tid_text(horizon.facts.whole_from))
    return lost


def _is_left_alone(directory: Directory, current: Branch, expired: list[Branch]) -> bool:
    """Return whether the current full backup is intact, and the only one once these are gone."""
    return not current.problem and all(branch in expired or branch.copy == current.copy
                                       for branch in without_rejected_copies(directory))


def given_up(directory: Directory, state: State, keep: float) -> str:
    """Name the left-out blobs whose files would expire now with `--lost-blobs`, or return ''."""
    current = directory.current
    assert current is not None
    expired = expired_copies(directory, state, keep)
    checks = [check_copy(directory, copy) for copy in {branch.copy for branch in expired}]
    if _is_left_alone(directory, current, expired):
        checks += [check_end(directory, files, hole, current)
                   for files, hole in dead_ends(directory, current, state, keep)]
    oids: set[int] = set()
    for check in checks:
        with suppress(Damaged):         # the expiry reports the damage that matters to it
            if refusal := _refusal(check):
                oids.update(refusal.oids)
    return _files_of(sorted(oids)) if oids else ''


def _files_of(oids: list[int]) -> str:
    names = ', '.join(map(hex, oids[:MOST_NAMED]))
    if len(oids) > MOST_NAMED:
        names += ' and %d more' % (len(oids) - MOST_NAMED)
    return 'the files of %s that a restore has left out: %s' % (count(len(oids), 'blob'), names)


def _refusal(check: Iterator[None]) -> LeftOutBlobs | None:
    try:
        deque(check, 0)
    except LeftOutBlobs as error:
        return error
    return None


class Preview:
    """Works on a directory that is locked for reading.  Dates assume that commits continue."""

    def __init__(self, directory: Directory, state: State, keep: float,
                 may_lack_blobs: bool = False) -> None:
        self._directory, self._state, self._keep = directory, state, keep
        self._may_lack_blobs = may_lack_blobs
        self._gone: set[Name] = set()   # files that would be removed or replaced
        self._written = 0.0             # bytes of the files that would replace them
        self._named = Named()           # the contents that would stay

    def lines(self) -> Iterator[str]:
        """Yield the report.  Raises Damaged or LostObjects, as the expiry would."""
        directory, current = self._directory, self._directory.current
        if current is None:
            yield 'nothing expires: no backup was completed'
            return
        if erased := confirmation(directory):
            yield erased
        yield from self._older_copies(current)
        for name in self._gone:         # the same run continues without them
            directory.forget(name)
        if current.problem:
            yield 'branch %d is damaged: a new full backup would start' % current.number
        elif (rolling := rolling_branch(directory)) is None:
            yield 'nothing expires in full backup %d while there is another one' % current.copy
        else:
            yield from self._current(rolling)
        self._gone.update(name for file, within in doubled(directory) if file.rewrite
                          for name in within)
        yield 'would free about %.1f MB' % (
            max(0, directory.size(self._gone) - self._written + self._unnamed()) / MB)

    def _older_copies(self, current: Branch) -> Iterator[str]:
        directory = self._directory
        expired = expired_copies(directory, self._state, self._keep)
        last_branches = {branch.copy: branch for branch in directory.branches
                         if branch.copy != current.copy}
        for copy, branch in last_branches.items():
            seconds = replaced_for(directory, copy, self._state)
            if branch in expired:
                if refusal := _refusal(check_copy(directory, copy)):
                    yield self._about(refusal)
                    if not self._may_lack_blobs:
                        continue
                self._gone.update(name for it in expired if it.copy == copy for name in it.names)
                deque(check_no_loss(directory, branch, current, self._state), 0)
                yield 'would remove full backup %d, which ends with %s' % (
                    copy, tid_text(branch.last))
            elif branch in directory.continued:
                yield 'full backup %d stays, because it was continued after its rejection' % copy
            elif seconds is None:
                yield 'full backup %d stays until a later one is complete and intact' % copy
            else:
                yield 'full backup %d expires on %s' % (copy, self._date(self._keep - seconds))

    def _current(self, current: Branch) -> Iterator[str]:
        directory, state, keep = self._directory, self._state, self._keep
        if warning := postponement(directory, state, keep):
            yield warning
        ends = self._ends(current, may_lack_blobs=False)
        yield from map(self._about, ends.refusals)
        if self._may_lack_blobs:
            ends = self._ends(current, may_lack_blobs=True)
        for files, hole in ends.free:
            self._replace(files, before(hole, directory.file_entries(files[0].name)))
            if files[0].name.after + 1 < hole.start:
                self._written += directory.size([files[0].name])
            yield 'would remove the end of branch %d, from %s' % (
                files[0].name.branch, tid_text(hole.start))
        horizon, erasure = goal(directory, current, state, keep, ends.held)
        done = consolidated(current)
        if erasure or is_due(directory, current, horizon, state, keep):
            survey = Survey(directory, horizon)
            deque(survey.read(), 0)
            for files in plan(survey, horizon, erasure, held=ends.held):
                if self._gone.isdisjoint(file.name for file in files):
                    self._written += sum(survey.findings[file.name].left for file in files)
                    entries = (entry for file in files for entry in survey.remaining(file))
                    self._replace(files, entries)
            done = horizon.facts.whole_from
            yield 'would remove the points before %s' % tid_text(done)
        # Each pack, with the first file that knows of it:
        packs = sorted({min(facts_of(file).whole_from, file.name.last): file
                        for file in reversed(list(newly_packed(current, done)))}.items())
        for point, file in packs[:1] + packs[1:][-1:]:
            left = keep - age(state, file.time, file.name.last)
            done = point
            yield 'the points before %s expire between %s and %s' % (
                tid_text(point), self._date(left), self._date(left + longest_wait(keep)))
        yield '%s until the cluster has been packed' % (
            'later points stay' if done else 'nothing expires')

    def _ends(self, current: Branch, may_lack_blobs: bool) -> Ends:
        steps = divide_ends(self._directory, current, self._state, self._keep, may_lack_blobs)
        while True:
            try:
                next(steps)
            except StopIteration as end:
                ends: Ends = end.value
                return ends

    def _about(self, refusal: LeftOutBlobs) -> str:
        if self._may_lack_blobs:
            return 'would give up ' + _files_of(refusal.oids)
        return str(refusal)

    def _date(self, seconds: float) -> str:
        return utc(self._state.time + max(0, seconds))[:10]

    def _replace(self, files: list[Summary], entries: Iterable[Entry | None]) -> None:
        self._gone.update(file.name for file in files)
        if any(file.blobs for file in files):
            for entry in entries:
                if entry is not None and entry[0] >= STORED_BLOB:
                    self._named.add(self._directory.contents.name(entry[7]))

    def _unnamed(self) -> int:
        """Return the bytes of the contents that a sweep would remove."""
        directory = self._directory
        # Damaged files that no branch needs are removed before the sweep, so they do not stop it.
        if any(branch.problem for branch in directory.branches):
            return 0
        used = {file.name for branch in directory.branches for file in branch.files}
        deque(self._named.add_files(directory, used - self._gone), 0)
        return sum(size for name, size in directory.contents.sizes() if name not in self._named)
