"""How many objects and bytes the cluster has, as its storages measure it."""
from collections.abc import Sequence
from typing import Any

from ....protocol.packets import Measure
from ....protocol.types import ClusterState
from ...exception import RequestRefused
from ..operation import Operation
from .failover import Read


class MeasureStorage(Read):
    """One part of a Measurement."""

    __slots__ = 'whole', 'storage'
    internal = True

    def __init__(self, whole: Any, storage: str) -> None:
        super().__init__(Measure(), 0)
        self.whole = whole
        self.storage = storage

    def candidates(self, client: Any) -> Sequence[str]:
        return (self.storage,)

    def resume(self, client: Any) -> None:
        if self._is_read(client):
            super().resume(client)

    def look(self, client: Any) -> None:
        if self._is_read(client):
            super().look(client)

    def _is_read(self, client: Any) -> bool:
        if client.phase != self.phase or self.storage in client.table.readers():
            return True
        self.whole.begin_anew(client)
        return False

    def finished(self, client: Any) -> None:
        self.whole.measured(client, self)


class Measurement(Operation):
    """Result: `(objects, bytes)` of the cluster, about; copies are counted once."""

    __slots__ = 'parts', 'copies', 'objects', 'bytes'

    def __init__(self) -> None:
        super().__init__()
        self.parts: Any = None          # the MeasureStorages that have not ended
        self.copies = 0.0               # of each object, on average
        self.objects = self.bytes = 0

    def resume(self, client: Any) -> None:
        if client.phase != ClusterState.RUNNING:
            client.operations.stall(self)
        elif self.parts is None:
            # Who is being filled has more or less of it.
            readable = client.table.readable
            self.copies = sum(map(len, readable)) / len(readable)
            self.parts = [MeasureStorage(self, storage) for storage in client.table.readers()]
            for part in list(self.parts):
                client.attempt(part)

    def begin_anew(self, client: Any) -> None:
        """One of the storages is not read any more: the others have all that it had."""
        if self.done:
            return
        former, self.parts = self.parts, None
        self.objects = self.bytes = 0
        for part in former:
            part.fail(client, RequestRefused('the answer is not needed any more'))
        self.resume(client)

    def measured(self, client: Any, part: Any) -> None:
        if self.parts is None or part not in self.parts:
            return                      # it is not needed any more
        self.parts.remove(part)
        if part.error is not None:
            self.fail(client, part.error)
            return
        objects, size = part.result
        self.objects += objects
        self.bytes += size
        if not self.parts:
            self.succeed(client, (round(self.objects / self.copies),
                                  round(self.bytes / self.copies)))
