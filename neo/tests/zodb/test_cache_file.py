"""The cache of a client on disk, from one process to the next."""
import io
import os
import resource
import signal
import stat
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
import ZODB.config
from ZODB.utils import p64, z64

from ...client.blobs import directory as blob_dir
from ...client.cache import cache_file
from ...client.cache.cache_file import Unusable, read, write
from ...client.exception import StorageClosed
from ...client.Storage import Storage
from ...runtime.threads import threaded
from ..alarms import before_line
from ..daemons import Cluster, wait_for
from ..forkserver import ROOT
from ..full_disk import SmallDisk
from ..ports import closed_port
from .calls import commit, in_child, result, soon

OBJECTS = 200


@contextmanager
def filled() -> Iterator[Cluster]:
    with Cluster() as cluster:
        storage = cluster.client()
        commit(storage, *[(storage.new_oid(), z64, b'%d' % i) for i in range(OBJECTS)])
        storage.close()
        yield cluster


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    with filled() as cluster:
        yield cluster


@contextmanager
def opened(cluster: Cluster, folder: Any, **options: Any) -> Iterator[Any]:
    storage = cluster.client(**{'client': 'zope', 'var': str(folder), 'read_ahead': False,
                                **options})
    wait_for(storage._cache_file._loaded.is_set, 'the cache is loaded')
    try:
        yield storage
    finally:
        storage.close()


def load_all(storage: Any) -> int:
    """How many of the objects were not in the cache."""
    before = p64(storage._access.core.last_tid + 1)
    misses = storage.cache_statistics()['misses']
    for oid in range(1, OBJECTS + 1):
        storage.loadBefore(p64(oid), before)
    return storage.cache_statistics()['misses'] - misses


def files(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir() if path.suffix != '.lock')


def test_a_restart(cluster: Cluster, tmp_path: Path) -> None:
    with opened(cluster, tmp_path) as storage:
        assert load_all(storage) == OBJECTS
    assert files(tmp_path) == ['zope-test-1.cache']
    for path in tmp_path.iterdir():
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
    other = cluster.client()
    commit(other, (p64(7), other.getTid(p64(7)), b'changed'))
    other.close()
    with opened(cluster, tmp_path) as storage:
        assert storage.load(p64(7))[0] == b'changed' and load_all(storage) == 0
        assert storage.loadBefore(p64(8), p64(storage._access.core.last_tid + 1))[0] == b'7'


def test_it_is_configured(cluster: Cluster, tmp_path: Path,
                          monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cache_file, 'OPENING', 30)
    text = '''%%import neo.client
        <NEOStorage>
            master_nodes %s
            name test
            client zope
            var %s
        </NEOStorage>''' % (cluster.masters, tmp_path / 'new' / 'folder')
    for expected in OBJECTS, 0:
        storage = ZODB.config.storageFromString(text)
        assert (load_all(storage) == 0) == (expected == 0)
        storage.close()


def test_each_process_has_a_file(cluster: Cluster, tmp_path: Path) -> None:
    """… a child too, and a second storage."""
    with opened(cluster, tmp_path) as storage, opened(cluster, tmp_path) as other:
        def work() -> int:
            storage.cache_statistics()
            wait_for(storage._cache_file._loaded.is_set, 'the cache of the child is loaded')
            missed = load_all(storage)
            storage.close()
            return missed
        assert load_all(storage) == load_all(other) == OBJECTS
        assert result(*in_child(work)) == str(OBJECTS)
        written, = files(tmp_path)      # the child has both storages, and either may be faster
        assert written in ('zope-test-3.cache', 'zope-test-4.cache')

        def again() -> list[int]:
            for one in storage, other:
                one.cache_statistics()
                wait_for(one._cache_file._loaded.is_set, 'the cache of the child is loaded')
            return sorted([load_all(storage), load_all(other)])
        assert result(*in_child(again)) == str([0, OBJECTS])
    assert files(tmp_path) == ['zope-test-1.cache', 'zope-test-2.cache', written]


def test_two_names_of_a_folder(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / 'link').symlink_to(tmp_path)
    with opened(cluster, tmp_path) as storage, opened(cluster, tmp_path / 'link') as other:
        load_all(storage), load_all(other)
    assert files(tmp_path) == ['link', 'zope-test-1.cache', 'zope-test-2.cache']


