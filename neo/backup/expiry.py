"""`--keep`: when a new full copy pays, and when an old one goes, with all its branches."""
from collections.abc import Callable, Iterator

from .branches import Branch
from .folder import Folder
from .source import State

GROWTH = .1                     # of a full copy: with less, the next one waits twice as long


def new_copy_pays(folder: Folder, state: State, keep: float) -> bool:
    """The current one has what need not be kept, and a new one would lack that."""
    current = folder.current
    if current is None or current.problem:
        return False
    oldest, _ = current.chain[0]
    age = state.time - oldest.began
    if age < keep or state.packed <= oldest.packed and current.number == current.copy:
        return False
    names = [file.name for file, _ in current.chain]
    full = next((at + 1 for at, (file, _) in enumerate(current.chain) if file.complete), len(names))
    return age >= 2 * keep or folder.size(names[full:]) >= GROWTH * folder.size(names[:full])


def remove_expired(folder: Folder, now: float, keep: float, say: Callable[[str], None]) -> Iterator[
        None]:
    """A full copy goes when a later one has been complete for `keep` seconds, and all of that one
    was read back just now.  Damaged."""
    good = [branch for branch in folder.branches
            if not branch.problem and _completed(branch) <= now - keep]
    if not good:
        return
    kept = good[-1]
    old = [name for branch in folder.branches for name in branch.names
           if branch.copy != kept.copy and _newest(folder, branch.copy) < kept.number]
    if old:
        for branch in {kept, folder.current or kept}:
            for file, _ in branch.chain:
                for _ in folder.frames(file.name):
                    yield
        size = folder.size(old)
        if folder.remove(old):
            say('removed %d old files, %.1f MB' % (len(old), size / 1e6))


def _completed(branch: Branch) -> float:
    """When its first backup was."""
    return next((file.time for file in branch.files if file.complete), float('inf'))


def _newest(folder: Folder, copy: int) -> int:
    return max(branch.number for branch in folder.branches if branch.copy == copy)
