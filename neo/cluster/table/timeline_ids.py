"""The id of a timeline records when and why it began (docs/design/restores.md, "What is recorded").

It is thus exactly as durable as the timeline, and survives a primary of an earlier release."""
from enum import IntEnum
from struct import Struct
from typing import NamedTuple, Protocol

from ...protocol.types import MAX_TID
from ..ids import tid_at

LAYOUT = Struct('>QB3s4s')      # the start, the event, MARK, and random bytes
MARK = b'NEO'                   # the ids of earlier releases are all random


class Event(IntEnum):
    """What has begun a timeline.  The numbers are stored."""
    CREATION = 1
    TRUNCATION = 2
    ROLLBACK = 3                # a restore in place that only truncates
    RESTORE = 4                 # one that goes on to copy: the data is incomplete at first
    FORCED_START = 5
    PROMOTION = 6               # a drill or a takeover: the other site may have had later commits
    SWITCHOVER = 7
    FOLLOWING = 8               # a standby has removed what its upstream lacks


class Start(NamedTuple):
    time: int                   # as a tid
    event: Event


class Random(Protocol):
    def randbytes(self, n: int, /) -> bytes: ...


def new_timeline(event: Event, now: float, rnd: Random, former: bytes = b'',
                 last_tid: int = 0) -> bytes:
    """Return the id of a timeline that begins at the Unix time `now`.  Whatever the clock says, it
    starts after the `former` timeline, and after the last tid that the cluster has given."""
    previous = start_of(former)
    time = max(tid_at(now), last_tid + 1, previous.time + 1 if previous else 0)
    return LAYOUT.pack(min(time, MAX_TID), event, MARK, rnd.randbytes(16))


def start_of(history: bytes) -> Start | None:
    """Return None for a timeline that a refresh or an earlier release has begun."""
    if len(history) != LAYOUT.size:
        return None
    time, event, mark, _ = LAYOUT.unpack(history)
    if mark != MARK or event not in list(Event) or not 0 < time <= MAX_TID:
        return None
    return Start(time, Event(event))


def begins_restore(history: bytes) -> bool:
    """Return whether the data of this timeline was incomplete at first."""
    start = start_of(history)
    return start is not None and start.event is Event.RESTORE
