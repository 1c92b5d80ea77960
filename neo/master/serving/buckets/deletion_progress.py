"""Notices that deletion in a bucket makes no progress, without knowing why
(docs/design/buckets.md)."""
from typing import NamedTuple

from ....cluster.formatting import duration
from ....protocol.types import BlobSettings, Swept
from ...notes import Notes
from .deletion_status import Prefix

NOTE = 'deletion progress'
SHORTEST_STALL = 60             # seconds: a store's clock is too coarse for short grace periods
OVERDUE = 2 * 86400             # seconds in which a round that is due must end


class Wait(NamedTuple):
    """The time without progress, and the number of `pinned` objects in the last round."""
    milliseconds: int = 0
    pinned: int = 0


class Progress:
    """The waits are in a note, because a grace period may outlast several primaries."""

    def __init__(self, notes: Notes, now: float) -> None:
        self._notes, self._began = notes, now
        self._ended: dict[bytes, float] = {}    # the last round in each prefix

    def _waits(self) -> dict[str, Wait]:
        return {id: Wait(*numbers) for (id,), numbers in self._notes.records(NOTE, 1, 2)}

    def restart(self, now: float) -> None:
        self._began, self._ended = now, {}
        self._notes.put(NOTE)

    def round_ended(self, bucket: bytes, result: Swept, settings: BlobSettings, now: float) -> None:
        passed = max(0, now - self._ended.get(bucket, self._began))
        self._ended[bucket] = now
        if result.failure:
            return
        waits = self._waits()
        before = waits.get(bucket.hex(), Wait())
        if result.owner:
            advances = bucket != settings.current
        else:
            reaches_pins = result.pinned == result.condemned or result.pinned > before.pinned
            advances = bool(result.deleted or reaches_pins and not result.blocked)
        # An object needs several rounds, however long they take.
        waited = before.milliseconds + int(1000 * min(passed, settings.grace / 2))
        waits[bucket.hex()] = Wait(0 if advances else waited, result.pinned)
        self._notes.put_records(NOTE, [((id,), tuple(wait)) for id, wait in waits.items()
                                       if any(wait)])

    def stall(self, bucket: bytes, prefix: Prefix, grace: int, now: float) -> str:
        """Return how deletion has stalled in this prefix, or ''."""
        overdue = now - max(prefix.due, self._began)
        if overdue > OVERDUE:
            return 'no round has ended for %s. Check the admin nodes' % duration(int(overdue))
        waited = self._waits().get(bucket.hex(), Wait()).milliseconds // 1000
        if waited < max(2 * grace, SHORTEST_STALL):
            return ''
        if prefix.result and prefix.result.owner:
            return 'it belongs to %s. Take it over, or use another prefix' % prefix.result.owner
        return ('no unreferenced object was deleted for %s. Check the log of the primary, the'
                ' clock of the store, and that nothing else changes the prefix' % duration(waited))
