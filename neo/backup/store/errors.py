"""Errors of backups and restores."""
import time
from math import floor

from ...cluster.ids import time_of
from ...history.errors import MigrationError

# The running storages have been asked already, and a check finds no fault if all copies lack it.
FIND_COPY = 'start any storage that is down, and run `neoctl check`'
# A pack keeps a corrupt revision unless it passes a later one.
REPLACE_RECORD = FIND_COPY + (
    '. If that repairs nothing, and only if applications cannot read the object, return it to a'
    ' backed-up state with `neobackup --restore DIR --object OID --at TIME`. Once they can read'
    ' it, `neoctl pack --no-gc` removes the corrupt revision, and permanently all history of all'
    ' objects')
ACCEPT_LOSS = 'To continue without that data instead, back up once with --lost-blobs'
KEY_SETTING = 'NEO_ENCRYPTION_KEY or --encryption-key'


def lost_record_advice(tid: int) -> str:
    """Advise the pack that just passes the lost record's transaction, and keeps later history."""
    age = max(0, time.time() - time_of(tid)) / 86400
    return FIND_COPY + (
        '. If no copy has the record, `neoctl pack --no-gc --days %.2f` accepts the loss. It'
        ' permanently removes the history of all objects, except for that many days'
        % (floor(age * 100) / 100))


class BackupError(MigrationError):
    """A failure with a one-line message."""


class Busy(BackupError):
    """Another process is the writer."""


class WrongKey(BackupError):
    """The key is missing, unreadable, or not that of the backup."""


class NotEncrypted(WrongKey):
    """A key was given for a backup that has none."""


class Damaged(BackupError):
    """One file is corrupt.  Others may be intact."""


class DamagedContent(Damaged):
    """The bytes of a blob cannot be read.  `name` is that of their content file."""

    def __init__(self, message: str, name: str) -> None:
        super().__init__(message)
        self.name = name


class LostObjects(BackupError):
    """An older backup has live objects that the cluster has lost.  `objects` names them."""

    def __init__(self, message: str, objects: str) -> None:
        super().__init__(message)
        self.objects = objects


class LeftOutBlobs(BackupError):
    """Expired files stay, because only they know the blobs that a restore has left out."""

    def __init__(self, text: str, oids: list[int]) -> None:
        super().__init__(text)
        self.oids = oids
