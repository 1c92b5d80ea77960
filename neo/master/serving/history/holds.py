"""What holds automatic packs back (docs/design/policies.md, "Automatic packs").

A hold at a tid keeps everything that is needed to read the database at that tid or later.  Backups
and standbys report theirs.  Clients are asked for their snapshots just before a pack.
"""
from collections.abc import Callable, Iterable
from contextlib import suppress
from math import inf
from typing import Any, NamedTuple

from ....cluster.ids import standby_key
from ....cluster.nodes.context import Gathering
from ....cluster.nodes.node import Node, Peer, Refused, refused
from ....cluster.nodes.roles import READER
from ....cluster.table.policies import KEEP_HISTORY, POLICIES
from ....protocol.limits import MAX_STANDBYS, PEER_TIMEOUT, HoldLimits
from ....protocol.packets import HoldHistory, Identify, OldestSnapshot
from ....protocol.types import MAX_TID, Backup, ErrorCode, HoldKind
from ....protocol.versions import OLDEST
from ...last_backup import Backups
from ...members import Members
from ...notes import Notes
from ...tables import Tables
from ..commit.tids import Clock, Transactions
from .remembered_copies import Progress, RememberedCopies

RELEASED = 'released backup'    # note: its tid and time
AWAY = 16                       # holds of disconnected clients that are kept apart


class Hold(NamedTuple):
    """A hold is ignored from the time `until` on.  If that is the end of a `limit`, in seconds, the
    operator is warned before."""
    holder: str
    tid: int
    until: float = inf
    limit: float = 0.0


