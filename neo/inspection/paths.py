"""Turns a chain of objects into a path of attribute names and keys.

The shortest chain to a page often leads through an index, such as that of the intids.  So if an
object names a `__parent__` that really contains it, the path takes that way instead.
"""
from functools import lru_cache
from heapq import nsmallest
from itertools import islice, pairwise
from typing import NamedTuple

from ..client.packing.unreadable import ROOT
from .graph import Graph
from .pickles import Link, Steps
from .snapshot import CACHED, Snapshot

ZOPE_ROOT = 'OFS.Application.Application'       # Zope's own paths begin below it
FOLDER_TREE = '_tree'           # the attribute with the items of Zope's large folders
ENDS = 50                       # objects that are named at each end of a longer chain
GAP = '…'
PARENT = '__parent__',
EXAMINED = 10_000               # referrers of a missing object


class Hop(NamedTuple):
    """An object on a path, and the steps to it from the previous one."""
    oid: int
    class_name: str
    steps: Steps


class Paths:

    def __init__(self, snapshot: Snapshot, graph: Graph) -> None:
        self._load, self._graph = snapshot.load, graph
        self.to = lru_cache(CACHED)(self._to)
        self._targets = lru_cache(CACHED)(self._links_by_target)

    def _to(self, oid: int) -> list[Hop]:
        """Return the way from the root to a reachable object."""
        chain = self._through_containers(self._graph.chain(oid))
        if len(chain) <= 2 * ENDS:
            return [self._first(ROOT, ()), *self._hops(chain)]
        return [self._first(ROOT, ()), *self._hops(chain[:ENDS]),
                self._first(chain[-ENDS], (GAP,)), *self._hops(chain[-ENDS:])]

    def to_missing(self, oid: int) -> list[Hop]:
        """Return the most telling way to a missing object, or [] if there is none."""
        referrers = islice(filter(self._graph.is_reached, self._graph.referrers(oid)), EXAMINED)
        # The items of a folder refer to it too, and may be many.
        candidates = nsmallest(ENDS, referrers, lambda it: self.hop(it, oid).steps == PARENT)
        self._graph.trace(candidates)
        return min([[*self.to(it), self.hop(it, oid)] for it in candidates], key=_obscurity,
                   default=[])

    def hop(self, referrer: int, oid: int) -> Hop:
        """Name a reference, also to a missing object."""
        links = self._targets(referrer).get(oid, [])
        name = self.class_of(oid) or next((it.class_name for it in links if it.class_name), '')
        named = [link.steps for link in links if link.steps is not None]
        unnamed = '<%s %#x>' % (name.rpartition('.')[2] or 'object', oid)
        # Attributes such as `__parent__` come last.
        return Hop(oid, name, min(named, key=_is_private, default=(unnamed,)))

    def class_of(self, oid: int) -> str:
        found = self._load(oid)
        return found.class_name if found else ''

    def _first(self, oid: int, steps: Steps) -> Hop:
        return Hop(oid, self.class_of(oid), steps)

    def _hops(self, chain: list[int]) -> list[Hop]:
        return [self.hop(referrer, oid) for referrer, oid in pairwise(chain)]

    def _links(self, oid: int) -> list[Link]:
        found = self._load(oid)
        return [link for link in found.links if link.kind == 'strong'] if found else []

    def _links_by_target(self, oid: int) -> dict[int, list[Link]]:
        found: dict[int, list[Link]] = {}
        for link in self._links(oid):
            found.setdefault(link.oid, []).append(link)
        return found

    # -- containers -------------------------------------------------------------------------------
    def _through_containers(self, chain: list[int]) -> list[int]:
        for place in reversed(range(max(1, len(chain) - ENDS), len(chain))):
            tail = chain[place:]
            while (route := self._route_from_container(tail[0])) and set(route).isdisjoint(tail):
                tail = route + tail
            if tail[0] != chain[place]:
                head = self._graph.chain(tail[0])[:-1]
                if set(head).isdisjoint(tail):
                    return head + tail
        return chain

    def _route_from_container(self, oid: int) -> list[int]:
        """Return this object's container, and the nodes of its BTree that lead to the object."""
        container = next((it.oid for it in self._links(oid) if it.steps == PARENT), None)
        found = self._load(oid)
        if container is None or found is None or not self._graph.is_reached(container):
            return []
        if oid in self._targets(container):
            return [container]
        for link in self._links(container):
            if found.own_name and link.class_name.endswith('.OOBTree') and (
                    nodes := self._look_up(link.oid, found.own_name, oid)):
                return [container, *nodes]
        return []

    def _look_up(self, tree: int, key: str, oid: int) -> list[int]:
        """Return the nodes of a BTree that lead to this key, if the last one refers to `oid`."""
        nodes = [tree]
        while True:
            links = self._links(nodes[-1])
            if any(link.oid == oid for link in links):
                return nodes
            children = [link for link in links if link.steps == ()]
            if not children or self.class_of(nodes[-1]).endswith('Bucket'):
                return []
            later = [it for it in children if it.lowest_key is not None and it.lowest_key <= key]
            child = (later[-1] if later else children[0]).oid
            if child in nodes:
                return []
            nodes.append(child)


def _is_private(steps: Steps) -> bool:
    return bool(steps) and steps[0].startswith('_')


def _obscurity(hops: list[Hop]) -> tuple[bool, int]:
    """An item of a folder is best.  Ways through indexes have numbers and private attributes."""
    named = [hop.steps for hop in hops if hop.steps]
    return (named[-2:-1] != [(FOLDER_TREE,)],
            sum(not step[:1].isalpha() for step in text_of(hops).split('/')))


def text_of(hops: list[Hop]) -> str:
    """Return a path as Zope would write it, as far as it consists of folders."""
    named = [hop for hop in hops if hop.steps]
    steps: list[str] = []
    for place, hop in enumerate(named):
        is_implied = hop.steps == (FOLDER_TREE,) or place == 0 and hop.class_name == ZOPE_ROOT
        if not is_implied or place == len(named) - 1:
            steps += hop.steps
    return '/'.join(steps) or '(root)'
