"""A backup that has filled its disk still expires, but only what `--keep` lets expire."""
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from math import inf
from pathlib import Path
from random import Random

import pytest

from neo.backup.access import Access
from neo.backup.jobs.backing_up import BackupRequest
from neo.backup.medium.bucket import BucketMedium
from neo.backup.source.connector import Connector
from neo.backup.store.directory import UNSWEPT, Directory
from neo.backup.store.room import SLACK, check_reserve, free_space
from neo.cli.console import Stop
from neo.server.backups.own_requests import logging_console

from ..buckets import new_prefix
from ..full_disk import SmallDisk
from ..locations import located
from .filling import DISK, KEEP, SIZE, Editor, let_expire
from .handmade import summary
from .sites import Site

RESERVE = 2 * SIZE + SLACK      # for the largest file of an Editor


@pytest.fixture
def disk(single: Site) -> Iterator[SmallDisk]:
    with closing(SmallDisk(single.directory / 'disk', DISK)) as disk:
        single.folder = Path(disk.folder, 'backup')
        yield disk


def back_up(site: Site, keep: float | None = KEEP) -> None:
    site.back_up_with(lambda: False, keep=keep)


def write_packed_history(site: Site, editor: Editor, edits: int = 8) -> int:
    """Return the tid of the first file that knows of the pack."""
    for _ in range(edits):
        editor.edit(is_old=True)
        back_up(site)
    editor.pack()
    tid = editor.edit(is_old=True)
    back_up(site)
    return tid


