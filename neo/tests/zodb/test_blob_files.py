"""Blobs of real clients: their folder, its limit, several processes, and what can go wrong."""
import os
import shutil
import subprocess
import sys
import tempfile
import threading
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path

import pytest
import transaction
import ZODB
from zc.zlibstorage import ZlibStorage
from ZODB.blob import Blob, BlobStorage
from ZODB.Connection import TransactionMetaData
from ZODB.MappingStorage import MappingStorage
from ZODB.POSException import POSKeyError, ReadOnlyError
from ZODB.utils import p64, z64

from ...client.blobs import directory as blob_dir
from ...client.blobs.directory import BlobDir
from ...client.blobs.imports import ForeignBlob, Upload
from ...client.blobs.temporary_directory import (UNSHARED, ProcessDirectory, _file_system,
                                                 _is_local, places)
from ...client.blobs.transfer import Blobs
from ...client.exception import NEOStorageError
from ...client.imports import Imports
from ...protocol.limits import BLOB_CHUNK
from ..alarms import before_line
from ..daemons import Cluster, wait_for
from ..forkserver import ROOT
from ..full_disk import SmallDisk
from ..rights import as_everybody
from .test_interrupts import lose
from .test_restoring import FIRST, restore

LARGE = os.urandom(BLOB_CHUNK * 5 // 2)


@pytest.fixture
def cluster():
    with Cluster() as cluster:
        yield cluster


def commit(storage, **blobs):
    """Store them in the root; `{name: (oid, serial)}`."""
    db = ZODB.DB(storage)
    with db.transaction() as connection:
        connection.root().update({name: Blob(data) for name, data in blobs.items()})
    with db.transaction() as connection:
        found = {name: connection.root()[name] for name in blobs}
        for blob in found.values():
            blob._p_activate()
        return {name: (blob._p_oid, blob._p_serial) for name, blob in found.items()}


def read(storage, place):
    with storage.openCommittedBlobFile(*place) as file:
        return file.read()


def files(folder):
    return [path for path in Path(folder).rglob('*.blob')]


# -- the folder -----------------------------------------------------------------------------------
@pytest.mark.parametrize('size', [0, 1, BLOB_CHUNK - 1, BLOB_CHUNK, BLOB_CHUNK + 1, len(LARGE)])
def test_sizes(cluster, size):
    place = commit(cluster.client(), blob=LARGE[:size])['blob']
    assert read(cluster.client(), place) == LARGE[:size]


def test_a_shared_folder(cluster, tmp_path):
    """What one has written the other finds, as long as it is whole."""
    places = commit(cluster.client(blob_dir=tmp_path), one=LARGE, two=b'two')
    one, two = sorted(files(tmp_path), key=os.path.getsize, reverse=True)
    two.chmod(0o600)
    two.write_bytes(b'')                        # as after a failure of power
    before = one.stat().st_ino
    other = cluster.client(blob_dir=tmp_path)
    assert read(other, places['one']) == LARGE and read(other, places['two']) == b'two'
    assert one.stat().st_ino == before
    with Cluster() as another:
        place = commit(another.client(blob_dir=tmp_path), one=b'of another cluster')['one']
        assert read(another.client(blob_dir=tmp_path), place) == b'of another cluster'
    assert len(files(tmp_path)) == 3


def test_a_limit_below_one_blob(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr(blob_dir, 'GRACE', 1.0)
    storage = cluster.client(blob_dir=tmp_path, blob_cache_size=1000)
    place = commit(storage, blob=LARGE)['blob']
    with storage.openCommittedBlobFile(*place) as file:
        wait_for(lambda: not files(tmp_path), 'the file has gone')
        assert file.read() == LARGE
    assert read(storage, place) == LARGE


def test_what_was_asked_for_a_moment_ago_stays(cluster, tmp_path):
    """Whoever was given its name has yet to open it."""
    storage = cluster.client(blob_dir=tmp_path, blob_cache_size=1000)
    path = storage.loadBlob(*commit(storage, blob=LARGE)['blob'])
    assert not storage._blobs.folder._shrink() and os.path.exists(path)


def test_a_file_that_was_made_long_ago_is_new_here(cluster, tmp_path):
    """It is not the first one to be removed."""
    storage, txn = cluster.client(blob_dir=tmp_path / 'blobs'), TransactionMetaData()
    path = tmp_path / 'file'
    path.write_bytes(LARGE)
    os.utime(path, (1000, 1000))
    storage.tpc_begin(txn)
    storage.storeBlob(storage.new_oid(), z64, b'pickle', str(path), '', txn)
    storage.tpc_vote(txn)
    storage.tpc_finish(txn)
    file, = files(tmp_path / 'blobs')
    assert file.stat().st_mtime > 1000


def test_the_last_ones_used_are_kept(cluster, tmp_path):
    storage = cluster.client(blob_dir=tmp_path)
    places = commit(storage, **{'blob%d' % i: bytes(1000 + i) for i in range(20)})
    for path in files(tmp_path):                # all were used long ago, but for two
        os.utime(path, (1000, 1000))
    kept = {storage.loadBlob(*places[name]) for name in ('blob3', 'blob12')}
    cluster.client(blob_dir=tmp_path, blob_cache_size=3000)
    wait_for(lambda: len(files(tmp_path)) == 2, 'all but two have gone')
    assert set(map(str, files(tmp_path))) == kept


def test_what_is_not_committed_stays(cluster, tmp_path):
    """… whatever its size and its age: also a file that was written long ago, and blobs of a
    savepoint.  Nobody else has them."""
    storage = cluster.client(blob_dir=tmp_path / 'blobs')
    place = commit(storage, other=b'data')['other']
    os.utime(storage.loadBlob(*place), (1000, 1000))
    manager, file = transaction.TransactionManager(), tmp_path / 'file'
    root = ZODB.DB(storage).open(manager).root()
    root['saved'] = Blob(LARGE)
    manager.savepoint()
    saved, = (tmp_path / 'blobs').rglob('*.spb')
    file.write_bytes(LARGE)
    for path in saved, file:
        os.utime(path, (1000, 1000))
    root['old'] = Blob()
    root['old'].consumeFile(file)
    cluster.client(blob_dir=tmp_path / 'blobs', blob_cache_size=0)
    wait_for(lambda: not files(tmp_path), 'what can be had again has gone')
    manager.commit()
    assert [root[name].open().read() for name in ('saved', 'old')] == [LARGE] * 2


def test_temporary_files_live_as_long_as_their_process(tmp_path):
    live = BlobDir(tmp_path, None, print)
    old = Path(live.temporary(), 'savepoint')
    old.touch()
    os.utime(old, (1000, 1000))
    remote = old.parent.with_name('neo-blob-dir-another-machine-1')
    former = tmp_path / 'tmp'                   # of a process of NEO 2.1
    for path in remote, former:
        path.mkdir()
        (path / 'savepoint').touch()
    child = os.fork()
    if not child:
        killed = BlobDir(tmp_path, None, print)
        Path(killed.temporary(), 'savepoint').touch()
        os._exit(0)
    os.waitpid(child, 0)
    assert len(list(tmp_path.rglob('savepoint'))) == 4
    BlobDir(tmp_path, 0, print).close()
    assert {path.parent for path in tmp_path.rglob('savepoint')} == {old.parent, remote, former}
    live.close()
    assert not old.parent.exists()


def test_the_same_host_name_is_not_believed_on_a_file_system_that_may_be_shared(tmp_path):
    """A clone of this machine differs only in its boot id, as an earlier boot does."""
    own = ProcessDirectory([str(tmp_path)])
    name = os.path.basename(own.path)
    other_boot = name.replace(name.split('-')[3], '0' * 12, 1)
    assert _file_system('/proc') == 'proc'      # like NFS, it is not known to be unshared
    assert _is_local(name, '/proc') and not _is_local(other_boot, '/proc')
    (tmp_path / other_boot).mkdir()
    ProcessDirectory([str(tmp_path)]).remove()
    assert (tmp_path / other_boot).exists() == (_file_system(str(tmp_path)) not in UNSHARED)
    own.remove()


def test_a_deleted_savepoint_file_does_not_commit_the_old_contents(cluster, tmp_path):
    storage = cluster.client(blob_dir=tmp_path)
    place = commit(storage, blob=b'old')['blob']
    manager = transaction.TransactionManager()
    with ZODB.DB(storage).open(manager).root()['blob'].open('w') as file:
        file.write(b'new')
    manager.savepoint()
    saved, = tmp_path.rglob('*.spb')
    saved.unlink()
    with pytest.raises(NEOStorageError, match='a savepoint file was removed'):
        manager.commit()
    manager.abort()
    assert storage.getTid(place[0]) == place[1] and read(storage, place) == b'old'


def test_the_top_of_a_volume(cluster, tmp_path):
    kept = [tmp_path / name / 'one.blob' for name in ('lost+found', '.snapshot')]
    for path in kept:
        path.parent.mkdir()
        path.write_bytes(b'not ours')
        os.utime(path, (1000, 1000))
    storage = cluster.client(blob_dir=tmp_path)
    os.utime(storage.loadBlob(*commit(storage, blob=LARGE)['blob']), (1000, 1000))
    cluster.client(blob_dir=tmp_path, blob_cache_size=0)
    wait_for(lambda: set(files(tmp_path)) == set(kept), 'the cached file has gone')


@pytest.mark.parametrize('shared', [False, True])
def test_the_cache_makes_room_on_a_full_disk(cluster, tmp_path, shared):
    places = commit(cluster.client(), one=LARGE, two=LARGE)
    disk = SmallDisk(tmp_path / 'blobs', len(LARGE) * 3 // 2)
    try:
        storage = cluster.client(blob_dir=disk.folder, shared_blob_dir=shared)
        os.utime(storage.loadBlob(*places['one']), (1000, 1000))
        if shared:
            with pytest.raises(NEOStorageError, match='No space left'):
                storage.loadBlob(*places['two'])
        else:
            assert read(storage, places['two']) == LARGE
        assert len(files(disk.folder)) == 1
        storage.close()
    finally:
        disk.close()


def test_add_ons_find_files_as_with_zeo(cluster, tmp_path):
    storage = cluster.client(blob_dir=tmp_path)
    place, helper = commit(storage, blob=LARGE)['blob'], storage.fshelper
    path = storage.loadBlob(*place)
    assert helper.getBlobFilename(*place) == path
    assert helper.base_dir + helper.layout.getBlobFilePath(*place) == path
    assert helper.getPathForOID(place[0]) == os.path.dirname(path)
    assert helper.temp_dir == storage.temporaryDirectory()


def test_no_folder_of_its_own(cluster):
    storage = cluster.client()
    place = commit(storage, blob=LARGE)['blob']
    path = storage.loadBlob(*place)
    assert os.path.exists(path)
    storage.close()
    assert not os.path.exists(path)


def test_the_first_ones_to_need_a_temporary_folder(cluster, tmp_path):
    """… are many threads: there is one for all, and nothing is left of it."""
    script = """if True:
        import sys, threading
        from neo.client.Storage import Storage
        storage, barrier, found = Storage(*sys.argv[1:]), threading.Barrier(8), []
        def find():
            barrier.wait()
            found.append(storage.temporaryDirectory())
        threads = [threading.Thread(target=find) for _ in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert len(found) == 8 and len(set(found)) == 1, found"""
    subprocess.run([sys.executable, '-c', script, cluster.masters, cluster.name], timeout=60,
                   check=True, cwd=ROOT, env={**os.environ, 'TMPDIR': str(tmp_path)})
    assert not os.listdir(tmp_path)


def test_where_temporary_folders_are(tmp_path):
    assert places({}, '/tmp') == ['/var/tmp', '/tmp']
    assert places({'TMPDIR': '/tmp'}, '/tmp') == ['/tmp']
    assert places({'TMPDIR': '/disk'}, '/disk') == places({}, '/disk') == ['/disk']
    assert places({'TMPDIR': '/gone'}, '/tmp') == ['/var/tmp', '/tmp']
    there, unnamed = tmp_path / 'there', tmp_path / 'there' / 'new-neo-blob-dir-1'
    unnamed.mkdir(parents=True)
    os.utime(unnamed, (0, 0))                   # somebody was killed as he made it
    own = ProcessDirectory([str(tmp_path / 'missing'), str(there)])
    assert os.listdir(there) == [os.path.basename(own.path)]
    own.remove()
    with pytest.raises(FileNotFoundError):
        ProcessDirectory([str(tmp_path / 'missing')])


def test_a_new_folder_is_private(tmp_path):
    BlobDir(tmp_path / 'blobs', 0, print).close()
    assert (tmp_path / 'blobs').stat().st_mode & 0o777 == 0o700


def test_who_is_killed_leaves_its_temporary_folder_to_the_next(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, 'tempdir', str(tmp_path))
    used = BlobDir(None, None, print)
    Path(used.temporary(), 'file').touch()
    child = os.fork()
    if not child:
        own = BlobDir(None, None, print)
        own.temporary()
        os._exit(0)
    os.waitpid(child, 0)
    assert len(os.listdir(tmp_path)) == 2
    other = BlobDir(None, None, print)
    assert other.path != used.path and os.listdir(used.temporary()) == ['file']
    assert {str(path) for path in tmp_path.iterdir()} == {used.path, other.path}
    shutil.rmtree(used.path)
    used.temporary()                            # makes it again
    third = BlobDir(None, None, print)
    assert third.path != used.path and os.path.isdir(used.path)
    for folder in used, other, third:
        folder.close()
    assert not os.listdir(tmp_path)


def test_no_thread_can_be_started(tmp_path):
    """As where a process has as many as it may, or is about to end."""
    folder, cached = BlobDir(tmp_path, 0, print), tmp_path / ('0' * 32)

    def put(name):
        with folder.new_file() as (file, path):
            file.write(b'data')
            file.close()
            folder.put(path, cached / name)
    former = threading.stack_size(1 << 47)      # more than there is
    try:
        put('one.blob')
    finally:
        threading.stack_size(former)
    assert (cached / 'one.blob').exists()
    os.utime(cached / 'one.blob', (1000, 1000))
    put('two.blob')
    wait_for(lambda: not (cached / 'one.blob').exists(), 'the limit is kept')
    folder.close()


def test_a_file_that_comes_when_the_limit_was_just_looked_at(tmp_path):
    """Somebody stays to remove it, as nothing may come after it."""
    for number in range(100):
        folder = BlobDir(tmp_path / str(number), 0, print)      # and looks at it at once
        with folder.new_file() as (file, path):
            file.close()
            Path(path).write_bytes(b'data')
            folder.put(path, folder.place(bytes(16), 1, 1))
        for thread in threading.enumerate():
            if thread.name == 'neo blob-dir':
                thread.join(.01)
        assert 'neo blob-dir' in [thread.name for thread in threading.enumerate()]
        folder.close()
        wait_for(lambda: 'neo blob-dir' not in [thread.name for thread in threading.enumerate()],
                 'nobody cleans')


def test_a_child_process_leaves_the_folder_of_its_parent(cluster):
    script = """if True:
        import os, sys
        from neo.client.Storage import Storage
        storage = Storage(*sys.argv[1:])
        folder, child = storage.temporaryDirectory(), os.fork()
        if child:
            assert os.waitpid(child, 0)[1] == 0 and os.path.isdir(folder)"""
    subprocess.run([sys.executable, '-c', script, cluster.masters, cluster.name], timeout=60,
                   check=True, cwd=ROOT)


def test_a_folder_that_somebody_has_removed(cluster, tmp_path):
    """It is made again, as one of ours."""
    folder = tmp_path / 'blobs'
    storage = cluster.client(blob_dir=folder)
    place = commit(storage, blob=LARGE)['blob']
    shutil.rmtree(folder)
    assert read(storage, place) == LARGE
    assert read(cluster.client(blob_dir=folder), place) == LARGE and len(files(folder)) == 1


def test_a_folder_of_which_only_what_was_used_is_left(cluster, tmp_path):
    """As who removes old files from /tmp leaves it."""
    storage = cluster.client(blob_dir=tmp_path)
    places = commit(cluster.client(), one=LARGE, two=LARGE)
    assert read(storage, places['one']) == LARGE
    (tmp_path / '.layout').unlink()
    shutil.rmtree(tmp_path / 'processes')
    assert read(storage, places['two']) == LARGE
    (tmp_path / '.layout').unlink()
    assert read(cluster.client(blob_dir=tmp_path), places['one']) == LARGE


def test_folders_that_can_not_be_used(cluster, tmp_path):
    BlobStorage(str(tmp_path / 'other'), MappingStorage()).close()
    with pytest.raises(NEOStorageError, match="its layout is 'bushy'"):
        cluster.client(blob_dir=tmp_path / 'other')
    (tmp_path / 'photos').mkdir()
    (tmp_path / 'photos' / 'me.jpg').touch()
    with pytest.raises(NEOStorageError, match='is not empty'):
        cluster.client(blob_dir=tmp_path / 'photos')
    with as_everybody():
        (tmp_path / 'read').mkdir(0o500)
        with pytest.raises(NEOStorageError, match='read cannot be used: Permission denied'):
            cluster.client(blob_dir=tmp_path / 'read')
    assert not files(tmp_path) and len(list((tmp_path / 'photos').iterdir())) == 1


def test_a_folder_that_can_not_be_written_to_any_more(cluster, tmp_path):
    place = commit(cluster.client(), blob=LARGE)['blob']
    storage = cluster.client(blob_dir=tmp_path)
    with as_everybody():
        Path(storage.temporaryDirectory()).chmod(0o500)
        with pytest.raises(NEOStorageError, match='cannot be written to .*: Permission denied'):
            storage.loadBlob(*place)
        Path(storage.temporaryDirectory()).chmod(0o700)
        assert read(storage, place) == LARGE


def test_a_disk_that_is_read_only_by_now(cluster, tmp_path):
    disk = SmallDisk(tmp_path / 'blobs', 2 * len(LARGE))
    try:
        storage = cluster.client(blob_dir=disk.folder)
        place = commit(storage, blob=LARGE)['blob']
        disk.protect()
        assert read(storage, place) == LARGE
    finally:
        disk.close()


def test_many_threads_want_the_same(cluster, tmp_path):
    place = commit(cluster.client(), blob=LARGE)['blob']
    storage, found = cluster.client(blob_dir=tmp_path), []
    threads = [threading.Thread(target=lambda: found.append(read(storage, place)))
               for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert found == [LARGE] * 8 and not os.listdir(storage.temporaryDirectory())


def test_a_signal_handler_wants_the_same(cluster, tmp_path):
    """At any line."""
    place = commit(cluster.client(), blob=LARGE)['blob']
    codes = Blobs.load.__code__, Blobs._fetch.__code__
    for number in count(1):
        storage = cluster.client(blob_dir=tmp_path / str(number))
        with before_line(number, codes.__contains__, partial(read, storage, place)) as struck:
            assert read(storage, place) == LARGE
        if not struck:
            break
    assert number > 5


def test_connections_that_are_lost_while_it_is_fetched(cluster, tmp_path):
    """At any line: the next ones begin anew."""
    place = commit(cluster.client(), blob=LARGE)['blob']
    for number in count(1):
        storage = cluster.client(blob_dir=tmp_path / str(number))
        with before_line(number, Blobs._write.__code__.__eq__, partial(lose, storage)) as struck:
            assert read(storage, place) == LARGE
        if not struck:
            break
    assert number > 5


# -- imports --------------------------------------------------------------------------------------
def batches(path, *tids):
    """One for each of these, with the file as a blob."""
    blob = ForeignBlob(partial(open, path, 'rb'))
    return [[(tid, ' ', b'', b'', b'', [(1, b'pickle', None)], {1: blob})] for tid in tids]


def test_an_interrupted_import_stops_nobody(cluster, tmp_path):
    """At any line.  What has not been given of its blobs will never come."""
    def interrupt():
        raise KeyboardInterrupt
    (tmp_path / 'file').write_bytes(LARGE)
    storage, codes = cluster.client(), (Imports.run.__code__, Upload.run.__code__)
    for number in count(1):
        tid = FIRST + 10 * number
        with before_line(number, codes.__contains__, interrupt) as struck:
            with suppress(KeyboardInterrupt):
                list(storage.import_transactions(batches(tmp_path / 'file', tid, tid + 1)))
        restore(storage, tid + 5, b'data')
        assert storage.lastTransaction() == p64(tid + 5)
        if not struck:
            break
    assert read(storage, (p64(1), p64(tid + 1))) == LARGE


def test_an_import_that_is_refused_at_once(cluster, tmp_path):
    """It says why, and harms nobody else."""
    (tmp_path / 'file').write_bytes(LARGE)
    storage = cluster.client()
    session = storage._access.current()
    with pytest.raises(NEOStorageError, match='must have increasing tids'):
        list(storage.import_transactions(batches(tmp_path / 'file', 0)))
    assert storage._access.current() is session


def test_a_copy_through_a_wrapper(cluster):
    """It has ZODB copy one file after another, and looks where they are best made."""
    with Cluster() as other:
        source, copy = other.client(), cluster.client()
        place = commit(source, blob=LARGE)['blob']
        ZlibStorage(copy).copyTransactionsFrom(source)
        assert read(copy, place) == LARGE and not os.listdir(copy.temporaryDirectory())


# -- what is no blob ------------------------------------------------------------------------------
def test_what_there_is_not(cluster):
    storage = cluster.client()
    oid, serial = commit(storage, blob=b'data')['blob']
    for wrong in (z64, serial), (oid, z64), (b'\x40' + bytes(7), serial):
        with pytest.raises(POSKeyError):
            storage.loadBlob(*wrong)
    reader = cluster.client(read_only=True)
    assert read(reader, (oid, serial)) == b'data'
    with pytest.raises(ReadOnlyError):
        reader.storeBlob(oid, serial, b'', '/nowhere', '', TransactionMetaData())


def test_chunks_are_not_seen(cluster):
    storage = cluster.client()
    commit(storage, blob=LARGE)
    assert len(storage) == 2
    assert [len(list(records)) for records in storage.iterator()] == [1, 2]


# -- files that are stored ------------------------------------------------------------------------
def refused(storage, path, match):
    """It can't be stored, and nothing is left of that."""
    objects, txn = len(storage), TransactionMetaData()
    storage.tpc_begin(txn)
    with pytest.raises(NEOStorageError, match=match):
        storage.storeBlob(storage.new_oid(), z64, b'pickle', str(path), '', txn)
    storage.tpc_abort(txn)
    assert len(storage) == objects and not os.listdir(storage.temporaryDirectory())


def test_a_file_that_has_gone(cluster, tmp_path):
    refused(cluster.client(), tmp_path / 'nowhere', 'nowhere cannot be stored: .*No such file')


def test_a_full_blob_dir(cluster, tmp_path):
    """The file is ours, and nobody else removes it."""
    disk, path = SmallDisk(tmp_path / 'blobs', 100 << 10), tmp_path / 'file'
    try:
        path.write_bytes(LARGE)
        refused(cluster.client(blob_dir=disk.folder), path, 'cannot be stored: .*No space left')
        assert not path.exists()
    finally:
        disk.close()


def test_an_oid_that_can_be_none(cluster, tmp_path):
    storage, path, txn = cluster.client(), tmp_path / 'file', TransactionMetaData()
    path.write_bytes(LARGE)
    storage.tpc_begin(txn)
    with pytest.raises(ValueError, match='is not an oid'):
        storage.storeBlob(b'\xff' * 8, z64, b'pickle', str(path), '', txn)
    storage.tpc_abort(txn)
    assert path.exists() and not os.listdir(storage.temporaryDirectory())


def test_a_folder_that_is_lost_before_the_end(cluster, tmp_path):
    """The transaction is committed, or aborted, all the same."""
    storage, path = cluster.client(blob_dir=tmp_path / 'blobs'), tmp_path / 'file'
    temporary = Path(storage.temporaryDirectory())
    for end in storage.tpc_finish, storage.tpc_abort:
        oid, txn = storage.new_oid(), TransactionMetaData()
        path.write_bytes(LARGE)
        storage.tpc_begin(txn)
        storage.storeBlob(oid, z64, b'pickle', str(path), '', txn)
        storage.tpc_vote(txn)
        temporary.rename(tmp_path / 'former')
        temporary.touch()                       # now it can neither be read nor written to
        tid = end(txn)
        temporary.unlink()
        (tmp_path / 'former').rename(temporary)
        if tid is not None:
            assert read(storage, (oid, tid)) == LARGE


def test_a_link(cluster, tmp_path):
    """It is consumed; the file that it leads to stays as it is, and the blob too."""
    storage, file, link = cluster.client(), tmp_path / 'file', tmp_path / 'link'
    file.write_bytes(LARGE)
    file.chmod(0o600)
    link.symlink_to(file)
    oid, txn = storage.new_oid(), TransactionMetaData()
    storage.tpc_begin(txn)
    storage.storeBlob(oid, z64, b'pickle', str(link), '', txn)
    storage.tpc_vote(txn)
    tid = storage.tpc_finish(txn)
    assert file.read_bytes() == LARGE and not link.is_symlink()
    assert file.stat().st_mode & 0o777 == 0o600
    file.write_bytes(b'other')
    assert read(storage, (oid, tid)) == LARGE


def test_a_file_that_changes(cluster, tmp_path):
    path, ended = tmp_path / 'file', threading.Event()
    path.write_bytes(LARGE * 10)

    def change():
        with open(path, 'ab') as file:
            begun.set()
            while not ended.is_set():
                file.write(b'more')
                file.flush()
    begun, writer = threading.Event(), threading.Thread(target=change)
    writer.start()
    begun.wait()
    try:
        refused(cluster.client(), path, 'changed while it was being stored')
    finally:
        ended.set()
        writer.join()


def test_an_abort_leaves_nothing(cluster, tmp_path):
    db = ZODB.DB(cluster.client(blob_dir=tmp_path))
    connection = db.open()
    connection.root()['blob'] = Blob(LARGE)
    transaction.savepoint()
    transaction.abort()
    connection.root()['blob'] = Blob(LARGE)
    transaction.abort()
    assert not files(tmp_path) and not os.listdir(db.storage.temporaryDirectory())
    connection.close()
