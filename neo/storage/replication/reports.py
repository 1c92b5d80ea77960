"""What the operator and the primary learn about the replication to this storage."""
from collections.abc import Collection

from ...cluster.formatting import rows_text
from ...protocol import limits
from ...protocol.packets import FillProgress
from ..base import StorageBase
from ..conditions import Conditions
from .peers.sources import Sources

NOT_COPIED = 'stalled replication'      # condition


class Progress:
    """The primary starts no pack while it receives these reports."""

    def __init__(self, node: StorageBase) -> None:
        self._node = node
        self.restart()

    def restart(self) -> None:
        self.bytes = 0
        self.requested: set[int] = set()        # partitions
        self._reported_at: float | None = None

    def is_due(self) -> bool:
        at = self._reported_at
        return at is None or self._node.now - at >= limits.PROGRESS_INTERVAL

    def report(self, left: Collection[int], partly: float) -> None:
        """Report that the partitions `left` are unfinished, and add up to `partly` whole ones."""
        node = self._node
        self._reported_at = node.now
        self.requested.update(left)
        done = len(self.requested) - len(left) + partly
        node.send(node.master, FillProgress(
            len(left), self.bytes, int(1000 * done / max(1, len(self.requested)))))


class Stall:
    """The condition that says why replication does not advance."""

    def __init__(self, node: StorageBase, conditions: Conditions, sources: Sources) -> None:
        self._node, self._conditions, self._sources = node, conditions, sources
        self._since: float | None = None        # there has been no source

    def no_source(self, partitions: Collection[int]) -> None:
        if self._since is None:
            self._since = self._node.now
        elif self.is_long():
            self.report('cannot replicate %s: %s' % (
                rows_text(sorted(partitions)), self._sources.describe(partitions)))

    def is_long(self) -> bool:
        return self._since is not None and self._node.now - self._since >= limits.SILENCE_TOLD

    def end(self) -> None:
        self._since = None
        self.report('')

    def report(self, text: str) -> None:
        self._conditions.update(NOT_COPIED, text)
