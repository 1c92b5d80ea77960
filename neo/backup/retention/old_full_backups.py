"""`--keep`: when to remove an old full backup with its branches.  Within the current one, points
expire by consolidation."""
from collections.abc import Callable, Iterator

from ..source.source import State
from ..store.branches import Branch, not_diverged
from ..store.directory import Directory
from ..store.errors import LeftOutBlobs
from ..store.file_format import Summary
from ..verifying.losses import check_no_loss
from .horizon import age
from .left_out_blobs import check_none_left_out
from .merging import remove_replaced


def replaced_for(directory: Directory, copy: int, state: State) -> float | None:
    """Return for how many seconds this full backup has had a complete and intact successor.  For
    a rejected branch, that time begins with the decision."""
    if directory.has_lost_decision or directory.unconfirmed:
        return None
    own = [branch for branch in directory.branches if branch.copy == copy]
    periods = [_rejected_for(directory, branch, state) for branch in own if branch.is_diverged]
    if default := not_diverged(own):
        periods.append(_succeeded_for(directory, default, state))
    known = [seconds for seconds in periods if seconds is not None]
    return min(known) if known == periods else None


def _rejected_for(directory: Directory, branch: Branch, state: State) -> float | None:
    current = directory.current
    if current is None or current.problem or not_diverged(directory.branches)[-1].problem:
        return None
    if not branch.is_rejected or branch in directory.continued:
        return None
    decision = directory.decisions.latest
    return age(state, decision.time, decision.last)


def _succeeded_for(directory: Directory, own: list[Branch], state: State) -> float | None:
    since = max([age(state, file.time, file.name.last)
                 for _, file in _completions(directory) if file.name.branch > own[-1].number],
                default=None)
    # After a truncation, an older copy can have later transactions than its replacement.
    return since and min(since, *[age(state, 0, branch.last) for branch in own])


def unfinished_copy(directory: Directory) -> int | None:
    """Return the number of the newest full backup, unless that was completed."""
    newest = max([branch.copy for branch in not_diverged(directory.branches)], default=None)
    if any(branch.complete for branch in directory.branches if branch.copy == newest):
        return None
    return newest


def expired_copies(directory: Directory, state: State, keep: float) -> list[Branch]:
    """Return the branches of the full backups that were replaced at least `keep` seconds ago."""
    copies = {copy for copy in {branch.copy for branch in directory.branches}
              if (seconds := replaced_for(directory, copy, state)) is not None and seconds >= keep}
    return [branch for branch in directory.branches if branch.copy in copies]


def remove_expired(directory: Directory, state: State, keep: float, notify: Callable[[str], None],
                   may_lack_blobs: bool = False) -> Iterator[None]:
    """Remove the expired full backups, once their replacement and the current one have been read
    back.  Raises Damaged or LostObjects; or LeftOutBlobs, after it has removed the other ones."""
    expired, current = expired_copies(directory, state, keep), directory.current
    if not expired or current is None:
        return
    refusal = None
    if not may_lack_blobs:
        for copy in sorted({branch.copy for branch in expired}):
            try:
                yield from check_copy(directory, copy)
            except LeftOutBlobs as error:
                refusal = error
                expired = [branch for branch in expired if branch.copy != copy]
    if expired:
        yield from _remove(directory, expired, current, state, keep, notify)
    if refusal:
        raise refusal


def check_copy(directory: Directory, copy: int) -> Iterator[None]:
    """Raise LeftOutBlobs if this expired full backup has to stay.  This is a chore."""
    names = [name for branch in directory.branches if branch.copy == copy for name in branch.names]
    # The current branch may be damaged, and then does not show what it lacks.
    intact = [branch for branch in not_diverged(directory.branches)
              if branch.complete and not branch.problem]
    return check_none_left_out(directory, names, intact[-1])


def _remove(directory: Directory, expired: list[Branch], current: Branch, state: State,
            keep: float, notify: Callable[[str], None]) -> Iterator[None]:
    kept = [branch for branch, file in _completions(directory)
            if age(state, file.time, file.name.last) >= keep][-1:]
    replacements = {file.name for branch in [*kept, current] for file, _ in branch.chain}
    lost = directory.contents.lost.read()
    for name in sorted(replacements):
        for _ in directory.frames(name):
            yield
        directory.expect_contents(name)
        for blob in directory.blobs(name):
            if blob.included and directory.contents.name(blob.digest) not in lost:
                for _ in directory.contents.read(blob.digest, blob.size):
                    yield
    for branch in {branch.copy: branch for branch in not_diverged(expired)}.values():
        yield from check_no_loss(directory, branch, current, state)
    old = [name for branch in expired for name in branch.names]
    size = directory.size(old)
    if (yield from remove_replaced(directory, old, replacements)):
        notify('removed %d old files, %.1f MB' % (len(old), size / 1e6))


def _completions(directory: Directory) -> Iterator[tuple[Branch, Summary]]:
    """Yield each intact branch with the first file that has completed a backup in it."""
    for branch in not_diverged(directory.branches):
        file = next((file for file in branch.files if file.complete), None)
        if file is not None and not branch.problem:
            yield branch, file
