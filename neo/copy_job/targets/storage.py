"""The storage that a URI names."""
from collections.abc import Iterator
from contextlib import closing, contextmanager

from ...client.Storage import Storage
from ...cluster.table.incomplete import is_partial
from ...copying.cluster import NEOSide
from ...copying.readers import CopyReader, Reader
from ...migrate.uris import URISide
from ...protocol.types import Incomplete
from ..console import Console
from .base import Target, writing
from .cluster import record_mark


class StorageTarget(Target):
    """If it turns out to be a cluster, it adopts facts and marks as any other cluster does."""

    def __init__(self, uri: str, future: bool, console: Console) -> None:
        self._uri, self._future, self._console = uri, future, console

    @contextmanager
    def open(self, spool: str) -> Iterator[None]:
        with writing(self._uri), closing(URISide(self._uri, read_only=False).to_write()) as side:
            self.side = side
            # A standby can adopt nothing, but it can be compared.
            self.is_cluster = (isinstance(side.storage, Storage)
                               and not side.storage.internals.table().follows)
            if self.is_cluster:
                self.side = NEOSide(side.name, side.storage, self._console.unavailable,
                                    self._future)
            yield

    def reader(self) -> Reader:
        return CopyReader(self.side) if self.is_cluster else self.side.reader()

    def is_unfinished(self) -> bool:
        return self.is_cluster and is_partial(self.side.incomplete())

    def mark(self, reason: Incomplete) -> None:
        if self.is_cluster:
            record_mark(self.side, reason, True)

    def unmark(self, reason: Incomplete, last: int) -> None:
        if self.is_cluster:
            record_mark(self.side, reason, False)
