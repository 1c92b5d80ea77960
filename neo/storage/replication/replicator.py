"""How a storage brings its out-of-date partitions up to date (docs/design/copies.md).

The primary requests replication up to a tid (`Fill`).  Later transactions are written here too, or
follow in another request.  Partitions that lack the same range and have the same source are one
transfer (transfer.py).  After a missed pack, they are then packed here, and purged (purge.py).

Several sources work at once, with one job each.  Their pages are written one per turn, followed by
a pause if clients are active or a rate is set.
"""
from collections.abc import Sequence
from math import inf
from typing import Any

from ...cluster.formatting import rows_text, size_text
from ...cluster.nodes.node import Peer
from ...cluster.table.partition_table import PartitionTable
from ...protocol import limits
from ...protocol.packets import Fill, Filled
from ...protocol.types import ClusterState
from ..base import ACTIVE, StorageBase
from ..commit.transactions import Transactions
from ..conditions import Conditions
from ..engine.interface import COMMIT_ABOVE, BrokenData, Unreadable
from ..pack_slices import PACK, PackSlices
from .blind_writes import Blind
from .bulk_load import BULK, BulkLoad
from .damage import Damage
from .origins import Origins
from .peers.sources import Sources
from .peers.throttle import pause_after
from .purge import Purge
from .repair import Repair
from .reports import Progress, Stall
from .tombstones import Tombstones
from .transfer import Job, NoSpace, Transfer
from .watermarks import Cells

FILL, SOURCES, PACKING = 'fill', 'fill sources', 'fill packing'     # timers
# While no client could wait for it, a commit takes so many bytes of pages, or so many by the
# engine's worst case, which is mostly per record.  Each costs less then.
QUIET_PAGES, QUIET_WORST = 8 * limits.MiB, 128 * limits.MiB
SMALL_PAGE = 64 * 1024          # bytes
WAIT = 0.5                      # seconds until a source is looked for again
# What to do about a damaged database.
RESET = ('If this persists, run `neoctl drop %s`, remove its database (`neostorage --reset` with'
         ' its usual options), start it, and run `neoctl add all`')
REPLACE = 'If this persists, follow docs/operations.md#replace-a-servers-database'


