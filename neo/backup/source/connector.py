"""Opening the clients of a backup or a restore."""
from collections.abc import Mapping
from typing import Any

from ...client.tool_storages import BackupStorage, WorkerStorage
from ...cluster.addresses import parse_masters, readable
from .source import BackupClient, State


class Connector:
    """`settings` are further arguments of a Storage, such as its credentials."""

    def __init__(self, cluster: str, masters: str, settings: Mapping[str, Any]) -> None:
        self.cluster = cluster
        self.masters = masters
        self._settings = settings
        self._latest: BackupClient | None = None

    def __call__(self, read_only: bool = True) -> BackupClient:
        """Open a client, which also tries the masters that the previous one has learned of."""
        masters = [*parse_masters(self.masters), *(self._latest.masters if self._latest else ())]
        open_storage = BackupStorage if read_only else WorkerStorage
        self._latest = BackupClient(self.cluster, open_storage(
            [readable(address) for address in dict.fromkeys(masters)], self.cluster,
            read_only=read_only, cache_size=0, read_ahead=False, slow_after=0, wait=False,
            **self._settings))
        return self._latest

    def interrupt(self) -> None:
        """Close the latest client, which ends its waits in other threads."""
        if self._latest:
            self._latest.storage.close()

    def state(self) -> State | None:
        """Return the state of the cluster, if a client was opened."""
        return self._latest.read_state() if self._latest else None
