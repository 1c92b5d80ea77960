"""The procedure of a retry after a ConflictError: reserve, take a snapshot, commit, release
(docs/design/retries.md).  Applications and the simulation both run this code."""
from contextlib import suppress

from ...protocol.limits import RESERVED_OBJECTS
from ...protocol.types import MAX_ID
from ..exception import NEOStorageError
from ..session.access import Access
from .procedure import Commit
from .reservations import Loss, Reservation, existing_oids

NO_LOSS = Loss(frozenset(), frozenset(), 0.0)


def loss_of(commit: Commit, seconds: float, earlier: Loss = NO_LOSS) -> Loss:
    """Add a commit whose vote has failed, `seconds` after its snapshot, to the `earlier` losses.
    The result is empty if it would be too large to reserve."""
    transaction = commit.transaction
    writes = earlier.writes.union(existing_oids(transaction.records))
    checks = earlier.checks.union(transaction.checks) - writes
    loss = Loss(writes, checks, seconds)
    if loss.size > RESERVED_OBJECTS:
        return NO_LOSS
    return loss


class Retry:
    """The attempt that follows a loss.  It reserves for `cap` seconds at most."""

    def __init__(self, access: Access, loss: Loss, cap: float) -> None:
        self.loss = loss
        self.reservation = Reservation(loss if loss.seconds <= cap else NO_LOSS, cap)
        self.access = access
        self._session = access.current()

    def reserve(self) -> None:
        """Wait for the reservation, and let the next snapshot include the commits before it."""
        session = self._session
        with suppress(NEOStorageError):
            session.run(session.core.attempt, self.reservation)
            self.access.prepare_retry(MAX_ID)

    def pass_to(self, commit: Commit) -> None:
        """Let the vote of this commit take over the reserved locks."""
        if commit.session is self._session:
            commit.transaction.reservation = self.reservation

    def release(self) -> None:
        """End the reservation.  If that fails, the end of the session or of the lease does it."""
        session = self._session
        if session is self.access.session:
            with suppress(NEOStorageError):
                session.call(self.reservation.release, session.core)
