"""`--keep`: when a new full copy pays, and when an old one goes, with all its branches.

The local clock can be wrong, and so can a master's: whatever counts as old is old by both.
"""
from collections.abc import Callable, Iterator

from ..cluster.ids import time_of
from .branches import Branch
from .folder import Folder
from .losses import check_no_loss
from .source import State

GROWTH = .1                     # of a full copy: with less, the next one waits twice as long


def new_copy_pays(folder: Folder, state: State, keep: float) -> bool:
    """The current one has what need not be kept, and a new one would lack that."""
    current = folder.current
    if current is None or current.problem:
        return False
    files = [file for file, _ in current.chain]
    full = next((at + 1 for at, file in enumerate(files) if file.complete), len(files))
    age = _age(state, files[0].began, files[full - 1].name.last)
    if age < keep or state.packed <= files[0].packed and current.number == current.copy:
        return False
    names = [file.name for file in files]
    return age >= 2 * keep or folder.size(names[full:]) >= GROWTH * folder.size(names[:full])


def remove_expired(folder: Folder, state: State, keep: float,
                   say: Callable[[str], None]) -> Iterator[None]:
    """A full copy goes when a later one has been complete for `keep` seconds, and all of that one
    was read back just now.  Damaged, LostObjects."""
    current = folder.current
    good = [branch for branch in folder.branches
            if not branch.problem and _complete_for(branch, state) >= keep]
    if not good or current is None:
        return
    kept = good[-1]
    # After a truncation, an older copy can have later transactions than its replacement.
    needed = {branch.copy for branch in folder.branches
              if branch.number >= kept.number or _age(state, 0, branch.last) < keep}
    expired = [branch for branch in folder.branches if branch.copy not in needed]
    if expired:
        for branch in {kept, current}:
            for file, _ in branch.chain:
                for _ in folder.frames(file.name):
                    yield
        for branch in {branch.copy: branch for branch in expired}.values():
            yield from check_no_loss(folder, branch, current, state)
        old = [name for branch in expired for name in branch.names]
        size = folder.size(old)
        if folder.remove(old):
            say('removed %d old files, %.1f MB' % (len(old), size / 1e6))


def _complete_for(branch: Branch, state: State) -> float:
    """Return the age of the first complete backup of this branch, or -1 if it has none."""
    return next((_age(state, file.time, file.name.last) for file in branch.files if file.complete),
                -1)


def _age(state: State, written: float, tid: int) -> float:
    """Return an age in seconds: by the local clock or by the tids, whichever is less."""
    return min(state.time - written, float(time_of(state.last) - time_of(tid)))
