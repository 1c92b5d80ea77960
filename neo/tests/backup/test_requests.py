"""What a backup in a bucket costs: requests, round trips and local space."""
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import closing
from hashlib import sha256
from random import Random
from typing import Any

import pytest

from neo.backup.medium.bucket import BucketMedium
from neo.backup.medium.listings import FEW
from neo.backup.retention.unused_contents import sweep
from neo.backup.saving.appending import Copying
from neo.backup.source.source import BackupClient
from neo.backup.store.catalog import FOLDER, MANY
from neo.backup.store.directory import Directory
from neo.backup.store.entries import CHUNK, REFERENCED, STORED
from neo.backup.store.errors import BackupError, Damaged
from neo.backup.store.file_format import Name
from neo.bucket.prefix import BucketClient
from neo.jobs.bucket_deletion import pins
from neo.protocol.limits import MiB

from ..bucket_faults import Exchange, FaultyStore, denied
from ..buckets import new_prefix, running, server, use_bucket
from ..forkserver import ROOT
from ..full_disk import SmallDisk
from ..servers.minio import MinIO
from .handmade import add, entries_of, summary
from .sites import Site, address, succeeds
from .test_contents import begun, blob

KEY = b'k' * 32
PIECE = 16 * MiB
WITH_SMALL_PIECES = '''
from neo.backup.medium import transfers
from neo.scripts.start import run
transfers.PIECE = %d
raise SystemExit(run('neobackup'))
''' % PIECE


@pytest.fixture
def store() -> Iterator[FaultyStore]:
    with FaultyStore(server().endpoint) as store:
        yield store


@pytest.fixture
def medium(store: FaultyStore) -> Iterator[BucketMedium]:
    with closing(BucketMedium(new_prefix()._replace(endpoint=store.endpoint))) as medium:
        yield medium


def requests(store: FaultyStore) -> list[tuple[str, str]]:
    """Return those since the last call.  Leases do not count: their renewals depend on the time."""
    found, store.requests = store.requests, []
    return [request for request in found if 'leases' not in request[1]]


def add_blobs(folder: Directory, tid: int, blobs: list[bytes]) -> Name:
    entries = [entry for oid, data in enumerate(blobs) for entry in blob(oid, data)]
    return add(folder, summary(tid - 1, tid, blobs=len(blobs)), [begun(tid), *entries])


def numbered(count: int) -> list[bytes]:
    return [b'%d' % number for number in range(count)]


def blobs_in(folder: Directory) -> list[bytes]:
    branch, = folder.branches
    return [entry[1] for entry in entries_of(folder, branch.chain, branch.last)
            if entry[0] == CHUNK]


@pytest.mark.release
@pytest.mark.parametrize('choice', ['--include-blobs', '--reference-blobs'])
def test_a_night_costs_no_more_requests_as_the_backup_ages(
        single: Site, store: FaultyStore, medium: BucketMedium, choice: str) -> None:
    bucket = use_bucket(single.cluster, new_prefix()._replace(endpoint=store.endpoint), above=10)
    random, owner = Random(0), single.cluster.describe().cluster_id

    def commit() -> int:
        return single.commit({0: b'root'}, {1: random.randbytes(10), 2: random.randbytes(11)})

    def night() -> int:
        """A round of deletion and a sweep are due, so it needs the index of every file."""
        tid = commit()
        round = pins.Round(tid, tid, owner)
        with closing(BucketClient(bucket)) as client:
            client.put(round.key, b'')
            medium.put('.unfinished-sweep')
            requests(store)
            succeeds(medium.path, '--endpoint', store.endpoint, *address(single.cluster), choice,
                     '--keep', '90d')
            made = requests(store)
            client.delete([round.key])
        assert not medium.exists('.unfinished-sweep')
        assert len([path for _, path in made if '.neobackup' in path]) <= 8, made
        return len(made)

    counts = [night() for _ in range(4)]
    assert counts[2] == counts[-1] < 100


