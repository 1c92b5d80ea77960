"""Why a backup or a restore can't go on."""
from ..migrate.sides import MigrationError


class BackupError(MigrationError):
    """Says it in one line."""


class Damaged(BackupError):
    """A file is not as it was written.  Others may be whole."""


class LostObjects(BackupError):
    """An older backup has live objects that the cluster has lost."""
