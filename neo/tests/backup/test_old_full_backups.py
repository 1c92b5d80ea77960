"""When an old full backup is removed, and what is verified first."""
from hashlib import sha256
from pathlib import Path

import pytest

from neo.backup.retention.old_full_backups import remove_expired, replaced_for, unfinished_copy
from neo.backup.store.directory import Directory
from neo.backup.store.entries import REFERENCED, REMOVED
from neo.backup.store.errors import Damaged, LostObjects
from neo.backup.store.file_format import Hole

from .handmade import add, begun, corrupt, on_disk, summary
from .nights import DAY, FORK, KEEP, SECOND, Blob, lose, night, state_on, tid


def expire_on(folder: Directory, day: int) -> list[str]:
    messages: list[str] = []
    list(remove_expired(folder, state_on(day), KEEP, messages.append))
    return messages


def test_the_period_begins_when_the_successor_is_complete(folder: Directory) -> None:
    old = night(folder, 1, {})
    night(folder, 1, {}, complete=False, **SECOND)
    assert expire_on(folder, 100) == []

    night(folder, 2, {}, **SECOND)
    assert expire_on(folder, 11) == []
    assert old in on_disk(folder)
    assert expire_on(folder, 12) == ['removed 1 old files, 0.0 MB']
    assert old not in on_disk(folder)


def test_truncated_transactions_stay_for_a_whole_period(folder: Directory) -> None:
    night(folder, 5, {}, after=0)
    night(folder, 1, {}, **SECOND)
    assert replaced_for(folder, 1, state_on(12)) == 7 * DAY
    assert replaced_for(folder, 1, state_on(5)) == 0


def test_a_successor_with_a_missing_file_replaces_nothing(folder: Directory) -> None:
    old = night(folder, 1, {})
    night(folder, 1, {}, **SECOND)
    lose(folder, night(folder, 2, {}, **SECOND))
    expire_on(folder, 100)
    assert old in on_disk(folder)


def test_only_its_own_files_finish_a_full_backup(folder: Directory) -> None:
    night(folder, 1, {})
    night(folder, 1, {}, complete=False, **SECOND)
    assert unfinished_copy(folder) == 2
    night(folder, 2, {}, **SECOND)
    assert unfinished_copy(folder) is None


def test_an_unfinished_branch_leaves_its_full_backup_finished(folder: Directory) -> None:
    night(folder, 1, {})
    night(folder, 2, {}, complete=False, **FORK)
    assert unfinished_copy(folder) is None


@pytest.mark.parametrize('which', ['successor', 'current'])
def test_the_successor_and_the_current_backup_are_read_back(folder: Directory, which: str) -> None:
    old = night(folder, 1, {})
    files = {'successor': night(folder, 1, {}, **SECOND),
             'current': night(folder, 19, {}, after=0, branch=3, copy=3)}
    corrupt(folder, files[which])
    with pytest.raises(Damaged):
        expire_on(folder, 20)
    assert old in on_disk(folder)


def test_a_corrupt_blob_stops_the_removal_until_its_loss_is_accepted(folder: Directory) -> None:
    old = night(folder, 1, {})
    night(folder, 1, {1: Blob(b'blob')}, **SECOND)
    content, = Path(folder.path).glob('blobs/??/*')
    content.write_bytes(b'blub')
    with pytest.raises(Damaged):
        expire_on(folder, 20)
    assert old in on_disk(folder)

    folder.contents.lost.add(content.name)
    expire_on(folder, 20)
    assert old not in on_disk(folder)


def test_a_referenced_blob_needs_no_content(folder: Directory) -> None:
    night(folder, 1, {})
    blob = REFERENCED, 1, 0, b'', b'pickle', None, 4, sha256(b'blob').digest()
    new = add(folder, summary(0, tid(1), **SECOND), [begun(tid(1)), blob])
    expire_on(folder, 20)
    assert on_disk(folder) == {new}


def test_the_last_copy_of_a_live_object_stays(folder: Directory) -> None:
    old = night(folder, 1, {7: b'data'})
    packed = summary(0, tid(1), holes=(Hole(1, tid(1), True),), **SECOND)
    add(folder, packed, [begun(tid(1)), (REMOVED, 7)])
    with pytest.raises(LostObjects):
        expire_on(folder, 20)
    assert old in on_disk(folder)


def test_a_postponed_removal_is_not_reported(folder: Directory) -> None:
    night(folder, 1, {})
    night(folder, 1, {}, **SECOND)
    with Directory(folder.path).reading():
        assert expire_on(folder, 20) == []


@pytest.mark.parametrize('complete', [False, True])
def test_a_diverged_branch_is_no_successor(folder: Directory, complete: bool) -> None:
    night(folder, 1, {})
    night(folder, 2, {}, after=0, diverged=True, complete=complete, **SECOND)
    assert expire_on(folder, 100) == [] and unfinished_copy(folder) is None
