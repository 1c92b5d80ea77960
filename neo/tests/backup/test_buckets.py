"""Backups of blobs that the cluster keeps in a bucket."""
import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import closing, suppress
from hashlib import sha256
from random import Random
from typing import Any

import pytest
from ZODB.FileStorage import FileStorage
from ZODB.POSException import POSKeyError
from ZODB.utils import p64

from neo.backup.store.directory import Directory
from neo.backup.verifying.inventory import SEEN
from neo.bucket.names import keys_of
from neo.bucket.prefix import BucketClient
from neo.cluster.table.blob_settings import url_of
from neo.jobs.bucket_deletion import ownership, pins
from neo.protocol.limits import MiB

from ..advice import advised
from ..bucket_faults import Exchange, FaultyStore, Hold, away, corrupt_answer, error
from ..buckets import new_prefix, server, use_bucket
from ..daemons import Cluster, wait_for
from .sites import Site, address, contents, fails, succeeds
from .test_contents import path_of
from .test_follow import await_backup, current


class Store(FaultyStore):
    """The cluster reaches its bucket through this proxy, and `client` does so directly."""

    def __init__(self, site: Site) -> None:
        super().__init__(server().endpoint)
        prefix = new_prefix()
        self.client = BucketClient(prefix)
        owner = ownership.Owner(prefix.id, 'test', site.storage._access.ready().core.cluster_id)
        ownership.claim(self.client, owner)
        use_bucket(site.cluster, prefix._replace(endpoint=self.endpoint))
        site.storage.sync()

    def key(self, content: bytes) -> str:
        return next(self.client.list(keys_of(sha256(content).digest()))).key

    def downloads(self) -> int:
        return sum(method == 'GET' and '/blobs/' in path for method, path in self.requests)


@pytest.fixture
def store(single: Site) -> Iterator[Store]:
    store = Store(single)
    with store, closing(store.client):
        yield store


def test_each_content_is_downloaded_once_and_in_parallel(single: Site, store: Store) -> None:
    site, large = single, Random(0).randbytes(2 * MiB + 1)
    (site.directory / 'key').write_text('k' * 32)
    key = '--encryption-key', site.directory / 'key'
    site.commit({0: b'root'}, {1: large, 2: b'small'})
    site.commit({}, {3: large})
    store.requests.clear()              # a commit reads the beginning of what it reuses
    hold = Hold()

    def await_the_other(exchange: Exchange) -> None:
        if hold.arrived.acquire(blocking=False):
            hold.release()
        hold(exchange)
    store.inject(await_the_other, 'GET', '/blobs/')
    site.back_up(*key)
    assert store.downloads() == 2
    site.commit({}, {4: b'small'})
    store.requests.clear()
    site.back_up(*key, '--full')
    succeeds('--check', site.folder, *key, *address(site.cluster))
    assert not store.downloads() and not any(
        name.startswith('backup') for name in pins.names(store.client))
    then = site.contents()
    store.inject(away)
    assert site.restored(*key) == then


@pytest.mark.release
def test_a_missing_object_is_a_hole_only_if_a_pack_explains_it(single: Site, store: Store) -> None:
    site = single
    site.commit({0: b'root 1 2'})
    site.back_up()
    packed = site.commit({}, {1: b'old'})
    site.commit({}, {1: b'new'})

    def pack_and_delete(_: Exchange) -> None:
        site.pack()
        store.client.delete([old])
    old = store.key(b'old')
    store.inject(pack_and_delete, '', old, times=1)
    site.back_up()
    assert site.restored() == site.contents()
    assert 'does not have the state' in site.refused('--at', hex(packed))
    last, tid = current(site).last, site.commit({}, {2: b'lost'})
    lost = store.key(b'lost')
    store.client.put(lost, b'LOST')
    assert 'is corrupt' in fails(site.folder, *address(site.cluster))
    store.client.delete([lost])
    assert 'cannot back up blob 0x2 of transaction %#018x' % tid in fails(
        site.folder, *address(site.cluster))
    assert current(site).last == site.cluster.describe().backup.last.tid == last


