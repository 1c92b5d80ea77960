"""A restore gives back all that a damaged backup and its buckets still have."""
import os
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from hashlib import sha256
from pathlib import Path
from random import Random
from typing import Any

import pytest
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.POSException import POSKeyError
from ZODB.blob import Blob
from ZODB.serialize import ObjectWriter
from ZODB.utils import p64, u64

from neo.backup.store.directory import Directory
from neo.backup.store.file_format import LENGTH, START
from neo.bucket.names import keys_of
from neo.bucket.prefix import BucketClient
from neo.cluster.table.blob_settings import url_of
from neo.jobs.blob_upkeep.moving import Move
from neo.protocol.limits import MiB
from neo.protocol.packets import Truncate

from ..advice import advised
from ..bucket_faults import away, denied, error
from ..buckets import new_prefix, use_bucket
from ..daemons import Cluster, wait_for
from . import test_buckets
from .handmade import corrupt
from .nights import night
from .sites import BLOB, Site, address, fails, succeeds
from .test_buckets import Store
from .test_contents import path_of
from .test_folder import flip
from .test_losses import PICKLE, standby_of
from .test_restores import begin_in_format_1, restore, stored

store = test_buckets.store
LARGE = Random(0).randbytes(3 * MiB)
LOST = 'lost: blob %#x of transaction %#018x'


@pytest.fixture(scope='module')
def spare() -> Iterator[Cluster]:
    with Cluster(name='other', admin=True, mysql=()) as cluster:
        cluster.wait_running()
        yield cluster


def files(storage: Any) -> dict[int, bytes | None]:
    """Return the current blobs; None for those without a file."""
    found: dict[int, bytes | None] = {}
    for oid in range(Site.OIDS):
        with suppress(POSKeyError):
            data, serial = storage.load(p64(oid))
            if data == BLOB:
                found[oid] = None
                with storage.openCommittedBlobFile(p64(oid), serial) as file:
                    found[oid] = file.read()
    return found


class Destination:
    """An empty cluster, or else a new FileStorage."""

    def __init__(self, site: Site, cluster: Cluster | None = None, *options: str) -> None:
        self.cluster, self._path = cluster, str(site.directory / os.urandom(4).hex())
        where: tuple[str, ...] = '--to-filestorage', self._path, '-b', self._path + '.blobs'
        if cluster:
            where = address(cluster)
            if self.last():
                cluster.ask(Truncate(0))
        self.command = '--restore', site.folder, *where, *options

    def _open(self) -> Any:
        return closing(self.cluster.client() if self.cluster else
                       FileStorage(self._path, blob_dir=self._path + '.blobs', read_only=True))

    def files(self) -> dict[int, bytes | None]:
        with self._open() as storage:
            return files(storage)

    def last(self) -> int:
        with self._open() as storage:
            return int(u64(storage.lastTransaction()))


def every_kind(site: Site, cluster: Cluster) -> Iterator[Destination]:
    for options in (), ('--no-history',):
        yield Destination(site, None, *options)
        yield Destination(site, cluster, *options)


def test_each_loss_is_listed_and_the_rest_is_restored(single: Site, spare: Cluster) -> None:
    site = single
    site.commit({0: b'root'}, {1: b'intact'})
    tid = site.commit({}, {2: LARGE, 3: b'small', 4: b'beside'})
    undo = site.commit({}, undo=site.commit({}, {3: b'undone'}))
    site.back_up()
    flip(path_of(site, LARGE), len(LARGE) - 1)
    flip(path_of(site, b'small'), 0)
    for destination in every_kind(site, spare):
        assert 'use --lost-blobs' in fails(*destination.command)
        for _ in range(2):
            said = succeeds(*destination.command, '--lost-blobs')
            assert LOST % (2, tid) in said and LOST % (3, undo) in said
            assert 'except for the lost data' in said.splitlines()[-1]
        assert 'use --lost-blobs' in fails(*destination.command)
        assert destination.files() == {1: b'intact', 2: None, 3: None, 4: b'beside'}


