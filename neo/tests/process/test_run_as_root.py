"""What root creates in the directory of another user belongs to that user."""
import ctypes
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
import ZODB
from ZODB.blob import Blob

from ...disk import PR_GET_PDEATHSIG, PR_SET_PDEATHSIG, open_as_owner
from ...runtime.daemon.statefile import StateFile
from ...standby.rescue import rescue
from ..commands import run_command
from ..daemons import Cluster
from ..needs import need_root

OWNER = 12345, 12346


@pytest.fixture
def cluster():
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def home(tmp_path):
    need_root()
    path = tmp_path / 'home'
    path.mkdir()
    os.chown(path, *OWNER)
    return path


def of_others(directory):
    return [str(path.relative_to(directory)) for path in directory.rglob('*')
            if (path.stat().st_uid, path.stat().st_gid) != OWNER]


def test_programs_leave_nothing_of_root(home):
    with Cluster(directory=home / 'cluster', storages=1) as cluster:
        storage = cluster.client(blob_dir=str(home / 'blobs'), logfile=str(home / 'client.log'))
        with ZODB.DB(storage).transaction() as connection:
            blob = connection.root.file = Blob(os.urandom(2_000_000))
        reader = cluster.client(blob_dir=str(home / 'fetched'))
        reader.loadBlob(blob._p_oid, storage.lastTransaction())
        rescue(storage, 0, int.from_bytes(storage.lastTransaction()), str(home))
        for command in (
                'neobackup backups/main -m {masters} -c {name} --logfile backup.log',
                'neobackup --check backups/main',
                'neobackup --restore backups/main --to-filestorage new/Data.fs -b new/blobs',
                'neomigrate -s {masters} -c {name} -d copy.fs -b copy --logfile copy.log'):
            done = run_command(*command.format(**vars(cluster)).split(), cwd=home)
            assert done.returncode == 0, done.stderr
        with closing(StateFile(str(home / 'state'))) as state:
            state.save(())
        cluster.storages[0].kill()
        # These two are opened by the tests' fork server.
        assert sorted(of_others(home)) == ['cluster/master.log', 'cluster/storage1.log']


@pytest.mark.release
def test_neosimple_leaves_nothing_of_root(home):
    done = run_command('neosimple', '--dir', home / 'new', '--storages', 1, '--tls', '--', 'true')
    assert done.returncode == 0, done.stderr
    assert of_others(home) == []


def test_root_leaves_the_cache_file_of_another_user_alone(home, cluster):
    (home / 'zope-test-1.cache.lock').touch()
    os.chown(home / 'zope-test-1.cache.lock', *OWNER)
    ZODB.DB(cluster.client(var=str(home), client='zope')).close()
    assert [path.name for path in home.glob('*.cache')] == ['zope-test-2.cache']


def test_a_link_gives_the_owner_nothing(home, tmp_path):
    (tmp_path / 'secret').write_text('kept')
    for name in 'secret', 'missing':
        (home / name).symlink_to(tmp_path / name)
        os.lchown(home / name, *OWNER)
        with pytest.raises(OSError):
            open(home / name, 'w', opener=open_as_owner)
    (home / 'outside').symlink_to(tmp_path)
    open(home / 'outside/new', 'w', opener=open_as_owner).close()
    assert (tmp_path / 'secret').read_text() == 'kept'
    assert not (tmp_path / 'missing').exists()
    assert (tmp_path / 'new').stat().st_uid == 0


def test_root_keeps_its_own_files_links_and_rights(home):
    (home / 'old').touch(0o600)
    (home / 'link').symlink_to(os.devnull)
    home.chmod(0o500)
    for name in 'old', 'link', 'new':
        open(home / name, 'a', opener=open_as_owner).close()
    assert sorted(of_others(home)) == ['link', 'new', 'old']


def test_a_process_still_ends_with_its_parent(home):
    def create():                       # in a thread, since the signal is set per thread
        prctl = ctypes.CDLL(None).prctl
        prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
        open(home / 'new', 'w', opener=open_as_owner).close()
        found = ctypes.c_int()
        prctl(PR_GET_PDEATHSIG, ctypes.byref(found))
        return found.value
    with ThreadPoolExecutor() as pool:
        assert pool.submit(create).result() == signal.SIGTERM
