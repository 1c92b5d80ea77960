"""What a client reports to the primary: activity, backups, conflicts and slow operations."""
from collections import deque
from collections.abc import Callable, Container, Sequence
from math import inf
from typing import Any, Protocol

from ...cluster.monitoring.activity import Histogram, all_since, since
from ...cluster.monitoring.conflicts import ConflictTable
from ...cluster.nodes.node import Peer, handles
from ...cluster.records.references import class_name
from ...protocol.limits import CONFLICTS_KEPT, CONFLICTS_TOLD, MAX_NAME, SLOW_OF_CLIENT
from ...protocol.packets import ConflictsMet, ReportBackup, TellActivity
from ...protocol.types import MAX_ID, Conflicts, NodeKind, Record, SlowOperation, Spent, as_label
from ..cache.cache import Cache, Entry
from ..commit.part import Part
from ..load.loads import LoadObject
from .links import Links
from .operation import Member
from .primary_requests import PrimaryRequest, Requester

TIMER = 'conflicts'
PAUSE = 1.0                     # seconds between two log lines about slow operations
MB = 1e6
SHOWN = 0.005                   # seconds: a part that took less would read 0.00 s
# Above this share of measured waits for the GIL, busy threads may have caused the remainder too.
CONTENDED = 0.03
GIL = 'GIL or paused process'
NOTHING = Spent(0, 0, 0)


class Metered(Member, Protocol):
    """The client, as its reports need it."""

    activity: 'Activity'
    conflicts: 'ConflictReports'
    slow: 'Slow'
    cache: Cache
    links: Links


class Timed(Protocol):
    """What a Transaction has written, and where its time went."""

    records: dict[int, Record]
    checks: dict[int, int]
    metadata: tuple[str, bytes, bytes, bytes]
    size: int
    parts: dict[str, Part]
    without: tuple[str, ...]
    waited: float
    took: float
    took_to_conflict: float
    gil: float
    last_vote: tuple[str | None, Spent | None]
    behind: tuple[str | None, int]


class Activity:
    """Counters since this client started."""

    __slots__ = ('commits', 'reads', 'conflicts', 'written', 'retries', 'connections', '_reported',
                 'reservations_granted', 'reservations_missed', 'reservations_expired',
                 'reservation_waits')

    def __init__(self) -> None:
        self.commits, self.reads = Histogram(), Histogram()     # successful ones only
        self.conflicts = 0
        self.written = 0                # bytes
        self.retries = 0                # transactions retried transparently
        self.connections = 0            # successive connections to a primary
        self.reservations_granted = 0
        self.reservations_missed = 0    # retries that got none
        self.reservations_expired = 0   # of the granted ones
        self.reservation_waits = Histogram()
        self._reported = self._all()

    def _all(self) -> TellActivity.Answer:
        return TellActivity.Answer(self.commits.pack(), self.reads.pack(), self.conflicts,
                                   self.written & MAX_ID, 0, 0, ())

    def report(self, slow: tuple[SlowOperation, ...]) -> TellActivity.Answer:
        """Return the increase since the last report, with these `slow` operations."""
        before, self._reported = self._reported, self._all()
        now = self._reported
        return TellActivity.Answer(
            all_since(before.commits, now.commits), all_since(before.reads, now.reads),
            since(before.conflicts, now.conflicts), since(before.written, now.written), 0, 0,
            slow)


@handles(TellActivity, sender=NodeKind.MASTER)
def report_activity(client: Metered, peer: Peer, packet: TellActivity, request_id: int) -> None:
    client.answer(peer, request_id, client.activity.report(client.slow.drain()))


class BackupReport(PrimaryRequest):
    """The backup is complete up to `tid`, which was the last transaction at the time `at`."""

    __slots__ = 'tid', 'at'

    def __init__(self, tid: int, at: float) -> None:
        super().__init__()
        self.tid, self.at = tid, at

    def send(self, client: Requester) -> None:
        client.ask(client.primary, ReportBackup(self.tid, max(0, int(client.now - self.at))), self)


