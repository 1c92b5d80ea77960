"""The ids of the timelines that a master begins."""
from collections.abc import Collection, Iterable

from ..cluster.nodes.node import Node, Peer
from ..cluster.table.partition_table import PartitionTable
from ..cluster.table.timeline_ids import Event, new_timeline, start_of
from ..protocol.limits import CLOCK_TOLERANCE
from .notes import Notes
from .restore_ends import noted_ends
from .tables import Tables


def clock_correction(node: Node, offsets: Collection[float]) -> float:
    """Return the seconds to add to `node.now` for tids.  `offsets` are the seconds by which each
    storage's clock is ahead of that."""
    own = node.system_clock.followed
    largest = max(offsets, default=own)
    return largest if largest < own - CLOCK_TOLERANCE else own


def followed_offsets(storages: Iterable[Peer]) -> dict[str, float]:
    """Return by how much their clocks are ahead of `node.now`, with the steps that have lasted."""
    return {peer.id: peer.data.clock_offset + peer.data.clock_followed for peer in storages}


def time_for_tids(node: Node, storages: Iterable[Peer]) -> float:
    """Return the time by the clock that will give tids, once these storages serve."""
    return float(node.now + clock_correction(node, followed_offsets(storages).values()))


def latest_event(tables: Tables, table: PartitionTable, notes: Notes) -> int:
    """Return the last recorded start of a timeline or end of a restore, as a tid, or 0.  The
    present timeline has no start if a refresh or an earlier release has begun it."""
    timelines = [cut.former for cut in table.cuts] + [tables.history_of(table)]
    starts = [start.time for start in map(start_of, timelines) if start]
    ends = [noted.end.time for noted in noted_ends(notes)]
    return max(starts + ends, default=0)


def next_timeline(node: Node, tables: Tables, notes: Notes, event: Event, now: float,
                  last_given: int) -> bytes:
    """Return the id of the timeline that follows that of the newest table."""
    table = tables.newest
    after = max(last_given, latest_event(tables, table, notes))
    return new_timeline(event, now, node.rnd, tables.history_of(table), after)
