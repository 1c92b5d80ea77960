"""What a client has committed of a foreign history (docs/design/transactions.md, "Imports")."""
from contextlib import nullcontext
from typing import Any, NamedTuple

from ...protocol.types import MAX_ID
from ..core.client import Client
from ..exception import (ClientReplaced, NEOStorageError, OutcomeUnknown, ReadOnlyError, Reentered,
                         StorageClosed)
from ..session.access import Access, Session
from .batcher import are_enough
from .import_batch import BROUGHT_BACK, Gathered, Prepared


class Loss(NamedTuple):
    tid: int
    metadata: tuple[bytes, bytes, bytes]        # user, description and extension
    error: Exception


class ImportLedger:
    """Every write passes `admit`, so that none leaves a gap in the history or seals one."""

    _lock: Any = nullcontext()          # threads need a real one: see ThreadLedger

    def __init__(self, access: Access) -> None:
        self._access = access
        self.forget()

    def forget(self) -> None:
        """Start empty.  A child process leaves all restores to its parent."""
        self.under_way: dict[Gathered, Session] = {}    # restores that `tpc_finish` has accepted
        self.lost: list[Loss] = []      # those of them that have failed, in order
        self.committed = 0              # the last foreign tid that was committed …
        self._past: object = None       # … in this past of the client
        self._replacement = MAX_ID      # the tid that was admitted in place of the lost ones
        self._is_reported = False

    def last_accepted(self) -> int:
        """Return the tid of the last restore that is under way, or 0."""
        batches = list(self.under_way)
        return batches[-1].batch.transactions[-1][0] if batches else 0

    def may_have_gap(self) -> bool:
        return bool(self.lost) or self._past != self._access.session.core.past

    def admit(self, tid: int | None = None) -> object:
        """Raise NEOStorageError if a transaction is missing before `tid`, or before an ordinary
        write.  Return the client's past for which that was checked."""
        past = self._past
        if tid is not None and not self.may_have_gap():
            return past
        with self._lock:
            self.settle()
            past = self._access.core.past
            if self.lost:
                self._check_lost(tid or MAX_ID, past)
            if tid is not None and tid > self.committed and past != self._past:
                if self.committed and not self._access.run(Client.transaction_info, self.committed):
                    raise NEOStorageError(BROUGHT_BACK + ', or reopen the storage to give them up')
                self._past = past
            return past

    def _check_lost(self, tid: int, past: object) -> None:
        if tid <= self.lost[0].tid:
            self._access.ready()        # a new session does not know the last tid yet
        # A commit in doubt may have succeeded, or another client may have resumed the copy.
        while self.lost and self.lost[0].tid <= self._access.core.heard:
            loss = self.lost[0]
            found = self._access.run(Client.transaction_info, loss.tid)
            if not found or (found.user, found.description, found.extension) != loss.metadata:
                break
            self._replacement = MAX_ID
            self.record(loss.tid, past)
            del self.lost[0]
        if self.lost and tid > self.lost[0].tid:
            raise self._report() from self.lost[0].error
        if self.lost and tid > self._access.core.heard:
            self._replacement = tid

    def _report(self) -> NEOStorageError:
        self._is_reported = True
        tid, _, error = self.lost[0]
        details = ('from %#x on: %s. Resume the copy after lastTransaction(), or reopen the storage'
                   ' to give it up' % (tid, error))
        if isinstance(error, OutcomeUnknown):
            return OutcomeUnknown('restored transactions are in doubt, ' + details)
        return NEOStorageError('restored transactions were not committed, ' + details)

    def record(self, tid: int, past: object) -> None:
        """Note that a foreign transaction is committed."""
        with self._lock:
            if tid > self.committed or past != self._past:
                self.committed = tid
                self._past = past
            if tid >= self._replacement:
                self.lost = []

    def wait(self, session: Session, batch: Any) -> None:
        """Wait for an Import.  If its core was replaced, the successor finds out the outcome."""
        try:
            tid = session.wait(batch)
        except (ClientReplaced, StorageClosed) as error:
            if batch.error is not None:         # it had failed before
                raise batch.error from None
            if isinstance(error, ClientReplaced) or batch.ttid in session.core.outcomes.finishing:
                tid = self._access.find_out(batch)
            elif batch.done:
                tid = batch.result
            else:
                raise
        self.record(tid, batch.past)
        self._access.deliver_until(0)

    def restore(self, transaction: Prepared) -> None:
        """Commit a transaction soon.  Wait only while the window is full."""
        with self._lock:
            session = self._access.current()
            if self.under_way and session not in self.under_way.values():
                self.settle()
            past = self.admit(transaction[0])
            count = len(self.under_way)
            if refusal := session.call(self._accept, session, transaction, past):
                raise refusal
            if len(self.under_way) == count:
                return                  # it has joined a batch that still grows
            for first in list(self.under_way):
                sizes = [gathered.batch.size for gathered in list(self.under_way)[:-1]]
                if not (first.done or are_enough(sizes)):
                    break
                self._end(first)

    def _accept(self, session: Session, transaction: Prepared, past: object) -> Exception | None:
        """This is one call of the core, so that no interrupt can hide a batch from the ledger."""
        tid = transaction[0]
        if refusal := session.core.check_tid(tid, self.last_accepted()).error:
            return refusal
        if self.lost and tid != self._replacement:      # a signal handler has just settled
            return self._report()
        previous = next(reversed(self.under_way), None)
        self.under_way[session.core.restore(transaction, previous, past)] = session
        self.lost = []
        return None

    def settle(self) -> None:
        """Wait until each restore is committed or lost."""
        with self._lock:
            for first in list(self.under_way):
                self._end(first)

    def _end(self, first: Gathered) -> None:
        try:
            if session := self.under_way.get(first):    # unless a signal handler has ended it
                self.wait(session, first)
        except Reentered:
            raise                       # only the wait has failed
        except (NEOStorageError, ReadOnlyError) as error:
            self._is_reported = False
            self._replacement = MAX_ID
            self.lost += [Loss(tid, (user, description, extension), error)
                          for tid, _, user, description, extension, _ in first.batch.transactions]
        self.under_way.pop(first, None)

    def deliver(self) -> None:
        """Wait until ZODB knows of all committed imports and restores.  This takes no lock, because
        the thread that delivers them may call `settle`."""
        access = self._access
        if any(isinstance(loss.error, OutcomeUnknown) for loss in self.lost[:1]):
            access.deliver_until(access.run(lambda core: core.sync()))
        elif self.committed > access.core.last_tid:
            access.deliver_until(self.committed)

    def close(self) -> None:
        """Settle, and raise NEOStorageError for a loss that no call has reported."""
        self.settle()
        if self.lost and not self._is_reported:
            self._is_reported = True
            self.admit()
