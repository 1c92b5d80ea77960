"""The list of condemned objects that each round leaves in the prefix (docs/design/buckets.md).
It is written once, under the id of its round."""
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, NamedTuple

import msgpack

from ...bucket.prefix import BucketClient
from ...client.exception import MissingObject
from ...protocol.checksum import checksum

LISTS, CLOCK = 'lists/', 'clock'
FORMAT = 1
PAGE = 10_000                   # entries of one object
RECENT = 64                     # rounds that a pin can confirm


class Entry(NamedTuple):
    """An unreferenced object, and the id of its `marker`.  `sealed` is the number of the first
    round that began after the marker existed, or 0; `age` is that of the list in that round."""
    key: str
    marker: str
    sealed: int = 0
    age: float = 0.0


class Head(NamedTuple):
    """The list of the round with this `number`.  `recent` are the ids of the last rounds, this one
    first.  The `age` of the list counts the seconds that have passed on both clocks."""
    cluster_id: bytes
    number: int
    recent: tuple[int, ...]
    age: float
    store_time: float
    cluster_time: float
    pages: int = 0

    def next(self, round: int, store_time: float, cluster_time: float) -> 'Head':
        passed = max(0, min(store_time - self.store_time, cluster_time - self.cluster_time))
        return Head(self.cluster_id, self.number + 1, (round, *self.recent)[:RECENT],
                    self.age + passed, store_time, cluster_time)

    def number_of(self, round: int) -> int:
        """Return the number of the round with this id, or 0 if it is not a recent one."""
        return self.number - self.recent.index(round) if round in self.recent else 0


def key_of(round: int, part: int | str = '') -> str:
    return '%s%x/%s' % (LISTS, round, part)


def _put(client: BucketClient, key: str, value: Any) -> None:
    data = msgpack.packb((FORMAT, value))
    client.put(key, checksum(data) + data)


def _get(client: BucketClient, key: str) -> Any:
    """Return None if the object is missing or unreadable: that only delays deletion."""
    try:
        data = client.get(key)
    except MissingObject:
        return None
    if checksum(data[16:]) != data[:16]:
        return None
    format, value = msgpack.unpackb(data[16:], use_list=False)
    return value if format == FORMAT else None


def store_time(client: BucketClient, round: int) -> float:
    """Return the time by the clock of the store."""
    client.put(key_of(round, CLOCK), b'')
    for listed in client.list(key_of(round, CLOCK)):
        return listed.modified
    raise MissingObject('the store does not list an object that it has just acknowledged, so it is'
                        ' not safe to delete from it')


def read_head(client: BucketClient, round: int) -> Head | None:
    fields = _get(client, key_of(round, 'head'))
    return Head(*fields) if fields else None


def read_entries(client: BucketClient, head: Head) -> Iterator[Entry]:
    for number in range(head.pages):
        for fields in _get(client, key_of(head.recent[0], number)) or ():
            yield Entry(*fields)


def write(client: BucketClient, head: Head, entries: Iterable[Entry]) -> None:
    entries, pages = iter(entries), 0
    while page := [*islice(entries, PAGE)]:
        _put(client, key_of(head.recent[0], pages), page)
        pages += 1
    _put(client, key_of(head.recent[0], 'head'), head._replace(pages=pages))