class Holds:
    """The holds of one term."""

    def __init__(self, node: Node, members: Members, tables: Tables, transactions: Transactions,
                 clock: Clock, backups: Backups, notes: Notes, limits: HoldLimits) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._transactions, self._clock, self._backups = transactions, clock, backups
        self._notes, self._limits = notes, limits
        self._snapshots: dict[Peer, Hold] = {}
        self._asked: dict[Peer, float] = {}             # since when each owes an answer
        self._running: dict[Peer, Progress] = {}        # backups and exports
        self._writing_to: dict[Peer, int] = {}          # the keys of their directories
        self._importers: dict[Peer, None] = {}
        self._standbys = RememberedCopies(notes, 'standbys', limits.standby, self.now())
        self._directories = RememberedCopies(notes, 'directories', limits.backup, self.now())
        self._unheard = set(self._standbys.by_key)      # in this term
        self._away: list[Hold] = []     # ordered by `until` and by tid
        if transactions.last_told:
            self._leave('clients that may still reconnect', 0)

    def now(self) -> float:
        return self._clock.cautious_time()

    # -- what is held ---------------------------------------------------------------------------
    def copies(self, kept: int) -> list[Hold]:
        """Return the holds of backups and standbys, including those beyond their limit, which comes
        on top of the `kept` seconds of keep-history."""
        limits, last, table = self._limits, self._last_backup(), self._tables.in_force
        self._running = {peer: self._advanced(copy, copy.tid)
                         for peer, copy in self._running.items()}
        upstream = standby_key(table.upstream.cluster_id) if table.follows else None

        def hold(holder: str, tid: int, time: float, limit: float) -> Hold:
            return Hold(holder, tid, time + kept + limit, limit)
        last_backup = [hold('the last backup', last.tid, last.time, limits.backup)] if last else []
        directories = [hold('backup directory %08x' % key, *copy, limits.backup)
                       for key, copy in self._directories.by_key.items()
                       if not last or copy.tid != last.tid]
        running = [
            hold('the backup or export by ' + self._members.describe(peer.id), *copy, limits.backup)
            for peer, copy in self._running.items()]
        standbys = [hold('standby %08x' % key, *copy, limits.standby)
                    for key, copy in self._standbys.by_key.items() if key != upstream]
        return last_backup + directories + running + standbys

    def standby_progress(self) -> dict[int, tuple[int, float]]:
        """Return, by key, how far each standby within its limit has itself copied, and since when.
        """
        kept = POLICIES[KEEP_HISTORY].of(self._tables.in_force.policies) or 0
        return {key: (copy.tid, copy.time) for key, copy in self._standbys.by_key.items()
                if self.now() < copy.time + kept + self._limits.standby}

    def unheard_standby(self) -> str:
        """Return a standby that still holds packs back but has not reported in this term, or ''.
        The former upstream counts only once it has replicated something from this cluster."""
        table = self._tables.in_force
        kept, upstream = POLICIES[KEEP_HISTORY].of(table.policies) or 0, table.upstream
        former = upstream and (standby_key(upstream.cluster_id), upstream.whole)
        return min(['standby %08x' % key for key, copy in self._standbys.by_key.items()
                    if key in self._unheard and (key, copy.tid) != former
                    and self.now() < copy.time + kept + self._limits.standby], default='')

    def not_upgraded(self) -> tuple[list[int], list[int]]:
        """Return the keys of the backup directories, and of the standbys, that still hold packs
        back and need the formats of the previous release."""
        table, limits = self._tables.in_force, self._limits
        since = self.now() - (POLICIES[KEEP_HISTORY].of(table.policies) or 0)
        return (self._directories.not_upgraded(since - limits.backup),
                self._standbys.not_upgraded(since - limits.standby))

    def _last_backup(self) -> Backup | None:
        last = self._backups.last
        return last if last and (last.tid, int(last.time)) != self._notes.get(RELEASED) else None

    def of_importers(self) -> list[Hold]:
        """Return the holds of importers, which no `poll` changes."""
        return [Hold('the import by ' + self._members.describe(peer.id), 0)
                for peer in self._importers]

    def snapshots(self) -> list[Hold]:
        """Return the holds of all clients, as of the last `poll` or their disconnection."""
        overdue = self.now() - self._limits.snapshot
        away = [hold for hold in self._away if hold.until > self.now()]
        connected = [self._of_client(peer) for peer in self._members.clients.values()
                     if self._asked.get(peer, inf) > overdue]
        return away + connected

    def _of_client(self, peer: Peer) -> Hold:
        name = self._members.describe(peer.id)
        return self._snapshots.get(peer) or Hold('a snapshot of ' + name, 0)

    def for_copies(self) -> int:
        """Return the tid up to which all backups and standbys have everything, or MAX_TID."""
        now, kept = self.now(), POLICIES[KEEP_HISTORY].of(self._tables.in_force.policies) or 0
        return min([hold.tid for hold in self.copies(kept) if hold.until > now], default=MAX_TID)

    def poll(self, wanted: int, then: Callable[[], None]) -> None:
        """Ask all clients for their snapshots below `wanted`, and call `then` once: when all have
        answered, or after a timeout.  The term may have ended by then."""
        def done(node: Node, answers: dict[Peer, Any]) -> None:
            then()

        def expired(node: Node) -> None:
            if asking.waiting:
                asking.cancel()
                then()
        asking = self._ask(self._members.clients.values(), wanted, done)
        if asking.waiting:      # one timer for each caller
            self._node.set_timer('snapshots for ' + then.__qualname__,
                                 self._node.now + PEER_TIMEOUT / 4, expired)

    def _ask(self, clients: Iterable[Peer], wanted: int, done: Callable[..., None]) -> 'Asking':
        question = OldestSnapshot(wanted, int(self._limits.snapshot))
        questions = {peer: question for peer in clients if peer not in self._asked}
        asking = Asking(self._node, questions, done, self._answered)
        self._asked.update(dict.fromkeys(asking.waiting, self.now()))
        return asking

    def _answered(self, peer: Peer, answer: OldestSnapshot.Answer) -> None:
        self._asked.pop(peer, None)
        if peer in self._snapshots:
            limit = self._limits.snapshot
            self._snapshots[peer] = Hold(
                self._snapshots[peer].holder, answer.tid,
                self.now() + limit - min(answer.age, limit), limit)

    # -- clients --------------------------------------------------------------------------------
    def joined(self, peer: Peer, packet: Identify, last_shown: int) -> None:
        """A client that has been connected before may have snapshots of any age.  It is asked at
        once, because a forked process may exit before the next `poll`, and leave its hold."""
        self._snapshots[peer] = Hold('a snapshot of ' + self._members.describe(peer.id),
                                     last_shown if packet.cluster_id is None else 0)
        if (packet.cluster_id is not None
                and self._tables.in_force.policies.keep_history is not None):
            self._ask([peer], 0, lambda node, answers: None)

    def lost(self, peer: Peer) -> None:
        """Keep a client's holds while it may reconnect, and ask for the outcome of its commits."""
        tid = self._of_client(peer).tid
        if peer in self._running:
            tid = min(tid, self._running.pop(peer).tid)
        self._leave('the disconnected client ' + peer.id,
                    0 if peer in self._importers else tid)
        self._snapshots.pop(peer, None)
        self._asked.pop(peer, None)
        self._importers.pop(peer, None)
        self._writing_to.pop(peer, None)

    def promoted(self, upstream: bytes, last: int) -> None:
        """The former upstream cluster may return as a standby, with everything up to `last`.  That
        replaces a hold from its own time as a standby."""
        key, policies = standby_key(upstream), self._tables.in_force.policies
        if policies.keep_history is not None or key in self._standbys.by_key:
            self._standbys.remove(key)      # so that the new hold is noted before this term ends
            with suppress(Refused):
                self._hold_for_standby(key, last, OLDEST)

    def has_standbys(self) -> bool:
        return bool(self._standbys.by_key)

    def awaits_standby(self) -> bool:
        """Return whether a remembered standby has not reported in this term."""
        return bool(self._unheard)

    def has_importers(self) -> bool:
        return bool(self._importers)

    def imported(self) -> None:
        """An import may continue after a pause."""
        self._leave('an import', 0)

    def _leave(self, holder: str, tid: int) -> None:
        if tid < MAX_TID:
            away = [hold for hold in self._away if hold.until > self.now() and hold.tid < tid]
            if len(away) == AWAY:
                holder, tid = away.pop()[:2]
            self._away = [*away, Hold(holder, tid, self.now() + self._limits.reconnect)]

    def hold(self, peer: Peer, packet: HoldHistory) -> None:
        """Raises Refused."""
        tid = packet.tid
        if packet.kind == HoldKind.SNAPSHOT:
            before = self._of_client(peer)
            self._snapshots[peer] = before._replace(
                tid=MAX_TID if tid is None else min(tid, before.tid))
        elif packet.kind == HoldKind.STANDBY:
            self._hold_for_standby(packet.key, tid, packet.version)
        elif tid is None:
            (self._running if packet.kind == HoldKind.BACKUP else self._importers).pop(peer, None)
        elif packet.kind == HoldKind.BACKUP:
            self._running[peer] = self._advanced(self._running.get(peer), tid)
            self._writing_to[peer] = packet.key
        elif peer.role == READER:
            raise Refused(ErrorCode.READ_ONLY, "this client's certificate is read-only")
        else:
            self._importers[peer] = None

    def backed_up(self, peer: Peer, backup: Backup) -> None:
        """Hold the history for the directory in which this client has completed a backup."""
        key = self._writing_to.get(peer)
        if key:     # beyond the limit, it only counts as the last backup
            progress = Progress(backup.tid, min(backup.time, self.now()))
            self._directories.put(key, progress, peer.version)

    def release(self, holder: str) -> str:
        """End the hold of a retired copy, and return its description.  Raises Refused."""
        last, directories = self._last_backup(), self._directories
        if holder == 'backup' and last:
            self._notes.put(RELEASED, last.tid, int(last.time))
            for key in [key for key, copy in directories.by_key.items() if copy.tid == last.tid]:
                directories.remove(key)
            return 'the last backup'
        named = {'%08x' % key: (kind, copies, key) for kind, copies in (
            ('backup directory ', directories), ('standby ', self._standbys))
            for key in copies.by_key}
        if holder in named:
            kind, copies, key = named[holder]
            copies.remove(key)
            return kind + holder
        known = ['backup'] * bool(last) + sorted(named)
        raise refused('%s', 'there is no such hold: use one of ' + ', '.join(known) if known
                      else 'there is no hold of a backup or a standby')

    def _advanced(self, before: Progress | None, tid: int) -> Progress:
        if before is not None and before.tid == tid < self._transactions.last_told:
            return before
        return Progress(tid, self.now())

    def _hold_for_standby(self, key: int, tid: int | None, version: int) -> None:
        self._unheard.discard(key)
        if tid is None:
            self._standbys.remove(key)
            return
        progress = self._advanced(self._standbys.by_key.get(key), tid)
        if not self._standbys.put(key, progress, version):
            raise refused('the history is already held for %d standbys, which is the limit',
                          MAX_STANDBYS)


class Asking(Gathering):
    """Passes on each answer at once, so that a hold that follows it is not overwritten."""

    __slots__ = '_on_answer',

    def __init__(self, node: Node, questions: dict[Peer, Any], done: Callable[..., None],
                 on_answer: Callable[[Peer, Any], None]) -> None:
        self._on_answer = on_answer
        super().__init__(node, questions, done)

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        if type(answer) is OldestSnapshot.Answer:
            self._on_answer(peer, answer)
        super().answered(node, peer, answer)
