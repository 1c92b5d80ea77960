"""One range of the history of some partitions, on its way from one source.

    tombstones   of the packs in the range, if there are any (tombstones.py)
    metadata     page by page; each page replaces what these partitions have in its range
    records      likewise; the progress is durable with the next commit
    watermarks   the highest acknowledged tid of each partition

The source reads the next page while this storage writes the previous one.
"""
from collections import deque
from copy import copy
from typing import Any, Protocol

from ...cluster.nodes.context import Context
from ...cluster.nodes.node import Peer
from ...protocol.packets import ListRecords, ListTombstones, ListTransactions, RowsTold
from ...protocol.types import MAX_ID, ErrorCode, Origin
from ..base import StorageBase
from ..engine.interface import COPIED
from .origins import Origins
from .peers.validation import MISMATCH, before, wrong_with
from .repair import Repair
from .tombstones import Tombstones
from .watermarks import Cells

PAGES = 2                       # of one job, requested or waiting to be written


class NoSpace(Exception):
    """A page of `args[0]` bytes does not fit on the disk."""


class JobOwner(Protocol):
    """What a job needs of the replicator."""

    cells: Cells
    origins: Origins
    repair: Repair
    tombstones: Tombstones

    def advance(self, node: StorageBase) -> None: ...
    def succeeded(self, source: Peer) -> None: ...


class Job(Context):
    """Work on some partitions with one source.  It has one request in flight at most.  Answers are
    validated as they arrive, and wait in `pages` until the replicator calls `write`."""

    around = False              # skip the records that are corrupt in the source
    needs = 0                   # the partitions must stay complete up to this tid

    def __init__(self, node: StorageBase, filling: JobOwner, partitions: tuple[int, ...],
                 source: Peer) -> None:
        self._filling, self.rows, self.source = filling, partitions, source
        self.packed = node.table.last_pack
        self.pages: deque[tuple[Any, Any]] = deque()    # (request, answer)
        self.request: Any = None        # the next one to send
        self._asked: Any = None         # the one in flight
        self.failure: tuple[str, bool] | None = None    # the reason; is the source corrupt?
        self._unreadable_oid: int | None = None         # the failure is that its file is missing
        self.ended = False

    def ask(self, node: StorageBase) -> bool:
        """Send the next request if there is room for its answer; return whether it was sent."""
        if self.request is None or len(self.pages) >= PAGES:
            return False
        self._asked, self.request = self.request, None
        node.ask(self.source, self._asked, self)
        return True

    def write(self, node: StorageBase) -> int:
        """Apply the first page, and return its bytes.  After NoSpace or BrokenData, it remains."""
        size = self._write(node, *self.pages[0])
        self.pages.popleft()
        return size

    def _write(self, node: StorageBase, asked: Any, answer: Any) -> int:
        raise NotImplementedError

    def _received(self, node: StorageBase, asked: Any, answer: Any) -> None:
        """Set `request`, if it does not have to wait until this page is written."""

    def answered(self, node: StorageBase, peer: Peer, answer: Any) -> None:
        if type(answer) is ListRecords.Answer and answer.unreadable:
            self.failure = answer.unreadable, False
            self._unreadable_oid = answer.next.after_oid if answer.next else None
        elif (wrong := wrong_with(answer, self._asked, node.placement)) is None:
            self.pages.append((self._asked, answer))
            self._received(node, self._asked, answer)
        elif wrong is MISMATCH:
            node.log('requesting a page from %s again: %s', peer.id, wrong)
            self.request = copy(self._asked)
            self.request.columns = False    # the source verifies these, and learns of its damage
        else:
            self.failure = wrong, True
        self._filling.advance(node)

    def refused(self, node: StorageBase, peer: Peer, error: Any) -> None:
        self.failure = error.message, error.error == ErrorCode.BROKEN_DATA
        self._filling.advance(node)

    def lost(self, node: StorageBase, peer: Peer) -> None:
        self.failure = 'the connection was lost', False
        self._filling.advance(node)


