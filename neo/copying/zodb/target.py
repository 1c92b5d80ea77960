"""Any ZODB storage that can restore transactions as a target.  It keeps no facts, so the report
names each one that its operator must see to."""
from collections.abc import Iterable, Iterator
from contextlib import closing
from itertools import takewhile

from ZODB.utils import p64, u64

from ...cli.console import Console
from ...cluster.ids import tid_text
from ...cluster.table.facts import Facts
from ...history.records import PACKED, Past, past_of, without_pointers
from ...history.writers import StorageWriter
from ..endpoints import Batch, Reader, Target
from ..plan import Plan
from .source import StorageSource, reader_of
from .uris import OpenStorage


class StorageTarget(Target):
    """It is read back as a source would be."""

    def __init__(self, opened: OpenStorage, console: Console) -> None:
        super().__init__(opened.name)
        self.storage = opened.storage
        self.keeps_history = opened.keeps_history
        self._opened = opened
        self._writer = StorageWriter(opened.name, opened.storage)
        self._contents = self._as_source(console)
        self._contents.blobs.may_lack_files = True      # the comparison says what is missing

    def _as_source(self, console: Console) -> StorageSource:
        return StorageSource(self._opened, Plan(), console)

    def close(self) -> None:
        self._contents.close()

    # -- what it holds ----------------------------------------------------------------------------
    def facts(self) -> Facts:
        return self._contents.facts()

    def last_tid(self) -> int:
        return self._contents.last_tid()

    def first_transaction(self) -> Past | None:
        with closing(self._contents.iterate(0)) as transactions:
            return next(map(past_of, transactions), None)

    def tids(self, start: int = 0) -> Iterator[int]:
        return self._contents.tids(start)

    def transactions(self, start: int = 0) -> Iterator[Past]:
        return self._contents.transactions(start)

    def sync(self) -> None:
        self._contents.sync()

    def reader(self, may_list_deleted: bool = False) -> Reader:
        return reader_of(self._opened)

    # -- writing ----------------------------------------------------------------------------------
    def fit(self, past: Past) -> Past:
        if self._opened.is_relstorage:      # it stores the data again
            past = without_pointers(past, past.tid)
        return self._writer.fit(past)

    def shortened(self) -> dict[int, str]:
        return self._writer.shortened

    def write(self, batches: Iterable[Batch]) -> Iterator[Batch]:
        for batch in batches:
            for past in batch.transactions:
                if past.blobs:          # even encrypted ones are then recognized when read back
                    self._contents.blobs.listed_oids.update(map(p64, past.blobs))
                records = [(oid, data, data_tid, past.blobs.get(oid))
                           for oid, data, data_tid in past.revisions]
                self._writer.restore(past, records)
            yield batch

    def adopt_settings(self, facts: Facts) -> list[str]:
        dropped = []
        if facts.next_oid:
            dropped.append('the record of allocated oids: it may reuse those below %#x that no'
                           ' stored object has, which is harmless unless another database refers'
                           ' to them' % facts.next_oid)
        if self._opened.collects and not facts.collects:
            dropped.append('the setting `pack-gc false`: add it to the configuration of this'
                           ' storage before the next pack')
        return dropped

    def adopt_pack(self, facts: Facts) -> list[str]:
        if not facts.packed:
            return []
        packed = takewhile(lambda it: u64(it.tid) <= facts.packed, self._contents.iterate(0))
        if all(transaction.status == PACKED for transaction in packed):
            return []
        return ['the pack up to %s: an undo of an older transaction can lose objects. Pack it as'
                ' well' % tid_text(facts.packed)]
