"""Many small files become one: who follows a cluster writes two each second.

Like all chores, these are generators, which yield whenever something else may be done.
"""
from bisect import bisect_left
from collections.abc import Iterator
from contextlib import suppress
from itertools import groupby, pairwise
from operator import attrgetter

from ..protocol.limits import MiB
from .errors import Damaged
from .files import Name, Summary
from .folder import Folder

SMALL = 4 * MiB                 # bytes
MANY = 100                      # small files in a row are merged …
SOME = 10                       # … and so many, if a large one follows
# Seconds for which they stay after that: who copies the folder may have listed it before.
GRACE = 3600.0
AFTER = attrgetter('after')


def merge(folder: Folder) -> Iterator[None]:
    """Only files that were merged equally often, so that nothing is written again and again."""
    for branch in folder.branches:
        runs = [(level, list(files)) for level, files in groupby(
            branch.files, lambda file: file.level if folder.size([file.name]) < SMALL else None)]
        for (level, files), (following, _) in zip(runs, [*runs[1:], (0, [])]):
            while level is not None and len(files) >= (SOME if following is None else MANY):
                yield from _merge(folder, files[:MANY])
                del files[:MANY]


def _merge(folder: Folder, files: list[Summary]) -> Iterator[None]:
    first, last = files[0], files[-1]
    with folder.new_file() as writer:
        for file in files:
            for frame in folder.frames(file.name):
                writer.add_frame(frame)
                yield
        folder.add(writer, last._replace(
            name=last.name._replace(after=first.name.after), first=first.first,
            transactions=sum(file.transactions for file in files),
            blobs=sum(file.blobs for file in files),
            holes=tuple([hole for file in files for hole in file.holes]),
            complete=any(file.complete for file in files),
            packed=first.packed, began=first.began, level=first.level + 1))


def remove_merged(folder: Folder, now: float) -> Iterator[None]:
    """… once the file that has them was read back."""
    for merged, within in _doubled(folder):
        if now - folder.stat(merged).st_mtime >= GRACE:
            for _ in folder.frames(merged):
                yield
            folder.remove(within)


def remove_old_extents(folder: Folder, now: float) -> None:
    """Keep the last extent of each branch, and those that were the last one a short while ago.
    That of a discarded branch stays until there is a newer branch."""
    branches = {branch.number for branch in folder.branches}
    old = [extent for extent in folder.extents
           if extent.branch not in branches and extent.branch < max(branches, default=0)]
    for extent, following in pairwise(sorted(folder.extents)):
        with suppress(FileNotFoundError):
            if extent.branch == following.branch and now - folder.stat(following).st_mtime >= GRACE:
                old.append(extent)
    folder.remove_extents(old)


def read_merged(folder: Folder) -> None:
    """After this, small files that are still there stand in for a merged one that is damaged."""
    for merged, _ in _doubled(folder):
        with suppress(Damaged):
            for _frame in folder.frames(merged):
                pass


def _doubled(folder: Folder) -> Iterator[tuple[Name, list[Name]]]:
    """Merged files, each with those that it has made needless, if there are any."""
    for branch in folder.branches:
        used = {file.name for file in branch.files}
        spare = [name for name in branch.names if name not in used]     # they are sorted
        for merged in [file.name for file in branch.files if file.level]:
            start, stop = [bisect_left(spare, tid, key=AFTER) for tid in merged[2:]]
            within = [name for name in spare[start:stop] if name.last <= merged.last]
            if within:
                yield merged, within