@pytest.mark.release
def test_the_bucket_stands_in_for_damaged_files(single: Site, store: Store, spare: Cluster) -> None:
    site, blobs = single, {1: b'intact', 2: LARGE, 3: b'missing'}
    first = site.commit({0: b'root'}, blobs)
    site.back_up()
    flip(path_of(site, LARGE), len(LARGE) - 1)
    path_of(site, b'missing').unlink()
    key = store.key(b'missing')         # only another generation is left
    store.client.put(key.partition('.')[0] + '.abc', b'missing')
    store.client.delete([key])
    for destination in every_kind(site, spare):
        said = succeeds(*destination.command)
        assert '2 blob files had to be read from elsewhere' in said and 'lost:' not in said
        assert destination.files() == blobs
    site.commit({}, {2: b'later'})
    succeeds('--restore', site.folder, *address(site.cluster), '--object=0x2', '--at', hex(first))
    assert files(site.storage)[2] == LARGE


def test_a_resumed_restore_lists_earlier_losses(single: Site, spare: Cluster) -> None:
    """One file is repaired in between, and one is lost after it was restored."""
    site = single
    first = site.commit({0: b'root'}, {1: b'repaired', 2: b'lost later'})
    site.commit({}, undo=site.commit({}, {1: b'undone', 2: b'undone'}))
    site.back_up()
    for cluster in None, spare:
        destination = Destination(site, cluster, '--lost-blobs')
        flip(path_of(site, b'repaired'), 0)
        succeeds(*destination.command, '--at', hex(first))
        for content in b'repaired', b'lost later':
            flip(path_of(site, content), 0)
        said = succeeds(*destination.command)
        assert LOST % (1, first) in said and 'has 1 blob without a file' in said
        assert destination.files() == {1: b'repaired', 2: b'lost later'}
        flip(path_of(site, b'lost later'), 0)


@pytest.mark.release
def test_a_store_that_is_gone_is_asked_once(single: Site, store: Store) -> None:
    site = single
    site.commit({0: b'root'}, {1: b'included', 2: b'recorded'})
    store.client.delete([store.key(b'recorded')])
    site.back_up('--lost-blobs')
    site.commit({}, {3: b'three', 4: b'four', 5: b'five'})
    site.back_up('--reference-blobs')
    gone, four = error(404, 'NoSuchBucket'), '/' + store.key(b'four')

    archived = Destination(site, None, '--lost-blobs')
    store.inject(error(403, 'InvalidObjectState'), 'GET', four)
    assert 'InvalidObjectState' in succeeds(*archived.command)
    assert archived.files() == {1: b'included', 2: None, 3: b'three', 4: None, 5: b'five'}

    destination = Destination(site)
    store.inject(lambda _: store.inject(gone), '', four, times=1)
    assert 'has stopped answering' in fails(*destination.command, '--lost-blobs')
    assert 'use --lost-blobs' in fails(*destination.command)
    store.requests.clear()
    said = succeeds(*destination.command, '--lost-blobs')
    assert 'not gone for good' in said and said.count('lost: blob') == 4
    assert len(store.requests) == 1 and destination.files()[1] == b'included'


@pytest.mark.release
@pytest.mark.parametrize('fault', [
    'missing', 'mistyped', 'denied', pytest.param('expired', marks=pytest.mark.release)])
def test_wrong_credentials_are_no_loss(single: Site, store: Store, fault: str,
                                       monkeypatch: pytest.MonkeyPatch) -> None:
    site = single
    site.commit({0: b'root'}, {1: b'included'})
    site.back_up()
    tid = site.commit({}, {2: b'referenced'})
    site.back_up('--reference-blobs')
    corrected, closed = [Destination(site, None, '--lost-blobs') for _ in range(2)]
    with monkeypatch.context() as environment:
        if fault == 'missing':
            environment.delenv('AWS_ACCESS_KEY_ID')
        elif fault == 'mistyped':
            environment.setenv('AWS_SECRET_ACCESS_KEY', 'mistyped')
        elif fault == 'denied':
            store.inject(denied, 'GET', '/blobs/')
        else:
            store.inject(error(400, 'ExpiredToken'))
        said = fails(*corrected.command, '--lost-store', 's3://another/prefix')
        assert LOST % (2, tid) in succeeds(*closed.command, *said.rpartition(', add ')[2].split())
    assert closed.files() == {1: b'included', 2: None}
    store.heal()
    succeeds(*corrected.command)
    assert corrected.files() == {1: b'included', 2: b'referenced'}