def fill(site: Site, editor: Editor, keep: float | None = KEEP) -> str:
    """Edit until the backup fails, and return why."""
    with pytest.raises(OSError, match='No space left') as caught:
        for _ in range(DISK // SIZE):
            editor.edit()
            back_up(site, keep)
    return str(caught.value)


def check_points(site: Site, editor: Editor, oldest: int) -> None:
    for tid, contents in editor.states.items():
        if tid >= oldest:
            assert site.restored('--at', hex(tid)) == contents


class DeafStop(Stop):

    def listen(self) -> None:
        """Leave the signals to pytest."""


def make_room(site: Site) -> None:
    connect = Connector(site.cluster.name, site.cluster.masters, {})
    request = BackupRequest(located(site.folder), Access(), connect, keep=KEEP, only_expires=True)
    console = logging_console(lambda level, text: site.said.append(text))
    request.run(replace(console, stop=DeafStop()))


def test_a_full_backup_disk_recovers_once_something_has_expired(single: Site,
                                                                disk: SmallDisk) -> None:
    editor = Editor(single)
    horizon = write_packed_history(single, editor)
    assert 'that the expiry needs' in fill(single, editor)
    files = single.files()
    with pytest.raises(OSError, match='No space left'):
        back_up(single)
    assert single.files() == files
    assert disk.free() >= RESERVE

    let_expire(str(single.folder), horizon)
    back_up(single)
    assert single.restored() == single.contents()
    check_points(single, editor, horizon)


@pytest.mark.release
def test_expired_blobs_make_room_too(single: Site, disk: SmallDisk) -> None:
    editor = Editor(single)
    for _ in range(8):
        editor.edit()
        back_up(single)
    single.storage.pack(time.time() + 1, None, gc=False)
    fill(single, editor)
    blobs = set(single.folder.glob('blobs/??/*'))
    back_up(single, keep=0)
    assert len(blobs - set(single.folder.glob('blobs/??/*'))) == 7
    assert single.restored() == single.contents()


@pytest.mark.release
@pytest.mark.parametrize('keep, is_packed', [(None, True), (KEEP, False)])
def test_a_backup_in_which_nothing_can_expire_uses_the_whole_disk(
        single: Site, disk: SmallDisk, keep: float | None, is_packed: bool) -> None:
    editor = Editor(single)
    if is_packed:
        write_packed_history(single, editor, 2)
    assert 'that the expiry needs' not in fill(single, editor, keep)


def leave(disk: SmallDisk, free: int) -> None:
    """Let another program take the rest of a disk whose tenth is no limit for the reserve."""
    disk.resize(4 * DISK)
    Path(disk.folder, 'dump').write_bytes(bytes(disk.free() - free))


def write_and_pack(site: Site, records: list[int], blob: int = 0, last: int = 100) -> None:
    """Back up a file for each size, all with such a blob, and one that knows of a pack."""
    random = Random(0)
    for size in records:
        site.commit({1: random.randbytes(size)}, {2: random.randbytes(blob)} if blob else None)
        back_up(site)
    site.storage.pack(time.time() + 1, None, gc=False)
    site.commit({1: random.randbytes(last)})
    back_up(site)


@pytest.mark.parametrize('records, blob, free, is_refused', [
    pytest.param([100] * 3, 0, SLACK // 2, False, id='a tiny backup'),
    pytest.param([SIZE] * 3, 0, SIZE + 2 * SLACK, False, id='room for the largest file'),
    pytest.param([SIZE] * 3, 0, SIZE, True, id='no room for it'),
    pytest.param([SIZE, 100], 0, SIZE, False, id='less to gain than to hold back'),
    pytest.param([SIZE, 100], 100, SIZE, False, id='even with its blobs'),
    pytest.param([SIZE, 100], SIZE, SIZE, True, id='more to gain from blobs')])
def test_only_a_reserve_that_can_pay_refuses_a_small_commit(
        single: Site, disk: SmallDisk, records: list[int], blob: int, free: int,
        is_refused: bool) -> None:
    write_and_pack(single, records, blob)
    leave(disk, free)
    single.commit({1: b'small'})
    if is_refused:
        with pytest.raises(OSError, match='that the expiry needs'):
            back_up(single)
    else:
        back_up(single)
        assert single.restored() == single.contents()


def test_what_came_after_the_pack_is_no_reason_for_a_reserve(single: Site, disk: SmallDisk) -> None:
    write_and_pack(single, [SIZE // 2, 100], last=2 * SIZE)
    leave(disk, SIZE)
    single.commit({1: b'small'})
    back_up(single)
    assert single.restored() == single.contents()


@pytest.mark.release
def test_a_pack_before_the_first_backup_is_no_reason_for_a_reserve(single: Site,
                                                                   disk: SmallDisk) -> None:
    editor = Editor(single)
    editor.edit()
    single.storage.pack(time.time() + 1, None, gc=False)
    assert 'that the expiry needs' not in fill(single, editor)


def test_an_old_full_backup_needs_no_reserve_to_expire(single: Site, disk: SmallDisk) -> None:
    write_and_pack(single, [SIZE] * 3)
    single.back_up_with(lambda: False, keep=KEEP, full=True)
    leave(disk, SIZE)
    single.commit({1: b'small'})
    back_up(single)
    assert single.restored() == single.contents()


def test_a_bucket_always_has_room() -> None:
    with closing(BucketMedium(new_prefix())) as medium:
        with Directory(medium).writing() as folder, folder.new_file() as writer:
            check_reserve(folder, writer, [summary(0, 1)])
            assert free_space(folder) == inf


def test_a_new_file_leaves_the_room_for_its_own_rewrite(single: Site, disk: SmallDisk) -> None:
    write_and_pack(single, [SIZE // 2] * 4)
    leave(disk, 2 * SIZE)
    single.commit({1: Random(1).randbytes(SIZE)})
    with pytest.raises(OSError, match='that the expiry needs'):
        back_up(single)


@pytest.mark.release
def test_making_room_for_others_saves_nothing_and_needs_little(single: Site,
                                                               disk: SmallDisk) -> None:
    editor = Editor(single)
    horizon = write_packed_history(single, editor)
    saved = editor.edit()
    back_up(single)
    editor.edit()
    let_expire(str(single.folder), horizon)
    disk.resize(DISK - disk.free() + SIZE // 4)
    make_room(single)
    assert disk.free() > 14 * SIZE
    assert single.restored() == editor.states[saved]
    assert single.restored('--at', hex(horizon)) == editor.states[horizon]


def test_making_room_for_others_leaves_them_half_of_the_free_space(single: Site,
                                                                   disk: SmallDisk) -> None:
    editor = Editor(single)
    horizon = write_packed_history(single, editor, 1)   # so no rewrite frees anything
    editor.edit()
    back_up(single)
    let_expire(str(single.folder), horizon)
    files = single.files()
    used = DISK - disk.free()
    disk.resize(used + 3 * SIZE)
    make_room(single)
    assert any('to rewrite expired files' in line for line in single.said)
    assert single.files() == files
    disk.resize(used + 5 * SIZE)
    make_room(single)
    assert single.files() != files


def test_making_room_for_others_removes_before_it_rewrites(single: Site, disk: SmallDisk) -> None:
    editor = Editor(single)
    horizon = write_packed_history(single, editor, 1)
    editor.edit()
    back_up(single)
    let_expire(str(single.folder), horizon)
    files = single.files()
    unused = single.folder / single.open().contents.path('0' * 64)
    unused.parent.mkdir(exist_ok=True)
    unused.write_bytes(bytes(5 * SIZE))
    (single.folder / UNSWEPT).touch()   # as if a run was killed after it had removed a file
    disk.resize(DISK - disk.free() + SIZE)
    make_room(single)
    assert not unused.exists()
    assert single.files() != files
