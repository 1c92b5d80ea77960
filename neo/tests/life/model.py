"""Every state that has ever existed, as a tree of versions; and how to read the state of a storage.

A version is computed from what an application wrote, not from what a cluster returns.
"""
import io
import pickle
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, NamedTuple

from ZODB.blob import is_blob_record
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64


class Ref(NamedTuple):
    oid: int


# The items of a PersistentMapping, or the contents of a blob.  None: the object does not exist.
Value = dict[str, Any] | bytes | None
Objects = dict[int, Value]


class Violation(AssertionError):
    """The product has broken the rule that is named first in the message."""

    def __init__(self, rule: str, details: str) -> None:
        super().__init__('%s: %s' % (rule, details))


def references(value: Value) -> dict[str, int]:
    return {key: item.oid for key, item in value.items()
            if isinstance(item, Ref)} if isinstance(value, dict) else {}


def reachable(load: Callable[[int], Value], roots: Iterable[int]) -> Objects:
    found: Objects = {}
    pending = list(roots)
    while pending:
        oid = pending.pop()
        if oid not in found:
            found[oid] = load(oid)
            pending += references(found[oid]).values()
    return found


def dangling(objects: Objects) -> list[str]:
    return ['%#x' % oid for oid, value in objects.items() if value is None]


def name_of(value: Value) -> str | None:
    """Return the name that an object got at its creation, which no other object has."""
    if isinstance(value, bytes):
        return value.partition(b' ')[0].decode()
    return value.get('name') if value else None


def misdirected(objects: Objects) -> list[str]:
    """List the references that lead to another object than the one they were made for."""
    return ['%s is %s (%#x)' % (key, name_of(objects[oid]), oid) for value in objects.values()
            for key, oid in references(value).items() if name_of(objects[oid]) != key]


@dataclass(eq=False, repr=False)
class Version:
    """The database after one transaction.  `objects` includes garbage; `mounted` are the objects
    that only another database refers to; `time` is the true time of the commit.  A concurrent
    transaction is that of a client process, and may have resolved a conflict."""

    tid: int = 0
    what: str = 'nothing'
    time: float = 0
    parent: 'Version | None' = None
    written: Objects = field(default_factory=dict)
    mounted: tuple[int, ...] = ()
    is_concurrent: bool = False

    def __repr__(self) -> str:
        return '%#018x (%s)' % (self.tid, self.what)

    @cached_property
    def objects(self) -> Objects:
        objects: Objects = {}
        for version in reversed(list(self.history())):
            objects.update(version.written)
        return objects

    @property
    def roots(self) -> tuple[int, ...]:
        return (0, *self.mounted) if self.tid else ()

    @property
    def state(self) -> Objects:
        return reachable(self.objects.get, self.roots)

    def history(self) -> Iterator['Version']:
        """Yield this version and its ancestors, newest first."""
        version = self
        while version.parent:
            yield version
            version = version.parent

    def at(self, tid: int) -> 'Version':
        return next((version for version in self.history() if version.tid <= tid), EMPTY)

    def descends_from(self, other: 'Version') -> bool:
        return self.at(other.tid) is other


EMPTY = Version()


class Model:
    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self.versions = [EMPTY]

    def add(self, parent: Version, tid: int, what: str, written: Objects,
            mounted: tuple[int, ...] = ()) -> Version:
        if tid <= parent.tid:
            raise Violation('tid order', '%s got %#018x after %s' % (what, tid, parent))
        self.versions.append(Version(tid, what, self._now(), parent, written,
                                     parent.mounted + mounted))
        return self.versions[-1]

    def ends(self) -> list[Version]:
        """List the last version of each branch."""
        parents = {version.parent for version in self.versions}
        return [version for version in self.versions if version not in parents]

    def identify(self, storage: Any, tid: int, who: str) -> Version:
        """Return the version that `storage` has at its transaction `tid`, which must be one."""
        # Two sites whose clocks stand still can give the same tid.
        candidates = [version for version in self.versions if version.tid == tid]
        if not candidates:
            raise Violation('unknown transaction', '%s ends with %#018x' % (who, tid))
        for version in reversed(candidates):
            found = read(storage, tid, version.roots)
            if found == version.state:
                return version
        if dangling(found):
            raise Violation('dangling reference', '%s lacks %s at %s' % (who, ', '.join([
                '%s (%#x)' % (name_of(version.objects.get(oid)), oid)
                for oid, value in found.items() if value is None]), version))
        raise Violation('state never existed', '%s at %s: %s' % (
            who, version, difference(found, version.state)))


def difference(found: Objects, expected: Objects) -> str:
    return '; '.join(['%#x is %.200r, not %.200r' % (oid, found.get(oid), expected.get(oid))
                      for oid in sorted({*found, *expected})
                      if found.get(oid) != expected.get(oid)][:3])


class _Unpickler(pickle.Unpickler):
    def persistent_load(self, reference: Any) -> Ref:
        return Ref(u64(reference[0]))


def load(storage: Any, tid: int, oid: int) -> Value:
    try:
        found = storage.loadBefore(p64(oid), p64(tid + 1))
        if found is None:
            return None
        if is_blob_record(found[0]):
            with storage.openCommittedBlobFile(p64(oid), found[1]) as file:
                return bytes(file.read())
    except POSKeyError:
        return None
    unpickler = _Unpickler(io.BytesIO(found[0]))
    unpickler.load()
    return dict(unpickler.load()['data'])


def read(storage: Any, tid: int, roots: Iterable[int]) -> Objects:
    return reachable(lambda oid: load(storage, tid, oid), roots)