def test_a_blob_costs_one_request_each_way_and_an_idle_cluster_none(
        single: Site, store: FaultyStore, medium: BucketMedium) -> None:
    blobs = numbered(100)
    single.commit({}, dict(enumerate(blobs)))
    command = medium.path, '--endpoint', store.endpoint, *address(single.cluster)
    succeeds(*command)
    assert len(requests(store)) < len(blobs) + FEW + 60
    with Directory(medium).writing() as folder:
        copying = Copying(folder, BackupClient('test', single.storage), print, lambda: False)
        copying.catch_up()
        requests(store)
        copying.catch_up()              # --follow does this twice a second
        assert not requests(store)
    single.truncate(0)
    succeeds(*command, '--restore')
    assert store.count('GET', '/blobs/') == len(blobs)
    assert len(requests(store)) < len(blobs) + FEW + 20


@pytest.mark.release
@pytest.mark.parametrize('key', [None, KEY])
def test_the_catalog_is_disposable_and_hides_no_change(
        store: FaultyStore, medium: BucketMedium, key: bytes | None) -> None:
    def files_read() -> int:
        requests(store)
        with Directory(medium, key).writing() as folder:
            assert [[it.digest for it in folder.blobs(name)] for name in sorted(folder.intact)] == [
                [sha256(data).digest()] for data in numbered(3)]
        return store.count('GET', '.neobackup')

    store.inject(denied, 'PUT', FOLDER, times=1)
    with Directory(medium, key).writing() as folder:
        names = [add_blobs(folder, tid, [data]) for tid, data in enumerate(numbered(3), 1)]
    assert files_read() and not files_read()
    page, = medium.files(FOLDER)
    whole = medium.get(page.name)
    for damaged in b'', whole[:-1], whole[:40] + bytes([whole[40] ^ 1]) + whole[41:]:
        medium.put(page.name, damaged)
        assert files_read() and not files_read()
    with pytest.raises(BackupError, match='encrypted'), Directory(medium, b'x' * 32).reading():
        pass

    medium.remove(str(names[0]))
    medium.put(str(names[1]), medium.get(str(names[1]))[:-1])
    medium.put(str(names[2]), bytes(medium.stat(str(names[2])).size))
    with Directory(medium, key).writing() as folder:
        assert not folder.intact and sorted(folder.damaged) == names[1:]


@pytest.mark.release
def test_the_catalog_has_pages_that_are_used_again(store: FaultyStore,
                                                   medium: BucketMedium) -> None:
    def add_files(folder: Directory, tids: range, blobs: int = MANY) -> list[Name]:
        entries = [(REFERENCED, oid, 0, b'', b'', None, 1, bytes(285)) for oid in range(blobs)]
        return [add(folder, summary(tid - 1, tid, blobs=blobs), [begun(tid), *entries])
                for tid in tids]

    with Directory(medium).writing() as folder:
        names = add_files(folder, range(1, 7))
    with Directory(medium).writing() as folder:
        assert folder.remove(names[:3])
        names = names[3:] + add_files(folder, range(7, 9))
        large, = add_files(folder, range(9, 10), MANY + 1)
    requests(store)
    with Directory(medium).reading() as folder:
        assert [len([*folder.blobs(name)]) for name in names] == [MANY] * 5
        assert (store.count('GET', FOLDER + '/'), store.count('GET', '.neobackup')) == (2, 0)
        assert len([*folder.blobs(large)]) == MANY + 1


def test_the_index_of_a_merged_file_is_read_at_once(store: FaultyStore, medium: BucketMedium,
                                                    folder: Directory) -> None:
    with Directory(medium).writing() as remote, remote.new_file() as writer:
        for tid in range(1, 21):
            record = STORED, 0, 0, b'', Random(tid).randbytes(20000), None
            name = add(folder, summary(tid - 1, tid), [begun(tid), record, *blob(1, b'')])
            for frame in folder.frames(name):
                writer.add_frame(frame)
        remote.add(writer, summary(0, 20))
        requests(store)
        assert [it.tid for it in remote.blobs(summary(0, 20).name)] == [*range(1, 21)]
        assert len(requests(store)) == 3


