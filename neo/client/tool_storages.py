"""The storages of NEO's own commands, which tell the primary that they are not applications."""
from ..protocol.types import ClientKind
from .packing.pack import Packer
from .Storage import Storage


class BackupStorage(Storage):
    """Reads the database for a backup or an export."""

    _client_kind = ClientKind.BACKUP


class WorkerStorage(Storage):
    """Maintains or restores the database."""

    _client_kind = ClientKind.WORKER

    @property
    def packer(self) -> Packer:
        return self._packing
