"""Remove from replicated partitions the objects whose deletions packs have removed elsewhere.

The purge follows the replication and the local pack, which removes each revision that a later one
supersedes.  A revision goes only if a tombstone names its object *and* the source lacks it.  The
first alone may be too wide (tombstones.py), and the second alone may be a loss in the source.
"""
from typing import Any

from ...cluster.nodes.node import Peer
from ...protocol.limits import PURGE_KEYS
from ...protocol.packets import FindMissing
from ...protocol.types import ObjectSerial
from ..base import StorageBase
from .tombstones import Ranges
from .transfer import Job, JobOwner

SEARCH = None, None             # a page without an answer: look for the next candidates
RANGES = 100                    # that are searched in one turn


class Purge(Job):
    """`ranges` are the oids that the tombstones name."""

    def __init__(self, node: StorageBase, filling: JobOwner, partitions: tuple[int, ...],
                 source: Peer, ranges: Ranges) -> None:
        super().__init__(node, filling, partitions, source)
        self.needs = self.packed.tid
        self.removed = 0
        self._ranges = ranges[::-1]         # still to be searched, the next one last …
        self._after = 0, -1                 # … after this (oid, tid)
        self.pages.append(SEARCH)

    def _write(self, node: StorageBase, asked: Any, answer: Any) -> int:
        if asked is not None:
            self._remove(node, [asked.keys[place] for place in answer.missing])
        elif candidates := self._search(node):
            self.request = FindMissing(self.rows, self.packed, tuple(candidates))
            return 0
        self.ended = not self._ranges
        self.pages.append(SEARCH)
        return 0

    def _search(self, node: StorageBase) -> list[ObjectSerial]:
        """Return the next revisions that a pack may have removed.  BrokenData loses none."""
        most, found, searched = min(PURGE_KEYS, node.amounts.fill_rows), list[tuple[int, int]](), 0
        for first, last in self._ranges[:-RANGES - 1:-1]:
            found += node.engine.revisions(max(self._after, (first, -1)), last, most - len(found))
            if len(found) == most:
                self._after = found[-1]
                break
            searched += 1
        del self._ranges[len(self._ranges) - searched:]
        partitions = set(self.rows)
        return [ObjectSerial(oid, tid) for oid, tid in found
                if tid <= self.packed.tid and node.placement.of_oid(oid) in partitions]

    def _remove(self, node: StorageBase, keys: list[ObjectSerial]) -> None:
        if keys:
            node.engine.discard(keys)
            if node.engine.affordable(PURGE_KEYS) < PURGE_KEYS:
                node.durable()
            self.removed += len(keys)
            tids = [key.serial for key in keys]
            self._filling.origins.copied(self.rows, self.source.id, min(tids), max(tids))
