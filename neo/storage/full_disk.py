"""What a storage does when its disk is full: which writes it refuses, when the cluster continues
without it, and when it becomes readable again.

The engine says whether there is space, and keeps promised space until a transaction is locked
(engine/reserved_space.py).  A full storage counts as a failed one: if its partitions have enough
other copies, the primary marks its cells out of date, and clients continue without it
(docs/design/databases.md).
"""
import logging
from collections.abc import Callable, Sequence

from ..cluster.balancing.nearly_full import low_space
from ..cluster.formatting import size_text
from ..cluster.monitoring.problems import read_only_server
from ..cluster.nodes.node import Refused
from ..cluster.table.floor import copies_needed
from ..protocol import limits
from ..protocol.packets import DiskFull
from ..protocol.types import Encoding, ErrorCode, Metadata, Record
from .base import StorageBase
from .commit.transactions import Transactions
from .conditions import Conditions
from .disk_use import DiskUseReports, low_disks
from .engine.interface import Space as DiskSpace
from .notes import known_floor
from .replication.watermarks import Cells

SPACE = 'space'                 # timer
PACKED = 'p'                    # ZODB's status of a transaction that a pack has made
NOT_PROBED = 'the free disk space is unknown, because ?probe=yes does not work (%s)'


def _advice(space: DiskSpace, wanted: int) -> str:
    """Describe the disk, and how the operator can get `wanted` bytes free."""
    missing = wanted - space.free + max(0, space.kept - space.reserved)
    return ('%s has %s free, besides %s kept in reserve and %s promised to open transactions. Free'
            ' %s there, enlarge the disk, add a storage, or remove any history older than N days:'
            ' neoctl pack --days N' % (
                space.path, *map(size_text, (*space[1:4], missing))))


def _is_of_a_pack(records: Sequence[Record], transactions: Sequence[Metadata]) -> bool:
    """Recognize the deletions that a pack has to write before it can free any space."""
    for record in records:
        if record.encoding != Encoding.COLLECTED:
            return False
    return all([transaction.status == PACKED for transaction in transactions])


class Space:
    """`on_room()` is called when a full storage has enough space to catch up."""

    def __init__(self, node: StorageBase, transactions: Transactions, conditions: Conditions,
                 cells: Cells, on_room: Callable[[], None]) -> None:
        self._node, self._transactions, self._conditions = node, transactions, conditions
        self._cells, self._on_room = cells, on_room
        self._reported: tuple[int, str] | None = None   # the free space and the problem
        self.seen: DiskSpace | None = None              # at the last refresh
        self.reports = DiskUseReports(node)
        self._refused_at: float | None = None
        self._refuses = False       # a write to a copy that commits need was refused
        self.full = False           # it ran out of space, and has not caught up yet
        self._full_at = 0.0
        self.without: dict[int, None] = {}      # ttids that continue without this storage

    def promise(self, ttid: int, size: int, records: Sequence[Record],
                transactions: Sequence[Metadata] = (), has_voted: bool = False) -> None:
        """Reserve space for these records and metadata of `size` bytes, or raise Refused."""
        # After a vote, another database may have committed its part.
        may_use_reserve = has_voted or _is_of_a_pack(records, transactions)
        if not self._node.engine.promise(ttid, size, len(records) + len(transactions),
                                         may_use_reserve, records):
            txn = self._transactions.by_ttid.get(ttid)
            oids = [*[record.oid for record in records], *(txn.writes if txn is not None else ())]
            placement = self._node.placement
            raise self._refusal(ttid, size, {*placement.of_oids(oids), *[
                placement.of_tid(ttid if txn.tid is None else txn.tid) for txn in transactions]})

    def _refusal(self, ttid: int, size: int, partitions: set[int]) -> Refused:
        node = self._node
        space = node.engine.space()
        fullest, *_ = low_disks(space) or [space]
        text = 'no space for %s more: %s' % (
            size_text(size), _advice(fullest, size + limits.SPACE_BACK))
        if self._refused_at is None or node.now - self._refused_at >= limits.SPACE_INTERVAL:
            self._refused_at = node.now         # immediate retries are not logged
            node.log('%s', text, level=logging.WARNING)
        has_left = self._leave(partitions)
        self._refuses |= not has_left
        self.refresh()
        if not has_left:
            return Refused(ErrorCode.FULL, text)
        self.without[ttid] = None
        if len(self.without) > limits.MAX_TTIDS_OPEN:
            del self.without[next(iter(self.without))]
        return Refused(ErrorCode.NOT_HERE, text)        # the client continues with the next table

    def check(self, ttid: int) -> None:
        """Refuse the rest of a transaction of which a part was refused."""
        if ttid in self.without:
            raise Refused(ErrorCode.NOT_HERE, 'no space was left for transaction %#x' % ttid)

    def _leave(self, partitions: set[int]) -> bool:
        """Ask the primary to continue without this storage, if these have enough other copies."""
        node = self._node
        readable = node.readable.intersection(partitions)
        needed = copies_needed(node.table, known_floor(node))
        if node.master is None or any(
                len(node.table.readable[partition]) <= needed[partition] for partition in readable):
            return False
        self.be_full()
        if readable:
            node.send(node.master, DiskFull())
        return True

    def be_full(self) -> None:
        """Require, from now on, more space to become readable than to accept writes."""
        self.full, self._full_at = True, self._node.now

    def may_be_read(self) -> bool:
        """Return whether replicated partitions may become readable.  A storage that was full needs
        space left after replicating everything, or it would be full again at once."""
        cells = self._cells
        return not self.full or self.may_replicate() and cells.copied.keys() >= cells.orders.keys()

    def may_replicate(self) -> bool:
        if not self.full:
            return True
        space = self._node.engine.space()
        return space is None or min(space.free, (space.volume or space).free) >= limits.SPACE_BACK

    def _describe(self) -> str:
        if self._refuses:
            return 'disk full: writes to partitions that need this copy are refused'
        if self.full:
            return ('disk full: clients write to the other copies. It catches up once %s is free'
                    % size_text(limits.SPACE_BACK))
        return 'disk nearly full'

    def refresh(self) -> None:
        """Measure the free space, periodically and after a refusal, and warn if it is low."""
        node = self._node
        space = self.seen = node.engine.space()
        self.reports.measured(space)
        self._conditions.lost_files(node.engine.lost_files())
        self._conditions.database_refuses(read_only_server() if node.engine.is_read_only else None)
        if failure := node.engine.probe_failure:
            self._conditions.update('probe', NOT_PROBED % failure)
        if self.full and self.may_replicate():
            if self._cells.complete:
                self._on_room()
            elif node.now - self._full_at >= limits.SPACE_INTERVAL:     # else a table is on its way
                self.full = False
        if low := low_disks(space):
            space = low[0]
            self._refuses &= space.free < limits.SPACE_BACK
            what = self._describe()
            other = ''.join([' (%s is short of space too)' % it.path for it in low[1:]])
            problem = what + space.path + other
            if self._reported is None or self._reported[1] != problem or (  # skip small changes
                    not self._reported[0] / 2 <= space.free <= self._reported[0] * 2):
                self._reported = space.free, problem
                full = self.full or self._refuses
                self._conditions.change_disk('%s: %s' % (what + other, _advice(
                    space, limits.SPACE_BACK if full else low_space(space.size))), full)
        elif self._reported is not None:
            self._reported, self._refuses = None, False
            self._conditions.change_disk('')
        if space is not None or self._reported is not None or self.full or node.engine.wants_calls:
            node.set_timer(SPACE, node.now + limits.SPACE_INTERVAL)