def test_one_that_is_closed_leaves_its_file_to_the_next(cluster: Cluster, tmp_path: Path) -> None:
    """… also in a child, and if it has had no time to load."""
    options = dict(client='zope', var=str(tmp_path), wait=False)
    for _ in range(20):
        closed = cluster.client(**options)
        closed.close()

    def work() -> int:
        with opened(cluster, tmp_path) as storage:
            return load_all(storage)
    assert result(*in_child(work)) == str(OBJECTS)
    closed.close()
    assert files(tmp_path) == ['zope-test-1.cache']
    assert 'neo cache' not in [thread.name for thread in threading.enumerate()]


class Interrupted(KeyboardInterrupt):
    pass


def test_an_interrupted_opening_leaves_nothing(cluster: Cluster, tmp_path: Path) -> None:
    def interrupt() -> None:
        raise Interrupted
    number, struck = 1, ['']
    while struck:
        with suppress(Interrupted), before_line(
                number, lambda code: code.co_filename == cache_file.__file__, interrupt) as struck:
            cluster.client(client='zope', var=str(tmp_path)).close()
        wait_for(lambda: not cache_file._taken, 'the file is free: %s' % struck)
        number += 1


def test_a_signal_handler_that_closes_what_is_being_closed(cluster: Cluster,
                                                           tmp_path: Path) -> None:
    """Locks of the standard library would not let it in."""
    ours = cache_file.__file__, blob_dir.__file__, threaded.__file__, threading.__file__
    number, struck = 1, ['']
    while struck:
        with opened(cluster, tmp_path) as storage, soon(), before_line(
                number, lambda code: code.co_filename in ours, storage.close) as struck:
            storage.close()
        number += 1


def test_closed_by_a_finalizer_in_the_middle_of_a_call(cluster: Cluster, tmp_path: Path) -> None:
    """The thread that writes waits for that call."""
    with opened(cluster, tmp_path) as storage:
        load_all(storage)
        with soon(3), suppress(StorageClosed):
            storage._access.session.call(lambda: storage.close())


def test_closed_while_it_waits_for_the_cluster(tmp_path: Path) -> None:
    """No thread is left: an interpreter of mod_wsgi could not end."""
    with filled() as cluster:
        with opened(cluster, tmp_path) as storage:
            load_all(storage)
        cluster.master.kill()
        storage = cluster.client(client='zope', var=str(tmp_path), wait=False)
        wait_for(lambda: storage._access.core.operations.unfinished, 'it waits')
        storage._cache_file.close()     # as at the end of the process
        assert 'neo cache' not in [thread.name for thread in threading.enumerate()]


GREENLETS = '''
from gevent import monkey
monkey.patch_all()
import os, sys, time
from neo.client.cache import cache_file
from neo.client.Storage import Storage
from ZODB.utils import p64
cache_file.LOOK, cache_file.SHARE, cache_file.LATEST, cache_file.COST = .01, -1, 0, 1
storage = Storage(sys.argv[1], sys.argv[2], client='zope', var=sys.argv[3])
storage.load(p64(1))
child = os.fork()
if child:
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
written, replace = [], os.replace
def replaced(new, path):
    written.append(os.path.basename(path))
    replace(new, path)
os.replace = replaced
for oid in range(2, 12):
    before = len(written)
    storage.load(p64(oid))
    while len(written) == before:       # as a greenlet does that
        time.sleep(.001)
print(sorted(set(written)), flush=True)
os._exit(0)
'''


@pytest.mark.release
def test_greenlets_that_go_on_in_a_child(cluster: Cluster, tmp_path: Path) -> None:
    """The file of the parent is not theirs."""
    done = subprocess.run([sys.executable, '-c', GREENLETS, cluster.masters, cluster.name,
                           str(tmp_path)], cwd=ROOT, capture_output=True, text=True, timeout=60)
    assert (done.stdout, done.returncode) == ("['zope-test-2.cache']\n", 0), done.stderr


