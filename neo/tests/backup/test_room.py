"""A backup that has filled its disk still expires, but only what `--keep` lets expire."""
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from neo.backup.access import Access
from neo.backup.jobs.backing_up import BackupRequest
from neo.backup.source.connector import Connector
from neo.backup.store.room import RESERVE_SHARE
from neo.cli.console import Stop
from neo.server.own_requests import logging_console

from ..full_disk import SmallDisk
from .filling import DISK, KEEP, SIZE, Editor, let_expire
from .sites import Site

RESERVE = RESERVE_SHARE * DISK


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
    request = BackupRequest(str(site.folder), Access(), connect, keep=KEEP, only_expires=True)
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


@pytest.mark.parametrize('keep, is_packed', [(None, True), (KEEP, False)])
def test_a_backup_in_which_nothing_can_expire_uses_the_whole_disk(
        single: Site, disk: SmallDisk, keep: float | None, is_packed: bool) -> None:
    editor = Editor(single)
    if is_packed:
        write_packed_history(single, editor, 2)
    fill(single, editor, keep)
    assert disk.free() < RESERVE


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