class Transfer(Job):
    """Replicates the tids from `start` to `upto`, both inclusive."""

    def __init__(self, node: StorageBase, filling: JobOwner, partitions: tuple[int, ...],
                 source: Peer, start: int, upto: int, around: bool) -> None:
        super().__init__(node, filling, partitions, source)
        self.start, self.upto, self.around = start, upto, around
        self.needs = start - 1
        self._oldest: int | None = None     # the tid of the first record
        self._complete = start - 1          # all records up to this tid are written
        self._origins: list[Origin] = []    # of the source, which may be lost before the end
        self.request = ListTransactions(start, upto + 1, partitions, around)
        if start > upto:
            self.request = RowsTold(upto + 1, partitions)
        elif start <= self.packed.tid:
            self.request = ListTombstones(start, partitions, self.packed)

    def unreadable_partition(self, node: StorageBase) -> int | None:
        """Return the partition for which the source lacks a file, if that is the failure."""
        if self.failure and not self.failure[1] and type(self._asked) is ListRecords:
            oid = self._unreadable_oid
            if oid is not None and (partition := node.placement.of_oid(oid)) in self.rows:
                return partition
        return None

    def continue_without(self, partition: int) -> None:
        """Repeat the refused request for the other partitions.  No page may be waiting."""
        self.rows = tuple([other for other in self.rows if other != partition])
        self._origins = [origin for origin in self._origins if origin.row != partition]
        self.failure = self._unreadable_oid = None
        self.request = self._records_from(self._asked.start, self._asked.after_oid)

    def share_done(self) -> float:
        """Estimate the progress, from 0 to 1, by the time in which the records were committed."""
        if self._complete >= self.upto:
            return 1
        if self._oldest is None:
            return 0
        return (self._complete + 1 - self._oldest) / (self.upto + 1 - self._oldest)

    def _received(self, node: StorageBase, asked: Any, answer: Any) -> None:
        if type(asked) is not ListRecords or not _is_huge(node, answer.records):
            self.request = self._following(asked, answer)

    def _following(self, asked: Any, answer: Any) -> Any:
        stop, partitions, around = self.upto + 1, self.rows, self.around
        if type(asked) is ListTombstones:
            return ListTransactions(self.start, stop, partitions, around)
        if type(asked) is RowsTold:
            return None
        if type(asked) is ListTransactions:
            if answer.next is not None:
                return ListTransactions(answer.next, stop, partitions, around)
            return self._records_from(self.start, None)
        if answer.next is None:
            return RowsTold(stop, partitions)
        return self._records_from(*answer.next)

    def _records_from(self, tid: int, after_oid: int | None) -> ListRecords:
        return ListRecords(tid, after_oid, self.upto + 1, self.rows, self.packed, self.around,
                           columns=not self.around, postpones=True)

    def _write(self, node: StorageBase, asked: Any, answer: Any) -> int:
        filling = self._filling
        if type(asked) is ListTombstones:
            for tid, ranges in answer.segments:
                filling.tombstones.inherit(min(tid, self.packed.tid), ranges)
            return 0
        if type(asked) is RowsTold:
            node.engine.raise_told(answer.told)
            self.ended = True
            return 0
        write = self._write_records if type(asked) is ListRecords else self._write_metadata
        size = write(node, asked, answer)
        filling.origins.copied(self.rows, self.source.id, self.start, self.upto)
        filling.origins.learned(self._origins, self.start, self.upto)
        return size

    def _write_metadata(self, node: StorageBase, asked: Any, answer: Any) -> int:
        found = answer.transactions
        size = sum([len(txn.user) + len(txn.description) + len(txn.extension) + 9 * len(txn.oids)
                    for txn in found])
        _promise(node, size, len(found) + (answer.broken is not None))
        node.engine.replace_transactions(
            asked.start, asked.stop if answer.next is None else answer.next, node.placement,
            self.rows,
            found if answer.broken is None else [self._filling.repair.stand_in(answer.broken)])
        self._origins = answer.origins
        return size

    def _write_records(self, node: StorageBase, asked: Any, answer: Any) -> int:
        filling, records, next = self._filling, answer.records, answer.next
        tids, data = (answer.columns.tids, answer.columns.data) if answer.columns else ((), b'')
        size = len(data) + sum([len(record.data) for record in records if record.data])
        _promise(node, size, len(tids) + len(records) + answer.broken, records)
        node.engine.replace_records(
            before(asked.start, asked.after_oid), before(*next) if next else (self.upto, MAX_ID),
            node.placement, self.rows,
            [filling.repair.stand_in(*next)] if answer.broken else records, answer.columns)
        if _is_huge(node, records):
            self.request = self._following(asked, answer)
        if self._oldest is None:
            self._oldest = min([*tids[:1], *[record.tid for record in records[:1]]], default=None)
        self._complete = self.upto if next is None else next.tid - 1
        filling.cells.raise_to(self.rows, self._complete)
        if self._complete >= self.start:
            filling.succeeded(self.source)
        return size


def _is_huge(node: StorageBase, records: Any) -> bool:
    """Return whether a record is larger than a page: one of those in memory is enough."""
    return len(records) == 1 and len(records[0].data or b'') > node.amounts.fill_chunk


def _promise(node: StorageBase, size: int, count: int, records: Any = ()) -> None:
    if not node.engine.promise(COPIED, size, count, False, records):
        raise NoSpace(size)
