"""Retries with the client's own reservations, and the oracle that they win."""
from collections.abc import Callable, Generator
from typing import Any

from ..client.commit.reservations import Loss
from ..client.commit.reserving import Retry
from ..protocol.limits import LEASE_MARGIN, RETRY_RESERVATION
from .application import Application, GaveUp, Work
from .calm import Calm

Thread = Generator[Any, Any, Any]
# Seconds that are certainly within a lease, although it starts before its thread continues.
WITHIN_LEASE = LEASE_MARGIN / 2


class WatchedRetry(Retry):

    def __init__(self, application: Application, loss: Loss, calm: Calm) -> None:
        super().__init__(application.access, loss, RETRY_RESERVATION)
        self._application = application
        self._world = application.world
        self._calm = calm
        self._began = self._world.now
        self._table = application.client.table

    def run(self, lost: Work, transact: Callable[[Work], Thread]) -> Thread:
        """Repeat a transaction.  Return its Work, which has a `loss` if it has lost again."""
        try:
            yield from self._application.run(self.reserve)
            self._world.counts['reservations granted'] += bool(self.reservation.result)
            work = lost.another()
            work.retry = self
            try:
                yield from transact(work)
            except GaveUp:
                if work.loss is None:
                    raise
            self._judge(work)
            return work
        finally:
            self.release()

    def _judge(self, work: Work) -> None:
        if not (self._is_undisturbed() and self._covers(work)):
            return
        self._world.counts['retries that had to win'] += 1
        if work.loss is not None:
            self._world.violation('%s has lost despite its reservation' % work.attempt)

    def _is_undisturbed(self) -> bool:
        return self._calm.covers(self._began) and self._application.client.table is self._table

    def _covers(self, work: Work) -> bool:
        """Return whether it has voted in time, and only for reserved or new objects."""
        if not self.reservation.result or work.seconds_to_vote > WITHIN_LEASE:
            return False
        attempt = work.attempt
        written = attempt.writes.keys() - work.created
        reserved = self.loss.writes | self.loss.checks
        return self.loss.writes.issuperset(written) and reserved.issuperset(attempt.checks)
