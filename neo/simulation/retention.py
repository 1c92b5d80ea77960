"""Runs with `keep-history`: applications keep snapshots open, which no automatic pack may pass
within their limits."""
from collections.abc import Iterator
from dataclasses import dataclass
from random import Random
from typing import Any

from ..client.core.holds import Hold
from ..client.exception import NEOStorageError, NoObject, NoRevision
from ..protocol.limits import HoldLimits, PackCadence
from .application import REFERRED, load

SHARE = .25                     # of the runs in which it is possible
LOOK = .1                       # seconds between two looks of the oracle
HOLDS = HoldLimits(snapshot=4, backup=8, standby=8, storage=3, reconnect=1.5)
CADENCE = PackCadence(shortest=1, longest=2, least=2000, tick=.2)


@dataclass(eq=False)
class Reader:
    """An open snapshot.  It is no longer `protected` once it has passed a limit."""
    application: Any
    tid: int
    history: bytes
    opened: float
    connected: float            # when its client was last seen at the primary
    protected: bool = True


def keep_history(sim: Any, rnd: Random) -> None:
    """Have a new cluster pack by itself, with limits that a short run reaches."""
    sim.policies = sim.policies._replace(keep_history=rnd.choice([0, 0, 1, 3]))
    sim.amounts = sim.amounts._replace(holds=HOLDS, packs=CADENCE)


def choose_retention(sim: Any, seed: object) -> 'Retention | None':
    rnd = Random('retention %s' % seed)
    return Retention(sim, rnd) if rnd.random() < SHARE else None


class Retention:
    """Opens snapshots, and watches the packs.  Those that clients request ignore snapshots."""

    def __init__(self, sim: Any, rnd: Random) -> None:
        self._sim, self._rnd = sim, rnd
        self._readers: list[Reader] = []
        self._packed = 0
        self.active = False
        keep_history(sim, rnd)

    def begin(self) -> None:
        self.active = True
        self._look()

    def end(self) -> None:
        """Open no more snapshots.  The packs have to come to rest by themselves."""
        self.active = False

    def _look(self) -> None:
        world = self._sim.world
        primary = self._sim.primary()
        self._readers = [reader for reader in self._readers if not reader.application.process.dead]
        for reader in self._readers:
            self._check(reader, primary)
        if primary is not None and primary.tables.in_force.packed > self._packed:
            self._packed = primary.tables.in_force.packed
            world.counts['automatic packs'] += self._packed > world.ordered_pack
        if self.active:
            applications = self._sim.applications
            if applications and not self._readers and self._rnd.random() < .1:
                application = applications[self._rnd.choice(sorted(applications))]
                if not application.process.dead:
                    application.spawn(self._read(application))
            world.scheduler.after(LOOK, self._look)

    def _check(self, reader: Reader, primary: Any) -> None:
        now, identity = self._sim.world.now, reader.application.client.identity
        has_expired = (now - reader.connected > HOLDS.reconnect - LOOK
                       or now - reader.opened > HOLDS.snapshot)
        if (has_expired or primary is not None and primary.tables.history != reader.history
                or self._sim.world.ordered_pack > reader.tid):
            reader.protected = False
        if primary is None:
            return
        if any(peer.data.identity == identity for peer in primary.members.clients.values()):
            reader.connected = now
        if reader.protected and primary.tables.newest.packed > reader.tid:
            self._sim.world.violation('an automatic pack up to %d has passed the open snapshot %d'
                                      ' of %s' % (primary.tables.newest.packed, reader.tid,
                                                  reader.application.label))

    def _read(self, application: Any) -> Iterator[Any]:
        """Keep a snapshot open, and read from it.  The oracle `snapshot` checks what is read."""
        client, world, rnd = application.client, self._sim.world, self._rnd
        if client.primary is None or client.invalidations or client.last_tid < client.heard:
            return
        serving = getattr(self._sim.primary(), 'members', None)
        if serving is None or client.id not in serving.clients:
            return
        reader = Reader(application, client.last_tid, client.history, world.now, world.now,
                        client.last_tid >= self._sim.primary().tables.newest.packed)
        client.holds.connections = lambda: [
            Hold(reader.tid, reader) for reader in self._readers
            if reader.application is application]
        self._readers.append(reader)
        for _ in range(rnd.choice([1, 3, 12])):
            yield .5
            if not self.active:
                break
            try:
                yield from load(application, rnd.randrange(REFERRED), reader.tid + 1)
            except (NoObject, NoRevision):
                pass
            except NEOStorageError:
                break
        world.counts['snapshots held' if reader.protected else 'snapshots beyond a limit'] += 1
        if reader in self._readers:
            self._readers.remove(reader)
