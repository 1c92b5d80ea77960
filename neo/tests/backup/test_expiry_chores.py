"""What `--expire` does to a directory, and what stops it."""
import os
from collections.abc import Callable

import pytest

from neo.backup.retention.clock import ClockGuard
from neo.backup.retention.expiry import expire, state_of_backup
from neo.backup.store.directory import Directory
from neo.backup.store.entries import REMOVED
from neo.backup.store.errors import BackupError
from neo.backup.store.file_format import Extent, Hole
from neo.history.errors import Interrupted

from .handmade import add, begun, corrupt, on_disk, path_of, summary
from .nights import KEEP, SECOND, Blob, damage, night, state_on, tid

PACKED = (Hole(1, tid(1), True),)


def run(folder: Directory, trusts_clock: bool = True,
        stop: Callable[[], bool] = lambda: False) -> list[str]:
    """Run an expiry long after the last backup, and return its messages and warnings."""
    messages: list[str] = []
    folder.medium.coordination.notify = messages.append
    clock = ClockGuard(folder, KEEP, trusts_clock)
    expire(folder, state_on(30), KEEP, clock, messages.append, stop)
    return messages


def test_an_unfinished_backup_cannot_stand_in_for_the_cluster(folder: Directory) -> None:
    night(folder, 1, {}, complete=False)
    with pytest.raises(BackupError, match='has no complete backup'):
        state_of_backup(folder, KEEP)


def test_comparing_a_packed_backup_with_another_timeline_needs_the_cluster(
        folder: Directory) -> None:
    night(folder, 1, {}, history=b'earlier')
    night(folder, 1, {}, holes=PACKED, **SECOND)
    night(folder, 20, {}, after=1, **SECOND)
    with pytest.raises(BackupError, match='full backup 1 is of an earlier timeline'):
        state_of_backup(folder, KEEP)


@pytest.mark.parametrize('case', ['same timeline', 'not packed', 'unreadable'])
def test_other_full_backups_expire_without_the_cluster(folder: Directory, case: str) -> None:
    old = night(folder, 1, {}, history=b'history' if case == 'same timeline' else b'earlier')
    night(folder, 1, {}, holes=() if case == 'not packed' else PACKED, **SECOND)
    night(folder, 20, {}, after=1, **SECOND)
    if case == 'unreadable':
        damage(folder, old)
    assert state_of_backup(folder, KEEP).last == tid(20)


def test_an_old_full_backup_and_its_blobs_stay_while_the_clock_may_be_wrong(
        folder: Directory) -> None:
    old = night(folder, 1, {1: Blob(b'old')})
    night(folder, 1, {}, **SECOND)
    assert 'the clock may be wrong' in run(folder, trusts_clock=False)[0]
    assert old in on_disk(folder)
    assert run(folder) == ['removed 1 old files, 0.0 MB', 'removed 1 old blob, 0.0 MB']


def test_no_file_is_rewritten_while_the_clock_may_be_wrong(folder: Directory) -> None:
    names = {night(folder, 1, {1: 1000}), night(folder, 2, {1: 1000}, packed=2)}
    run(folder, trusts_clock=False)
    assert on_disk(folder) == names
    assert 'rewrote 2 files' in run(folder)[0]


def test_small_files_are_merged_and_later_removed(folder: Directory,
                                                  monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr('neo.backup.retention.merging.MANY', 2)
    small = {add(folder, summary(0, 1)), add(folder, summary(1, 2))}
    run(folder)
    merged, = on_disk(folder) - small
    os.utime(path_of(folder, merged), (0, 0))
    run(folder)
    assert on_disk(folder) == {merged}


def test_an_outdated_extent_is_removed(folder: Directory) -> None:
    for after in 0, 1:
        add(folder, summary(after, after + 1))
        folder.record_extent()
    latest = Extent(1, 1, 2)
    os.utime(path_of(folder, latest), (0, 0))
    run(folder)
    assert folder.extents == {latest}


def test_notes_are_removed_only_from_a_complete_backup(folder: Directory) -> None:
    add(folder, summary(0, 1, complete=False))
    folder.contents.add_note(1, b'saved')
    folder.contents.add_note(3, b'unfinished')
    run(folder)
    assert list(folder.contents.notes()) == [b'saved', b'unfinished']

    add(folder, summary(1, 2))
    folder.contents.add_note(2, b'saved')       # as if the writer had no permission to remove it
    run(folder)
    assert list(folder.contents.notes()) == [b'unfinished']


def test_a_damaged_file_that_nothing_needs_is_removed(folder: Directory) -> None:
    name = night(folder, 1, {})
    damage(folder, name._replace(rewrite=1))
    run(folder)
    assert on_disk(folder) == {name}


def test_damage_that_a_check_has_found_is_an_error(folder: Directory) -> None:
    night(folder, 1, {})
    name = night(folder, 2, {})
    corrupt(folder, name)
    folder.contents.mark(str(name))
    with pytest.raises(BackupError, match='no blob was removed'):
        run(folder)


def test_a_lost_object_is_an_error(folder: Directory) -> None:
    night(folder, 1, {7: b'data'})
    add(folder, summary(0, tid(1), holes=PACKED, **SECOND), [begun(tid(1)), (REMOVED, 7)])
    with pytest.raises(BackupError, match='lost object 0x7.* no old backup is removed'):
        run(folder)


def test_an_unfinished_full_backup_is_reported(folder: Directory) -> None:
    night(folder, 1, {})
    night(folder, 1, {}, complete=False, **SECOND)
    assert run(folder)[0].startswith('full backup 2 is unfinished')


def test_a_reader_is_reported(folder: Directory) -> None:
    night(folder, 1, {})
    with Directory(folder.path).reading():
        assert run(folder)[0].endswith('removals wait for the next run')


def test_an_interrupt_stops_the_expiry_at_the_next_step(folder: Directory) -> None:
    old = night(folder, 1, {})
    night(folder, 1, {}, **SECOND)
    with pytest.raises(Interrupted):
        run(folder, stop=lambda: True)
    assert old in on_disk(folder)
