"""When a pack rewrites the database file, and what the log says (docs/design/rewriting.md)."""
from math import inf

from ..cluster.balancing.nearly_full import low_space
from ..protocol.limits import KiB
from ..protocol.types import Pack
from .base import CLEAN, StorageBase
from .conditions import Conditions
from .engine.interface import BrokenData, Rewrite, RewriteOrder
from .replication.cleanup import LEFTOVERS

IN_PLACE = 32 * KiB     # written to remove one revision in place
RETRY = 8               # after an obstacle, the pack removes so many times more before it retries


class Rewrites:
    """Each pack begins in place, so that small ones pay nothing for the decision."""

    def __init__(self, node: StorageBase, conditions: Conditions) -> None:
        self._node, self._conditions = node, conditions
        self._rewrite: Rewrite | None = None
        self.reset()

    def reset(self) -> None:
        if self._rewrite is not None:
            self._rewrite.abandon('the pack was interrupted')
            self._rewrite = None
        self.way = ''                   # for the log, once a rewrite has ended
        self.share = 0.0                # of a rewrite, unless it was abandoned
        self._due: float = self._node.amounts.rewrite_least // IN_PLACE     # revisions removed

    def is_due(self, pack: Pack, partitions: tuple[int, ...], removed: int) -> bool:
        """Return whether the next slice belongs to a rewrite, which this may begin."""
        node = self._node
        others_remove = CLEAN in node.background or LEFTOVERS in node.background
        if self._rewrite is None and removed >= self._due and not others_remove:
            _, size = node.disk()
            self._rewrite = node.engine.begin_rewrite(RewriteOrder(
                pack, node.placement, partitions, node.amounts.rewrite_least,
                low_space(size or 0), node.amounts.bulk_run))
            if self._rewrite is not None:
                self._due = RETRY * removed + 1
        return self._rewrite is not None

    def slice(self, amount: int) -> Rewrite:
        node, rewrite = self._node, self._rewrite
        assert rewrite is not None
        if rewrite.removed is not None:
            self.way = 'by rewriting the file'
            self._rewrite, self._due = None, inf
        elif rewrite.obstacle:
            self._fall_back(rewrite.obstacle)
        else:
            try:
                node.engine.rewrite(amount)
            except BrokenData as error:
                self._conditions.broken(error)
                self._due = inf
            if rewrite.share and not self.share:
                node.log('the pack rewrites the database file, because there is much to remove')
            self.share = rewrite.share
        return rewrite

    def _fall_back(self, obstacle: str) -> None:
        way = 'in place, because ' + obstacle
        if obstacle == Rewrite.TOO_LITTLE:
            self._due = inf
            way = self.way or way       # an earlier obstacle explains why little is left
        elif way != self.way or self.share:
            self._node.log('the pack continues %s', way)
        self._rewrite, self.way, self.share = None, way, 0.0
