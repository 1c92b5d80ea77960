"""Each step of a garbage collection takes into account what was committed before it."""
import logging
import pickle
import threading
import time
from collections.abc import Iterator
from contextlib import closing
from math import inf
from typing import Any

import pytest
from ZODB.Connection import TransactionMetaData
from ZODB.serialize import referencesf
from ZODB.utils import p64, u64, z64

from neo.client.core.primary_requests import PackRequest
from neo.client.exception import BrokenData, NEOStorageError, TransactionFailed
from neo.client.packing import candidates
from neo.client.packing.collector import SHOWN
from neo.client.packing.deletions import Change, deletion, return_of
from neo.client.packing.pack import Packer
from neo.client.packing.unattended import Sparing, Unattended
from neo.jobs.collect_every.job import OPAQUE, Job
from neo.protocol.packets import Collect
from neo.protocol.types import CHUNKS, Candidates, Encoding

from ..client.test_unattended import MAPPING
from ..daemons import Cluster, wait_for
from .test_pack import Application


class Scene(Application):
    """`garbage` was unlinked by the transaction `tid`."""

    def begin(self, count: int = 1) -> None:
        self.oids = self.add('garbage', count)
        self.garbage = self.root['garbage']
        self.remove('garbage')
        self.tid = self.last()
        self.said: list[str] = []

    def last(self) -> int:
        return u64(self.storage.lastTransaction())

    def link(self) -> None:
        self.root['linked'] = self.garbage
        self.manager.commit()

    def deleting(self, kind: type[Change] = Change) -> Change:
        access, serial = self.storage._access, u64(self.storage.load(self.oids[0])[1])
        return kind(access, access.core.past, [deletion(u64(oid), serial) for oid in self.oids])

    def found(self, tid: int, function: Any = referencesf) -> Any:
        collector = Talkative(self.storage._access, self.storage._history, function,
                              self.said.append)
        with self.storage._access.hold(0) as collector.hold:
            collector.find(tid)
        return closing(collector)


class Talkative(Unattended):

    background = False

    def on_progress(self, count: int) -> None:
        self._said = -inf


def unrecognizable(data: bytes, ballast: Any = tuple(range(100_000))) -> Any:
    return referencesf(data)


@pytest.fixture(scope='module')
def shared_scene() -> Iterator[Scene]:
    with Cluster(partitions=1) as cluster:
        yield Scene(cluster)


@pytest.fixture
def scene(shared_scene: Scene) -> Scene:
    shared_scene.manager.begin()
    shared_scene.root.clear()
    shared_scene.manager.commit()
    shared_scene.pack()
    shared_scene.begin()
    return shared_scene


@pytest.mark.parametrize('function, text', [(referencesf, 'records read'),
                                            (unrecognizable, 'every record is read')])
def test_each_stage_reports_its_progress(scene: Scene, function: Any, text: str) -> None:
    scene.add('later')
    with scene.found(scene.tid, function) as collector:
        assert collector.delete() == 1 and collector.hold.tid == scene.last()
    assert scene.said[function is unrecognizable] == '2 objects were scanned'
    assert {'2 later revisions were scanned', '1 objects were deleted'} <= set(scene.said)
    assert text in ' '.join(scene.said) and collector._marks._file.closed


def test_only_some_oids_are_shown(scene: Scene) -> None:
    scene.begin(SHOWN)
    garbage = scene.pack(dry_run=True)
    assert (garbage.objects, len(garbage.oids)) == (SHOWN + 1, SHOWN)


@pytest.mark.parametrize('function', [referencesf, unrecognizable])
def test_what_an_unfinished_pack_has_deleted_comes_back(scene: Scene, function: Any) -> None:
    scene.begin(2)
    scene.deleting().end()
    with scene.found(scene.last(), function) as collector:
        scene.link()
        collector.bring_back()
        assert scene.count(scene.oids) == 2 and collector.known == scene.last()


def test_a_chain_of_objects_comes_back_in_one_pass(scene: Scene) -> None:
    scene.begin(3)
    scene.deleting().end()
    with scene.found(scene.last()) as collector:
        scene.link()
        collector._catch_up()
        collector._bring_back()
        assert scene.count(scene.oids) == 3


def test_only_a_deletion_after_the_last_pack_is_unfinished(scene: Scene) -> None:
    scene.deleting().end()
    with scene.found(scene.tid) as collector:
        assert collector.interrupted
    scene.begin()
    scene.pack()
    with scene.found(scene.tid) as collector:
        assert not collector.interrupted