@pytest.mark.release
def test_refused_credentials_do_not_make_a_blob_irreplaceable(single: Site, store: Store) -> None:
    site = single
    site.commit({0: b'root 1'}, {1: b'blob'})
    site.back_up()
    path_of(site, b'blob').unlink()
    fails('--check', site.folder)
    store.inject(error(403, 'InvalidAccessKeyId'))
    said = fails(site.folder, *address(site.cluster))
    assert 'InvalidAccessKeyId' in said and 'full backup' not in said
    assert 'is lost' not in fails(site.folder, *address(site.cluster), '--lost-blobs')
    store.heal()
    assert 'replaced missing' in site.back_up()
    assert current(site).copy == 1 and site.restored() == site.contents()


@pytest.mark.release
def test_lost_blobs_are_backed_up_and_restored_on_request(single: Site, store: Store) -> None:
    site, client = single, store.client
    site.commit({0: b'root'}, {1: b'saved'})
    site.back_up()
    tid = site.commit({}, {2: b'missing', 3: b'corrupt', 4: b'intact', 5: b'missing', 6: b'saved'})
    site.commit({7: b'later'})
    then = site.contents()
    missing, corrupt = store.key(b'missing'), store.key(b'corrupt')
    client.delete([missing, store.key(b'saved')])
    client.put(corrupt, b'CORRUPT')
    back_up = site.folder, *address(site.cluster)
    refused = error(403, 'InvalidAccessKeyId')
    assert 'use --lost-blobs' in fails(*back_up)
    store.inject(refused)
    assert 'without its file' not in fails(*back_up, '--lost-blobs')
    store.heal()
    store.inject(corrupt_answer, 'GET', store.key(b'intact'), times=1)
    said = site.back_up('--lost-blobs')
    assert said.count('without its file') == 3 and '2 transactions added' in said
    assert 'blob 0x3 of transaction %#018x' % tid in said
    site.back_up()
    site.back_up('--full', '--lost-blobs')
    assert not any(name.startswith('backup') for name in pins.names(client))
    for job in ['--list'], ['--check', *address(site.cluster)]:
        said = succeeds(site.folder, *job)
        assert 'lost: 3 blob revisions' in said and 'only referenced' not in said

    def files(storage: Any) -> dict[int, bytes]:
        found = {}
        for oid, (serial, data, _) in then.items():
            assert storage.load(p64(oid)) == (data, p64(serial))
            with suppress(POSKeyError), storage.openCommittedBlobFile(p64(oid), p64(serial)) as it:
                found[oid] = it.read()
        return found
    left = {1: b'saved', 4: b'intact', 6: b'saved'}
    for name, options in ('all', []), ('state', ['--no-history']):
        path, blobs = str(site.directory / name), str(site.directory / name) + '.blobs'
        restore = '--restore', site.folder, '--to-filestorage', path, '-b', blobs, *options
        assert 'use --lost-blobs' in fails(*restore)
        assert 'has 3 blobs without a file' in succeeds(*restore, '--lost-blobs')
        with closing(FileStorage(path, blob_dir=blobs, read_only=True)) as storage:
            assert files(storage) == left
    client.put(corrupt, b'corrupt')
    with Cluster(name='other', admin=True) as other:
        other.wait_running()
        restore = '--restore', site.folder, *address(other)
        assert 'use --lost-blobs' in fails(*restore)
        store.inject(refused)
        assert 'without a file' not in fails(*restore, '--lost-blobs')
        store.heal()
        said = succeeds(*restore, '--lost-blobs')
        assert 'has 2 blobs without a file' in said and 'neoctl inspect --dangling' in said
        assert files(other.client()) == {**left, 3: b'corrupt'}

    client.put(missing, b'missing')
    assert site.restored() == then
    site.back_up('--full')
    store.inject(away)
    assert 'lost' not in succeeds('--list', site.folder).replace(str(site.folder), '')
    assert site.restored('--branch', 1) == then         # with the contents of the new backup


