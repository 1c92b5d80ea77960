"""The client core that is in use, what drives it, and what takes their place.

A core that was cut off half-way, by an interrupt or an error, is never used again: a fresh one,
with connections of its own, succeeds to it, as one does in a child process after a fork.  What has
been told to ZODB goes on from there, after a reset of all caches.
"""
import os
from collections import deque
from contextlib import closing, suppress

from ...protocol.types import HoldKind
from ...runtime.security.tls import Certificates
from ...runtime.system.forks import begin_anew, here
from ...runtime.system.locks import reentrant_lock
from ...runtime.threads.threaded import ThreadedNode
from ..exception import ClientReplaced, NEOStorageError, Reentered, StorageClosed
from ..importing.ledger import ImportLedger
from .access import Access, Session
from .background_reads import BackgroundReads
from .delivery import Delivery
from .open_connections import OpenConnections, free_garbage
from .read_connections import ReadConnections

FORK_TIMEOUT = 5.0      # seconds that a fork waits for a thread that tells ZODB something


class ThreadLedger(ImportLedger):
    """Is shared by threads, and notices a fork."""

    def forget(self) -> None:
        self._lock = reentrant_lock()
        super().forget()

    def settle(self) -> None:
        if not here[0]:
            begin_anew()
        super().settle()


class ThreadAccess(Access):
    """`make_core()` gives a new Client, `certificates` are for its connections, and
    `other_certificates` for those to the second of two listed sites."""

    def __init__(self, make_core, log, certificates=None, other_certificates=None):
        self._make_core = make_core
        self._certificates = certificates, other_certificates
        self._log = log
        self._lock = reentrant_lock()  # of the replacement; a finalizer may come in between
        self.closed = False
        self._process = os.getpid()
        self._chores = deque()          # functions
        self.connections = OpenConnections(lambda: self.core.table)
        core = make_core()
        self.delivery = Delivery(core, log)
        self.session = self._session(core, self.delivery)

    def _session(self, core, delivery):
        def news():
            return self._chores or delivery.news()

        def tell():
            while self._chores:
                self._chores.popleft()()
            delivery.deliver()

        def protection(address):
            return self._certificates[core.sites.position_of(address) if core.sites else 0]

        def certificate_for(address):
            files = protection(address)
            return files.verified() if isinstance(files, Certificates) else None

        core.certificate_for = certificate_for
        core.holds.connections = self.connections.holds
        core.holds.free_garbage = lambda: self.later(free_garbage)
        threads = ThreadedNode(core, StorageClosed, ClientReplaced, Reentered, self._log, news,
                               tell, certificates=protection, free=core.free)
        readers = threads.attached = ReadConnections(core, threads, protection, self._log)
        core.prefetches.readers = BackgroundReads(readers, threads)
        core.links.awake_since = threads.awake_since
        core.slow.gil_within = threads.gil_delays.within
        return Session(core, threads, readers)

    def later(self, function):
        """Have it called soon, by a thread that has no part in any call."""
        if here[0]:                     # else it belongs to the parent of this process
            self._chores.append(function)
            self.session.threads.poke()

    def current(self):
        """The session in use."""
        if not here[0]:
            begin_anew()
        session = self.session
        return self._replace(session) if session.threads.end is not None and (
            session.threads.lost) else session

    def _replace(self, session):
        with self._lock:
            if self.session is session:
                core = self._make_core()
                core.succeed_to(session.core)
                successor = self._session(core, self.delivery)
                if self.session is session and not self.closed:
                    self.delivery.core, self.session = core, successor
            if self.closed:
                self.session.threads.close()    # a signal handler has closed what was here before
                raise StorageClosed('the storage is closed')
            return self.session

    def deliver_until(self, tid):
        self.delivery.deliver_until(tid)

    def take_in(self):
        """Hear of what has come already; gives the last tid that is known then."""
        return self.repeat(self._take_in)

    def _take_in(self, session):
        if not session.ready:
            self._get_ready(session)
        session.threads.take_in()
        return session.core.heard

    def close(self):
        if not here[0]:
            begin_anew()
        self.closed = True
        with self._lock:
            session = self.session
        with closing(session.threads), suppress(NEOStorageError):
            if session.core.has_automatic_packs:    # the primary would wait for a reconnection
                session.call(session.core.hold_history, HoldKind.SNAPSHOT, None)

    # -- forks ------------------------------------------------------------------------------
    def before_fork(self):
        """A lock of ZODB that one of our threads has would be locked in the child for ever."""
        self.delivery.pause(FORK_TIMEOUT)

    def after_fork_in_parent(self):
        self.delivery.go_on()
        self.session.threads.poke()

    def begin_anew(self):
        """In a child."""
        self._lock = reentrant_lock()
        self._chores.clear()
        parent = self.session
        parent.inherited = True
        if not self.closed:
            core = self._make_core()
            core.succeed_to(parent.core, unsettled=False)
            delivery = Delivery(core, self._log)
            delivery.db, delivery.snapshots = self.delivery.db, self.delivery.snapshots
            self.delivery, self.session = delivery, self._session(core, delivery)
        self._process = os.getpid()

    @property
    def inherited(self):
        """Was it made, or made anew, by another process than this one?"""
        return self._process != os.getpid()
