"""Errors of backups and restores."""
from ...migrate.sides import MigrationError

# The running storages have been asked already, and a check finds no fault if all copies lack it.
FIND_COPY = 'start any storage that is down, and run `neoctl check`'
FIND_RECORD = FIND_COPY + ('. If no copy has the record, `neoctl pack --no-gc` accepts the loss,'
                           ' and removes all old revisions')


class BackupError(MigrationError):
    """A failure with a one-line message."""


class Damaged(BackupError):
    """One file is corrupt.  Others may be intact."""


class LostObjects(BackupError):
    """An older backup has live objects that the cluster has lost."""
