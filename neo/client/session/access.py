"""How a procedure calls the core and waits for it (docs/design/client.md, "Procedures").

An application provides the waiting with threads (threads.py), and the simulation in virtual time.
"""
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol, TypeVar, TypeVarTuple, Unpack

from ..commit.transactions import Transaction
from ..core.client import Client
from ..core.holds import Snapshot
from ..core.operation import Operation
from ..exception import ClientReplaced, NEOStorageError, OutcomeUnknown, StorageClosed
from ..load.connections import Connections

ATTEMPTS = 4            # a read that loses this many sessions does not lose them by chance

Args = TypeVarTuple('Args')
Result = TypeVar('Result')


class Runner(Protocol):
    """Gives one caller at a time access to a core.  The functions that it calls must not raise.
    It raises ClientReplaced once the core is lost."""

    @property
    def end(self) -> object | None:
        """Why the core is closed or lost; None while it works."""

    def call(self, function: Callable[..., Result], *args: Any) -> Result:
        """Return `function(*args)`, without waiting for the cluster."""

    def run(self, function: Callable[..., Operation], *args: Any) -> Operation:
        """Wait for the operation that `function(*args)` returns.  Return it, or raise its error."""


class Session:
    """One core and its connections."""

    def __init__(self, core: Client, threads: Runner, readers: Any = None) -> None:
        self.core = core
        self.threads = threads
        self.readers: Connections = readers     # None for a standby's follower, which never loads
        self.ready = False              # it has reached the cluster, and ZODB is up to date
        self.inherited = False          # by a child process

    def run(self, function: Callable[[*Args], Operation], *args: Unpack[Args]) -> Any:
        """Wait for the operation that `function(*args)` returns, and return its result."""
        return self.threads.run(function, *args).result

    def call(self, function: Callable[[*Args], Result], *args: Unpack[Args]) -> Result:
        """Return `function(*args)`, without waiting for the cluster."""
        return self.threads.call(function, *args)

    def wait(self, operation: Operation) -> Any:
        """Return the result of an operation that has already begun."""
        return self.run(lambda: operation)


class Access(ABC):
    """The session in use.  An interrupt or a fork replaces it with a new one."""

    session: Session

    @abstractmethod
    def current(self) -> Session:
        """Return the session, after replacing it if it is lost."""

    @abstractmethod
    def deliver_until(self, tid: int) -> None:
        """Deliver the invalidations that have arrived, and wait for those up to `tid`."""

    @property
    def core(self) -> Client:
        return self.session.core

    def repeat(self, function: Callable[[Session, *Args], Result], *args: Unpack[Args]) -> Result:
        """Return `function(session, *args)`, which only reads.  Repeat it after a lost session."""
        for _ in range(ATTEMPTS - 1):
            session = self.current()
            try:
                return function(session, *args)
            except ClientReplaced:
                continue
        return function(self.current(), *args)

    def run(self, function: Callable[[Client, *Args], Operation], *args: Unpack[Args]) -> Any:
        """Return the result of the operation `function(core, *args)`, which may be repeated."""
        return self.repeat(lambda session: session.run(function, session.core, *args))

    def call(self, function: Callable[[Client, *Args], Result], *args: Unpack[Args]) -> Result:
        """Return `function(core, *args)`, which may be repeated, without waiting."""
        return self.repeat(lambda session: session.call(function, session.core, *args))

    def ready(self) -> Session:
        """Return the session, once it has reached the cluster."""
        session = self.current()
        if session.ready:
            return session
        return self.repeat(self._get_ready)

    def _get_ready(self, session: Session) -> Session:
        session.run(session.core.when_ready)
        self.deliver_until(session.core.heard)
        session.ready = True
        return session

    def hold(self, tid: int) -> Snapshot:
        """Return a Snapshot, which keeps automatic packs from passing `tid`; use it in `with`."""
        snapshot = Snapshot(tid)
        self.run(lambda core: core.hold_snapshot(snapshot))
        return snapshot

    def find_out(self, unsettled: Transaction | Operation) -> int:
        """Return the tid of a commit or an import whose session has ended, or raise its error."""
        try:
            return self.run(lambda core: core.find_out(unsettled))
        except (ClientReplaced, StorageClosed) as error:
            raise OutcomeUnknown('the transaction may or may not have been committed: %s. Check'
                                 ' what it wrote before you retry' % error) from error

    def prepare_retry(self, tid: int) -> None:
        """Try briefly to let the next snapshot include the commits up to `tid`.  ZODB is notified
        here, because it does not call `sync` for a transaction that begins implicitly."""
        session = self.session
        with suppress(NEOStorageError):
            session.run(session.core.hear_of, tid)
            self.deliver_until(session.core.heard)
