"""What takes the place of file locks in a bucket (docs/design/backup-leases.md).

A process announces itself with an empty object of its own, and then lists those of the others: of
two that conflict, at least one sees the other.  A lease lapses unless it is written again.  The
store itself refuses the changes of a process whose lease has lapsed."""
import os
import random
import re
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from typing import NamedTuple

from ...bucket.fencing import Fence, Window
from ...bucket.prefix import BucketClient, Listed
from ...bucket.tasks import Task
from ...client.exception import BucketRefused, MissingObject, NEOStorageError
from ...history.errors import Interrupted
from .coordination import Coordination, Identity, LeaseLost
from .interface import UNFINISHED

FOLDER = 'leases/'
BELL = FOLDER + 'bell'          # an expiry changes it, so that a lone writer lists the leases
UNFENCED = 'blobs/', UNFINISHED         # named by their bytes or at random, they may arrive late
WRITE = 'write'                 # its holder alone changes the backup
EXPIRE = 'expire'               # its holder alone merges and expires, whenever it also has WRITE
WAIT = 'wait'                   # a backup asks an expiry for WRITE
PAUSE = 'pause'                 # a backup has lent WRITE to an expiry, and not to other backups
READ, REMOVE = 'read', 'remove'         # they exclude each other
EXCLUSIVE = WRITE, EXPIRE, REMOVE
KEY = re.compile(FOLDER + r'(?P<name>(?P<kind>[a-z]+)\.(?P<term>\d{1,4})\.(?P<holder>[\w@-]+)\.\w+)'
                 r'\.\d+')

TERM = 60                       # seconds for which others respect a lease after its last renewal
# Shares of the term:
RENEWAL = 1 / 4                 # between two renewals
USABLE = 3 / 4                  # in which changes may arrive; the store has the rest to finish them
TURN = 1 / 2                    # for which an expiry lets a backup wait
UNLISTED = 5                    # for which a lone writer relies on the bell

POLL = 1.0                      # seconds between two listings while waiting
VERSIONS = 100                  # renewals under one key: Object Lock keeps each as a version
FAR_AHEAD = 3600                # seconds: the store's clock was wrong when it dated such a lease


class Other(NamedTuple):
    """The lease of another process."""
    name: str
    kind: str
    holder: str
    ends: float                 # by the store's clock


