"""`--keep`: when to make a new full backup, and when to remove an old one with its branches.

The local clock can be wrong, and so can a master's: a backup is old only if both agree.
"""
from collections.abc import Callable, Iterator

from ..cluster.ids import time_of
from .branches import Branch
from .directory import Directory
from .losses import check_no_loss
from .source import State

GROWTH = .1                     # of a full backup: below that, the next one waits twice as long


def new_copy_pays(directory: Directory, state: State, keep: float) -> bool:
    """Return whether the current full backup holds expired data that a new one would omit."""
    current = directory.current
    if current is None or current.problem:
        return False
    files = [file for file, _ in current.chain]
    full = next((at + 1 for at, file in enumerate(files) if file.complete), len(files))
    age = _age(state, files[0].began, files[full - 1].name.last)
    if age < keep or state.packed <= files[0].packed and current.number == current.copy:
        return False
    names = [file.name for file in files]
    return age >= 2 * keep or directory.size(names[full:]) >= GROWTH * directory.size(names[:full])


def remove_expired(directory: Directory, state: State, keep: float,
                   notify: Callable[[str], None]) -> Iterator[None]:
    """Remove a full backup once a later one has been complete for `keep` seconds, and has just been
    read back.  Raises Damaged or LostObjects."""
    current = directory.current
    good = [branch for branch in directory.branches
            if not branch.problem and _complete_for(branch, state) >= keep]
    if not good or current is None:
        return
    kept = good[-1]
    # After a truncation, an older copy can have later transactions than its replacement.
    needed = {branch.copy for branch in directory.branches
              if branch.number >= kept.number or _age(state, 0, branch.last) < keep}
    expired = [branch for branch in directory.branches if branch.copy not in needed]
    if expired:
        for branch in {kept, current}:
            for file, _ in branch.chain:
                for _ in directory.frames(file.name):
                    yield
        for branch in {branch.copy: branch for branch in expired}.values():
            yield from check_no_loss(directory, branch, current, state)
        old = [name for branch in expired for name in branch.names]
        size = directory.size(old)
        if directory.remove(old):
            notify('removed %d old files, %.1f MB' % (len(old), size / 1e6))


def _complete_for(branch: Branch, state: State) -> float:
    """Return the age of the first complete backup of this branch, or -1 if it has none."""
    return next((_age(state, file.time, file.name.last) for file in branch.files if file.complete),
                -1)


def _age(state: State, written: float, tid: int) -> float:
    """Return an age in seconds: by the local clock or by the tids, whichever is less."""
    return min(state.time - written, float(time_of(state.last) - time_of(tid)))
