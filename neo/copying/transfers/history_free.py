"""Exporting into a storage that keeps only the latest revisions, and no metadata.  The check passes
only if it has the latest revision of each object, and nothing that the source has not."""
from collections.abc import Iterator
from itertools import chain

from ...history.records import Past, is_rest_of
from ..errors import Differ
from .history import HistoryCopy


class HistoryFreeExport(HistoryCopy):

    _absent: set[int]           # objects whose last compared revision the target lacks

    def check(self) -> None:
        self._reset_counts()
        self._cursor.position = 0
        self._start('checking')
        self._compare(self.read(), 0)
        if self._absent:
            raise Differ('%s lacks object %#x' % (self.target.name, min(self._absent)))
        self._end(self.compared)
        self.checked = True

    def verify(self) -> None:
        self.check()

    def _compare(self, transactions: Iterator[Past], start: int) -> Iterator[Past]:
        self._absent = set()
        self.target.sync()
        there = self.target.transactions(start)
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
                self.target_counts.add(theirs)
                theirs = next(there, None)
            self.compared += 1
            self.progress.add_blobs(ours.blob_bytes())
            self._update(self._cursor.position, self.compared)
        if theirs:
            raise Differ('%s differs from %s in transaction %#018x: export into an empty database'
                         % (self.target.name, self.source.name, theirs.tid))
        return transactions


def _is_part_of(part: Past, whole: Past) -> bool:
    if part.tid != whole.tid or part.blobs != whole.only(part.oids()).blobs:
        return False
    return is_rest_of(whole._replace(revisions=part.revisions), whole)
