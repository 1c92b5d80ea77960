"""A cache hit takes no lock, so another thread may evict its entry at any line."""
from functools import partial
from itertools import count, product

import pytest
from ZODB.utils import p64, u64, z64

from ...client.cache.cache import Cache, Entry
from ...client.load.loader import Loader
from ...client.load.reads import Reads
from ..alarms import before_line
from ..daemons import Cluster
from .calls import begin

OID, DATA = 1, b'data'
HIT = {function.__code__ for function in (
    Reads.load_before, Reads.load_serial, Reads._exactly, Loader.load, Loader.cached, Cache.peek,
    Entry.record)}


@pytest.mark.essential
def test_a_load_returns_the_data_whenever_its_entry_is_evicted(cluster: Cluster) -> None:
    storage = cluster.client()
    transaction = begin(storage, (p64(OID), z64, DATA))
    storage.tpc_vote(transaction)
    tid = storage.tpc_finish(transaction)
    before = u64(tid) + 1
    access = storage.internals.access

    def load_before() -> bytes:
        return storage.loadBefore(p64(OID), p64(before))[0]

    def load_serial() -> bytes:
        return storage.loadSerial(p64(OID), tid)

    def evict(core) -> None:
        core.cache.discard(core.cache.newest[OID])

    for load, is_verified in product([load_before, load_serial], [False, True]):
        for line in count(1):
            access.call(lambda core: core.cache.clear())
            access.run(lambda core: core.load_before(OID, before))
            if is_verified:
                load()
            with before_line(line, HIT.__contains__, partial(access.call, evict)) as evicted_at:
                assert load() == DATA, evicted_at
            if not evicted_at:
                break
        assert line > 1


def test_an_entry_is_marked_as_evicted_before_it_loses_its_data() -> None:
    """A load reads the data first, and trusts it if the entry is still in a queue."""
    def check(entry: Entry) -> None:
        assert entry.data == DATA or entry.queue is None

    def is_cache(code) -> bool:
        return code.co_filename == Cache.discard.__code__.co_filename

    for line in count(1):
        cache = Cache(10000)
        entry = cache.add(OID, 5, None, 0, None, DATA)
        with before_line(line, is_cache, partial(check, entry)) as checked_at:
            cache.discard(entry)
        if not checked_at:
            break
    assert not entry.data
