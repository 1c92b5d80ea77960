"""Notices that deletion in a bucket makes no progress, without knowing why
(docs/design/buckets.md)."""
from ....cluster.formatting import duration
from ....cluster.notes.declared import DELETION_PROGRESS, DeletionWait
from ....protocol.types import BlobSettings, Swept
from ...notes import Notes
from .deletion_status import Prefix

SHORTEST_STALL = 60             # seconds: a store's clock is too coarse for short grace periods
OVERDUE = 2 * 86400             # seconds in which a round that is due must end


class Progress:
    """The waits are in a note, because a grace period may outlast several primaries."""

    def __init__(self, notes: Notes, now: float) -> None:
        self._notes, self._began = notes, now
        self._ended: dict[bytes, float] = {}    # the last round in each prefix

    def _waits(self) -> dict[str, DeletionWait]:
        return {wait.bucket: wait for wait in self._notes.read(DELETION_PROGRESS)}

    def restart(self, now: float) -> None:
        self._began, self._ended = now, {}
        self._notes.put(DELETION_PROGRESS)

    def round_ended(self, bucket: bytes, result: Swept, settings: BlobSettings, now: float,
                    has_lone_copy: bool) -> None:
        passed = max(0, now - self._ended.get(bucket, self._began))
        self._ended[bucket] = now
        if result.failure or has_lone_copy:     # each has a message of its own
            return
        waits = self._waits()
        id = bucket.hex()
        before = waits.get(id, DeletionWait(id))
        if result.owner:
            advances = bucket != settings.current
        else:
            reaches_pins = result.pinned == result.condemned or result.pinned > before.pinned
            advances = bool(result.deleted or reaches_pins and not result.blocked)
        # An object needs several rounds, however long they take.
        waited = before.milliseconds + int(1000 * min(passed, settings.grace / 2))
        waits[id] = DeletionWait(id, 0 if advances else waited, result.pinned)
        self._notes.put(DELETION_PROGRESS, *[wait for wait in waits.values()
                                             if wait.milliseconds or wait.pinned])

    def stall(self, bucket: bytes, prefix: Prefix, grace: int, now: float) -> str:
        """Return how deletion has stalled in this prefix, or ''."""
        overdue = now - max(prefix.due, self._began)
        if overdue > OVERDUE:
            return 'no round has ended for %s. Check the admin nodes' % duration(int(overdue))
        id = bucket.hex()
        waited = self._waits().get(id, DeletionWait(id)).milliseconds // 1000
        if waited < max(2 * grace, SHORTEST_STALL):
            return ''
        if prefix.result and prefix.result.owner:
            return 'it belongs to %s. Take it over, or use another prefix' % prefix.result.owner
        return ('no unreferenced object was deleted for %s. Check the log of the primary, the'
                ' clock of the store, and that nothing else changes the prefix' % duration(waited))
