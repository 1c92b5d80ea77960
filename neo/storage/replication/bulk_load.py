"""When the engine defers its oid index, and when it builds it (docs/design/bulk-loading.md).

This decides only about speed: the engine answers every call either way.
"""
from collections.abc import Callable

from ...cluster.ids import tid_at
from ...protocol import limits
from ..base import Client, StorageBase
from ..conditions import Conditions
from ..engine.interface import BrokenData

BULK = 'bulk load'      # timer, and background work
TICK = 1.0              # seconds
IDLE_TICKS = 3          # in a row end a burst; a stalled process counts only one
TRICKLE = 256           # a tick is idle with less than one such part of a run
BURST = 4               # a burst becomes a load at one such part of a run
MOST_RUNS = 1000        # each lookup descends all of them
READ_COST = 100         # a read loses as much by a deferred index as so many rewrites gain
FEW_READS = 10          # per tick, as from monitoring
CAUGHT_UP = 60          # seconds of lag below which a standby must be ready to take over
NO_INDEX = 'deferred index'     # condition


class BulkLoad:
    """`served()` returns how many objects clients have ever loaded from this storage."""

    def __init__(self, node: StorageBase, conditions: Conditions, served: Callable[[], int],
                 on_built: Callable[[], None]) -> None:
        self._node, self._conditions = node, conditions
        self._served, self._on_built = served, on_built
        self._is_loading = node.engine.index_deferred   # or will be after this turn
        self.is_building = False
        self._is_ticking = False
        self._burst = 0                 # rewrites of bulk writers
        self._burst_at_tick = self._reads_at_tick = self._idle_ticks = 0
        self._rewrites = 0              # the engine's count after the last bulk write
        self._importer = ''             # the id of the last client that has imported
        self._has_read_back = ''        # the id of the last importer that has listed records

    def imported(self, client: Client, tid: int) -> None:
        node = self._node
        self._importer = client.id
        is_caught_up = node.table.follows and tid > tid_at(node.now - CAUGHT_UP)
        if not is_caught_up:
            self.wrote()

    def listed(self, client: Client) -> None:
        """Note that a client lists records.  An importer that reads them back has usually
        finished, and leaves the storage enough time for the merge."""
        if client.id != self._importer or client.transactions:
            return
        # One that checks each portion must not cause a merge for each.
        if client.id != self._has_read_back:
            self._has_read_back = client.id
            self.finish()

    def wrote(self) -> None:
        """Note that a bulk writer has given records to the engine."""
        node, engine = self._node, self._node.engine
        rewrites, self._rewrites = engine.rewrites - self._rewrites, engine.rewrites
        if not rewrites or self.is_building:
            return
        if not self._is_ticking:        # these may be the rewrites of ordinary commits
            self._burst = self._idle_ticks = 0
            self._next_tick()
            return
        self._burst += rewrites
        run_size = node.amounts.bulk_run
        if self._is_loading or self._burst * BURST < run_size or self._is_read():
            return
        try:
            if engine.defer_index(self._burst, run_size):
                self._is_loading = True
                node.log('bulk load: deferring the oid index')
                node.durable()
        except BrokenData as error:
            self._conditions.broken(error)

    def _reads(self) -> int:
        return self._served() + self._node.engine.lookups

    def _is_read(self) -> bool:
        reads = self._reads() - self._reads_at_tick
        return (reads - FEW_READS) * READ_COST > self._burst - self._burst_at_tick

    def _next_tick(self) -> None:
        self._is_ticking = True
        self._burst_at_tick, self._reads_at_tick = self._burst, self._reads()
        self._node.set_timer(BULK, self._node.now + TICK)

    def timer(self) -> None:
        self._is_ticking = False
        if self.is_building:
            self._node.want_slices(BULK)
            return
        run_size = self._node.amounts.bulk_run
        is_idle = (self._burst - self._burst_at_tick) * TRICKLE < run_size
        self._idle_ticks = self._idle_ticks + 1 if is_idle else 0
        is_too_long = self._burst > MOST_RUNS * run_size
        if self._idle_ticks >= IDLE_TICKS or self._is_read() or is_too_long:
            self.finish()
        else:
            self._next_tick()

    def finish(self) -> None:
        """Build the index, if it is deferred."""
        node = self._node
        if self._is_loading:
            self._is_loading, self.is_building = False, True
            self._burst = self._burst_at_tick = 0
            node.log('bulk load: building the oid index')
            node.want_slices(BULK)

    def slice(self, amount: int) -> None:
        node = self._node
        try:
            has_more = node.engine.build_index(amount)
        except BrokenData as error:
            self._wait('%s. Restart this storage. If that does not help, replace it with an empty'
                       ' one' % error)
            return
        if has_more is None:
            self._wait('the disk is full')
            return
        self._conditions.update(NO_INDEX, '')
        if has_more:
            node.lazily()
        elif node.engine.index_deferred:
            node.durable()
        else:
            self.is_building = False
            node.no_slices(BULK)
            node.log('bulk load: the oid index is complete')
            self._on_built()

    def _wait(self, reason: str) -> None:
        node = self._node
        problem = 'the oid index cannot be built, so reads are slow and replication waits: %s'
        self._conditions.update(NO_INDEX, problem % reason)
        node.lazily()
        node.no_slices(BULK)
        node.set_timer(BULK, node.now + limits.SPACE_INTERVAL)
