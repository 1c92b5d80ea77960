"""The storages of NEO's own commands, which tell the primary that they are not applications."""
from ..cluster.table.earlier_backup import IMPORTER
from ..protocol.types import ClientKind
from .Storage import Storage


class BackupStorage(Storage):
    """Reads the database for a backup or an export."""

    client_kind = ClientKind.BACKUP


class ImportStorage(Storage):
    """Writes in place of the application, also into a cluster that waits for the site's data."""

    client_name_suffix = IMPORTER


class WorkerStorage(Storage):
    """Maintains or restores the database."""

    client_kind = ClientKind.WORKER
