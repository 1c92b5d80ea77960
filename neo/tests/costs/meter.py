"""Counts what a client's work costs, in ways that do not depend on when answers arrive."""
import gc
import sys
import threading
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from types import FrameType
from typing import Any

from ...cluster.nodes.node import Node
from ...runtime.threads import blocking
from ...runtime.threads.threaded import ThreadedNode
from ..daemons import DEADLINE

ASK = Node.ask.__code__
SEND = Node.send.__code__
RUN = ThreadedNode.run.__code__
ARRIVED = blocking.BlockingConnection.arrived.__code__      # never waits
# Timers and the pools of ids send these.
BACKGROUND = {'Ping', 'TakeOids', 'TakeTtids', 'ConflictsMet', 'HoldHistory', 'TableTaken',
              'UndosTaken'}


@dataclass
class Cost:
    sent: Counter[str] = field(default_factory=Counter)     # by packet; 'reader' for all to readers
    trips: int = 0          # the longest chain of requests, each sent after awaiting the last one
    ahead: int = 0          # requests to readers before the first wait
    calls: int = 0          # outside the runtime, whose polling depends on timing
    retained: int = 0       # blocks of memory


class Meter:
    """Sees the calling thread, and the background threads of the clients that it watches."""

    def __init__(self) -> None:
        self._cost: Cost | None = None
        self._trip_of: dict[object, int] = {}       # by operation or socket
        self._vote_trip = 0
        gc.collect()
        gc.freeze()                     # collections skip what earlier tests have left

    def watch(self, storage: Any) -> None:
        installed = threading.Event()
        storage._access.later(lambda: sys.setprofile(self._event))
        storage._access.later(installed.set)
        assert installed.wait(DEADLINE)

    def __call__(self, work: Callable[..., object], *arguments: Any) -> Cost:
        cost = Cost()
        self._vote_trip = 0
        gc.collect()
        blocks = sys.getallocatedblocks()
        self._cost = cost
        sys.setprofile(self._event)
        try:
            work(*arguments)
        finally:
            sys.setprofile(None)
            self._cost = None
            self._trip_of.clear()
            gc.collect()
            cost.retained = sys.getallocatedblocks() - blocks
        return cost

    def _event(self, frame: FrameType, event: str, argument: Any) -> None:
        cost = self._cost
        if cost is None:
            return
        code = frame.f_code
        if event in ('call', 'c_call') and '/neo/runtime/' not in code.co_filename:
            cost.calls += 1
        if event == 'call' and (code is ASK or code is SEND):
            self._sending(cost, frame.f_locals['packet'], frame.f_locals.get('context'))
        elif event == 'return' and code is RUN:
            cost.trips = max(cost.trips, self._vote_trip, self._trip_of.get(argument, 0))
        elif event == 'c_call' and type(getattr(argument, '__self__', None)) is blocking._Socket:
            if argument.__name__ == 'send':
                cost.sent['reader'] += 1
                cost.ahead += not cost.trips
                self._trip_of[argument.__self__] = cost.trips + 1
            elif argument.__name__.startswith('recv') and code is not ARRIVED:
                cost.trips = max(cost.trips, self._trip_of.get(argument.__self__, 0))

    def _sending(self, cost: Cost, packet: object, context: object) -> None:
        name = type(packet).__name__
        if name not in BACKGROUND:
            cost.sent[name] += 1
        if name == 'Vote':              # its context is not the operation that is awaited
            self._vote_trip = cost.trips + 1
        elif context is not None:
            self._trip_of[context] = cost.trips + 1
