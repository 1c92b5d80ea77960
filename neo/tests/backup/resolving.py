"""`resolve` for a single backup, with its other results as exceptions."""
from ...backup.store.branches import Branch, Span
from ...backup.store.directory import Directory
from ...backup.store.errors import BackupError
from ...restoring.backups import described
from ...restoring.catalog import Point
from ...restoring.resolve import Fork, Request, Resolution, resolve


class Undecided(BackupError):
    pass


def resolved(folder: Directory, at: Span | None, number: int | None = None) -> Resolution:
    return resolve(Request(at, number), [described(folder.path, folder)])


def choose_point(folder: Directory, at: Span | None, number: int | None) -> tuple[Branch, int]:
    found = resolved(folder, at, number)
    if isinstance(found, Point):
        return found.branch, found.tid
    if isinstance(found, Fork):
        raise Undecided(found.reason)
    raise BackupError(found.reason)
