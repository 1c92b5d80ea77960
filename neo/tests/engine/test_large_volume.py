"""Large values on a file system of their own, behind a mount point or a symbolic link."""
import ctypes
import os
import shutil
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from neo.protocol.limits import KiB, MiB
from neo.protocol.types import MAX_ID, Pack
from neo.storage.engine.interface import EngineError
from neo.storage.engine.sqlite.large_files import LargeDirectory
from neo.storage.engine.sqlite.sqlite import check_complete, reset

from ..database_files import large_bytes
from ..forkserver import CLONE_NEWNS, MS_PRIVATE, MS_REC
from ..full_disk import SmallDisk, Volume
from .rewriting import ORDER, prepare
from .samples import add, pack_all, record
from .test_large_files import SIZE, intact, opened, release, value, write


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[SmallDisk]:
    with closing(SmallDisk(tmp_path / 'fast', 24 * MiB)) as disk:
        yield disk


@pytest.fixture
def path(disk: SmallDisk) -> str:
    return '%s/data' % disk.folder


@pytest.fixture(params=['mount', 'link'])
def volume(request: Any, tmp_path: Path, path: str) -> Iterator[Volume]:
    with closing(Volume(tmp_path / 'cheap', 40 * MiB, path, request.param == 'link')) as volume:
        yield volume


def promise(engine: Any, tid: int, count: int) -> list[Any]:
    """Return the records, or none if they are refused."""
    records = [record(oid, value(tid, oid)) for oid in range(count)]
    return records if engine.promise(tid, count * SIZE, count, False, records) else []


def test_a_full_volume_refuses_only_large_values_until_a_pack(path: str, volume: Volume) -> None:
    with opened(path, MiB) as engine:
        tid = 1
        while records := promise(engine, tid, 4):
            add(engine, tid, tid, records=records)
            engine.commit()
            tid += 1
        space = engine.space()
        assert large_bytes(path) >= 38 * MiB and engine.used() - large_bytes(path) < MiB
        assert space.volume.free < MiB < space.free
        assert space.volume.path == os.path.realpath(path + '-large')
        assert space.promised == space.volume.promised == 0
        assert engine.snapshot_reads().one(1, MAX_ID)[0][4] == value(tid - 1, 1)
        assert engine.promise(tid, KiB, 1, False, [record(1, bytes(KiB))])
        volume.fill()
        pack_all(engine, Pack(tid, tid, 0))
        engine.commit()
        assert promise(engine, tid, 8) and intact(engine) == 4


def test_a_single_value_goes_to_the_volume(path: str, volume: Volume) -> None:
    with opened(path) as engine:
        add(engine, 1, 1, records=[record(1, bytes(32 * KiB))])
        assert large_bytes(path) == 32 * KiB


@pytest.mark.parametrize('full', ['disk', 'volume', 'disk volume'])
def test_promises_hold(path: str, disk: SmallDisk, volume: Volume, full: str) -> None:
    with opened(path, MiB) as engine:
        for tid, records in {tid: promise(engine, tid, 16) for tid in (1, 2)}.items():
            for name in full.split():
                {'disk': disk, 'volume': volume}[name].fill()
            add(engine, tid, tid, records=records)
            engine.commit()
        assert intact(engine) == large_bytes(path) // SIZE == 32


def test_a_rewrite_with_a_full_volume(path: str, disk: SmallDisk, volume: Volume) -> None:
    disk.resize(2048 * MiB)
    with opened(path) as engine:
        for tid in range(1, 9):
            write(engine, tid, 0, 1)
        volume.fill()
        rewrite = prepare(engine, ORDER._replace(pack=Pack(8, 8, 0)))
        assert not promise(engine, 9, 100)
        release(engine)
        assert rewrite.removed is not None
        assert pack_all(engine, Pack(8, 8, 0)) == 14    # a rewrite leaves the values in files
        release(engine)
        assert intact(engine) == large_bytes(path) // SIZE == 2
    volume.unmount()
    with pytest.raises(EngineError, match='is not mounted'):
        opened(path)


def test_promises_end(path: str, volume: Volume) -> None:
    with opened(path) as engine:
        engine.pend(1, promise(engine, 1, 4)[:3])
        assert not promise(engine, 2, 100)      # too much for the database's disk
        assert engine.space().volume.promised == SIZE
        engine.forget(1)
        assert engine.space().volume.promised == 0


def test_the_database_takes_promised_values_whose_room_is_gone(path: str, volume: Volume) -> None:
    with opened(path) as engine:
        write(engine, 1, 0)
        records = promise(engine, 2, 4)
        os.truncate(path + '-large/space-reserve', 0)
        volume.fill()
        add(engine, 2, 2, records=records)
        engine.commit()
    with opened(path) as engine:
        assert intact(engine) == 5 and large_bytes(path) == SIZE