@pytest.mark.release
def test_follow_outlasts_an_outage_and_a_slow_blob_of_a_full_backup(
        single: Site, store: Store) -> None:
    site = single
    first = site.commit({0: b'root'}, {1: b'referenced'})
    site.back_up('--reference-blobs')
    tid = site.commit({}, {2: b'included'})
    store.inject(away)
    follower = site.cluster.process('backup', 'neo.scripts.neobackup', site.folder,
                                    *address(site.cluster), '--follow', '--full', '--include-blobs')
    site.cluster.wait_log(follower, 'trying again')
    assert current(site).last == site.cluster.describe().backup.last.tid == first
    store.heal()
    store.inject(hold := Hold(), 'GET', store.key(b'referenced'))
    assert hold.arrived.acquire(timeout=60)
    assert current(site).last == tid
    await_backup(site, site.commit({3: b'meanwhile'}))
    hold.release()
    wait_for(lambda: current(site).copy == 2, 'the full backup')
    store.inject(away)
    assert site.restored()[1][2] == b'referenced'
    follower.signal(signal.SIGTERM)
    assert follower.wait() == 0, follower.log()


def test_referenced_blobs_are_pinned_found_and_verified(single: Site, store: Store) -> None:
    site, client = single, store.client
    first = site.commit({0: b'root 1 2'}, {1: b'first'})
    site.back_up('--reference-blobs')
    last = site.commit({}, {1: b'second', 2: b'second'})
    site.back_up()
    # Without that file, each run would read the index of every file again.
    assert not store.downloads() and [*site.folder.glob('blobs/*')] == [site.folder / SEEN]
    assert 'only referenced: 3 blob revisions' in succeeds('--list', site.folder)
    succeeds('--check', site.folder)
    assert store.downloads() == 2 and site.restored() == site.contents()

    # It confirms a round only once it has copied all that precedes it.
    name, = [name for name in pins.names(client) if name.startswith('backup')]
    owner = site.cluster.describe().cluster_id
    for round in pins.Round(1, 1 << 62, owner), pins.Round(2, last, owner):
        client.put(round.key, b'')
        site.back_up()
        client.delete([round.key])
        pin = pins.read(client, name)
        assert pin and pin.round == (round.id if round.tid == last else 0)
    assert pin and pin.needs(store.key(b'first')) and not pin.needs('blobs/other')

    pins.remove(client, name)
    assert 'has no pin' in fails('--check', site.folder)
    assert 'was removed, so blobs' in fails(site.folder, *address(site.cluster))
    site.back_up()

    with closing(BucketClient(new_prefix())) as moved:
        location = '--blob-store', url_of(moved.bucket), '--endpoint', moved.bucket.endpoint
        assert 'is not a blob store of this backup' in fails('--check', site.folder, *location)
        for it in client.list():
            moved.put(it.key, client.get(it.key))
        key = store.key(b'first')
        client.put(key, b'FIRST')
        assert 'is corrupt' in site.refused()
        client.delete([key])
        assert 'transaction %#018x: blob 0x1 is only referenced' % first in fails(
            '--check', site.folder)
        succeeds('--check', site.folder, *location)
        succeeds('--restore', site.folder, *address(site.cluster), '-y', '--object', '0x1', '--at',
                 hex(first), *location)
    assert site.contents()[1][2] == b'first'

    # A mirror on another host may have the same path, and must not confirm for the original.
    os.rename(site.folder, site.directory / 'original')
    shutil.copytree(site.directory / 'original', site.folder)
    retire = advised(site.back_up(), 'If it was moved, run `neoctl retire %s --force`')
    site.back_up('--include-blobs', '--full')
    assert len([it for it in pins.names(client) if it.startswith('backup')]) == 2
    with Directory(str(site.folder)).writing() as directory:
        directory.remove(directory.branches[0].names)
    assert 'its pin was removed' in site.back_up()
    assert [it for it in pins.names(client) if it.startswith('backup')] == [name]
    assert not site.cluster.ctl(*retire)[1] and name not in pins.names(client)


@pytest.mark.release
def test_referenced_blobs_are_restored_into_a_cluster(single: Site, store: Store) -> None:
    site = single
    site.commit({0: b'root 1 2'}, {1: b'referenced', 2: b'also'})
    site.back_up('--reference-blobs')
    with Cluster(name='other', admin=True) as other:
        other.wait_running()
        restore = '--restore', site.folder, *address(other)
        store.inject(corrupt_answer, 'GET', '/blobs/')
        assert 'is only referenced, and' in fails(*restore)
        store.heal()
        succeeds(*restore)
        assert contents(other.client(), Site.OIDS) == site.contents()