@pytest.mark.release
def test_a_corrupt_object_is_not_reused(single: Site, store: Store) -> None:
    site, blobs = single, {1: LARGE[:MiB]}
    site.commit({0: b'root'}, blobs)
    site.back_up()

    def corrupt() -> None:
        for listed in store.client.list('blobs/'):
            store.client.put(listed.key, bytes(MiB))
    for options in ('--no-history',), ():
        corrupt()
        destination = Destination(site, site.cluster, *options)
        succeeds(*destination.command)
        assert destination.files() == blobs
    corrupt()
    succeeds(*destination.command)      # it only compares
    assert destination.files() == blobs

    corrupt()
    storage, transaction, tid = site.cluster.client(), TransactionMetaData(), destination.last() + 1
    path = site.directory / 'copied'
    path.write_bytes(blobs[1])
    storage.tpc_begin(transaction, p64(tid))    # as ZODB's own tools copy
    storage.restoreBlob(p64(1), p64(tid), BLOB, str(path), None, transaction)
    storage.tpc_vote(transaction)
    storage.tpc_finish(transaction)
    assert destination.files() == blobs


@pytest.mark.release
@pytest.mark.parametrize('options', [[], pytest.param(['--no-history'], marks=pytest.mark.release)])
def test_a_migration_trusts_no_corrupt_object(single: Site, store: Store,
                                              options: list[str]) -> None:
    site, cluster, content = single, single.cluster, LARGE[:MiB]
    site.commit({0: b'root'}, {1: content})
    site.back_up()
    source = Destination(site)
    succeeds(*source.command)
    site.truncate(0)

    def corrupt_and_migrate() -> tuple[int, str]:
        for listed in store.client.list('blobs/'):
            store.client.put(listed.key, bytes(MiB))
        process = cluster.process(
            'migrate%d' % len(cluster.others), 'neo.scripts.neomigrate', '-s', *source.command[3:],
            '-d', cluster.masters, '-c', cluster.name, '--verify', *options)
        return process.wait(), process.log()
    status, said = corrupt_and_migrate()
    assert status == 0 and files(cluster.client()) == {1: content}, said
    status, said = corrupt_and_migrate()      # it only compares
    assert status == 1 and 'is corrupt' in said, said


@pytest.mark.long
def test_a_move_does_not_reuse_corrupt_objects(single: Site) -> None:
    site, content = single, LARGE[:MiB]
    site.commit({0: b'root'}, {1: content})
    with closing(BucketClient(use_bucket(site.cluster))) as client:
        for generation in 'abc':
            client.put(keys_of(sha256(content).digest()) + generation, bytes(MiB))
    move = Move(site.cluster.client())
    move.run()
    assert move.moved.blobs.total() == 1 and files(site.cluster.client()) == {1: content}


def test_one_object_with_a_lost_blob(single: Site) -> None:
    site = single
    first = site.commit({0: PICKLE}, {1: b'lost', 2: b'lost'})
    site.back_up()
    site.commit({1: None}, {2: b'current'})
    path_of(site, b'lost').unlink()
    command = '--restore', site.folder, *address(site.cluster), '--at', hex(first), '-y', '--object'
    assert 'use --lost-blobs' in fails(*command, '0x1')
    for options in ['-n'], []:
        assert LOST % (1, first) in succeeds(*command, '0x1', '--lost-blobs', *options)
    assert 'is left unchanged' in fails(*command, '0x2', '--lost-blobs')
    assert files(site.storage) == {1: None, 2: b'current'}
    path_of(site, b'lost').write_bytes(b'lost')
    succeeds(*command, '0x1')
    assert files(site.storage)[1] == b'lost'


def test_one_object_that_the_cluster_had_without_its_file(single: Site) -> None:
    """That is what the backups have after a restore with --lost-blobs."""
    site, record = single, ObjectWriter().serialize(Blob())
    first = site.commit({0: PICKLE, 1: record, 2: record})
    site.back_up()
    last = site.commit({1: None}, {2: b'current'})
    command = '--restore', site.folder, *address(site.cluster), '--at', hex(first), '-y', '--object'
    assert 'is left unchanged' in fails(*command, '0x2')
    assert site.cluster.client().lastTransaction() == p64(last)
    assert LOST % (1, first) in succeeds(*command, '0x1')


def test_a_revision_in_two_full_backups_is_reported_once(single: Site) -> None:
    site = single
    site.commit({0: b'root'}, {1: b'lost'})
    site.back_up()
    site.back_up('--full')
    path_of(site, b'lost').unlink()
    said = fails('--check', site.folder)
    assert said.count('blob 0x1 ') == 1 and 'intact file: 1.' in said


