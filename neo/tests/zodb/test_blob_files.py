"""The blob directory of real clients: its size limit, sharing between processes, and faults."""
import os
import shutil
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import pytest
import transaction
import ZODB
from ZODB.blob import Blob, BlobStorage
from ZODB.Connection import TransactionMetaData
from ZODB.MappingStorage import MappingStorage
from ZODB.utils import z64

from ...client.blobs import directory as blob_dir
from ...client.blobs.directory import BlobDir
from ...client.blobs.temporary_directory import (UNSHARED, ProcessDirectory, _file_system,
                                                 _is_local, places)
from ...client.exception import NEOStorageError
from ..daemons import Cluster, wait_for
from ..forkserver import ROOT
from ..full_disk import SmallDisk
from ..rights import as_everybody
from .blob_calls import LARGE, commit, files, read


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


@pytest.mark.long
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
