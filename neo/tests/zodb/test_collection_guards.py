"""A collection that meets an interrupted one."""
# ruff: noqa: F811
from ZODB.serialize import referencesf
from ZODB.utils import u64

from neo.cluster.ids import time_of

from .test_reference_index import Site
from .test_unreadable_records import found, site  # noqa: F401


def test_a_pack_without_garbage_completes_deletions_after_its_pack_time(site: Site) -> None:
    site.write({0: [], 1: []})
    tid = site.write({0: []})
    with found(site, tid) as collector:
        assert collector.delete() == 1
    between = (time_of(u64(tid)) + time_of(collector.known)) / 2
    assert not site.storage.pack(between, referencesf).objects
    assert site.cluster.client()._history.table().last_pack.collected >= collector.known
