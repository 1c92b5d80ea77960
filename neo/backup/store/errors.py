"""Errors of backups and restores."""
from ...migrate.sides import MigrationError


class BackupError(MigrationError):
    """A failure with a one-line message."""


class Damaged(BackupError):
    """One file is corrupt.  Others may be intact."""


class LostObjects(BackupError):
    """An older backup has live objects that the cluster has lost."""
