"""The latest point in time that a backup with a damaged file of transactions can restore.  It is
named only after all files that lead there have been read."""
from collections.abc import Iterable
from functools import cache, partial

from ...backup.store.branches import Branch
from ...backup.store.directory import Directory
from ...backup.store.entries import METADATA
from ...backup.store.errors import Damaged
from ...backup.store.file_format import Summary


def latest_intact(directory: Directory, branches: Iterable[Branch],
                  most: int) -> tuple[Branch, int] | None:
    """Return the branch and the point, up to `most`; with incomplete data only if there is no
    other.  This reads all files that lead there."""
    intact_up_to = cache(partial(_intact_up_to, directory))
    found = None
    best = 0
    for branch in sorted(reversed([*branches]), key=lambda branch: branch.is_incomplete):
        if found and branch.is_incomplete:
            break
        point = branch.best((0, min(most, branch.incomplete_after or most)))
        for file, last in branch.chain:
            if point <= max(best, file.name.after):
                break
            if intact_up_to(file) < min(last, point):
                point = branch.best((0, intact_up_to(file)))
        if point > best:
            found = branch, point
            best = point
    return found


def _intact_up_to(directory: Directory, file: Summary) -> int:
    """Return the last tid before any damage.  The transactions of a damaged file count, because
    the failed restore may have copied them.  Each is complete once the next one begins."""
    complete = begun = file.name.after
    try:
        for entry in directory.stored_entries([(file, file.name.last)], file.name.last):
            if entry[0] == METADATA:
                complete = begun
                begun = entry[1]
    except Damaged:
        return complete
    return file.name.last