class ConflictReports:
    """Counts conflicts by object, and sends the counts to the primary shortly afterwards."""

    def __init__(self) -> None:
        self._unsent: ConflictTable | None = None       # while there is one, the timer is set
        # Further conflicts of objects in `_unsent`: oid -> [class name, met, microseconds].  Other
        # transactions wait while a conflict is counted.
        self._repeated: dict[int, list[Any]] = {}

    def met(self, client: Metered, transaction: Timed,
            conflicts: Sequence[tuple[Any, ...]]) -> None:
        """Count the conflicts that `Client.vote` returns.  The time that the transaction has waited
        since its previous conflicts is divided among them."""
        client.activity.conflicts += len(conflicts)
        waited = max(0.0, transaction.took - transaction.took_to_conflict)
        transaction.took_to_conflict = transaction.took
        microseconds = int(waited * 1e6 / len(conflicts))
        for oid, *_ in conflicts:
            repeated = self._repeated.get(oid)
            if repeated is not None:
                repeated[1] += 1
                repeated[2] += microseconds
                continue
            name = _class_of(client, transaction, oid)
            self._add(client, Conflicts(oid, name, 1, 0, microseconds & MAX_ID))
            if name and len(self._repeated) < CONFLICTS_KEPT:
                self._repeated[oid] = [name, 0, 0]

    def not_resolved(self, client: Metered, transaction: Timed, oid: int) -> None:
        """Record that the transaction fails because of a conflict that it has `met`."""
        _, _, description, _ = transaction.metadata
        self._add(client, Conflicts(oid, _class_of(client, transaction, oid), 0, 1, 0,
                                    as_label(description)))

    def _add(self, client: Metered, conflicts: Conflicts) -> None:
        if self._unsent is None:
            self._unsent = ConflictTable(CONFLICTS_KEPT)
            self._send_soon(client)
        self._unsent.add((conflicts, conflicts._replace(oid=None)))

    def _send_soon(self, client: Metered) -> None:
        client.set_timer(TIMER, client.now + CONFLICTS_TOLD, self._send)

    def _send(self, client: Metered) -> None:
        if client.primary is None:
            self._send_soon(client)
        elif self._unsent is not None:
            for oid, (name, met, microseconds) in self._repeated.items():
                if met:
                    self._add(client, Conflicts(oid, name, met, 0, microseconds & MAX_ID))
            self._repeated.clear()
            client.send(client.primary, ConflictsMet(self._unsent.most()))
            self._unsent = None


def _class_of(client: Metered, transaction: Timed, oid: int) -> str:
    """Return the class name from the stored record, or from the cache for a check or an undo."""
    record = transaction.records.get(oid)
    if record is not None and record.data is not None:
        return class_name(record.encoding, record.data)
    serial = transaction.checks.get(oid, 0) if record is None else record.base or 0
    entry = client.cache.holds(oid, serial + 1, serial)
    return '' if entry is None or entry.data is None else class_name(entry.encoding, entry.data)


