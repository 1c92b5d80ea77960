"""The storages of NEO's own commands, which tell the primary that they are not applications."""
from typing import Any

from ..protocol.types import ClientKind
from .Storage import Storage


class ToolStorage(Storage):
    """Does without two defaults of applications.  A command asks for the last tid where it needs
    it, and commits to nothing else in the same transaction."""

    def __init__(self, *args: Any, **options: Any) -> None:
        options.setdefault('server_sync', False)
        options.setdefault('retry_after_vote', True)
        super().__init__(*args, **options)


class BackupStorage(ToolStorage):
    """Reads the database for a backup or an export."""

    client_kind = ClientKind.BACKUP


class ImportStorage(ToolStorage):
    """Writes in place of the application, under a name that tells the two apart."""

    client_name_suffix = ' (neomigrate)'


class WorkerStorage(ToolStorage):
    """Maintains or restores the database."""

    client_kind = ClientKind.WORKER