class Lease:
    """One of this process.  No name is used twice, so a late request cannot end a later lease."""

    def __init__(self, kind: str, term: int) -> None:
        host = re.sub('[^A-Za-z0-9]', '-', socket.gethostname())
        self.name = '%s.%d.%d@%s.%s' % (kind, term, os.getpid(), host, os.urandom(8).hex())
        self.keys: list[str] = []       # that may be valid; the last one is in use
        self.retired: list[str] = []    # earlier keys, which have yet to be deleted
        self._writes = 0
        self.stamp = self.sent = 0.0    # its last renewal: by the store's clock, and by ours
        self.has_lapsed = False

    def next_key(self) -> str:
        if not self._writes % VERSIONS:
            key = '%s%s.%06d' % (FOLDER, self.name, self._writes // VERSIONS)
            self.retired += self.keys[:-1]
            self.keys = [*self.keys[-1:], key]
        self._writes += 1
        return self.keys[-1]


class Leases(Coordination):
    """The leases of one process on the prefix of `client`, whose changes they fence: the medium
    has to use the same client.  The writer calls `identify`.  One thread calls the methods."""

    def __init__(self, client: BucketClient, identify: Callable[[], Identity],
                 is_read_only: bool = False) -> None:
        self._client, self._identify, self._term = client, identify, TERM
        self._is_read_only = is_read_only
        self._url = client.url('').rstrip('/')
        self._held: dict[str, Lease] = {}       # by kind; replaced rather than changed
        self._lock = threading.RLock()          # against the thread that renews
        self._renewer: threading.Event | None = None    # set to end that thread
        self._listing: list[Listed] = []
        self._now = self._now_seen = 0.0        # at most the store's time; when we learned that
        self._keeps_turn_until = self._ignores_stop_until = 0.0
        self._is_writer, self._may_delete = False, True
        self._has_turn = False          # WRITE was announced, and nobody else had it
        self._bell: bytes | None = None
        self._has_rung = False          # since the last listing
        self._fence = Fence(self._window_of)
        client.fence_with(self._fence)

    # -- the locks --------------------------------------------------------------------------------
    @contextmanager
    def reading(self) -> Iterator[None]:
        """Keep files from being removed, if the credentials and the store let us say so."""
        if self._is_read_only:
            yield
            return
        with ExitStack() as stack:
            stack.callback(self._release, READ)
            try:
                self._announce(READ)
            except NEOStorageError:
                self._release(READ)
                self.notify('cannot write to %s/%s, so an expiry would not wait for this command.'
                            ' If it misses a file, run it again' % (self._url, FOLDER))
            while READ in self._held and self._others(REMOVE):
                self._poll()
            yield

    @contextmanager
    def writing(self) -> Iterator[Identity]:
        with self.alone():
            yield self._identify()

    def expiring(self) -> AbstractContextManager[None]:
        return self.alone(is_expiry=True)

    @contextmanager
    def alone(self, is_expiry: bool = False) -> Iterator[None]:
        with ExitStack() as stack:
            stack.callback(self._release, WRITE, EXPIRE)
            if is_expiry:
                self._acquire(EXPIRE)
            self._acquire(WRITE)
            self._is_writer = True
            stack.callback(setattr, self, '_is_writer', False)
            self._remove_ended()
            try:
                yield
            except BucketRefused:
                self.confirm()          # the store may have refused a late request
                raise

    @contextmanager
    def removing(self) -> Iterator[None]:
        """Afterwards no deletion is on its way."""
        try:
            if not self._try(REMOVE, READ):
                raise BlockingIOError
            yield
            self.settle()
        finally:
            self._release(REMOVE)

    @property
    def has_other_expiry(self) -> bool:
        return bool(self._others(EXPIRE))

    def give_turn(self) -> bool:
        if time.monotonic() < self._keeps_turn_until:
            return False
        self.check()
        is_expiry = EXPIRE in self._held
        kind = WAIT if is_expiry else EXPIRE
        waiting = {other.name for other in self._others(kind)}
        if not waiting:
            if is_expiry:               # it asks after each record
                self._keeps_turn_until = time.monotonic() + TURN * POLL
            return False
        self.settle()
        if not is_expiry:               # a backup that is stopped has its last commits to save
            self._ignores_stop_until = time.monotonic() + self._term
        try:
            if not is_expiry:
                self._announce(PAUSE)
            self._release(WRITE)
            while not self._expected(WRITE) and waiting & {it.name for it in self._expected(kind)}:
                self._poll()
            self._acquire(WRITE)
        finally:
            self._release(PAUSE)
        self.confirm()
        return True

    def confirm(self) -> None:
        # A listing saves a request, but it keeps growing if this process cannot delete its keys.
        if self._may_delete or not self._renew_alone():
            self._renew()
        self.check()

    def now(self) -> float:
        return self._now + time.monotonic() - self._now_seen if self._now else time.time()

    def check(self) -> None:
        """Raise LeaseLost if a lapse is known, without a request."""
        oldest = time.monotonic() - USABLE * self._term
        has_lapsed = any(lease.has_lapsed or lease.sent < oldest for lease in self._exclusive())
        if has_lapsed or not self._has_turn:
            raise LeaseLost('the lease on %s has lapsed: the store was unavailable, or this process'
                            ' was suspended. The next run resumes' % self._url)

    def settle(self) -> None:
        while not self._is_quiet():
            time.sleep(POLL)
            if self.stop():
                raise Interrupted
            self.check()

    def _is_quiet(self) -> bool:
        return self._fence.is_quiet(self._now - (1 - USABLE) * self._term)

    def _exclusive(self) -> list[Lease]:
        return [lease for kind, lease in self._held.items() if kind in EXCLUSIVE and lease.stamp]

    def _window_of(self, key: str, is_deletion: bool) -> Window | None:
        key = key.removeprefix(self._client.bucket.prefix).lstrip('/')
        is_harmless = key.startswith(FOLDER) or key.startswith(UNFENCED) and not is_deletion
        if is_harmless or not self._is_writer:
            return None
        stamps = [lease.stamp for lease in self._exclusive()]
        self.check()
        return Window(int(min(stamps)), int(USABLE * self._term))

    # -- taking a lease ---------------------------------------------------------------------------
    def _try(self, kind: str, *conflicts: str) -> bool:
        self._announce(kind)
        if self._others(*conflicts):
            self._release(kind)
        return kind in self._held

    def _acquire(self, kind: str) -> None:
        first_seen: dict[str, float] = {}
        is_new_backup = kind == WRITE and not self._is_writer and EXPIRE not in self._held
        conflicts = [WRITE, PAUSE] if is_new_backup else [kind]
        must_ring = kind == WRITE and EXPIRE in self._held
        try:
            while self._expected(*conflicts) or not self._try(kind, *conflicts):
                if not self._is_writer:
                    self._refuse_rival(conflicts, first_seen)
                if kind == WRITE and self.has_other_expiry and WAIT not in self._held:
                    self._announce(WAIT)
                if must_ring:
                    self._ring()
                    must_ring = False
                self._poll()
        finally:
            self._release(WAIT)
        self._has_turn = kind == WRITE
        if EXPIRE in self._held:
            self._keeps_turn_until = time.monotonic() + TURN * self._term

    def _refuse_rival(self, kinds: list[str], first_seen: dict[str, float]) -> None:
        """Raise BlockingIOError once a process with the same job proves to be alive."""
        for other in self._others(*kinds):
            takes_turns = other.kind == WRITE and (EXPIRE in self._held or self.has_other_expiry)
            if not first_seen:
                self.notify('waiting for process %s, which is using %s. If it was killed, that'
                            ' takes up to %d s' % (other.holder, self._url, self._term))
            if other.ends > first_seen.setdefault(other.name, other.ends) and not takes_turns:
                raise BlockingIOError

    def _poll(self) -> None:
        time.sleep(POLL * random.uniform(.2, 1.8))      # rivals must not stay in step
        if self.stop() and time.monotonic() >= self._ignores_stop_until:
            raise Interrupted
        with self._lock:
            self._listing = list(self._client.list(FOLDER))

    def _others(self, *kinds: str) -> list[Other]:
        """Return the leases that may have been valid at the last listing."""
        with self._lock:
            own = {lease.name for lease in self._held.values()}
            found = sorted(filter(None, map(self._valid, self._listing)))
        return list({other.name: other for other in found
                     if other.kind in kinds and other.name not in own}.values())

    def _expected(self, *kinds: str) -> list[Other]:
        """Return those that have probably not lapsed since.  This only decides when to try."""
        return [other for other in self._others(*kinds) if other.ends >= self.now()]

    def _valid(self, listed: Listed) -> Other | None:
        match = KEY.fullmatch(listed.key)
        if match is None or listed.size:
            return None
        ends = listed.modified + int(match['term'])
        if not self._now <= ends <= self.now() + FAR_AHEAD:
            return None
        return Other(match['name'], match['kind'], match['holder'], ends)

    # -- its object -------------------------------------------------------------------------------
    def _announce(self, kind: str) -> None:
        with self._lock:
            self._held = {**self._held, kind: Lease(kind, self._term)}
            self._write([self._held[kind]])
            if self._renewer is None:
                self._renewer = threading.Event()
                threading.Thread(target=self._keep_renewing, args=(self._renewer,),
                                 name='backup leases', daemon=True).start()

    def _keep_renewing(self, ended: threading.Event) -> None:
        pause = interval = RENEWAL * self._term
        while not ended.wait(pause):
            due = time.monotonic() + interval   # retries use up the lease too
            try:
                if not self._renew_alone():
                    self._renew()
                pause = max(0, due - time.monotonic())
            except NEOStorageError:
                pause = POLL

    def _renew(self) -> None:
        with self._lock:
            if leases := [lease for kind, lease in self._held.items()
                          if not (lease.has_lapsed and kind in EXCLUSIVE)]:
                self._write(leases)

    def _renew_alone(self) -> bool:
        """Renew without a listing, which costs ten times as much as a GET.  Return False if one is
        needed.  `_now` stays: by a later time, the old listing would show valid leases as ended."""
        with self._lock:
            lease = self._held.get(WRITE)
            if lease is None or lease.has_lapsed or not self._is_alone():
                return False
            sent = time.monotonic()
            try:
                self._client.put(lease.next_key(), b'', is_patient=False)
                stamp = self._client.modified(lease.keys[-1])
                if stamp is None or stamp <= lease.stamp:
                    return False
                self._note_renewal(lease, sent, stamp)
                self._hear_bell()
            except (BucketRefused, MissingObject):
                return False
            return not self._has_rung

    def _is_alone(self) -> bool:
        """Return whether this is a backup for which a recent listing has nothing to wait for."""
        if not self._has_turn or len(self._held) > 1:
            return False
        if self._has_rung or self._others(WRITE, EXPIRE):
            return False
        return self._is_quiet() and time.monotonic() < self._now_seen + UNLISTED * self._term

    def _hear_bell(self) -> None:
        try:
            bell = self._client.get(BELL)
        except MissingObject:
            bell = self._ring()         # some credentials need a listing to see that it is missing
        self._has_rung = bell != self._bell
        self._bell = bell

    def _ring(self) -> bytes:
        bell = os.urandom(8).hex().encode()
        self._client.put(BELL, bell, is_patient=False)
        return bell

    def _note_renewal(self, lease: Lease, sent: float, stamp: float) -> None:
        if lease.stamp and stamp > lease.stamp + USABLE * self._term:
            lease.has_lapsed = True
        else:
            lease.sent, lease.stamp = sent, stamp
        if lease.retired:
            # A deletion that stalls must not delay a renewal.  If it fails, the next writer
            # removes the key.
            Task(partial(self._delete, lease.retired))
            lease.retired = []

    def _write(self, leases: list[Lease]) -> None:
        sent = time.monotonic()
        for lease in leases:
            self._client.put(lease.next_key(), b'', is_patient=False)
        listing = list(self._client.list(FOLDER))
        self._has_rung = False
        stamps = {listed.key: listed.modified for listed in listing}
        for lease in leases:
            stamp = stamps.get(lease.keys[-1])
            if stamp is None:
                raise BucketRefused('%s does not list an object that was just written. Backups need'
                                    ' a store with strong consistency' % self._url)
            self._note_renewal(lease, sent, stamp)
            self._listing, self._now, self._now_seen = listing, stamp, time.monotonic()

    def _release(self, *kinds: str) -> None:
        """End leases.  If that fails, or a change may still arrive, they are left to lapse."""
        with self._lock:
            if WRITE in kinds:
                self._has_turn = False
            leases = [self._held[kind] for kind in kinds if kind in self._held]
            self._held = {kind: lease for kind, lease in self._held.items() if kind not in kinds}
            if not self._held and self._renewer is not None:
                self._renewer.set()
                self._renewer = None
            keys = [key for lease in leases for key in lease.keys]
            self._listing = [listed for listed in self._listing if listed.key not in keys]
            with suppress(NEOStorageError):
                if keys and self._is_quiet() and not self._delete(keys):
                    for key in keys:
                        self._client.put(key, b'released')

    def _remove_ended(self) -> None:
        with self._lock:
            self._delete([listed.key for listed in self._listing
                          if KEY.fullmatch(listed.key) and self._has_ended(listed)])

    def _has_ended(self, listed: Listed) -> bool:
        """A process that was suspended takes valid leases for ones that are FAR_AHEAD."""
        return listed.modified <= self._now and not self._valid(listed)

    def _delete(self, keys: list[str]) -> bool:
        if self._may_delete:
            try:
                self._client.delete(keys)
            except BucketRefused:
                self._may_delete = False
        return self._may_delete
