"""An S3 bucket in the simulation.  Requests take time and fail; a write that has failed or was
retried may still take effect much later."""
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from random import Random
from typing import Any

from ..bucket.names import Reference
from ..bucket.prefix import BucketClient, Listed, Unfinished
from ..client.exception import BucketRefused, BucketUnavailable, MissingObject
from ..protocol.types import Bucket
from .turns import Wait

BUCKET = Bucket(b'bucket01', 'bucket', 'prefix', '')
PAGE = 3                        # keys of a listing


class Store:
    """`failures` is the share of requests that fail.  `skew` is the error of its clock."""

    def __init__(self, world: Any, rnd: Random) -> None:
        self.world, self.rnd = world, rnd
        self.objects: dict[str, tuple[bytes, float]] = {}
        self.uploads: list[Unfinished] = []
        self.deleted: dict[str, float] = {}     # when, unless the key was written again
        self.failures, self.skew, self.refuses = 0.0, 0.0, False
        self.order: Callable[[str], str] = str  # the sort key of listings
        self.undeletable: set[str] = set()      # although the store acknowledges the request
        self.denies = ''                        # 'delete' or 'unfinished'
        self.loses_answer: Callable[[list[str]], bool] = lambda keys: False     # to a deletion

    def write(self, key: str, data: bytes) -> None:
        self.objects[key] = data, int(self.world.now + self.skew)
        self.deleted.pop(key, None)

    def remove(self, keys: list[str]) -> None:
        for key in keys:
            if key not in self.undeletable and self.objects.pop(key, None) is not None:
                self.deleted[key] = self.world.now


class SimulatedClient(BucketClient):
    """Replaces the requests, and keeps the choice of the object that a transaction uses."""

    def __init__(self, store: Store, wait: Wait = lambda seconds: None) -> None:
        self.bucket, self.counters, self._prefix = BUCKET, Counter(), BUCKET.prefix + '/'
        self._store, self._wait, self._corrupt = store, wait, set()

    def close(self) -> None:
        """There is no connection."""

    def _perform(self, effect: Callable[[], None] = lambda: None) -> None:
        store, rnd = self._store, self._store.rnd
        self._wait(rnd.expovariate(1 if rnd.random() < store.failures else 200))
        if store.refuses:
            raise BucketRefused('no credentials were found')
        while rnd.random() < store.failures:
            store.world.scheduler.after(rnd.expovariate(.2), effect)
            if rnd.random() < .2:
                raise BucketUnavailable('the store does not answer')
            self.counters['retries'] += 1
        effect()

    def put(self, key: str, data: bytes, is_patient: bool = True) -> None:
        self._perform(lambda: self._store.write(key, data))

    def delete(self, keys: Iterable[str]) -> None:
        batch = [*keys]
        if self._store.denies == 'delete':
            raise BucketRefused('this user may not delete')
        self._perform(lambda: self._store.remove(batch))
        self.counters['retries'] += self._store.loses_answer(batch)

    def get(self, key: str) -> bytes:
        if self.size(key) is None:
            raise MissingObject(key)
        return self._store.objects[key][0]

    def size(self, key: str) -> int | None:
        self._perform()
        found = self._store.objects.get(key)
        return None if found is None else len(found[0])

    def is_readable(self, reference: Reference, size: int, completely: bool = False,
                    scope: Any = None) -> bool:
        return self.size(reference.key) == size

    def list(self, start: str = '', after: str = '', scope: Any = None,
             page: int = PAGE, recursive: bool = True) -> Iterator[Listed]:
        order, position = self._store.order, ''
        while True:
            self._perform()
            left = [Listed(key, len(data), time)
                    for key, (data, time) in self._store.objects.items()
                    if key.startswith(start) and key > after and order(key) > position]
            found = sorted(left, key=lambda listed: order(listed.key))[:PAGE]
            yield from found
            if len(found) < PAGE:
                return
            position = order(found[-1].key)

    def unfinished(self, start: str = '') -> Iterator[Unfinished]:
        self._perform()
        if self._store.denies == 'unfinished':
            raise BucketRefused('this user may not list uploads')
        return iter([*self._store.uploads])

    def abort(self, upload: Unfinished) -> None:
        self._perform()
        self._store.uploads = [other for other in self._store.uploads if other != upload]