def test_a_damaged_index_costs_nothing(single: Site, spare: Cluster) -> None:
    site = single
    site.commit({0: b'root'}, {1: b'first'})
    site.back_up()
    site.commit({}, {2: b'second'})
    site.back_up()
    path, _ = site.files()
    flip(path, path.read_bytes().rindex(sha256(b'first').digest()))
    for destination in every_kind(site, spare):
        assert 'index of blobs' in succeeds(*destination.command)
        assert destination.files() == {1: b'first', 2: b'second'}
    assert path.name in fails('--check', site.folder)


def test_the_damaged_length_of_an_index_hides_no_frame(single: Site) -> None:
    site = single
    site.commit({0: b'root'}, {1: b'blob'})
    site.back_up()
    with Directory(str(site.folder)).writing() as directory, directory.new_file() as writer:
        summary, = directory.intact.values()
        for frame in reversed([*directory.frames(summary.name)]):       # the index comes first
            writer.add_frame(frame)
        directory.add(writer, summary)
    with open(site.files()[0], 'r+b') as file:
        file.seek(START)
        file.write(LENGTH.pack(writer.size - START - LENGTH.size))
    assert 'is damaged after byte' in fails(*Destination(site).command)


@pytest.mark.release
@pytest.mark.parametrize('format', [1, 2])
def test_the_latest_intact_point_is_named(single: Site, spare: Cluster, format: int) -> None:
    site = single
    site.commit({0: b'root'}, {1: b'blob'})
    tids = [site.commit({2: LARGE[:MiB]}) for _ in range(9)]
    if format == 1:
        begin_in_format_1(site)
    site.back_up()
    site.storage.pack(time.time() + 1, None, gc=False)
    site.commit({2: b'after a pack'})
    site.back_up()
    site.commit({}, {1: b'last'})
    site.back_up()

    def follow(destination: Destination) -> int:
        said = fails(*destination.command)
        succeeds(*advised(said.partition('To restore it')[2], '`neobackup %s`'))
        assert destination.files() == {1: b'blob'}
        return destination.last()
    first, second, _ = site.files()
    flip(first, first.stat().st_size - MiB // 2)        # that frame has parts of the last two
    for destination in every_kind(site, spare):
        assert follow(destination) == tids[-3]
    second.unlink()
    assert follow(Destination(site, None, '--at=%#x' % (tids[-1] + 1))) == tids[-3]


def test_no_advice_to_remove_what_the_target_already_had(folder: Directory, tmp_path: Path) -> None:
    night(folder, 1, {0: b'first'})
    last = night(folder, 2, {0: b'second'})
    restore = '--restore', folder.path, '--to-filestorage', tmp_path / 'Data.fs'
    succeeds(*restore)
    corrupt(folder, last)
    said = fails(*restore)
    assert 'The latest intact point' in said and 'First remove' not in said


@pytest.mark.long
def test_a_restore_that_has_passed_the_intact_point(single: Site, spare: Cluster) -> None:
    """A pack has made a hole, and the damage is in it."""
    site = single
    site.cluster.drop_policies()
    first = site.commit({0: b'root'})
    site.back_up()
    for oid in range(1, 10):
        site.commit({0: b'root', oid: LARGE[:MiB]})
    site.storage.pack(time.time() + 1, None, gc=False)
    site.back_up()
    flip(site.files()[1], 8 * MiB)
    destination = Destination(site, spare)
    said = fails(*destination.command)
    assert spare.ctl(*advised(said, 'empty the cluster with `neoctl truncate 0x0`',
                              'targets.py'))[1] == 0
    succeeds(*advised(said.partition('To restore it')[2], '`neobackup %s`'))
    assert destination.last() == first


@pytest.mark.release
@pytest.mark.parametrize('has_bucket', [False, True])
def test_a_cluster_with_lost_blobs_is_fully_usable(single: Site, has_bucket: bool) -> None:
    site = single
    site.commit({0: b'root 1 2 3'}, {1: b'intact', 2: LARGE, 3: LARGE})
    site.commit({}, {3: b'replaced'})
    site.back_up()
    site.pack()                         # it deletes the chunks of a lost revision
    undo = site.commit({}, undo=site.commit({}, {2: b'undone'}))
    site.back_up()
    flip(path_of(site, LARGE), len(LARGE) - 1)
    site.truncate(0)
    if has_bucket:
        use_bucket(site.cluster)
    command = '--restore', site.folder, *address(site.cluster)
    assert 'use --lost-blobs' in fails(*command)
    succeeds(*command, '--lost-blobs')
    site.storage, site.folder = site.cluster.client(), site.directory / 'new'
    with pytest.raises(POSKeyError, match='object 0x02 has no blob file'):
        site.storage.loadBlob(p64(2), p64(undo))
    left = {1: b'intact', 2: None, 3: b'replaced'}
    site.back_up()
    with standby_of(site) as standby:
        wait_for(lambda: standby.describe().last_tid == undo, 'the standby has everything')
        assert files(standby.client(read_only=True)) == left
    site.pack()
    assert site.cluster.ctl('check')[1] == 0
    site.cluster.wait_log(site.cluster.master, 'partitions has finished')
    site.back_up('--full')
    succeeds('--check', site.folder, *address(site.cluster))
    again = Destination(site)
    succeeds(*again.command)
    assert again.files() == files(site.storage) == left


@pytest.mark.release
def test_losses_before_the_checkpoint_are_listed(single: Site, store: Store,
                                                 spare: Cluster) -> None:
    """The store has an outage in the middle, and then turns out to be gone."""
    site = single
    first = site.commit({0: b'root'}, {1: b'lost'})
    for _ in range(16):
        site.commit({}, {2: LARGE})
    last = site.commit({}, {3: b'last'})
    site.back_up()
    store.client.delete([store.key(b'lost')])
    for content in b'lost', b'last':
        flip(path_of(site, content), 0)
    store.inject(lambda _: store.inject(away), '', store.key(b'last'), times=1)
    destination = Destination(site, spare, '--lost-blobs')
    assert 'has stopped answering' in fails(*destination.command)
    said = succeeds(*destination.command)
    assert LOST % (1, first) + ': an earlier run' in said and LOST % (3, last) in said
    assert destination.files() == {1: None, 2: LARGE, 3: None}


@pytest.mark.long
def test_a_restore_that_compares_all_data(single: Site, spare: Cluster) -> None:
    site = single
    first = site.commit({0: b'root'}, {1: b'intact'})
    last = site.commit({}, {2: LARGE, 3: b'beside'})
    site.back_up()
    flip(path_of(site, LARGE), len(LARGE) - 1)
    destination = Destination(site, spare)
    restore(site, spare, point=first, logical=True)
    assert 'use --lost-blobs' in fails(*destination.command)
    assert LOST % (2, last) in succeeds(*destination.command, '--lost-blobs')
    assert destination.files() == {1: b'intact', 2: None, 3: b'beside'}


@pytest.mark.release
def test_a_standby_is_seeded_once_the_backup_is_repaired(single: Site) -> None:
    site = single
    site.commit({0: b'root'}, {1: LARGE})
    with Store(site) as store, Cluster(name='lyon', admin=True) as lyon:
        assert isinstance(store, Store)
        tid = site.commit({}, {2: b'in the bucket', 3: b'lost'})
        store.client.delete([store.key(b'lost')])
        site.back_up('--lost-blobs')
        flip(path_of(site, LARGE), len(LARGE) - 1)
        seed = Destination(site, lyon, '--standby').command
        assert 'run --check and another backup' in fails(*seed)
        fails('--check', site.folder)
        site.back_up()
        path_of(site, b'in the bucket').unlink()
        assert LOST % (3, tid) in succeeds(*seed)
        assert stored(lyon) == stored(site.cluster)


@pytest.mark.release
def test_a_damaged_backup_in_a_bucket(single: Site, store: Store, spare: Cluster) -> None:
    site, prefix = single, new_prefix()
    tid = site.commit({0: b'root'}, {1: LARGE, 2: b'lost'})
    backup = url_of(prefix), '--endpoint', prefix.endpoint
    succeeds(*backup, *address(site.cluster))
    with closing(BucketClient(prefix)) as client:
        for content in LARGE, b'lost':
            name = sha256(content).hexdigest()
            client.put('blobs/%s/%s' % (name[:2], name), content[:-1] + b'?')
    store.client.delete([store.key(b'lost')])
    for destination in every_kind(site, spare):
        command = '--restore', *backup, *destination.command[2:]
        assert 'cannot restore blob 0x2' in fails(*command)
        assert LOST % (2, tid) in succeeds(*command, '--lost-blobs')
        assert destination.files() == {1: LARGE, 2: None}
