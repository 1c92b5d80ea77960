"""Finds the BTrees whose chain of buckets differs from what their interior nodes say.

The graph has the references of each record in their pickled order, and a bucket's last one is its
successor.  So only interior nodes and the last bucket of each tree are loaded.  That yields
suspects, and only the records of a suspect's tree can convict it.
"""
from array import array
from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

from ..client.exception import BrokenData
from .btrees import Node, Place, bucket_of, node_of, places
from .graph import Graph
from .paths import Paths
from .snapshot import Snapshot

COMPARED_AT_ONCE = 20_000       # links between buckets


class Break(NamedTuple):
    """The listing of the tree `root` goes astray at `oid`."""
    root: int
    oid: int


class Ends(NamedTuple):
    """The first and the last bucket below an interior node."""
    first: int
    last: int


def broken_chains(snapshot: Snapshot, graph: Graph, paths: Paths) -> list[Break]:
    """Return the first break of each reachable tree.  A missing part alone is no break."""
    suspects = Suspects(graph).find()
    graph.trace(suspects)
    roots = sorted({paths.root_of(node) for node in suspects})
    breaks = []
    for root in roots:
        oid = _first_break(snapshot, graph, root)
        if oid is not None:
            breaks.append(Break(root, oid))
    return breaks


class Suspects:
    """Works upwards, one level of all trees at a time."""

    def __init__(self, graph: Graph) -> None:
        self._graph = graph
        self._found: set[int] = set()
        self._tops: dict[int, Ends] = {}        # the nodes of which no parent is known yet
        self._seen: set[int] = set()
        self._links: list[tuple[int, int, int]] = []    # a bucket, its successor, a node above

    def find(self) -> set[int]:
        """Return an interior node of each tree that may be broken."""
        graph = self._graph
        # A node that holds buckets refers to its first one twice.
        candidates = array('Q', (oid for oid, targets in graph.referrers_of_several()
                                 if targets[0] in targets[1:]))
        while level := self._read_level(candidates):
            # A parent refers to its first child, and to the first bucket of that child.
            candidates = array('Q', (oid for oid, targets in graph.referrers_of_several(level)
                                     if level[targets[0]] in targets and oid not in self._seen))
        self._compare_links()
        self._check_last_buckets()
        return self._found

    def _read_level(self, candidates: 'array[int]') -> dict[int, int]:
        """Return those that are interior nodes, each with its first bucket."""
        level = {}
        for oid, data in self._graph.records(candidates):
            if node := node_of(data):
                self._seen.add(oid)
                level[oid] = node.first_bucket
                self._add(oid, node)
        return level

    def _add(self, oid: int, node: Node) -> None:
        if node.has_buckets:
            children = [Ends(child, child) for child in node.children]
        else:
            children = [self._tops.pop(child) for child in node.children if child in self._tops]
        if len(children) < len(node.children):
            self._found.add(oid)
            return
        self._tops[oid] = Ends(node.first_bucket, children[-1].last)
        for left, right in pairwise(children):
            self._links.append((left.last, right.first, oid))
        if len(self._links) >= COMPARED_AT_ONCE:
            self._compare_links()

    def _compare_links(self) -> None:
        last = self._graph.last_references(bucket for bucket, _, _ in self._links)
        for bucket, successor, node in self._links:
            if last.get(bucket) != successor and self._graph.exists(bucket):
                self._found.add(node)
        self._links.clear()

    def _check_last_buckets(self) -> None:
        """Their last reference may be a value or a successor, which only the record can tell."""
        tops = {ends.last: oid for oid, ends in self._tops.items()}
        for oid, data in self._graph.records(sorted(self._graph.last_references(tops))):
            bucket = bucket_of(data)
            if bucket is not None and bucket.next is not None:
                self._found.add(tops[oid])


def _first_break(snapshot: Snapshot, graph: Graph, root: int) -> int | None:
    def read(oid: int) -> bytes | None:
        found = snapshot.load_as_of(oid)
        try:
            return None if found is None else snapshot.data(found)
        except BrokenData:
            return None

    for place, following in _with_following(places(root, read)):
        if not place.is_bucket:
            if place.oid != root and read(place.oid) is not None:
                return place.oid
            continue
        for parent, first_bucket in place.first_of.items():
            if first_bucket != place.oid:
                return parent
        if following is not None and not following.is_bucket:
            continue                    # the successor is unknown
        successor = None if following is None else following.oid
        if successor is not None and graph.last_references([place.oid]) == {place.oid: successor}:
            continue
        bucket = bucket_of(read(place.oid))
        if bucket is not None and bucket.next != successor:
            return place.oid
    return None


def _with_following(found: Iterator[Place]) -> Iterator[tuple[Place, Place | None]]:
    place = next(found)
    for following in found:
        yield place, following
        place = following
    yield place, None