class Filling:

    is_in_server = False        # a neoserver has no `--reset`

    def __init__(self, node: StorageBase, transactions: Transactions, damage: Damage,
                 conditions: Conditions, cells: Cells, origins: Origins, tombstones: Tombstones,
                 packing: PackSlices, repair: Repair, blind: Blind, sources: Sources,
                 bulk: BulkLoad) -> None:
        self._transactions, self._damage, self._conditions = transactions, damage, conditions
        self.cells, self.origins, self.tombstones, self.repair = cells, origins, tombstones, repair
        self._packing, self._blind, self._sources, self._bulk = packing, blind, sources, bulk
        self._progress, self._stall = Progress(node), Stall(node, conditions, sources)
        self._gone: frozenset[int] = frozenset()    # partitions that left during this term
        self._early: list[Fill] = []        # requests whose table is not known here yet
        self.jobs: list[Job] = []           # the one that wrote last is at the end
        self._written_at: float | None = None   # a page whose cost shows in the next turn
        self._was_small = False             # that page
        self._last_tid = 0                  # of the commits here, at the page before
        self._locked_at = -inf              # when that has last changed
        self._until = 0.0                   # no page is written before
        self._uncommitted = 0               # bytes of pages, at most
        self.written = 0                    # bytes of all pages

    # -- what the primary says ------------------------------------------------------------------
    def table_in_force(self, node: StorageBase, before: PartitionTable | None,
                       table: PartitionTable, is_replaced: bool) -> None:
        had = self._gone.union(_partitions_of(node.id, before))
        self._gone = had - _partitions_of(node.id, table)
        filled = self.cells.complete.keys() & node.readable
        self.cells.table_committed(before, table, is_replaced, lambda partition, pack: (
            self._packing.pack == pack and not self._packing.lacks([partition])))
        partitions = self.cells.positions()
        self.origins.table_committed(partitions)
        self._sources.keep_postponed(partitions)
        if filled:
            self.repair.replicated(filled)
            self._conditions.filled(filled)
        if before is None or before.last_pack != table.last_pack:
            # Another request follows, up to after that pack: what was written here meanwhile may
            # point to data that the sources have removed.
            self._forget_orders()
        for by_partition in self.cells.orders, self.cells.copied:
            for partition in by_partition.keys() - partitions.keys():
                del by_partition[partition]
        self._compare(node)
        self._check_jobs()
        self.go_on(node)
        ends_restore = before is not None and before.restoring and not table.restoring
        if ends_restore and not self._is_transferring():
            self._build_index(node)
        early, self._early = self._early, []
        for packet in early:
            self.take(node, packet)

    def take(self, node: StorageBase, packet: Fill) -> None:
        """Start the requested replication, or defer it until its partition table is known.

        A storage that joins while a new table is being committed learns of it only once it is
        committed.  A request based on the previous table, which it may not know, can arrive first.
        """
        in_force = node.state.in_force
        if in_force is None or packet.key > in_force[:2]:
            self._early.append(packet)
        else:
            self.order(node, packet.rows, packet.since, packet.upto)

    def serves(self, node: StorageBase) -> None:
        """Note that the primary has accepted the readable partitions as they are."""
        self._damage.schedule()
        if self.cells.accept_readable():
            node.lazily()
            self._compare(node)

    def order(self, node: StorageBase, partitions: Sequence[int], since: int, upto: int) -> None:
        if not self._left():
            self._progress.restart()
        self._progress.requested.update(partitions)
        if not since:                   # it replaces the earlier requests
            self.jobs = [job for job in self.jobs
                         if type(job) is not Transfer or not set(job.rows) <= set(partitions)]
        self._request(node, partitions, since, upto)
        self.go_on(node)

    def _request(self, node: StorageBase, partitions: Sequence[int], since: int, upto: int) -> None:
        for partition in partitions:
            if partition in self.cells.complete:
                self._add(partition, since, upto)
                self.cells.copied.pop(partition, None)
        self.cells.unclaim(partitions)
        self._packing.replicated_further(partitions)
        node.lazily()
        self._check_jobs()
        self._compare(node)

    def _add(self, partition: int, since: int, upto: int) -> None:
        parts = self.cells.orders.setdefault(partition, [])
        if not since:
            parts.clear()               # from the beginning: nothing is known of what was written
        elif len(parts) == limits.FILL_PARTS:
            since, _ = parts.pop()
        parts.append((since, upto))

    def _check_jobs(self) -> None:
        """Cancel the jobs whose partitions are gone, or lack what precedes their range.  Another
        request cancels nothing: requests may come faster than any job ends."""
        positions = self.cells.positions()
        self.jobs = [job for job in self.jobs if all(
            positions.get(partition, -1) >= job.needs for partition in job.rows)]

    def _compare(self, node: StorageBase) -> None:
        """Check writes for conflicts in the partitions that lack nothing.  A transaction that began
        to write to a partition that is gone by now is not checked there."""
        self._transactions.fill(
            node.placement, self._gone | (self.cells.complete.keys() - self.cells.current()))

    def stop(self, node: StorageBase) -> None:
        """Stop until the next primary repeats its requests."""
        self._forget_orders()
        self._early, self._gone = [], frozenset()
        self._transactions.fill(node.placement, self.cells.complete.keys())
        self._sources.stop()
        self._stall.end()

    def _forget_orders(self) -> None:
        self.cells.orders, self.cells.copied, self.jobs = {}, {}, []

    def _left(self) -> set[int]:
        """Return the partitions that are not replicated yet."""
        return self.cells.orders.keys() - self.cells.copied.keys()

    # -- starting jobs --------------------------------------------------------------------------
    def go_on(self, node: StorageBase) -> None:
        """Start the jobs that have a source, and advance all jobs."""
        if node.phase == ClusterState.RUNNING:
            self._start(node)
            self.advance(node)

    def packed(self, node: StorageBase) -> None:
        """Continue with the partitions that have waited for the local pack, or the oid index."""
        self.tell(node)
        if self.cells.orders:
            self.go_on(node)

    def _start(self, node: StorageBase) -> None:
        unpurged = self.cells.copied.keys() & self.cells.behind.keys()
        partitions = self._left().union([partition for partition in unpurged
                                         if not self._packing.lacks([partition])])
        self._start_jobs(node, partitions, False)
        if not self.jobs and self._stall.is_long():
            # What is corrupt in all sources must not be in the way of everything else.
            self._start_jobs(node, partitions, True)
        if partitions.difference(*[job.rows for job in self.jobs]):
            node.set_timer(SOURCES, node.now + WAIT, self.go_on)
            if not self.jobs:
                self._stall.no_source(partitions)
                if self._sources.retry_postponed():     # last, so that they starve no other job
                    self._start_jobs(node, partitions, False)
        elif not self.jobs:
            self._stall.end()

    def _start_jobs(self, node: StorageBase, partitions: set[int], around: bool) -> None:
        if len(self.jobs) >= limits.FILL_SOURCES:
            return
        cells, groups = self.cells, dict[tuple[Peer, Any], list[int]]()
        idle = partitions.difference(*[job.rows for job in self.jobs])
        sources = {partition: source for partition in sorted(idle)
                   if (source := self._sources.pick(partition, around)) is not None}
        positions = cells.positions()
        for partition, source in sources.items():
            part = None                 # a purge
            if partition not in cells.copied:
                since, upto = cells.orders[partition][0]
                part = max(since, positions[partition] + 1), upto
            groups.setdefault((source, part), []).append(partition)
        for (source, part), group in groups.items():
            if len(self.jobs) < limits.FILL_SOURCES and all(
                    job.source is not source for job in self.jobs):
                if part is None:
                    self._start_purge(node, tuple(group), source)
                else:
                    # What was committed before this part, and after the last one, was written here.
                    cells.raise_to(group, part[0] - 1)
                    self.jobs.append(
                        Transfer(node, self, tuple(group), source, part[0], part[1], around))

    def _start_purge(self, node: StorageBase, partitions: tuple[int, ...], source: Peer) -> None:
        since = min(self.cells.behind[partition].since for partition in partitions)
        self.jobs.append(Purge(node, self, partitions, source, self.tombstones.ranges(since)))

    # -- running them ---------------------------------------------------------------------------
    def advance(self, node: StorageBase) -> None:
        """Send the requests that are due, and write one page if that is allowed now."""
        failed = [job for job in self.jobs if job.failure and not job.pages]
        for job in failed:
            self._failed(node, job)
        if failed:
            self._start(node)
        asked = [job for job in self.jobs if job.ask(node)]
        ready = [job for job in self.jobs if job.pages]
        if not ready or self._written_at is not None:
            return
        if self._bulk.is_building:
            self._report_packing(node)
        elif node.engine.needs_cleaning:
            node.tidy()         # in slices; to make room for a page, it would have to go at once
        elif asked or self._until > node.now:
            node.set_timer(FILL, max(node.now, self._until))    # requests leave when the turn ends
        else:
            self._write(node, ready[0])

    def _failed(self, node: StorageBase, job: Job) -> None:
        assert job.failure
        if type(job) is Transfer and (partition := job.unreadable_partition(node)) is not None:
            self._sources.postpone(partition, job.source.id, job.failure[0])
            if len(job.rows) > 1:
                job.continue_without(partition)
                return
        else:
            self._sources.failed(job.source.id, *job.failure, job.around)
        self.jobs.remove(job)

    def timer(self, node: StorageBase) -> None:
        if self._written_at is None:
            self._until = 0.0           # the pause is over
        else:
            busy, self._written_at = node.now - self._written_at, None
            # A slow disk spends each turn on the commits of clients.  If small pages paid for that,
            # it would take minutes to catch up on seconds.
            has_locked = self._transactions.last_tid != self._last_tid
            self._last_tid = self._transactions.last_tid
            is_held_up = self._was_small and has_locked and busy > limits.DELAY_FLOOR
            if has_locked:
                self._locked_at = node.now
            if self._delays_clients(node) and not is_held_up:
                self._until = max(self._until, node.now + pause_after(busy, node.background_share))
        self.advance(node)

    def _delays_clients(self, node: StorageBase) -> bool:
        """A storage that is bypassed, or awaited at the floor, gets neither reads nor commits."""
        is_used = bool(node.readable) or node.now - self._locked_at < ACTIVE
        return is_used and node.has_active_clients()

    def _write(self, node: StorageBase, job: Job) -> None:
        try:
            size = job.write(node)
        except NoSpace as error:
            self._no_space(node, *error.args)
            return
        except Unreadable as error:
            self._sources.postpone(
                self._damage.partition(error.position), job.source.id,
                'a record is corrupt there, and unreadable on %s: %s' % (node.id, error))
            self.jobs.remove(job)
            node.set_timer(SOURCES, node.now, self.go_on)
            return
        except BrokenData as error:
            self._conditions.broken(error)      # perhaps that was the disk, for a moment
            advice = REPLACE if self.is_in_server else RESET % node.id
            self._wait(node, 'its database is damaged, so replication has stalled. ' + advice)
            return
        self._commit(node, size)
        self._written_at = node.now
        self._was_small = size < SMALL_PAGE
        self._until = node.now + (size / node.fill_rate if node.fill_rate else 0.0)
        node.set_timer(FILL, node.now)
        self._progress.bytes += size
        self.written += size
        self.jobs.remove(job)
        if job.ended:
            self._end(node, job)
            self._start(node)
            if not self._is_transferring():
                self._build_index(node)
        else:
            self.jobs.append(job)
            self._bulk.wrote()
            # A retry that gets no further must not delay a pack.
            if not (self._stall.is_long()
                    and self._sources.were_postponed(job.rows, job.source.id)):
                self._report_progress()
        for job in self.jobs:
            job.ask(node)

    def _is_transferring(self) -> bool:
        return any([type(job) is Transfer for job in self.jobs])

    def _build_index(self, node: StorageBase) -> None:
        self._bulk.finish()
        self._report_packing(node)

    def _commit(self, node: StorageBase, size: int) -> None:
        self._uncommitted += size
        if self._uncommitted >= QUIET_PAGES:
            self._uncommitted = 0
            node.durable()
        else:
            node.lazily(COMMIT_ABOVE if self._delays_clients(node) else QUIET_WORST)

    def _no_space(self, node: StorageBase, size: int) -> None:
        """Try again later, or at once if the next commit makes room."""
        if node.engine.uncommitted > COMMIT_ABOVE:
            node.durable()
            self._written_at = node.now
            node.set_timer(FILL, node.now)
        else:
            self._wait(node, 'no space to replicate the next %s' % size_text(size))

    def _wait(self, node: StorageBase, reason: str) -> None:
        self._stall.report(reason)
        self._until = node.now + limits.SPACE_INTERVAL
        node.set_timer(FILL, self._until)

    def succeeded(self, source: Peer) -> None:
        self._sources.succeeded(source.id)
        self._stall.end()

    def _report_progress(self) -> None:
        if self._progress.is_due():
            self._progress.report(self._left(), sum(
                job.share_done() * len(job.rows) for job in self.jobs if type(job) is Transfer))

    def _report_packing(self, node: StorageBase) -> None:
        """Keep the next pack from starting while replicated partitions wait for this one, or for
        the oid index."""
        orders = self.cells.orders
        is_packing = PACK in node.background and orders.keys() & self.cells.copied.keys()
        if is_packing or BULK in node.background and orders:
            self._report_progress()
            node.set_timer(PACKING, node.now + limits.PROGRESS_INTERVAL, self._report_packing)

    # -- their end ------------------------------------------------------------------------------
    def _end(self, node: StorageBase, job: Any) -> None:
        self.succeeded(job.source)
        if type(job) is Purge:
            self.cells.purged(job.rows)
            if job.removed:
                node.log('removed %d revisions of deleted objects from %s, as packs did on %s',
                         job.removed, rows_text(job.rows), job.source.id)
        else:
            for partition in job.rows:
                parts = self.cells.orders.get(partition)
                if parts and parts[0][1] == job.upto:       # else another request has replaced it
                    del parts[0]
                    if not parts:
                        self.cells.copied[partition] = job.upto
        self._compare(node)
        self._packing.resume()
        self._report_packing(node)
        self._damage.retry(job.rows)
        if not node.engine.index_deferred:      # else another transfer may continue the load
            self.tell(node)

    def tell(self, node: StorageBase) -> None:
        """Report the partitions that are equal to the other copies, and have no unchecked write."""
        if self.cells.orders and self.cells.copied:
            is_deferred = node.engine.index_deferred
            if is_deferred and (self._bulk.is_building or self._is_transferring()):
                return
            blind = self._transactions.written_blindly()
            if not blind.isdisjoint(self.cells.current()):
                self._blind.schedule()
            by_tid: dict[int, list[int]] = {}
            for partition, upto in self.cells.copied.items():
                if partition not in self.cells.orders or partition in blind:
                    continue
                awaits_pack = partition in self.cells.behind or self._packing.lacks([partition])
                if not (awaits_pack or self.repair.holds_back(partition)):
                    by_tid.setdefault(upto, []).append(partition)
            if by_tid and is_deferred:  # by an import, which may last for hours
                self._build_index(node)
                return
            if by_tid:
                node.durable()          # what makes them readable relies on it
            for upto, partitions in by_tid.items():
                self.cells.claim(partitions)
                self.origins.report(partitions)
                node.send(node.master, Filled(tuple(sorted(partitions)), upto))
                for partition in partitions:
                    del self.cells.orders[partition]


def _partitions_of(id: str | None, table: PartitionTable | None) -> frozenset[int]:
    """Return the partitions that this storage can write to according to `table`."""
    return frozenset(partition for partition, ids in enumerate(table.writable if table else ())
                     if id in ids)