class Slow:
    """Logs the commits and reads that take at least `after` seconds (0: none)."""

    def __init__(self, after: float) -> None:
        self.after = after or inf
        # Returns the seconds between two times in which the client was kept from running.
        self.gil_within: Callable[[float, float], float] = lambda start, end: 0.0
        self._latest: deque[SlowOperation] = deque(maxlen=SLOW_OF_CLIENT)
        self._logged = -inf             # when one was last logged
        self._unlogged = 0              # how many were not logged since

    def drain(self) -> tuple[SlowOperation, ...]:
        latest = tuple(self._latest)
        self._latest.clear()
        return latest

    def gil(self, client: Member, seconds: float) -> float:
        """Return how much of the last `seconds` the client has at least waited for the GIL."""
        return self.gil_within(client.now - seconds, client.now)

    def commit(self, client: Metered, transaction: Timed, finish: float | None = None,
               slowest: str | None = None, lock: float = 0.0, spent: Spent | None = None,
               failure: str = '') -> None:
        """Record a slow commit.  `finish` is the time since *finish* was sent, or None if it never
        will be.  The `slowest` storage, if known, took `lock` seconds to make the commit durable,
        which `spent` breaks down.  `failure` says how a failed finish ended."""
        before = transaction.took
        size = ' %.1f MB' % (transaction.size / MB) if transaction.size >= MB else ''
        storage, voting = transaction.last_vote
        behind, waited = transaction.behind
        where = '%.2f s to store%s and vote' % (before, size)
        if transaction.without:
            where += ', without ' + ', '.join(transaction.without)
        cut_off = [id for id, part in transaction.parts.items()
                   if part.is_cut_off() and client.links.is_troubled(id)]
        if finish is None and cut_off:
            where += ', no answer from ' + ', '.join(cut_off)
        elif storage is not None:
            where += ', %s last' % storage + _parts(
                before, (voting or NOTHING)._replace(lock=waited), behind,
                bool(transaction.without or transaction.waited), transaction.gil)
        where += '; not committed' if finish is None else '; %.2f s to finish' % finish
        if finish is not None:
            # The primary has measured `lock`, whatever this process did meanwhile.
            where += _gil_share(min(self.gil(client, finish), finish - lock))
        if slowest is not None:
            where += ', %.2f s of it on %s' % (lock, slowest) + _parts(lock, spent)
        if failure:
            where += '; ' + failure
        _, user, description, _ = transaction.metadata
        self._add(client, 'commit', SlowOperation(
            client.now, '', int((before + (finish or 0)) * 1e6), None, '', as_label(user),
            as_label(description), where[:MAX_NAME]))

    def reservation(self, client: Metered, objects: int, seconds: float, outcome: str) -> None:
        where = 'reservation of %d object%s: %s' % (objects, 's' * (objects != 1), outcome)
        self._add(client, 'retry', SlowOperation(client.now, '', int(seconds * 1e6), None, '', '',
                                                 '', where))

    def read(self, client: Metered, load: LoadObject, seconds: float) -> None:
        _, _, encoding, _, data, _ = load.result
        where = 'with others' if load.peer is None else 'from %s' % load.peer.id
        if load.tried:
            where += ', after %s' % ', '.join(sorted(load.tried))
        if load.for_reader >= SHOWN:
            where += ', after %.2f s for a reader' % load.for_reader
        where += _stalled(client, load.peer, seconds, load.tried or ())
        if load.peer is not None:
            where += _parts(seconds - load.for_reader, load.spent,
                            missed=bool(load.tried or load.waited),
                            gil=self.gil(client, seconds - load.for_reader))
        else:
            where += _gil_share(self.gil(client, seconds))
        self._read(client, load.id, class_name(encoding, data), where, seconds)

    def read_by_reader(self, client: Metered, entry: Entry, peer: Peer, seconds: float) -> None:
        where = 'from a reader of %s' % peer.id + _stalled(client, peer, seconds)
        where += _gil_share(self.gil(client, seconds))
        self._read(client, entry.oid, class_name(entry.encoding, entry.data), where, seconds)

    def _read(self, client: Metered, oid: int, name: str, where: str, seconds: float) -> None:
        self._add(client, 'read of object %#x%s' % (oid, name and ' (%s)' % name),
                  SlowOperation(client.now, '', int(seconds * 1e6), oid, name, '', '',
                                where[:MAX_NAME]))

    def _add(self, client: Metered, what: str, slow: SlowOperation) -> None:
        self._latest.append(slow)
        if client.now - self._logged < PAUSE:
            self._unlogged += 1
            return
        by = ''.join([', %s %r' % (name, text) for name, text in (
            ('user', slow.user), ('description', slow.description)) if text])
        others = '; %d more since the last report' % self._unlogged if self._unlogged else ''
        client.log('slow %s: %.2f s (%s)%s%s', what, slow.microseconds / 1e6, slow.where, by,
                   others)
        self._logged, self._unlogged = client.now, 0


def _stalled(client: Metered, source: Peer | None, seconds: float,
             named: Container[str] = ()) -> str:
    """Name the storages that have stalled during a read, other than the one that answered."""
    ids = [id for id in client.links.stalled_since(client.now - seconds)
           if id not in named and (source is None or id != source.id)]
    return ', while %s stalled' % ', '.join(ids) if ids else ''


def _gil_share(seconds: float) -> str:
    return ' (%.2f s %s)' % (seconds, GIL) if seconds >= SHOWN else ''


def _parts(seconds: float, spent: Spent | None, behind: str | None = None,
           missed: bool = False, gil: float = 0.0) -> str:
    """Break `seconds` down, into parts that never exceed it whatever storages claim.  Time that no
    storage has measured is attributed to the waits for the `gil`, and then to the network or a
    queue, unless nodes were `missed`."""
    if missed:
        remainder = 'for missing nodes'
    elif gil > CONTENDED * seconds:
        remainder = 'network, queue or GIL'
    else:
        remainder = 'network or queue'
    lock, disk, fsync = [microseconds / 1e6 for microseconds in spent or NOTHING]
    found = []
    claimed = {
        'for a lock held by %s' % (behind or 'others'): lock,
        'disk': disk,
        'fsync': fsync,
        GIL: gil,
        remainder: inf,
    }
    for name, part in claimed.items():
        part = min(part, seconds)
        seconds -= part
        if part >= SHOWN:
            found.append('%.2f s %s' % (part, name))
    return ': ' + ', '.join(found) if found else ''