def test_an_object_that_is_linked_after_the_scan_is_never_deleted(scene: Scene) -> None:
    with scene.found(scene.tid) as collector:
        scene.link()
        last = scene.last()
        collector.delete()
    assert scene.last() == last


def test_an_object_that_is_linked_during_its_deletion_returns_at_once(scene: Scene) -> None:
    with scene.found(scene.tid) as collector:
        change = scene.deleting()
        scene.link()
        collector._end(change)
    assert scene.count(scene.oids) == 1


def test_a_deletion_skips_what_was_written_meanwhile(scene: Scene) -> None:
    access, oid = scene.storage._access, scene.oids[0]
    serial = u64(scene.storage.load(oid)[1])
    change = Change(access, access.core.past, [deletion(0, serial), deletion(u64(oid), serial)])
    assert change.end()[1] == [u64(oid)]


def test_a_failed_check_stops_a_change_although_its_record_conflicts_too(scene: Scene) -> None:
    access, oid = scene.storage._access, scene.oids[0]
    serial = u64(scene.storage.load(oid)[1])
    change = Change(access, access.core.past, [deletion(0, serial)], (u64(oid), serial - 1))
    with pytest.raises(NEOStorageError, match='another one is deleting a blob'):
        change.end()


class FailingOnce(Change):

    has_failed = False

    def _finish(self) -> Any:
        if not self.has_failed:
            self.has_failed = True
            raise TransactionFailed('a storage was lost')
        return super()._finish()


def test_a_failed_deletion_releases_its_locks_and_is_repeated(scene: Scene) -> None:
    scene.deleting(FailingOnce).end()
    assert not scene.count(scene.oids)


def test_an_interrupted_collection_leaves_no_transaction_open(scene: Scene) -> None:
    def interrupt(count: int) -> None:
        if core.transactions:           # the second deletion begins before the first one ends
            raise InterruptedError
    core = scene.storage._access.core
    scene.begin(2)
    with scene.found(scene.tid) as collector:
        collector.deleted_at_once, collector.on_progress = 1, interrupt
        with pytest.raises(InterruptedError):
            collector.delete()
    assert not core.transactions


def test_a_deletion_reaches_zodb_while_the_background_thread_is_busy(scene: Scene) -> None:
    access, is_busy, may_continue = scene.storage._access, threading.Event(), threading.Event()

    def chore() -> None:
        is_busy.set()
        may_continue.wait()
    access.later(chore)
    try:
        is_busy.wait()
        tid, _ = scene.deleting().end()
        assert scene.last() == tid
    finally:
        may_continue.set()


def test_nothing_continues_on_another_timeline(scene: Scene) -> None:
    with scene.found(scene.tid) as collector:
        collector.past = None
        with pytest.raises(NEOStorageError, match='reverted'):
            collector.bring_back()
    with pytest.raises(NEOStorageError, match='reverted'):
        Change(scene.storage._access, None, [])
    assert not scene.storage._access.core.transactions


def test_a_pack_logs_each_stage(scene: Scene, caplog: Any) -> None:
    caplog.set_level(logging.INFO, 'neo.client')
    scene.pack()
    for text in ('packing the history up to', '1 objects are unreferenced',
                 '1 objects were deleted'):
        assert text in caplog.text
    assert caplog.text.count('storages have removed') == 2


class SetAfterOneTimeout(threading.Event):

    def wait(self, timeout: float | None = None) -> bool:
        was_set = self.is_set()
        self.set()
        return was_set


def test_a_long_pack_logs_the_progress_of_the_storages() -> None:
    said, request = [], PackRequest(1, 0)
    Packer(None, None, lambda level, text: said.append(text))._report(request, SetAfterOneTimeout())
    assert said == ['pack: storages are packing']


def test_the_deletions_estimate_the_time_left(scene: Scene) -> None:
    scene.add('more', 3)
    scene.remove('more')
    with scene.found(scene.last()) as collector:
        assert collector.garbage().objects == 4
        collector.deleted_at_once = 1
        collector.delete()
    assert '1 objects were deleted, 25 % done, about ' in ' '.join(scene.said)


class FindingCorruptMetadata(Packer):

    def _has_deleted(self, start: int, stop: int) -> bool:
        raise BrokenData('corrupt metadata')


def test_a_pack_logs_that_it_cannot_look_for_unfinished_deletions(scene: Scene) -> None:
    history = scene.storage._history
    collected = history.table().last_pack.collected
    FindingCorruptMetadata(scene.storage._access, history,
                           lambda level, text: scene.said.append(text))._pack_revisions(scene.tid)
    assert scene.said[0].endswith('cannot be restored now: corrupt metadata')
    pack = history.table().last_pack
    assert (pack.tid, pack.collected) == (scene.tid, collected)