@pytest.mark.release
def test_a_listing_of_contents_does_not_outlive_their_removal(store: FaultyStore,
                                                              medium: BucketMedium) -> None:
    blobs = numbered(2 * FEW)
    with Directory(medium).writing() as folder:
        def require(wanted: list[bytes]) -> None:
            with folder.new_file() as writer:
                for data in wanted:
                    writer.contents.require(sha256(data).digest(), len(data))
        add_blobs(folder, 1, blobs)
        name = add_blobs(folder, 2, [b'swept'])
        requests(store)
        require([*blobs, b'swept'])     # as a rewrite does
        assert not requests(store)
        folder.remove([name])
        for _ in sweep(folder, print):
            require(blobs)
        with pytest.raises(Damaged):
            require([b'swept'])

        require(blobs)
        medium.remove(folder.contents.path(sha256(blobs[0]).hexdigest()))
        folder.contents.mark(sha256(blobs[1]).hexdigest())
        folder.refresh()                # as after the turn of an expiry
        require(blobs[2:])
        for data in blobs[:2]:
            with pytest.raises(Damaged):
                require([data])


def meeting(store: FaultyStore, method: str, paths: list[str]) -> threading.Barrier:
    """Hold these requests until all of them have arrived."""
    barrier = threading.Barrier(len(paths), timeout=60)

    def wait(_: Exchange) -> None:
        barrier.wait()
    for path in paths:
        store.inject(wait, method, '/' + path, times=1)
    return barrier


@pytest.mark.release
def test_transfers_overlap_and_each_is_made_once(store: FaultyStore, medium: BucketMedium) -> None:
    blobs = numbered(20)
    late = [sha256(data).hexdigest() for data in blobs[-8:]]
    barriers = [meeting(store, 'PUT', late)]
    with Directory(medium).writing() as folder:
        add_blobs(folder, 1, blobs)
        names = [str(add(folder, summary(tid, tid + 1))) for tid in range(1, 7)]
    barriers += [meeting(store, 'GET', late), meeting(store, 'GET', names[-3:])]
    with Directory(medium).reading() as folder:
        assert blobs_in(folder) == blobs
    assert not any(barrier.broken for barrier in barriers)
    assert store.count('PUT', '/blobs/') == store.count('GET', '/blobs/') == len(blobs)


def test_damage_that_is_read_ahead_shows_only_where_it_is_needed(medium: BucketMedium) -> None:
    with Directory(medium).writing() as folder:
        add_blobs(folder, 1, numbered(4))
    medium.put(folder.contents.path(sha256(b'3').hexdigest()), b'x')
    entries: list[Any] = []
    with Directory(medium).reading() as folder, pytest.raises(Damaged):
        entries += entries_of(folder, folder.branches[0].chain, 1)
    assert [entry[1] for entry in entries if entry[0] == CHUNK] == numbered(3)


@pytest.mark.release
@pytest.mark.parametrize('count, size, room', [(48, MiB, MiB), (1, PIECE + 40 * MiB, PIECE + MiB)])
def test_a_transaction_or_a_blob_may_exceed_the_local_space(single: Site, count: int, size: int,
                                                            room: int) -> None:
    single.commit({}, {oid: bytes([oid]) * size for oid in range(count)})
    # SeaweedFS can stall while it copies such a part, and then fail all later uploads.
    bucket = new_prefix(running(MinIO))
    command = [sys.executable, '-c', WITH_SMALL_PIECES,
               's3://neo/' + bucket.prefix, '--endpoint', bucket.endpoint, *address(single.cluster)]
    with closing(SmallDisk(single.directory / 'disk', room)) as disk:
        environment = {**os.environ, 'TMPDIR': str(disk.folder)}
        subprocess.run(command, env=environment, check=True, cwd=ROOT)
        single.truncate(0)
        subprocess.run([*command, '--restore'], env=environment, check=True, cwd=ROOT)


def test_one_listing_shows_whether_all_files_are_still_intact(
        store: FaultyStore, medium: BucketMedium) -> None:
    with Directory(medium).writing() as folder:
        names = [add(folder, summary(0, 1)), add(folder, summary(1, 2))]
        requests(store)
        assert folder.are_still_intact(names)
        assert len(requests(store)) == 1
        medium.remove(str(names[1]))
        with pytest.raises(Damaged):
            folder.are_still_intact(names)