def test_a_process_that_is_killed(cluster: Cluster, tmp_path: Path,
                                  monkeypatch: pytest.MonkeyPatch) -> None:
    """It writes all the time."""
    with opened(cluster, tmp_path) as storage:
        load_all(storage)
    for name, value in dict(LOOK=.001, SHARE=-1, LATEST=0, COST=1, PAUSE=0).items():
        monkeypatch.setattr(cache_file, name, value)
    path, new = tmp_path / 'zope-test-1.cache', tmp_path / 'zope-test-1.cache.new'
    for _ in range(5):
        def work() -> None:
            with opened(cluster, tmp_path) as storage:
                while True:
                    storage._access.core.cache.added += 1       # changed, but never empty
                    storage.sync()
        new.unlink(missing_ok=True)
        child, reading = in_child(work)
        wait_for(lambda: path.exists() and new.exists(), 'it writes again', interval=.0002)
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
        os.close(reading)
        with open(path, 'rb') as file:
            assert len(list(read(file))) > 0
    monkeypatch.undo()
    with opened(cluster, tmp_path) as storage:
        assert load_all(storage) == 0


def complaint(cluster: Cluster, folder: Any, caplog: pytest.LogCaptureFixture) -> str:
    """Of a storage that works all the same."""
    caplog.clear()
    with opened(cluster, folder) as storage:
        load_all(storage)
    line, = caplog.messages
    return line


def spoil(path: Path, change: Callable[[bytes], bytes]) -> None:
    path.write_bytes(change(path.read_bytes()))


def test_files_that_are_of_no_use(cluster: Cluster, tmp_path: Path,
                                  caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / 'zope-test-1.cache'
    with opened(cluster, tmp_path) as storage:
        load_all(storage)
    spoil(path, lambda content: content[:-100])
    assert 'corrupt' in complaint(cluster, tmp_path, caplog)
    spoil(path, lambda content: content.replace(b'cache 1', b'cache 2'))
    assert 'version' in complaint(cluster, tmp_path, caplog)
    spoil(path, lambda content: b'')
    assert 'version' in complaint(cluster, tmp_path, caplog)
    with filled() as other:
        assert 'another cluster' in complaint(other, tmp_path, caplog)
    path.rename(tmp_path / 'elsewhere')
    path.symlink_to(tmp_path / 'elsewhere')
    assert 'symbolic links' in complaint(cluster, tmp_path, caplog)
    assert not path.is_symlink()


def test_nothing_can_be_written(cluster: Cluster, tmp_path: Path,
                                caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / 'file').write_text('')
    assert 'not saved' in complaint(cluster, tmp_path / 'file', caplog)
    disk = SmallDisk(tmp_path / 'disk', 64 << 10)
    try:
        with opened(cluster, disk.folder) as storage:
            load_all(storage)
            disk.fill()
        assert caplog.messages[-1] == (
            'the cache could not be saved in %s/zope-test-1.cache: No space left on device'
            % disk.folder)
        assert files(Path(disk.folder)) == ['filler']
        disk.protect()
        assert 'Read-only' in complaint(cluster, disk.folder, caplog)
    finally:
        disk.close()


@pytest.mark.parametrize('name', ['../zope', 5])
def test_a_bad_name(name: Any) -> None:
    with pytest.raises(ValueError, match='client must be'):
        Storage(str(closed_port()), 'test', client=name, wait=False)


# -- the format -----------------------------------------------------------------------------------
BLOCKS = [(b'c', b'h', 1), ((1, b'one'), (2, b'two')), ((3, b'three'),)]


def content() -> bytes:
    file = io.BytesIO()
    write(file, [*BLOCKS, ()])
    return file.getvalue()


def usable(text: bytes) -> list[Any]:
    """What is read until something is found to be wrong."""
    blocks, found = read(io.BytesIO(text)), []
    with pytest.raises(Unusable):
        while True:
            try:
                found.append(next(blocks))
            except StopIteration:
                return ['all']
    return found


def test_what_was_cut_off_or_damaged_is_noticed() -> None:
    whole = content()
    assert list(read(io.BytesIO(whole))) == BLOCKS
    for i in range(len(whole)):
        for text in whole[:i], whole[:i] + bytes([whole[i] ^ 1]) + whole[i + 1:]:
            found = usable(text)
            assert found == BLOCKS[:len(found)]


def test_a_wrong_length_takes_no_memory(tmp_path: Path) -> None:
    path, start = tmp_path / 'file', len(cache_file.MAGIC)
    path.write_bytes(content()[:start] + b'\xf0' + content()[start + 1:])

    def work() -> None:
        resource.setrlimit(resource.RLIMIT_AS, (3 << 30, 3 << 30))
        with open(path, 'rb') as file:
            next(read(file))
    assert 'corrupt' in result(*in_child(work))