def test_a_pack_without_collection_restores_what_another_has_deleted(scene: Scene) -> None:
    scene.deleting().end()
    scene.pack(gc=False)
    assert scene.count(scene.oids) == 1


def test_an_unfinished_deletion_is_found_although_only_one_storage_has_it() -> None:
    with Cluster(storages=2, replicas=0, partitions=2) as cluster:
        scene = Scene(cluster)
        scene.begin()
        scene.deleting().end()
        scene.pack(gc=False)
        assert scene.count(scene.oids) == 1


def test_a_deletion_is_no_commit_and_hides_none(scene: Scene) -> None:
    packer = scene.storage.internals.packer
    scene.deleting().end()
    assert not packer.has_commits(scene.tid, scene.last())
    assert packer.has_commits(scene.tid - 1, scene.last())


def test_a_pack_restores_what_is_linked_just_after_its_scan(scene: Scene) -> None:
    def log(level: int, message: str) -> None:
        if 'are unreferenced' in message:
            scene.remove('linked')
            scene.deleting().end()
            scene.link()
        elif 'storages have removed' in message:
            counts.append(scene.count(scene.oids))
    counts: list[int] = []
    scene.link()
    Packer(scene.storage._access, scene.storage._history, log).run(
        time.time() + 1, referencesf, True, False)
    assert counts[0] == 1


def test_the_cache_forgets_packed_revisions(scene: Scene) -> None:
    assert scene.storage.loadBefore(z64, p64(scene.tid))
    scene.pack(gc=False)
    scene.storage.sync()
    assert scene.storage.loadBefore(z64, p64(scene.tid)) is None


def test_all_comes_back_if_garbage_is_kept_after_its_deletion() -> None:
    def log(level: int, message: str) -> None:
        scene.said.append(message)
        if 'were deleted' in message:
            packer.keep_garbage(wait=False)
            wait_for(lambda: not scene.storage._history.table().collects, 'the new table')
    with Cluster(partitions=1) as cluster:
        scene = Scene(cluster)
        scene.begin()
        packer = Packer(scene.storage._access, scene.storage._history, log)
        for dry_run, text in [(False, 'were restored'), (False, 'kept (pack-gc false)'),
                              (True, 'would keep them')]:
            packer.run(time.time() + 1, referencesf, True, dry_run)
            assert scene.count(scene.oids) == 1 and text in ' '.join(scene.said)


def sparing(scene: Scene, ripe: list[bytes]) -> Sparing:
    storage = scene.storage
    with closing(Sparing(storage._access, storage._history, referencesf, print)) as collector:
        collector.on_progress = print
        collector.ripe = Candidates(1, b'', scene.last(), candidates.encode(map(u64, ripe))[0])
        with storage._access.hold(0) as collector.hold:
            collector.find(scene.last())
        return collector


def test_a_ripe_object_stays_if_a_spared_one_refers_to_it(scene: Scene) -> None:
    scene.begin(2)
    assert sparing(scene, scene.oids).objects == 2
    assert sparing(scene, scene.oids[1:]).objects == 0


def test_the_lowest_chunk_is_neither_spared_nor_counted_as_an_object(scene: Scene) -> None:
    access = scene.storage._access
    Change(access, access.core.past, [return_of(CHUNKS, 0, Encoding.CHUNK, b'data')]).end()
    collector = sparing(scene, [])
    assert (collector.spared, collector.objects) == (1, 0)
    Packer(access, scene.storage._history, lambda level, text: scene.said.append(text)).run(
        time.time() + 1, None, False, False)
    assert 'pack: 1 blob chunks were deleted' in scene.said


def work(storage: Any, reports: list[str]) -> Any:
    return Job(storage.internals, Collect(1, True, False, 0, False),
               lambda text, count: reports.append(text)).carry_out()


def test_the_worker_reports_what_it_logs(scene: Scene) -> None:
    work(scene.storage, scene.said)
    assert '0 objects are unreferenced, 0 bytes' in scene.said


def test_the_worker_collects_nothing_behind_a_wrapped_root() -> None:
    with Cluster(partitions=1) as cluster:
        storage, transaction = cluster.client(), TransactionMetaData()
        storage.tpc_begin(transaction)
        storage.store(z64, z64, MAPPING + pickle.dumps({'encrypted': b''}, 3), '', transaction)
        storage.tpc_vote(transaction)
        storage.tpc_finish(transaction)
        storage.pack(time.time() + 1, None, gc=False)
        assert work(storage, []).message == OPAQUE
