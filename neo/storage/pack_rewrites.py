"""When a pack rewrites the database file, and what the log says (docs/design/rewriting.md)."""
from math import inf

from ..cluster.balancing.nearly_full import low_space
from ..cluster.nodes.node import Peer
from ..protocol.limits import KiB
from ..protocol.types import Pack
from .base import CLEAN, StorageBase
from .conditions import Conditions
from .engine.interface import BrokenData, Rewrite, RewriteOrder
from .replication.cleanup import LEFTOVERS

IN_PLACE = 32 * KiB     # written to remove one revision in place
RETRY = 8               # after an obstacle, the pack removes so many times more before it retries
EARLY = 'early rewrite'         # background work
NOTICE_TIMEOUT = 600.0  # seconds from the last announcement of a pack to its beginning
# Revisions.  A stage with quick slices raises the amount far beyond what the next one can do.
LARGEST_SLICE = 5000


class Rewrites:
    """A pack begins in place unless it was announced, so small ones pay nothing to decide."""

    def __init__(self, node: StorageBase, conditions: Conditions) -> None:
        self._node, self._conditions = node, conditions
        self._rewrite: Rewrite | None = None
        self.early: Rewrite | None = None       # for a pack that has only been announced
        self._notice: tuple[Peer, int] | None = None    # its client and tid
        self.reset()

    def reset(self) -> None:
        if self._rewrite is not None:
            self._rewrite.abandon('the pack was interrupted')
            self._rewrite = None
        self.way = ''                   # for the log, once a rewrite has ended
        self.share = 0.0                # of a rewrite, unless it was abandoned
        self._due: float = self._node.amounts.rewrite_least // IN_PLACE     # revisions removed

    def expect(self, client: Peer, pack: Pack) -> None:
        """Begin an early rewrite, at most once for each collection."""
        self._expires = self._node.now + NOTICE_TIMEOUT
        if self.early is None and self._notice != (client, pack.tid):
            self._notice = client, pack.tid
            self.early = self._begin(pack, tuple(sorted(self._node.readable)))
            self.resume_early()

    def resume_early(self) -> None:
        if self.early is not None:
            self.early.is_early = True
            self._node.want_slices(EARLY)

    def early_slice(self, amount: int) -> None:
        assert self.early is not None and self._notice is not None
        node = self._node
        client, _ = self._notice
        node.lazily()
        if self.early.obstacle or client.connection not in node.peers or node.now > self._expires:
            self.end_early()
            return
        self._advance(self.early, min(amount, LARGEST_SLICE))
        if self.early.is_ready:
            node.no_slices(EARLY)

    def end_early(self) -> None:
        self._node.no_slices(EARLY)
        if self.early is not None:
            self.early.abandon('the announced pack has not begun')
            self._node.durable()        # only a commit lets the engine begin another one
            self.early = None

    def _early_fits(self, pack: Pack, partitions: tuple[int, ...]) -> bool:
        """A rewrite does not notice collections that are later than its own pack."""
        (tid, _, collected), placement, announced, *_ = self._order
        return (placement == self._node.placement and announced == partitions
                and tid == pack.tid and collected <= pack.collected <= max(tid, collected))

    def is_due(self, pack: Pack, partitions: tuple[int, ...], removed: int) -> bool:
        """Return whether the next slice belongs to a rewrite, which this may begin."""
        if self.early is not None and self._early_fits(pack, partitions):
            self.early.is_early = False
            self._rewrite, self.early = self.early, None
        self.end_early()
        if self._rewrite is None and removed >= self._due:
            self._rewrite = self._begin(pack, partitions)
            if self._rewrite is not None:
                self._due = RETRY * removed + 1
        return self._rewrite is not None

    def _begin(self, pack: Pack, partitions: tuple[int, ...]) -> Rewrite | None:
        node = self._node
        if CLEAN in node.background or LEFTOVERS in node.background:    # they remove rows too
            return None
        _, size = node.disk()
        self._order = RewriteOrder(pack, node.placement, partitions, node.amounts.rewrite_least,
                                   low_space(size or 0), node.amounts.bulk_run)
        return node.engine.begin_rewrite(self._order)

    def slice(self, amount: int) -> Rewrite:
        rewrite = self._rewrite
        assert rewrite is not None
        if rewrite.removed is not None:
            self.way = 'by rewriting the file'
            self._rewrite, self._due = None, inf
        elif rewrite.obstacle:
            self._fall_back(rewrite.obstacle)
        else:
            self._advance(rewrite, amount)
            self.share = rewrite.share
        return rewrite

    def _advance(self, rewrite: Rewrite, amount: int) -> None:
        share = rewrite.share
        try:
            self._node.engine.rewrite(amount)
        except BrokenData as error:
            self._conditions.broken(error)
            self._due = inf
        if rewrite.share and not share:
            self._node.log('the pack rewrites the database file, because there is much to remove')

    def _fall_back(self, obstacle: str) -> None:
        way = 'in place, because ' + obstacle
        if obstacle == Rewrite.TOO_LITTLE:
            self._due = inf
            way = self.way or way       # an earlier obstacle explains why little is left
        elif way != self.way or self.share:
            self._node.log('the pack continues %s', way)
        self._rewrite, self.way, self.share = None, way, 0.0
