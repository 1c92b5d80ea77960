"""Recognizing the retry of a transaction among ZODB's calls (docs/design/retries.md).

A connection calls `sync(True)` of its adapter instance when a transaction begins explicitly,
`sync(False)` when one begins implicitly, and `afterCompletion` when it ends.  No method here takes
a lock.
"""
import _thread
import sys
from collections.abc import Callable
from types import FrameType
from typing import Any, NamedTuple
from weakref import ref

from transaction import TransactionManager
from ZODB.Connection import Connection
from ZODB.POSException import ConflictError

from ...protocol.limits import LOSS_MEMORY
from ...runtime.system import clock
from ..commit.procedure import Commit
from ..commit.reservations import Loss
from ..commit.reserving import NO_LOSS, Retry, loss_of
from .access import Access
from .open_connections import connection_of, is_watched

# By thread or greenlet, for all storages of this process: each has one reservation at most.
_holders: dict[int, 'ThreadRetry'] = {}


def release_before_waiting(commit: Commit | None = None) -> None:
    """Release this thread's reservation, unless `commit` takes it over.  Whoever has the locks that
    the thread is about to wait for may be waiting for the reservation."""
    if not _holders:
        return
    retry = _holders.get(_thread.get_ident())
    if retry is None:
        return
    if commit and commit.attempts and commit.transaction.reservation is retry.reservation:
        return
    retry.release()


class ThreadRetry(Retry):
    """A Retry that belongs to the current thread.  It is a synchronizer of its transaction."""

    def __init__(self, access: Access, loss: Loss, cap: float) -> None:
        super().__init__(access, loss, cap)
        # Returns its transaction manager, if known.  A strong reference would keep an abandoned
        # connection alive, whose snapshot holds up automatic packs.
        self.manager: Callable[[], Any] = lambda: None
        self._thread = _thread.get_ident()
        release_before_waiting()
        _holders[self._thread] = self

    def release(self) -> None:
        super().release()
        if _holders.get(self._thread) is self:
            _holders.pop(self._thread, None)

    def beforeCompletion(self, transaction: Any) -> None:
        """Release it if another kind of storage takes part, which may wait even in `tpc_begin`."""
        for resource in transaction._resources:
            if isinstance(resource, Connection) and not is_watched(resource):
                self.release()

    def newTransaction(self, transaction: Any) -> None:
        pass

    def afterCompletion(self, transaction: Any) -> None:
        pass


class RecentLoss(NamedTuple):
    loss: Loss
    until: float


class Retries:
    """The retries of one storage.  `find_commit` returns the Commit of ZODB's transaction."""

    def __init__(self, access: Access, find_commit: Callable[[object], Commit | None],
                 cap: float) -> None:
        self.find_commit = find_commit
        self.losses: dict[int, RecentLoss] = {}         # by thread
        self._access = access
        self._cap = cap

    def watch(self, instance: Any) -> Callable[[], None]:
        """Hook into an adapter instance.  Return what to call when its transaction ends."""
        hooks = InstanceHooks(self, instance)
        instance.sync = hooks.sync
        instance.tpc_vote = hooks.tpc_vote
        return hooks.transaction_ended

    def remember(self, loss: Loss) -> None:
        self._forget_old_losses()
        self.losses[_thread.get_ident()] = RecentLoss(loss, clock.now() + LOSS_MEMORY)

    def take(self) -> ThreadRetry | None:
        """Return a retry if this thread has just lost.  That uses up the loss."""
        self._forget_old_losses()
        recent = self.losses.pop(_thread.get_ident(), None)
        if recent is None:
            return None
        return ThreadRetry(self._access, recent.loss, self._cap)

    def held_for(self, manager: Any) -> ThreadRetry | None:
        """Return the retry that any connection to this storage holds for the manager."""
        retry = _holders.get(_thread.get_ident())
        if retry is not None and retry.manager() is manager and retry.access is self._access:
            return retry
        return None

    def _forget_old_losses(self) -> None:
        now = clock.now()
        for thread, recent in self.losses.copy().items():
            if recent.until < now:
                self.losses.pop(thread, None)


class InstanceHooks:
    """Follows the transactions of one connection."""

    def __init__(self, retries: Retries, instance: Any) -> None:
        self._retries = retries
        self._instance = instance
        self._sync = instance.sync
        self._tpc_vote = instance.tpc_vote
        self._began = clock.now()
        self._retry: ThreadRetry | None = None
        self._may_begin_again = False

    def sync(self, force: bool = True) -> None:
        if force and self._retries.losses and self._retry is None:
            self._reserve()
        self._sync(force)
        self._began = clock.now()

    def _reserve(self) -> None:
        retry = self._retry = self._retries.take()
        if retry is None:
            return
        try:
            self._may_begin_again = True
            manager = self._manager()
            if manager is not None:
                retry.manager = ref(manager)
                manager.registerSynch(retry)            # by a weak reference
            retry.reserve()
        except BaseException:
            retry.release()
            raise

    def tpc_vote(self, transaction: object) -> Any:
        seconds = clock.now() - self._began
        retry = self._retry
        if retry is None and _holders:
            retry = self._retries.held_for(self._manager())
        if retry is not None and (commit := self._commit_of(transaction)):
            retry.pass_to(commit)
        try:
            return self._tpc_vote(transaction)
        except ConflictError:
            if self._waits_for_another_database():
                self._retries.remember(NO_LOSS)
            elif commit := self._commit_of(transaction):
                earlier = NO_LOSS if retry is None else retry.loss
                self._retries.remember(loss_of(commit, seconds, earlier))
            raise

    def _manager(self) -> Any:
        return getattr(connection_of(self._instance), 'transaction_manager', None)

    def _waits_for_another_database(self) -> bool:
        """Return whether a retry of this transaction would release its reservation before its
        vote.  It would delay other writers, and then lose to them."""
        transaction = getattr(self._manager(), '_txn', None)
        if transaction is None:
            return False
        own_key = connection_of(self._instance).sortKey()
        for resource in transaction._resources:
            if not isinstance(resource, Connection):
                continue
            if not is_watched(resource) or resource.sortKey() < own_key:
                return True
        return False

    def _commit_of(self, transaction: object) -> Commit | None:
        commit = self._retries.find_commit(transaction)
        if commit is None or not commit.attempts:
            return None
        return commit

    def transaction_ended(self) -> None:
        retry = self._retry
        if retry is None:
            return
        # Zope opens its connection before `begin()`, which aborts any transaction that is left
        # over from the cleanup of the lost request.  The retry is the one that follows.  Scripts
        # also begin twice, since `Connection.sync()` calls `begin()`.
        if self._may_begin_again and _is_called_from(TransactionManager.begin):
            self._may_begin_again = False
            return
        retry.release()
        self._retry = None


def _is_called_from(function: Any) -> bool:
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and frame.f_code is not function.__code__:
        frame = frame.f_back
    return frame is not None
