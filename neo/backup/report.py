"""`--list` and `--check`: what a folder has, for people."""
from collections.abc import Iterator
from contextlib import suppress

from ..cluster.ids import tid_text, utc
from ..cluster.formatting import duration
from ..migrate.progress import MB, Progress
from .branches import Branch
from .errors import Damaged
from .folder import Folder


def lines(folder: Folder, now: float) -> Iterator[str]:
    """The moments that can be restored, by branch."""
    if folder.any_file is not None:
        yield 'backup of cluster %s%s' % (
            folder.any_file.cluster, '' if folder.key is None else ', encrypted')
    for branch in folder.branches:
        yield 'branch %d: %s' % (branch.number, ', '.join(_facts(folder, branch, now)))
        for first, last in branch.spans():
            yield '  from %s to %s' % (tid_text(first), tid_text(last))
        if not branch.spans():
            yield '  nothing can be restored'


def _facts(folder: Folder, branch: Branch, now: float) -> Iterator[str]:
    if branch.origin is not None and branch.origin.parent:
        yield 'continues from branch %d at %#018x' % (branch.origin.parent, branch.origin.fork)
    else:
        yield ('full backup' if branch.number == branch.copy
               else 'based on full backup %d' % branch.copy)
    yield '%d file%s' % (len(branch.names), 's' * (len(branch.names) != 1))
    yield '%.1f MB' % (folder.size(branch.names) / MB)
    if branch.problem:
        yield 'DAMAGED'
    elif not branch.complete:
        yield 'unfinished'
    if branch.files:
        last = branch.files[-1].time
        yield 'last written %s (%s ago)' % (utc(last), duration(max(0, int(now - last))))


def problems(folder: Folder) -> list[str]:
    """As far as files were read."""
    return [*[text for _, text in sorted(folder.damaged.items())],
            *[branch.problem for branch in folder.branches if branch.problem]]


def other_remedy(folder: Folder) -> str:
    """… for damage than to put files back."""
    current = folder.current
    harmed = {branch.copy for branch in folder.branches if branch.problem}
    if current is None or not harmed or current.copy in harmed:
        return 'make a backup with --full'
    return 'remove the files of full backup %s once you no longer need it: branch %d is intact' % (
        ' and '.join(map(str, sorted(harmed))), current.number)


def read_all(folder: Folder, progress: Progress) -> None:
    """After this, the folder knows all files that are damaged."""
    files = sorted(folder.whole.items())
    progress.start('checking', 0, folder.size(folder.whole), True)
    position = count = 0
    for name, file in files:
        with suppress(Damaged):
            for frame in folder.frames(name):
                position += len(frame)
                progress.update(position, count)
        count += file.transactions
    progress.clear()
