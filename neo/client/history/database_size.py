"""The number of objects and bytes in the cluster, as its storages measure them."""
from collections.abc import Sequence
from typing import Any, Protocol

from ...protocol.packets import Measure
from ...protocol.types import ClusterState
from ..core.operation import Operation
from ..exception import ClusterUnavailable, RequestRefused
from ..load.failover import Fetcher, Read

SIZE_TIMEOUT = 2.0              # seconds until the last known size is returned, and up to LOOK more


class Measurer(Fetcher, Protocol):
    """The client, as it is needed to remember the size."""

    last_size: tuple[Any, ...] | None
    overdue_measurement: Operation | None
    started_at: float
    lost_at: float


class MeasureStorage(Read):

    __slots__ = 'whole', 'storage'
    internal = True

    def __init__(self, whole: 'Measurement', storage: str) -> None:
        super().__init__(Measure(), 0)
        self.whole = whole
        self.storage = storage

    def candidates(self, client: Fetcher) -> Sequence[str]:
        return (self.storage,)

    def resume(self, client: Fetcher) -> None:
        if self._is_readable(client):
            super().resume(client)

    def look(self, client: Fetcher) -> None:
        if self._is_readable(client):
            super().look(client)

    def _is_readable(self, client: Fetcher) -> bool:
        if client.phase != self.phase or self.storage in client.table.readers():
            return True
        self.whole.restart(client)
        return False

    def finished(self, client: Fetcher) -> None:
        self.whole.measured(client, self)


class Measurement(Operation):
    """Result: the approximate `(objects, bytes, used bytes or None)`, counting one copy."""

    __slots__ = 'parts', 'copies', 'answers'

    def __init__(self) -> None:
        super().__init__()
        self.parts: list[MeasureStorage] | None = None      # the unfinished ones
        self.copies = 0.0               # of each object, on average
        self.answers: list[Sequence[int]] = []

    def resume(self, client: Fetcher) -> None:
        if client.phase != ClusterState.RUNNING:
            client.operations.stall(self)
        elif self.parts is None:
            # A storage that is catching up has an unknown share of the data.
            readable = client.table.readable
            self.copies = sum(map(len, readable)) / len(readable)
            self.parts = [MeasureStorage(self, storage) for storage in client.table.readers()]
            for part in list(self.parts):
                client.attempt(part)

    def restart(self, client: Fetcher) -> None:
        """Start over, since a storage is no longer readable: the others have all of its data."""
        if self.done:
            return
        previous, self.parts = self.parts or [], None
        self.answers = []
        for part in previous:
            part.fail(client, RequestRefused('the answer is no longer needed'))
        self.resume(client)

    def measured(self, client: Fetcher, part: MeasureStorage) -> None:
        if self.parts is None or part not in self.parts:
            return                      # it is not needed any more
        self.parts.remove(part)
        if part.error is not None:
            self.fail(client, part.error)
            return
        self.answers.append(part.result)
        if not self.parts:
            self.succeed(client, tuple(None if None in values else round(sum(values) / self.copies)
                                       for values in zip(*self.answers)))

    def finished(self, client: Measurer) -> None:
        if self.error is None:
            client.last_size = self.result


class EstimateMeasurement(Measurement):
    """Continues after its estimate has ended, so that a slow cluster still updates the size."""

    __slots__ = 'estimate',
    internal = True

    def __init__(self, estimate: 'SizeEstimate') -> None:
        super().__init__()
        self.estimate = estimate

    def finished(self, client: Measurer) -> None:
        super().finished(client)
        if client.overdue_measurement is self:
            client.overdue_measurement = None
        if self.error is None or isinstance(self.error, ClusterUnavailable):
            self.estimate.succeed(client, client.last_size)
        else:
            self.estimate.fail(client, self.error)


class SizeEstimate(Operation):
    """Result: that of a new Measurement if it comes soon, otherwise `client.last_size`, which must
    be known.  A monitoring page asks for the size, and is needed most during an outage."""

    __slots__ = '_measurement',

    def __init__(self) -> None:
        super().__init__()
        self._measurement: Operation | None = None

    def resume(self, client: Measurer) -> None:
        # A failover, or the first connection after a fork, is worth a short wait.
        is_down = client.phase != ClusterState.RUNNING and (
            client.now - max(client.started_at, client.lost_at) >= SIZE_TIMEOUT)
        if is_down or client.overdue_measurement is not None:
            self.succeed(client, client.last_size)
        else:
            self._measurement = client.attempt(EstimateMeasurement(self))

    def lacks(self, client: Measurer) -> None:
        return None                     # the measurement logs what it waits for

    def patience(self, client: Measurer) -> float:
        return SIZE_TIMEOUT

    def expired(self, client: Measurer) -> None:
        client.overdue_measurement = self._measurement
        self.succeed(client, client.last_size)

    def finished(self, client: Measurer) -> None:
        self._measurement = None        # the two refer to each other
