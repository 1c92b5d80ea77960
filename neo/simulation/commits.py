"""The client's own commit procedure, with notes for the oracles."""
from collections.abc import Callable
from typing import Any

from ZODB.utils import u64

from ..client.commit.procedure import Commit
from ..client.commit.transactions import Unresolved
from ..client.commit.undo import Undo
from ..client.core.operation import LOOK
from ..client.encoding.compression import uncompressed
from ..protocol.limits import CLIENT_PATIENCE, LOCK_PATIENCE
from ..protocol.types import Record
from . import history


class WatchedCommit(Commit):

    def __init__(self, work: Any) -> None:
        self._work = work
        self._attempt = attempt = work.attempt
        self._world = work.application.world
        metadata = ' ', b'user', b'%s %d' % (attempt.kind.encode(), attempt.number), b''
        super().__init__(work.application.access, work, uncompressed, work.application.process.now,
                         metadata, attempt.wanted)

    def undo(self, tid: int) -> list[Record]:
        records = Undo(self, tid, lambda data: False, lambda *blobs: False).run()
        for record in records:
            self._attempt.writes[record.oid] = record.base, self.data_of(record)
            self._work.undone.add(record.oid)
        return records

    def vote(self) -> list[bytes]:
        stored = dict(self._attempt.writes)
        resolved = super().vote()
        merged = {oid for oid, write in self._attempt.writes.items() if write != stored[oid]}
        if merged != set(map(u64, resolved)):
            self._world.violation('%s does not report its resolved conflicts' % self._attempt)
        return resolved

    def collect_votes(self) -> list[Unresolved]:
        self._primary = self.core.primary
        conflicts = super().collect_votes()
        for oid, base, serial, _ in conflicts:
            self._work.history.conflicts.append((self._attempt, oid, base, serial))
        return conflicts

    def _give_up(self, conflict: Unresolved) -> None:
        """If the primary answers in time, the next snapshot must include the conflicting commit."""
        began = self._world.now
        super()._give_up(conflict)
        primary = self.core.primary
        is_connected = primary and primary is self._primary and not self.session.threads.end
        if (is_connected and not primary.silent and self._world.now - began < LOOK / 2
                and self.core.heard < conflict.serial):
            self._work.suspect('%s would be retried without %#x' % (self._attempt, conflict.serial),
                               conflict.serial + 1)

    def _begin_again(self) -> bool:
        self._attempt.state = history.OPEN
        if not super()._begin_again():
            return False
        self._attempt.ttid = self.transaction.ttid
        self._world.counts['transactions begun again'] += 1
        return True

    def finish_attempt(self) -> int:
        if self.transaction.checks != self._attempt.checks:
            self._world.violation('%s finishes without its checks' % self._attempt)
        self._attempt.state = history.FINISHING
        self._attempt.began = self._world.now
        self._attempt.ttid = self.transaction.ttid      # it has chosen one since it began
        return super().finish_attempt()

    def watch_promise(self) -> Callable[[], bool]:
        """Return a function that says whether the vote's promise still holds, which it does as long
        as only masters have stopped or crashed."""
        world = self._world
        voted = self.transaction
        since, readable = world.now, voted.table.readable
        storages = {machine: machine.process for machine in world.machines.values()
                    if machine.name[0] == 'S'}
        is_promised = voted.imposed is None and voted.error is None

        def is_intact() -> bool:
            return (is_promised and world.now - since < CLIENT_PATIENCE
                    and readable == self.core.table.readable
                    and all([machine.process is process for machine, process in storages.items()])
                    and all([machine.disturbed is None or machine.disturbed < since - LOCK_PATIENCE
                             for machine in world.machines.values()]))
        return is_intact
