"""Transactions that are restored one by one, and committed together
(docs/design/transactions.md)."""
from collections import deque
from contextlib import nullcontext, suppress
from typing import Any, NamedTuple

from ...protocol.types import MAX_ID
from ..exception import NEOStorageError, OutcomeUnknown, ReadOnlyError, Reentered, TidRefused
from ..session.access import Access, Session
from .bulk import wait_for_outcome
from .import_batch import Gathered, Prepared, are_enough


class Started(NamedTuple):
    session: Session
    operation: Gathered
    first_tid: int


class Loss(NamedTuple):
    tid: int                    # the first one that is not committed
    error: Exception
    in_doubt: int | None = None         # the last tid of its batch, if that may be committed
    following: 'Loss | None' = None     # of the next batch


class Restoring:
    """Those that are on their way: `tpc_finish` has taken them, and has not said that they are
    committed.  Whoever reads, or begins something else, waits for them (`settle`).  After one that
    could not be committed none is taken until somebody goes on from there: there is never a gap."""

    _lock: Any = nullcontext()          # threads need a real one: see ThreadRestoring

    def __init__(self, access: Access) -> None:
        self._access = access
        self.forget()

    def forget(self) -> None:
        """In a child process: they are those of its parent."""
        self._settles = False
        self.under_way = deque[Started]()
        self.last_tid = 0               # of those taken
        self.lost: Loss | None = None
        self._untold = False            # nobody has been notified of the loss

    def begin(self, tid: int) -> None:
        """NEOStorageError if transactions before this one have been lost."""
        lost = self.lost
        if lost and tid <= lost.tid:
            self._access.ready()        # a new session does not know the last tid yet
        if lost and lost.in_doubt == self._access.core.heard:   # it was committed after all
            lost = self.lost = lost.following
        if lost is None:
            return
        if tid > lost.tid:
            self._untold = False
            if lost.in_doubt:
                raise OutcomeUnknown('restored transactions are in doubt, from %#x on: %s'
                                     % (lost.tid, lost.error)) from lost.error
            raise NEOStorageError('restored transactions were not committed, from %#x on: %s'
                                  % (lost.tid, lost.error)) from lost.error
        if tid <= self._access.core.heard < lost.tid:
            return                      # this tid will be refused, so it replaces nothing
        self.lost, self._untold, self.last_tid = None, False, 0

    def add(self, transaction: Prepared, size: int) -> None:
        """Commit a transaction of `size` bytes soon."""
        tid = transaction[0]
        with self._lock:
            self.begin(tid)
            if tid <= self.last_tid:
                raise TidRefused('transaction %#x cannot be restored after %#x: restore them in'
                                 ' order' % (tid, self.last_tid))
            session = self._access.current()
            last: Gathered | None
            *_, (former, last, _) = [(session, None, 0), *self.under_way]
            if former is not session:
                self.settle()
                self.begin(tid)
                last = None
            operation = session.call(self._give, session, transaction, size, last)
            # More is not taken than what can be committed meanwhile.
            for first in list(self.under_way):
                must_wait = operation.is_full and are_enough(
                    [started.operation.size for started in list(self.under_way)[:-1]])
                if not (first.operation.done or must_wait):
                    break
                self._end(first)
            self.begin(tid + 1)

    def _give(self, session: Session, transaction: Prepared, size: int,
              last: Gathered | None) -> Gathered:
        """In one call of the core: an interrupt leaves nothing under way that is not known."""
        tid = transaction[0]
        operation = session.core.restore(transaction, size, last)
        if operation is not last:
            self.under_way.append(Started(session, operation, tid))
        self.last_tid = tid
        return operation

    def settle(self) -> None:
        """Wait until it is known what has become of all of them."""
        with self._lock:
            if self._settles:
                return                  # a finalizer or a signal handler asks in the middle of it
            self._settles = True
            try:
                for first in list(self.under_way):
                    self._end(first)
            finally:
                self._settles = False

    def deliver(self) -> None:
        """Wait until ZODB knows of all committed imports and restores.  This takes no lock, because
        the thread that delivers them may call `settle`."""
        access = self._access
        if (lost := self.lost) and lost.in_doubt:
            access.deliver_until(access.run(lambda core: core.sync()))
        elif access.last_imported > access.session.core.last_tid:
            access.deliver_until(access.last_imported)

    def _end(self, first: Started) -> None:
        try:
            wait_for_outcome(self._access, first.session, first.operation)
        except Reentered:
            raise                       # only the wait has failed
        except (NEOStorageError, ReadOnlyError) as error:
            in_doubt = first.operation.batch[-1][0] if isinstance(error, OutcomeUnknown) else None
            loss = Loss(first.first_tid, error, in_doubt)
            if (lost := self.lost) is None:
                self.lost, self._untold = loss, True
            elif lost.following is None and loss.tid > lost.tid:
                self.lost = lost._replace(following=loss)
        self._access.deliver_until(0)   # first: other threads wait only while it is under way
        with suppress(ValueError):      # a finalizer or a signal handler has done so meanwhile
            self.under_way.remove(first)

    def close(self) -> None:
        """After `settle`: NEOStorageError if something was lost, and nobody has heard of it."""
        if self.lost and self._untold:
            self.begin(MAX_ID)
