"""Which partitions a pack can handle without a scan of all keys (docs/design/history.md).

The *base* of a partition is the last pack that was completely applied to it, provided that only
ordinary commits have changed it since.  The next pack then visits the objects WRITTEN since the
base, and those that were COLLECTED.  Without a base, it must SCAN.
"""
from collections.abc import Collection

from ..protocol.types import MAX_ID, NO_PACK, Pack
from .state import State

SCAN, WRITTEN, COLLECTED = range(3)     # stages


class PackBases:
    """`stage` and `after` are the progress of the partitions that are being packed."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._history, groups = state.pack_bases
        # NO_PACK: the scan is running, and will give the partition a base.
        self._bases = {partition: Pack(*pack)
                       for pack, partitions in groups for partition in partitions}
        self.stage, self.after, since = state.pack_stage
        self._since = Pack(*since)

    def begin(self, partitions: Collection[int]) -> tuple[int, ...]:
        """Return those of the partitions to pack together, which have the same base."""
        if not partitions:
            return ()
        if self._history != self._state.history:    # tids below the base may be used again
            self._history, self._bases = self._state.history, {}
        self._since = since = max([self._bases.setdefault(partition, NO_PACK)
                                   for partition in partitions])
        self._save()
        # After a truncation, a pack can lie above the last transaction.
        self.advance(WRITTEN if since.tid else SCAN, (min(since.tid, since.last), MAX_ID))
        return tuple(sorted(partition for partition in partitions
                            if self._bases[partition] == since))

    def advance(self, stage: int, after: tuple[int, ...]) -> None:
        self.stage, self.after = stage, after
        self._state.put(pack_stage=(stage, after, self._since))

    def may_collect(self, pack: Pack) -> bool:
        """Return whether collected deletions count for this pack that did not for the base."""
        return pack.collected > min(self._since.collected, self._since.last)

    def thousandths(self, pack: Pack, last_oid: int) -> int:
        """Return the progress of the current stage."""
        if self.stage == SCAN:
            return 0
        if self.stage == COLLECTED:
            return int(min(999, 1000 * (self.after[0] + 1) // (last_oid + 2)))
        done: int = 999 * (self.after[0] - self._since.tid) // max(1, pack.tid - self._since.tid)
        return max(0, done)

    def finish(self, partitions: Collection[int], pack: Pack) -> None:
        """Make this pack the base of those that were not forgotten while it ran."""
        self._bases.update({partition: pack for partition in partitions
                            if partition in self._bases})
        self._save()

    def keep(self, partitions: Collection[int]) -> None:
        self.forget(self._bases.keys() - partitions)

    def forget(self, partitions: Collection[int]) -> None:
        if not self._bases.keys().isdisjoint(partitions):
            for partition in partitions:
                self._bases.pop(partition, None)
            self._save()

    def forget_all(self) -> None:
        """Also continue a running pack with a scan."""
        self.keep(())
        if self.stage != SCAN:
            self.advance(SCAN, ())

    def _save(self) -> None:
        groups: dict[Pack, list[int]] = {}
        for partition, pack in sorted(self._bases.items()):
            groups.setdefault(pack, []).append(partition)
        self._state.put(pack_bases=(
            self._history, tuple((pack, tuple(group)) for pack, group in groups.items())))
