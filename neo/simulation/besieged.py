"""One seed with misbehaving peers (strangers.py).

Whatever they send, all other clients are served and all oracles hold.  Some seeds have no other
faults; in those, no process may exit and the primary may not change.
"""
import gc
import sys
from random import Random
from time import perf_counter, process_time
from types import BuiltinFunctionType, CodeType, FunctionType, ModuleType
from typing import Any

from ..admin.node import Admin
from ..cluster.nodes.node import Node
from ..cluster.notes.declared import WAITING_PACK
from ..master.node import Master
from ..master.serving.history.standby_waits import STALLED
from ..protocol.limits import MiB
from ..storage.node import Storage
from .process import Process
from .run import Run
from .strangers import Strangers

SLOW = 2.0                      # CPU seconds that one event may take
SOON = .2                       # seconds
QUIET = .4                      # of the seeds
MOST = 64 * MiB                 # for an honest node, excluding its database
SKIPPED = type, ModuleType, CodeType, BuiltinFunctionType, Process, Random


def timed(node: type[Any], slow: list[str]) -> type[Any]:
    """Return a subclass of `node` that records in `slow` the events that blocked its loop."""
    # Reading the CPU time takes longer than most events, so it is done rarely.
    asked, used = 0.0, 0.0

    class Timed(node):

        def step(self, now: float, event: Any) -> None:
            nonlocal asked, used
            began = perf_counter()
            if began - asked > SOON:
                asked, used = began, process_time()
            super().step(now, event)
            if perf_counter() - began > SLOW:
                took = process_time() - used
                if took > SLOW + SOON:
                    slow.append('%s took %.1f s for %r' % (
                        getattr(self, 'id', self.kind.name), took, event))
    return Timed


class Besieged(Run):

    def __init__(self, seed: int, show: Any = None, seconds: float | None = None,
                 liars: int = 3) -> None:
        rnd = Random('besieged %s' % seed)
        self.quiet = rnd.random() < QUIET
        self.slow: list[str] = []
        super().__init__(seed, show, seconds, not self.quiet, False, nodes={
            'master': timed(Master, self.slow), 'storage': timed(Storage, self.slow),
            'admin': timed(Admin, self.slow)})
        if self.quiet:
            self.operator = self.old = self.backup = None
        # Copies of a liar's writes may differ, because it sends each storage different data.
        self.sim.world.intact = False
        self.strangers = self.sim.strangers = Strangers(self.sim, rnd, liars)
        self.counts = self.strangers.counts

    def _choose_collecting(self, rnd: Random, aimed: bool) -> None:
        """Disable garbage collection: no collector can read what liars write."""

    def _choose_damage(self, rnd: Random, aimed: bool) -> tuple[()]:
        """Disable disk damage, for the same reason."""
        return ()

    def _boot(self) -> None:
        self.strangers.begin()
        super()._boot()

    def _disturb(self) -> None:
        self.strangers.daring = self.faults is not None
        super()._disturb()
        self.strangers.daring = False
        self.strangers.leave()

    def _end(self) -> None:
        self.strangers.end()
        world = self.sim.world
        check_memory(world)
        self._check(self.slow)
        if self.quiet:
            ended = [exit for exit in world.exits if exit[0] in world.permanent()]
            if ended or world.counts['deaths']:
                world.violation('somebody has ended: %s' % ended)
            if len(world.reigns) > 1:
                world.violation('the primary was deposed: %s' % world.reigns)
        super()._end()

    def _await_threads(self) -> None:
        self._wait_for_delayed_pack()
        super()._await_threads()

    def _settle(self) -> None:
        self._wait_for_delayed_pack()
        super()._settle()

    def _wait_for_delayed_pack(self) -> None:
        """A liar may have posed as a standby, for whose return a new primary delays a pack."""
        primary = self.sim.primary()
        if primary is not None and primary.notes.read(WAITING_PACK):
            self._pass(STALLED)


def check_memory(world: Any) -> None:
    for process in world.processes():
        if not process.lies:
            size = held(process.node)
            if size > MOST:
                world.fault('%s keeps %d MiB' % (process.label, size / MiB))


def held(node: Node) -> int:
    """Return the bytes that the node holds, excluding its database."""
    seen = {id(getattr(node, 'engine', None))}
    size, found = 0, [node]
    while found:
        thing = found.pop()
        if id(thing) in seen or isinstance(thing, SKIPPED):
            continue
        seen.add(id(thing))
        size += sys.getsizeof(thing)
        found.extend(thing.__closure__ or () if isinstance(thing, FunctionType)
                     else gc.get_referents(thing))
    return size
