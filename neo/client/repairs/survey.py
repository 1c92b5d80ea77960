"""What is left of a damaged BTree or TreeSet."""
from collections.abc import Iterator
from typing import Any, NamedTuple

from ZODB.POSException import POSKeyError

from ..exception import BrokenData
from .transactions import RepairError

ABSENT = object()


class Gap(NamedTuple):
    """The keys of a lost part, from `lower` on and below `upper`.  None is no bound."""
    lower: Any
    upper: Any


def base_of(tree: Any) -> Any:
    """Return the class of BTrees whose methods bypass those of a subclass."""
    for base in type(tree).__mro__:
        if base.__module__.startswith('BTrees.') and hasattr(base, '_check'):
            return base
    raise RepairError('a %s is not a BTree or a TreeSet' % type(tree).__name__)


def entries_of(bucket: Any) -> list[tuple[Any, Any]]:
    """Return keys with their values, which are None in a set."""
    if hasattr(bucket, 'items'):
        return list(bucket.items())
    return [(key, None) for key in bucket.keys()]


def put(base: Any, tree: Any, key: Any, value: Any) -> None:
    if hasattr(base, 'items'):
        base.__setitem__(tree, key, value)
    else:
        base.add(tree, key)


def get(base: Any, tree: Any, key: Any) -> Any:
    if hasattr(base, 'items'):
        return base.get(tree, key, ABSENT)
    return None if base.has_key(tree, key) else ABSENT


def check_end(tree: Any) -> None:
    """Raise POSKeyError or BrokenData if the way to the last key is lost.  A listing without an
    upper bound would then crash the process, in the C code of BTrees."""
    base = base_of(tree)
    part = tree
    while isinstance(part, base):
        state = base.__getstate__(part)
        if state is None and part is not tree:
            raise POSKeyError(part._p_oid)
        if state is None or len(state) == 1:
            return
        part = state[0][-1]
    part._p_activate()
    if not len(part):                   # it stands in for a lost one
        raise POSKeyError(part._p_oid)


class Survey:
    """Loads every part that can be reached, and makes the transaction depend on it.  With
    `accepts_corrupt`, a corrupt part counts as lost; otherwise it raises BrokenData."""

    def __init__(self, tree: Any, accepts_corrupt: bool) -> None:
        self.base = base_of(tree)
        self.buckets: list[Any] = []    # those that a lookup reaches, in order
        self.strays: list[Any] = []     # those that only the chain reaches
        self.gaps: list[Gap] = []
        self.continues = False          # whether the last bucket has a successor
        self._accepts_corrupt = accepts_corrupt
        self._is_intact: dict[bytes, bool] = {}
        self._above: list[bytes] = []   # the nodes that the descent is in
        self._heads: list[Any] = []     # buckets that other parts name
        self._depend_on(tree)
        self._descend(tree, Gap(None, None))
        for head in self._heads:
            self.strays += self.follow(head)

    def _descend(self, node: Any, keys: Gap) -> None:
        state = self.base.__getstate__(node)
        if state is None:
            return
        if len(state) == 1:             # its only bucket is in its own record
            self._add(node._firstbucket, keys)
            return
        self._heads.append(node._firstbucket)
        self._above.append(node._p_oid)
        bounds = [keys.lower, *state[0][1::2], keys.upper]
        for i, child in enumerate(state[0][::2]):
            own = Gap(bounds[i], bounds[i + 1])
            if child._p_oid in self._above:
                # A lookup would never end, so no result could be checked.
                raise RepairError('node 0x%s contains itself' % child._p_oid.hex())
            if not self._load(child):
                self.gaps.append(own)
            elif isinstance(child, self.base):
                self._descend(child, own)
            else:
                self._add(child, own)
        self._above.pop()

    def _add(self, bucket: Any, keys: Gap) -> None:
        if not len(bucket):             # it stands in for a lost one
            self.gaps.append(keys)
        self.buckets.append(bucket)
        self._heads.append(bucket._next)
        if keys.upper is None:
            self.continues = bucket._next is not None

    def follow(self, bucket: Any) -> Iterator[Any]:
        """Yield the buckets of the chain from here, up to one that is lost or already known."""
        while bucket is not None and bucket._p_oid not in self._is_intact and self._load(bucket):
            yield bucket
            bucket = bucket._next

    def knows(self, oid: bytes) -> bool:
        return oid in self._is_intact

    def is_intact(self, oid: bytes) -> bool:
        return self._is_intact.get(oid, False)

    def _load(self, part: Any) -> bool:
        """Return False if the part is lost.  Errors about other objects are raised."""
        self._is_intact[part._p_oid] = False
        try:
            # Unlike an activation, this logs no traceback, and concerns no other object.
            part._p_jar._storage.load(part._p_oid)
        except POSKeyError:
            return False
        except BrokenData:
            if self._accepts_corrupt:
                return False
            raise
        self._depend_on(part)
        return True

    def _depend_on(self, part: Any) -> None:
        part._p_activate()              # a ghost has no serial
        part._p_jar.readCurrent(part)
        self._is_intact[part._p_oid] = True
