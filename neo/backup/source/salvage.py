"""Reading past what is corrupt or missing in all copies (docs/design/backups.md, "Accepted
losses")."""
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import chain
from typing import Any

from ...client.core.client import Client
from ...client.exception import BrokenData
from ...client.history.iteration import Revisions, Transactions
from ...client.history.scans import Chunk, RecordsChunk, TransactionsChunk
from ...client.load.failover import Fetcher
from ...cluster.nodes.node import Peer
from ...history.all_copies import HistoryReader
from ...protocol.packets import Error, ListRecords, ListTransactions
from ...protocol.types import CHUNKS, NO_PACK, Encoding, ErrorCode, StoredMetadata, StoredRecord
from ..store.file_format import LOST_RECORD, Loss

CORRUPT = b''                   # the checksum of a record that stands for a corrupt one
UNKNOWN = '?'                   # the status of metadata that stands for corrupt or missing metadata


class Consent:
    """What one reading may leave out: the losses that were `accepted` earlier, and with
    `accepts_new` any other.  `found` has those that it has left out."""

    def __init__(self, accepted: Collection[Loss] = (), accepts_new: bool = False) -> None:
        self.accepted = accepted
        self.accepts_new = accepts_new
        self.is_given = accepts_new or bool(accepted)
        self.found: list[Loss] = []
        self.packed = 0                 # the reading has seen the cluster packed so far

    def has_lost(self, tid: int, oid: int) -> bool:
        """Return whether the backup may lack this record."""
        return Loss(tid, LOST_RECORD, oid) in self.accepted

    def accept(self, loss: Loss) -> bool:
        """Record the loss if it is covered, and return whether it is."""
        is_covered = self.accepts_new or loss in self.accepted
        if is_covered:
            self.found.append(loss)
        return is_covered

    def require(self, loss: Loss, advice: str) -> None:
        """Record the loss, or raise BrokenData."""
        if not self.accept(loss):
            raise BrokenData('no copy of %s is intact: %s' % (loss, advice))


def blank(tid: int, status: str = ' ') -> StoredMetadata:
    return StoredMetadata(tid, 0, status, b'', b'', b'', ())


class SalvagingReader(HistoryReader):

    def all_transactions(self, described: Iterable[StoredMetadata], last: int,
                         recover: Callable[[int], StoredMetadata | None]
                         ) -> Iterator[StoredMetadata]:
        """Yield what `transactions` does, and those without readable metadata, of which `last` is
        known to exist.  If `recover(tid)` returns None, the records tell the oids."""
        for metadata in self._with_unknown(described, last):
            if metadata.status == UNKNOWN:
                metadata = recover(metadata.tid) or self._from_records(metadata.tid)
            yield metadata

    def _with_unknown(self, described: Iterable[StoredMetadata],
                      last: int) -> Iterator[StoredMetadata]:
        reached = 0
        end = blank(self._stop)
        for metadata in self.transactions(chain(described, [end])):
            while (record := self._peek()) and reached < record.tid < metadata.tid:
                reached = record.tid
                yield blank(reached, UNKNOWN)
            if metadata is not end:
                reached = metadata.tid
                yield metadata
        if reached < last:
            yield blank(last, UNKNOWN)


class SalvagedRevisions(Revisions):
    """Fetches a CORRUPT record in place of one that no copy can read."""

    def __call__(self, core: Client, rows: tuple[int, ...],
                 position: tuple[int, int | None]) -> Any:
        packet = ListRecords(*position, self.stop, rows, NO_PACK, True)
        return core.attempt(RecordsPage(packet, **self._options))


class SalvagedTransactions(Transactions):
    """Fetches UNKNOWN metadata in place of what no copy can read."""

    def __call__(self, core: Client, rows: tuple[int, ...], position: int) -> Any:
        return core.attempt(TransactionsPage(ListTransactions(position, self.stop, rows, True)))


class Page(Chunk):
    """Tries each copy like any read.  If all are corrupt, it skips the first place that one has
    named."""

    def __init__(self, packet: Any, storage: str | None = None) -> None:
        super().__init__(packet, storage)
        self.reports: list[Any] = []    # the answers that name a corrupt place

    def answered(self, client: Fetcher, peer: Peer, answer: Any) -> None:
        if answer.broken and self.makes_sense(answer):
            self.reports.append(answer)
            self.refused(client, peer, Error(ErrorCode.BROKEN_DATA, 'corrupt data'))
        else:
            super().answered(client, peer, answer)

    def fail(self, client: Fetcher, error: Exception) -> None:
        if isinstance(error, BrokenData) and self.reports:
            self.succeed(client, self.substitute())
        else:
            super().fail(client, error)

    def substitute(self) -> tuple[list[Any], Any]:
        raise NotImplementedError


class RecordsPage(Page, RecordsChunk):

    def makes_sense(self, answer: Any) -> bool:
        return super().makes_sense(answer) and not (answer.broken and answer.next is None)

    def substitute(self) -> tuple[list[Any], Any]:
        tid, oid = min(answer.next for answer in self.reports)
        if oid >= CHUNKS:               # the blob that needs it reports that
            return [], (tid, oid)
        return [StoredRecord(oid, tid, Encoding.PLAIN, CORRUPT, b'', None)], (tid, oid)


class TransactionsPage(Page, TransactionsChunk):

    def substitute(self) -> tuple[list[Any], Any]:
        first = min(self.reports, key=lambda answer: answer.broken)
        return [blank(first.broken, UNKNOWN)], first.next