@pytest.mark.parametrize('values', [None, 0, 2], ids=['new', 'empty', 'used'])
def test_an_unmounted_volume_is_refused(path: str, volume: Volume, values: int | None) -> None:
    if values is not None:
        with opened(path) as engine:
            write(engine, 1, *range(values))
    volume.unmount()
    for call in opened, check_complete, reset:
        with pytest.raises(EngineError, match='is not mounted at ' + volume.point):
            call(path)
    assert not os.listdir(volume.point)
    volume.mount()
    with opened(path) as engine:
        assert intact(engine) == (values or 0)


@pytest.mark.parametrize('values', [0, 2])
def test_unmounted_while_in_use(path: str, volume: Volume, values: int) -> None:
    with opened(path) as engine:
        write(engine, 1, *range(values))
        volume.unmount()
        for call in engine.lost_files, lambda: write(engine, 2, 1):
            with pytest.raises(EngineError, match='or mount it'):
                call()
    assert not os.listdir(volume.point)
    volume.mount()
    with opened(path) as engine:
        assert intact(engine) == values


def test_moving_to_a_volume_and_back(path: str, tmp_path: Path) -> None:
    """The original under the mount point is not mistaken for the volume."""
    with opened(path) as engine:
        write(engine, 1, 0, 1)
    for _ in range(2):
        with closing(Volume(tmp_path / 'cheap', 40 * MiB, path)) as volume:
            volume.unmount()
            shutil.copytree(volume.point, volume.folder, dirs_exist_ok=True)
            volume.mount()
            with opened(path) as engine:
                assert intact(engine) == 2
            volume.unmount()
            with pytest.raises(EngineError, match='is not mounted'):
                opened(path)
            shutil.copytree(volume.folder, volume.point, dirs_exist_ok=True)
        with opened(path) as engine:
            assert intact(engine) == 2 and engine.space().volume is None


@pytest.mark.parametrize('values', [0, 2])
def test_the_volume_of_another_storage(path: str, volume: Volume, values: int) -> None:
    with opened(path) as engine:
        write(engine, 1, *range(values))
    with opened(other := path + '.other') as engine:
        write(engine, 1, 0)
    shutil.rmtree(other + '-large')
    os.symlink(path + '-large', other + '-large')
    for call in opened, reset:
        with pytest.raises(EngineError, match='belongs? to another database'):
            call(other)
    os.unlink(other)
    with pytest.raises(EngineError, match='exists without its database'):
        opened(other)
    with opened(path) as engine:
        assert intact(engine) == values


@pytest.mark.parametrize('is_lost', [False, True])
def test_reset_keeps_the_volume(path: str, volume: Volume, is_lost: bool) -> None:
    large = Path(path + '-large')
    (large / 'lost+found').mkdir()
    with opened(path) as engine:
        write(engine, 1, 0, 1)
    (large / 'space-reserve').touch()       # as after a kill
    if is_lost:
        shutil.rmtree(large / '0000')
        (large / 'stamp').unlink()
    assert reset(path) and os.listdir(large) == ['lost+found']
    with opened(path) as engine:
        write(engine, 1, 0)
        release(engine)
        assert large_bytes(path) == SIZE and engine.space().volume


def test_a_removed_database_is_rescued(path: str, disk: SmallDisk, volume: Volume) -> None:
    disk.resize(1024 * MiB)
    with opened(path) as engine:
        write(engine, 1, 0, 1)
        os.unlink(path)
    with pytest.raises(EngineError, match='needs the large values'):
        reset(path)
    next(Path(path).parent.glob('*.rescued-*')).rename(path)
    with opened(path) as engine:
        assert intact(engine) == 2


def test_a_read_only_volume_is_refused(path: str, volume: Volume) -> None:
    volume.protect()
    with pytest.raises(EngineError, match='no permission to write .*-large'):
        opened(path)


def test_a_read_only_volume_is_ignored_until_it_was_used(path: str, tmp_path: Path) -> None:
    """NEO 2.4 ran beside such a volume."""
    with opened(path) as engine:
        assert not intact(engine)
    with closing(Volume(tmp_path / 'cheap', 40 * MiB, path)) as volume:
        volume.protect()
        with opened(path) as engine:
            write(engine, 1, 0, 1)
            assert intact(engine) == 2 and engine.space().volume is None
    with closing(Volume(tmp_path / 'cheap', 40 * MiB, path)) as volume:
        with opened(path) as engine:
            assert engine.space().volume
        volume.protect()
        with pytest.raises(EngineError, match='no permission to write .*-large'):
            opened(path)


