"""Exporting into a storage that keeps only the latest revisions, and no metadata."""
from collections.abc import Iterator
from itertools import chain

from ..copying.migration import Differ, Migration
from ..history.records import Past, is_rest_of


class HistoryFreeExport(Migration):

    _absent: set[int]           # objects whose last compared revision the destination lacks

    def check(self) -> None:
        self._reset_counts()
        self.source.rewind()
        self._start('checking')
        self._compare(self.read(), 0)
        if self._absent:
            raise Differ('%s lacks object %#x' % (self.destination.name, min(self._absent)))
        self._end(self.compared)
        self.checked = True

    verify = check

    def _compare(self, transactions: Iterator[Past], start: int) -> Iterator[Past]:
        self._absent = set()
        self.destination.sync()
        there = self.destination.transactions(start)
        theirs = next(there, None)
        for ours in transactions:
            if ours.tid > self.last:
                transactions = chain([ours], transactions)
                break
            self._absent -= ours.oids()
            self._absent |= {oid for oid, data, _ in ours.revisions if data is not None}
            self.source_counts.add(ours)
            if theirs and theirs.tid <= ours.tid:
                if not _is_part_of(theirs, ours):
                    break
                self._absent -= theirs.oids()
                self.destination_counts.add(theirs)
                theirs = next(there, None)
            self.compared += 1
            self.progress.add_blobs(ours.blob_bytes())
            self._update(self.source.position, self.compared)
        if theirs:
            raise Differ('%s differs from %s in transaction %#018x: export into an empty database'
                         % (self.destination.name, self.source.name, theirs.tid))
        return transactions


def _is_part_of(part: Past, whole: Past) -> bool:
    return (part.tid == whole.tid and part.blobs == whole.only(part.oids()).blobs
            and is_rest_of(whole._replace(revisions=part.revisions), whole))
