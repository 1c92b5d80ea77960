"""Decides whether the restored parts of a BTree still fit the tree as it is now.

Only what the restore writes is judged.  Other damage of the tree is no reason to refuse, so that
several lost buckets can be restored one after another.
"""
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from ...inspection.btrees import Place, Read, bucket_of, is_same_key, places

CHAIN = 'its buckets have been split, added or removed since'
BOUNDS = 'the keys of bucket %#x no longer fit its place'
UNKNOWN_ORDER = ('only the application can compare the keys of bucket %#x with its bounds, which'
                 ' have changed since')
DROPS = 'it would lose intact buckets that were added since'
HIDDEN = 'an interior node is missing, so the place of %#x is unknown'


class TreeCheck:
    """Checks the tree `root` as it would be with the `restored` objects.  `backed_up` reads
    those and all interior nodes from the backup, and `live` reads from the cluster.

    After `problem`, `undecided` has the buckets whose keys may or may not fit, each with the next
    one.  Another check may decide if `backed_up` reads those too."""

    def __init__(self, root: int, restored: Collection[int], backed_up: Read, live: Read) -> None:
        self._root = root
        self._restored = restored
        self._backed_up = backed_up
        self._live = live
        self._places = list(places(root, self._read))
        self._origins: dict[Read, dict[int, Place]] = {}
        self.undecided: dict[int, int | None] = {}

    def _read(self, oid: int) -> bytes | None:
        if oid in self._restored:
            return self._backed_up(oid)
        return self._live(oid)

    def absent(self, parts: Collection[int]) -> list[int]:
        """Return those of the parts that a lookup would never reach."""
        present = {oid for place in self._places for oid in (*place.parents, place.oid)}
        return sorted(set(parts) - present)

    def problem(self, parts: Collection[int]) -> str | None:
        """Return why these restored parts of the tree do not fit, if so."""
        is_partly_hidden = any(place.parents and not place.is_bucket for place in self._places)
        if is_partly_hidden and (absent := self.absent(parts)):
            return HIDDEN % absent[0]
        following: list[Place | None] = [*self._places[1:], None]
        for place, successor in zip(self._places, following):
            if problem := self._problem_at(place, successor):
                return problem
        if self._drops_buckets():
            return DROPS
        if self.undecided:
            return UNKNOWN_ORDER % min(self.undecided)
        return None

    def _drops_buckets(self) -> bool:
        """Return whether the repair of a lost part would cut off intact buckets.  A tree without
        such damage may lose them: then the operator wants its earlier state."""
        if not any(map(self._is_moved, self._places)):
            return False
        current = {place.oid for place in places(self._root, self._live)}
        if all(self._live(oid) is not None for oid in current if oid in self._restored):
            return False
        dropped = current - {place.oid for place in self._places}
        return any(bucket_of(self._live(oid)) for oid in dropped)

    def _is_moved(self, place: Place | None) -> bool:
        """Return whether a restored node decides about this place."""
        return place is not None and any(oid in self._restored for oid in place.parents)

    def _problem_at(self, place: Place, successor: Place | None) -> str | None:
        is_affected = place.oid in self._restored or self._is_moved(place)
        if not is_affected and not self._is_moved(successor):
            return None
        data = self._read(place.oid)
        if data is None or not place.parents:
            return None                 # it stays missing, or it is a root without buckets
        bucket = bucket_of(data)
        if bucket is None:
            return CHAIN
        if successor is None:
            if bucket.next is not None:
                return CHAIN
        elif successor.is_bucket and bucket.next != successor.oid:
            return CHAIN
        if not is_affected:
            return None
        if not bucket.keys or set(place.first_of.values()) - {place.oid}:
            return CHAIN
        try:
            if self._fits_lower(bucket.keys[0], place) and self._fits_upper(bucket.keys[-1], place):
                return None
        except (TypeError, RecursionError):
            self.undecided[place.oid] = bucket.next
            return None
        return BOUNDS % place.oid

    # Keys of the application's classes raise TypeError.  But the backup and the cluster both keep
    # their keys in order, so either can show that one key precedes another.
    def _fits_lower(self, first: Any, place: Place) -> bool:
        try:
            return _is_from(first, place.lower)
        except TypeError:
            for read in self._backed_up, self._live:
                if _position(place.lower, self._keys_before(first, place.oid, read)) is not None:
                    return True
            raise

    def _fits_upper(self, last: Any, place: Place) -> bool:
        try:
            return _is_below(last, place.upper)
        except TypeError:
            for read in self._backed_up, self._live:
                if _position(place.upper, self._keys_after(last, place.oid, read)) is not None:
                    return True
            raise

    def _keys_before(self, key: Any, oid: int, read: Read) -> Iterator[Any]:
        """Yield keys that are not above this one, if that state has it in this bucket."""
        bucket = bucket_of(read(oid))
        if bucket is None or (position := _position(key, bucket.keys)) is None:
            return
        yield from bucket.keys[:position]
        if origin := self._origin(oid, read):
            yield origin.lower

    def _keys_after(self, key: Any, oid: int, read: Read) -> Iterator[Any]:
        """Yield keys that are above this one, if that state has it in this bucket."""
        bucket = bucket_of(read(oid))
        if bucket is None or (position := _position(key, bucket.keys)) is None:
            return
        yield from bucket.keys[position + 1:]
        if origin := self._origin(oid, read):
            yield origin.upper
        if bucket.next is not None and (following := bucket_of(read(bucket.next))):
            yield from following.keys

    def _origin(self, oid: int, read: Read) -> Place | None:
        if read not in self._origins:
            self._origins[read] = {place.oid: place for place in places(self._root, read)}
        return self._origins[read].get(oid)


def _position(key: Any, keys: Iterable[Any]) -> int | None:
    for position, other in enumerate(keys):
        if is_same_key(key, other):
            return position
    return None


def _is_from(key: Any, bound: Any) -> bool:
    if bound is None or is_same_key(key, bound):
        return True
    return key is not None and bool(bound < key)


def _is_below(key: Any, bound: Any) -> bool:
    # BTrees sort None before all other keys.
    return bound is None or key is None or bool(key < bound)