@pytest.mark.parametrize('kind', ['missing', 'new', 'old copy', 'no stamp', 'empty stamp'])
def test_reset_spares_a_volume_of_unknown_origin(path: str, volume: Volume, kind: str) -> None:
    other, stamp = path + '.other', Path(path + '-large/stamp')
    if kind != 'missing':
        with opened(other) as engine:
            write(engine, 1, *range('stamp' in kind))
        shutil.rmtree(other + '-large', ignore_errors=True)
    with opened(path) as engine:
        write(engine, 1, 0)
    if kind == 'old copy':
        shutil.copy(path, other)
    with opened(path) as engine:
        write(engine, 2, 1)
    if kind == 'no stamp':
        stamp.unlink()
    elif kind == 'empty stamp':
        stamp.write_bytes(b'')
    os.symlink(path + '-large', other + '-large')
    with pytest.raises(EngineError, match='nothing was deleted.* empty that directory'):
        reset(other)
    assert large_bytes(path) == 2 * SIZE
    shutil.rmtree(path + '-large/0000')
    stamp.unlink(missing_ok=True)
    assert reset(other) == (kind != 'missing')


def test_reset_after_a_kill(path: str, volume: Volume) -> None:
    """The stamp is ahead of the file, whose last commits are in the log."""
    with opened(path) as engine:
        write(engine, 1, 0)
        left = {file: file.read_bytes() for file in (Path(path), Path(path + '-wal'))}
    for file, data in left.items():
        file.write_bytes(data)
    assert reset(path) and not os.listdir(path + '-large')


def test_the_reserve_of_a_killed_storage_makes_room_for_the_stamp(path: str,
                                                                  volume: Volume) -> None:
    """An empty stamp needs a new block, as any stamp does with copy-on-write."""
    with opened(path) as engine:
        write(engine, 1, 0)
    os.truncate(path + '-large/stamp', 0)
    Path(path + '-large/space-reserve').write_bytes(bytes(MiB))
    volume.fill()
    with opened(path, MiB) as engine:
        assert intact(engine) == 1


def test_the_database_is_closed_if_its_volume_turns_read_only(path: str, volume: Volume) -> None:
    with ExitStack() as stack, opened(path) as engine:
        write(engine, 1, 0)
        stack.enter_context(closing(SmallDisk(path + '-large', MiB))).protect()
    with opened(path) as engine:
        assert intact(engine) == 1


def test_a_bind_mount_of_the_same_disk(path: str, disk: SmallDisk) -> None:
    """It shares the reserve, and is required even if its mount point vanishes with it."""
    source, point = disk.folder + '/files', path + '-large'
    os.mkdir(source)
    os.mkdir(point)
    subprocess.run(['mount', '--bind', source, point], check=True)
    with opened(path) as engine:
        assert engine.space().volume is None
    subprocess.run(['umount', point], check=True)
    os.rmdir(point)
    with pytest.raises(EngineError, match='-large is missing'):
        opened(path)


def test_a_volume_that_is_mounted_later_waits_for_a_restart(path: str, tmp_path: Path) -> None:
    with opened(path) as engine, closing(Volume(tmp_path / 'cheap', 40 * MiB, path)):
        write(engine, 1, 0, 1)
        assert intact(engine) == 2 and not large_bytes(path)


def test_the_reserve_shrinks_after_a_large_promise(path: str, volume: Volume) -> None:
    volume.resize(200 * MiB)
    with opened(path, MiB) as engine:
        assert not engine.promise(1, 150 * MiB, 150, False, [record(1, bytes(MiB))] * 150)
        write(engine, 2, 0)
        assert volume.free() > 150 * MiB


def test_a_link_within_the_disk_is_stamped_once(tmp_path: Path) -> None:
    (tmp_path / 'files').mkdir()
    (tmp_path / 'data-large').symlink_to('files')
    stamps = set()
    for _ in range(2):
        with opened(str(tmp_path / 'data')):
            stamps.add((tmp_path / 'files/stamp').read_bytes())
    assert len(stamps) == 1


def test_a_stamp_in_a_plain_directory_does_not_block_a_new_database(tmp_path: Path) -> None:
    (tmp_path / 'data-large').mkdir()
    (tmp_path / 'data-large/stamp').touch()
    with opened(str(tmp_path / 'data')):
        assert not (tmp_path / 'data-large').exists()


@pytest.mark.parametrize('volume', ['mount'], indirect=True)
def test_a_volume_is_recognized_by_its_device_alone(path: str, volume: Volume) -> None:
    """Without /proc, a mount looks like a btrfs subvolume."""
    def look() -> bool:
        libc = ctypes.CDLL(None)
        if libc.unshare(CLONE_NEWNS) or libc.mount(None, b'/', None, MS_REC | MS_PRIVATE, None):
            pytest.skip('a thread cannot have its own mounts here')
        assert not libc.mount(b'none', b'/proc', b'tmpfs', 0, None)
        return LargeDirectory(path).is_volume()

    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(look).result()
