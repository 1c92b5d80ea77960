"""Transactions that are restored one by one, and committed together
(docs/design/transactions.md)."""
from collections import deque
from contextlib import suppress

from ...runtime.system.forks import begin_anew, here
from ...runtime.system.locks import reentrant_lock
from ..exception import ClientReplaced, NEOStorageError, ReadOnlyError, TidRefused
from .import_batch import are_enough


class Restoring:
    """Those that are on their way: `tpc_finish` has taken them, and has not said that they are
    committed.  Whoever reads, or begins something else, waits for them (`settle`).  After one that
    could not be committed none is taken until somebody goes on from there: there is never a gap."""

    def __init__(self, access):
        self._access = access
        self.forget()

    def forget(self):
        """In a child process: they are those of its parent."""
        self._lock = reentrant_lock()
        self._settles = False
        self.under_way = deque()        # (session, operation, its first tid)
        self.last_tid = 0               # of those taken
        self.lost = None                # (first tid that is not committed, why)
        self._untold = False            # … and nobody has heard of that

    def begin(self, tid):
        """NEOStorageError if transactions before this one have been lost."""
        lost = self.lost
        if lost is None:
            return
        if tid > lost[0]:
            self._untold = False
            raise NEOStorageError('restored transactions were not committed, from %#x on: %s'
                                   % lost) from lost[1]
        self.lost, self._untold, self.last_tid = None, False, 0

    def add(self, transaction, size):
        """Commit it soon: `(tid, status, user, description, extension, records)`, and its bytes."""
        tid = transaction[0]
        with self._lock:
            self.begin(tid)
            if tid <= self.last_tid:
                raise TidRefused('transaction %#x cannot be restored after %#x: restore them in'
                                 ' order' % (tid, self.last_tid))
            session = self._access.current()
            *_, (former, last, _) = [(session, None, 0), *self.under_way]
            if former is not session:
                self.settle()
                self.begin(tid)
                last = None
            operation = session.call(self._give, session.core, session, transaction, size, last)
            # More is not taken than what can be committed meanwhile.
            for first in list(self.under_way):
                if not (first[1].done or operation.is_full and are_enough(
                        [begun.size for _, begun, _ in self.under_way][:-1])):
                    break
                self._end(first)
            self.begin(tid + 1)

    def _give(self, core, session, transaction, size, last):
        """In one call of the core: an interrupt leaves nothing under way that is not known."""
        operation, tid = core.restore(transaction, size, last), transaction[0]
        if operation is not last:
            self.under_way.append((session, operation, tid))
        self.last_tid = tid
        return operation

    def settle(self):
        """Wait until it is known what has become of all of them."""
        if not here[0]:
            begin_anew()
        with self._lock:
            if self._settles:
                return                  # a finalizer or a signal handler asks in the middle of it
            self._settles = True
            try:
                for first in list(self.under_way):
                    self._end(first)
            finally:
                self._settles = False

    def _end(self, first):
        session, operation, tid = first
        try:
            try:
                session.wait(operation)
            except ClientReplaced:
                self._access.run(lambda core: core.find_out(operation))
        except (NEOStorageError, ReadOnlyError) as error:
            if self.lost is None:
                self.lost, self._untold = (tid, error), True
        with suppress(ValueError):      # a finalizer or a signal handler has done so meanwhile
            self.under_way.remove(first)
        self._access.deliver_until(0)

    def close(self):
        """After `settle`: NEOStorageError if something was lost, and nobody has heard of it."""
        if self._untold:
            self.begin(self.lost[0] + 1)
