"""How far standbys and backup directories have copied, which outlasts connections and terms."""
from typing import NamedTuple

from ....cluster.table.cluster_version import CURRENT, PREVIOUS, RELEASES
from ....protocol.limits import MAX_STANDBYS
from ...notes import Notes

NOTE_EVERY = 60.0               # seconds; an older note holds more


class Progress(NamedTuple):
    """A copy has everything up to `tid`; it last advanced, or lacked nothing, at `time`."""
    tid: int
    time: float


class RememberedCopies:
    """The note `name` has the key, tid and time of each copy.  Its hold lasts `limit` seconds.
    Its texts name the release of each.  NEO 2.2 drops them, so they do not outlast a downgrade."""

    def __init__(self, notes: Notes, name: str, limit: float, now: float) -> None:
        self._notes, self._name, self._limit = notes, name, limit
        numbers = notes.get(name)[:3 * MAX_STANDBYS]
        self.by_key = {key: Progress(tid, min(time, now)) for key, tid, time in zip(
            numbers[::3], numbers[1::3], numbers[2::3])}
        self._noted = dict(self.by_key)
        self._releases = {key: release for (release,), (key, _, _) in notes.records(name, 1, 3)}

    def not_upgraded(self, since: float) -> list[int]:
        """Return the keys of the copies that need older formats, and were active `since` then."""
        return sorted([key for key, copy in self.by_key.items()
                       if self._releases.get(key) != CURRENT and copy.time > since])

    def put(self, key: int, progress: Progress, version: int) -> bool:
        """Record a copy's progress.  Return False if too many others still hold."""
        copies = self.by_key
        if key not in copies and len(copies) >= MAX_STANDBYS:
            oldest = min(copies, key=lambda key: copies[key].time)
            if progress.time - copies[oldest].time < self._limit:
                return False
            del copies[oldest]
        copies[key], noted = progress, self._noted.get(key)
        if self._releases.get(key) != RELEASES[version]:
            self._releases[key], noted = RELEASES[version], None
        # Only the time changes in an idle cluster.
        if noted is None or progress.tid < noted.tid or progress.time - noted.time >= (
                NOTE_EVERY if progress.tid != noted.tid else self._limit / 100):
            self._note()
        return True

    def remove(self, key: int) -> None:
        self.by_key.pop(key, None)
        self._note()

    def _note(self) -> None:
        self._noted = dict(self.by_key)
        self._releases = {key: self._releases.get(key, PREVIOUS) for key in self.by_key}
        self._notes.put_records(self._name, [
            ((self._releases[key],), (key, copy.tid, int(copy.time)))
            for key, copy in self.by_key.items()])
