"""Turns a chain of objects into a path of attribute names and keys."""
from collections.abc import Callable
from functools import lru_cache
from heapq import nsmallest
from itertools import islice, pairwise
from typing import NamedTuple

from ..client.packing.unreadable import ROOT
from .graph import Graph
from .pickles import Link, Steps, first, is_leaf
from .snapshot import CACHED, Snapshot

ZOPE_ROOT = 'OFS.Application.Application'       # Zope's own paths begin below it
FOLDER_TREE = '_tree'           # the attribute with the items of Zope's large folders
FOLDER_INDEX = '_mt_index'      # only those folders have it beside their tree
ENDS = 50                       # objects that are named at each end of a longer chain
GAP = '…'
REGISTRIES = ('_components',), ('_sm',)         # in Zope, and in zope.site
NEAR_STEPS, NEAR_OBJECTS = 3, 200               # how far from the root sites are looked for
NEAR_LINKS = 1000                               # of each large record among those
LARGEST_SITE = 1 << 20                          # bytes; a nicer path is not worth seconds
PARENT = '__parent__',
EXAMINED = 10_000               # referrers of a missing object


class Hop(NamedTuple):
    """An object on a path, and the steps to it from the previous one."""
    oid: int
    class_name: str
    steps: Steps


class Paths:

    def __init__(self, snapshot: Snapshot, graph: Graph) -> None:
        self._snapshot = snapshot
        self._graph = graph
        self.to = lru_cache(CACHED)(self._to)
        self._trees: dict[int, int] = {}        # nodes of BTrees, with their roots
        # For each referrer, the links that have been read so far, by target.
        self._known_links: Callable[[int], dict[int, list[Link]]] = lru_cache(CACHED)(lambda _: {})

    def _to(self, oid: int) -> list[Hop]:
        """Return the way from the root to a reachable object."""
        chain = self._graph.chain(oid)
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
        links = self._links(referrer, oid)
        name = self.class_of(oid) or next((it.class_name for it in links if it.class_name), '')
        named = [link.steps for link in links if link.steps is not None]
        unnamed = '<%s %#x>' % (name.rpartition('.')[2] or 'object', oid)
        # Attributes such as `__parent__` come last.
        return Hop(oid, name, min(named, key=_is_private, default=(unnamed,)))

    def tree_of(self, referrer: int, oid: int) -> int | None:
        """Return the root of the BTree if this reference links two of its nodes.  The referrer must
        be reachable."""
        if not self._links_nodes(referrer, oid):
            return None
        root = self.root_of(referrer)
        return None if is_leaf(self.class_of(root)) else root

    def root_of(self, part: int) -> int:
        """Return the root of the BTree to which a reachable node belongs."""
        # Behind a missing interior node, the way leads through hundreds of buckets.
        nodes = [part]
        while nodes[-1] not in self._trees:
            node = nodes[-1]
            parent = self._graph.parent(node)
            if node != ROOT and self._links_nodes(parent, node):
                nodes.append(parent)
            else:
                self._trees[node] = node
        root = self._trees[nodes[-1]]
        self._trees.update(dict.fromkeys(nodes, root))
        return root

    def folder_of(self, root: int) -> int | None:
        """Return the Zope folder that keeps its items in this reachable BTree, if there is one."""
        parent = self._graph.parent(root)
        if self.hop(parent, root).steps != (FOLDER_TREE,):
            return None
        links = self._snapshot.links(parent, first(NEAR_LINKS))
        return parent if any(link.steps == (FOLDER_INDEX,) for link in links) else None

    def _links_nodes(self, referrer: int, oid: int) -> bool:
        return any(link.steps == () for link in self._links(referrer, oid))

    def class_of(self, oid: int) -> str:
        found = self._snapshot.load(oid)
        return found.class_name if found else ''

    def _first(self, oid: int, steps: Steps) -> Hop:
        return Hop(oid, self.class_of(oid), steps)

    def _hops(self, chain: list[int]) -> list[Hop]:
        return [self.hop(referrer, oid) for referrer, oid in pairwise(chain)]

    def _links(self, referrer: int, oid: int) -> list[Link]:
        """Return the strong references from one object to another."""
        graph = self._graph

        def is_wanted(position: int, target: int | None) -> bool:
            # Reading a large record takes seconds, so keep what the other paths will need too.
            if target is None:
                return False
            return target == oid or graph.is_traced(target) or not graph.exists(target)

        known = self._known_links(referrer)
        if oid not in known:
            found: dict[int, list[Link]] = {oid: []}
            for link in self._snapshot.links(referrer, is_wanted):
                if link.kind == 'strong':
                    found.setdefault(link.oid, []).append(link)
            known.update(found)
        return known[oid]


def registries(snapshot: Snapshot) -> set[int]:
    """Return the component registries of the sites near the root.  Through their intids, the way to
    a page is shorter than through its folders."""
    found: set[int] = set()
    near = {ROOT: 0}                    # with the number of steps
    queue = [ROOT]
    for oid in islice(queue, NEAR_OBJECTS):
        near_object = snapshot.load(oid)
        if near_object is None or (near_object.bytes or 0) > LARGEST_SITE:
            continue
        for link in snapshot.links(oid, first(NEAR_LINKS)):
            if link.kind != 'strong' or not link.steps:
                continue
            if link.steps in REGISTRIES:
                found.add(link.oid)
            elif near[oid] < NEAR_STEPS and link.oid not in near and not _is_private(link.steps):
                near[link.oid] = near[oid] + 1
                queue.append(link.oid)
    # Other applications use the same attribute names, such as for a pointer to a state machine.
    return found - near.keys()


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
