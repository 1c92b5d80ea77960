"""What test_damage.py leaves out: --follow, expiry after a loss, and the cost of noticing one."""
import io
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from hashlib import sha256
from threading import Event

import pytest

from neo.backup import backup as backups
from neo.backup.retention.merging import remove_spare
from neo.backup.saving.repair import read_marked
from neo.backup.source.source import BackupClient
from neo.backup.store.directory import Directory
from neo.backup.store.errors import Damaged
from neo.backup.verifying.inventory import Inventory
from neo.bucket.prefix import BucketClient
from neo.cli.progress import Progress
from neo.cluster.table.blob_settings import url_of

from ..bucket_faults import FaultyStore, error
from ..buckets import new_prefix, use_bucket
from ..daemons import wait_for
from .handmade import corrupt, on_disk
from .sites import Site, address, fails, succeeds
from .test_contents import path_of
from .test_folder import flip
from .test_follow import await_backup, current
from .test_merging import doubled


def test_no_new_file_hides_the_loss_of_another() -> None:
    old = [('a', 1, 1.0), ('b', 1, 2.0), ('c', 1, 2.0)]
    earlier = Inventory(old).fingerprint
    assert Inventory([('d', 1, 2.0), *old, ('e', 1, 3.0)], earlier).has_earlier
    for name, size, written in old:
        rest = [file for file in old if file[0] != name]
        for instead in [], [(name, 0, written)], [('d', size, written)]:
            found = Inventory([*rest, *instead], earlier)
            assert not found.has_earlier and not found.has(name, size)


@pytest.mark.parametrize('are_intact', [True, False])
def test_a_corrupt_merged_file_goes_only_if_its_parts_are_intact(folder: Directory,
                                                                 are_intact: bool) -> None:
    merged, parts = doubled(folder)
    for name in [merged] if are_intact else [merged, min(parts)]:
        corrupt(folder, name)
    folder.refresh()
    folder.contents.mark(str(merged))
    list(read_marked(folder))
    if are_intact:
        list(remove_spare(folder, print))
    else:
        with pytest.raises(Damaged):
            list(remove_spare(folder, print))
    list(read_marked(folder))
    assert parts <= on_disk(folder)
    assert (merged in on_disk(folder)) == bool(folder.contents.marked()) != are_intact


def with_packed_blob(site: Site) -> None:
    site.commit({0: b'root 1'}, {1: b'packed'})
    site.back_up()
    site.commit({}, {1: b'current'})
    site.back_up()
    site.pack()


def test_old_indexes_are_read_only_after_a_blob_has_disappeared(single: Site) -> None:
    site = single
    with_packed_blob(site)
    first = site.files()[0]
    flip(first, first.read_bytes().rindex(sha256(b'packed').digest()))      # in its index
    site.commit({}, {2: b'new'})
    assert 'full backup' not in site.back_up()
    path_of(site, b'new').unlink()
    assert 'starting a new full backup' in site.back_up()
    assert site.restored() == site.contents()


def test_follow_repairs_and_reports_no_backup_during_a_loss(
        single: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site, ended = single, Event()
    for interval in 'ROUND', 'REPORT', 'CHORES', 'REPAIRS':
        monkeypatch.setattr(backups, interval, .05)
    with_packed_blob(site)

    def connect() -> BackupClient:
        return BackupClient('test', site.cluster.client(read_only=True, cache_size=0))
    with Directory(str(site.folder)).writing() as directory, closing(backups.Backup(
            directory, connect, Progress(io.StringIO()), site.said.append, ended.is_set)
            ) as backup, ThreadPoolExecutor() as pool:
        running = pool.submit(backup.follow)
        try:
            path_of(site, b'current').unlink()
            wait_for(path_of(site, b'current').exists, 'the replacement')
            path_of(site, b'packed').unlink()
            wait_for(lambda: '--lost-blobs' in ''.join(site.said), 'the loss')
            reported = site.cluster.describe().backup.last
            for _ in range(3):
                await_backup(site, tid := site.commit({2: b'meanwhile'}))
            assert site.cluster.describe().backup.last == reported
            path_of(site, b'packed').write_bytes(b'packed')
            wait_for(lambda: site.cluster.describe().backup.last.tid == tid, 'the report')
            flip(site.files()[0], 90)
            fails('--check', site.folder)
            wait_for(lambda: current(site).copy == 2, 'the full backup')
        finally:
            ended.set()
            running.result()
    assert site.restored() == site.contents()


def test_a_loss_in_an_old_full_backup_is_reported_but_the_new_one_counts(single: Site) -> None:
    site = single
    with_packed_blob(site)
    site.back_up('--full')
    path_of(site, b'packed').unlink()
    tid = site.commit({2: b'later'})
    assert 'is lost' in fails(site.folder, *address(site.cluster))
    assert site.cluster.describe().backup.last.tid == tid


def test_an_accepted_loss_stops_no_expiry_and_expires_itself(single: Site) -> None:
    site = single
    site.commit({0: b'root 1'})
    site.back_up()
    site.back_up('--full')
    site.commit({2: b'old'}, {1: b'lost'})
    site.commit({0: b'root 1 2', 2: b'new'})
    site.pack()
    site.back_up()
    while_it_was_current = time.time()
    site.commit({}, {1: b'current'})
    site.pack()
    path_of(site, b'lost').unlink()
    site.back_up('--lost-blobs')
    site.expire(while_it_was_current)
    assert any(name.rewrite for name in current(site).names)
    assert 'lost: 1 blob revision' in succeeds('--check', site.folder)
    site.expire(time.time() + 40 * 86400)
    site.back_up()
    assert not list(site.folder.glob('blobs/lost/*')) and site.restored() == site.contents()


def test_the_name_of_a_pin_returns_while_old_files_need_it(single: Site) -> None:
    site = single
    use_bucket(site.cluster)
    site.storage.sync()
    site.commit({0: b'root 1'}, {1: b'referenced'})
    site.back_up('--reference-blobs')
    site.back_up('--include-blobs')
    pin, = site.folder.glob('*.pin')
    pin.unlink()
    site.back_up()
    assert pin.exists()


@pytest.mark.release
def test_a_bucket_is_searched_by_listings_and_repaired_without_deleting(single: Site) -> None:
    site, bucket, name = single, new_prefix(), sha256(b'0').hexdigest()
    with FaultyStore(bucket.endpoint) as store, closing(BucketClient(bucket)) as client:
        place = url_of(bucket), '--endpoint', store.endpoint
        back_up, key = (*place, *address(site.cluster)), 'blobs/%s/%s' % (name[:2], name)
        store.inject(error(403, 'AccessDenied'), 'DELETE', '/blobs/')
        site.commit({0: b'root'}, {1: b'0'})
        succeeds(*back_up)

        def run_without_reading() -> None:
            store.requests.clear()
            assert len(succeeds(*back_up).splitlines()) == 1
            assert not any(name in path or '.neobackup' in path for _, path in store.requests)
        run_without_reading()

        client.put(key, b'1')
        store.inject(error(403, 'AccessDenied'), 'PUT', '/damaged/')
        assert 'Repeat --check with write access' in fails('--check', *place)
        store.heal()
        store.inject(error(403, 'AccessDenied'), 'DELETE', '/blobs/')
        fails('--check', *place)
        assert 'replaced' in succeeds(*back_up) and client.get(key) == b'0'
        run_without_reading()
