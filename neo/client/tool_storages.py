"""The storages of NEO's own commands, which tell the primary that they are not applications."""
from ..protocol.types import ClientKind
from .Storage import Storage


class BackupStorage(Storage):
    """Reads the database for a backup or an export."""

    client_kind = ClientKind.BACKUP


class WorkerStorage(Storage):
    """Maintains or restores the database."""

    client_kind = ClientKind.WORKER
