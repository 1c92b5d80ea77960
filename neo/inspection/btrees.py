"""The structure of BTrees and TreeSets, read from their records without any class.

A tree has two ways to each bucket.  A lookup descends through the interior nodes, and a listing
follows the chain in which each bucket names the next.  Both must meet the same buckets.
"""
import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from ..cluster.records.references import class_name
from ..jobs.collect_every.unreadable_references import Opaque, unwrapped
from ..protocol.types import Encoding
from .pickles import InertUnpickler, Placeholder, Target, class_of, is_leaf

# An interior node names the class of its first bucket, whatever its own class is.
BUCKET_CLASS = re.compile(rb'BTrees\._?\w\wBTree\W.{0,6}?(?<![A-Za-z])\w\w(?:Bucket|Set)', re.S)
LARGEST_NODE = 8 << 20          # bytes; a larger record is not unpickled on a mere suspicion
WRAPPINGS = 2                   # containers in which a subclass may keep the state of its base

Read = Callable[[int], bytes | None]    # returns None for a missing or corrupt record


class Node(NamedTuple):
    """The root or another interior node.  `keys[i]` is the lower bound of `children[i + 1]`."""
    children: list[int]
    keys: tuple[Any, ...]
    first_bucket: int

    @property
    def has_buckets(self) -> bool:
        return self.children[0] == self.first_bucket


class Bucket(NamedTuple):
    keys: tuple[Any, ...]
    next: int | None


class Place(NamedTuple):
    """Where a lookup finds a bucket, or else meets a node that it cannot descend into."""
    oid: int
    is_bucket: bool
    parents: tuple[int, ...]        # from the root down
    lower: Any                      # inclusive; None if there is no bound
    upper: Any                      # exclusive
    first_of: dict[int, int]        # the parents that begin here, with the first bucket they name


def may_be_node(data: bytes) -> bool:
    """Return False for most records that are not interior nodes, without unpickling them."""
    try:
        data = unwrapped(data)
    except Opaque:
        return False
    if len(data) > LARGEST_NODE or not BUCKET_CLASS.search(data):
        return False
    return not is_leaf(class_name(Encoding.PLAIN, data))


def node_of(data: bytes | None) -> Node | None:
    """Return None for any other record, and for a tree that is empty or holds its only bucket."""
    if data is None or not may_be_node(data):
        return None
    states = [_state(data)]
    for _ in range(WRAPPINGS + 1):
        for state in states:
            if node := _as_node(state):
                return node
        states = [part for state in states for part in _parts(state)]
    return None


def bucket_of(data: bytes | None) -> Bucket | None:
    """Return None for any other record."""
    if data is None:
        return None
    name = class_name(Encoding.PLAIN, data) or class_of(data)
    if not is_leaf(name):
        return None
    step = 1 if name.endswith('Set') else 2
    match _state(data):
        case (tuple(items),):
            return Bucket(items[::step], None)
        case (tuple(items), Target() as following):
            return Bucket(items[::step], following.link.oid)
    return None


def places(root: int, read: Read) -> Iterator[Place]:
    """Yield the places of a tree in the order of its keys.  This reads no bucket."""
    waiting = [Place(root, False, (), None, None, {})]
    seen = set()
    while waiting:
        place = waiting.pop()
        node = None
        # A damaged tree may name a node twice, or even in a cycle.
        if not place.is_bucket and place.oid not in seen:
            seen.add(place.oid)
            node = node_of(read(place.oid))
        if node is None:
            yield place
            continue
        parents = *place.parents, place.oid
        bounds = [place.lower, *node.keys, place.upper]
        for i in reversed(range(len(node.children))):
            first_of = {}
            if i == 0:
                first_of = place.first_of | {place.oid: node.first_bucket}
            waiting.append(Place(node.children[i], node.has_buckets, parents,
                                 bounds[i], bounds[i + 1], first_of))


def _state(data: bytes) -> Any:
    try:
        unpickler = InertUnpickler(unwrapped(data))
        unpickler.load()
        return unpickler.load()
    except Exception:                   # an invalid pickle can raise anything
        return None


def _as_node(state: Any) -> Node | None:
    if not isinstance(state, tuple):
        return None
    match state:
        case (tuple(items), Target() as bucket) if is_leaf(bucket.link.class_name):
            children = items[::2]
            if len(items) % 2 and all(isinstance(child, Target) for child in children):
                return Node([child.link.oid for child in children], items[1::2], bucket.link.oid)
    return None


def _parts(state: Any) -> list[Any]:
    if isinstance(state, dict):
        return list(state.values())
    if isinstance(state, tuple):
        return list(state)
    return []


def is_same_key(one: Any, other: Any) -> bool:
    """Return whether two keys were pickled alike."""
    if type(one) is Target and type(other) is Target:
        return one.link == other.link
    if isinstance(one, Placeholder) and isinstance(other, Placeholder):
        return is_same_key((one.dotted_name, one.arguments, one.state, one.items),
                           (other.dotted_name, other.arguments, other.state, other.items))
    if isinstance(one, type) and isinstance(other, type):
        return vars(one)['dotted_name'] == vars(other)['dotted_name']
    if isinstance(one, dict) and isinstance(other, dict):
        return is_same_key(list(one.items()), list(other.items()))
    if isinstance(one, tuple | list) and type(one) is type(other):
        return len(one) == len(other) and all(map(is_same_key, one, other))
    return bool(one == other)
