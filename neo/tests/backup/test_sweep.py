"""Which blob contents are removed."""
import os
from hashlib import sha256

import pytest

from neo.backup.retention.unused_contents import Named, sweep
from neo.backup.store.directory import UNSWEPT, Directory
from neo.backup.store.entries import CHUNK, STORED_BLOB, Entry
from neo.backup.store.errors import Damaged
from neo.backup.store.file_format import Name

from .handmade import add, begun, path_of, summary
from .nights import lose


def entries(*blobs: bytes) -> list[Entry]:
    return [begun(1), *[entry for oid, data in enumerate(blobs) for entry in (
        (STORED_BLOB, oid, 0, b'', b'pickle', None, len(data), None), (CHUNK, data))]]


def left(folder: Directory) -> set[bytes]:
    return {data for data in (b'old', b'shared', b'new')
            if folder.contents.is_intact(sha256(data).digest(), len(data))}


def replace_a_full_backup(folder: Directory) -> Name:
    old = add(folder, summary(0, 1), entries(b'old', b'shared'))
    new = add(folder, summary(0, 1, 2, 2), entries(b'shared', b'new'))
    folder.record_extent()
    assert folder.remove([old])
    return new


@pytest.mark.parametrize('key', [None, b'k' * 32])
def test_the_next_writer_finishes_a_sweep(folder: Directory, key: bytes | None) -> None:
    path = str(path_of(folder, 'inner'))
    with Directory(path, key).writing() as killed:
        replace_a_full_backup(killed)
        next(sweep(killed, print))
    with Directory(path, key).writing() as folder:
        assert list(sweep(folder, print)) and left(folder) == {b'shared', b'new'}
        assert not list(sweep(folder, print)) and not path_of(folder, UNSWEPT).exists()


@pytest.mark.parametrize('harm', ['missing', 'truncated', 'corrupt'])
def test_nothing_is_removed_while_a_file_is_harmed(folder: Directory, harm: str) -> None:
    path = path_of(folder, replace_a_full_backup(folder))
    whole = path.read_bytes()
    if harm == 'corrupt':
        path.write_bytes(whole.replace(sha256(b'new').digest(), bytes(32)))     # in the index
        with pytest.raises(Damaged):
            list(sweep(folder, print))
    else:
        path.unlink() if harm == 'missing' else os.truncate(path, 100)
        list(sweep(folder, print))
    assert len(left(folder)) == 3
    path.write_bytes(whole)
    folder.refresh()
    list(sweep(folder, print))
    assert left(folder) == {b'shared', b'new'}


def test_a_reader_postpones_a_sweep(folder: Directory) -> None:
    replace_a_full_backup(folder)
    with Directory(folder.path).reading():
        list(sweep(folder, print))
    assert len(left(folder)) == 3
    list(sweep(folder, print))
    assert len(left(folder)) == 2


@pytest.mark.parametrize('is_finished', [False, True])
def test_a_content_that_is_used_again_meanwhile_stays(folder: Directory, is_finished: bool) -> None:
    replace_a_full_backup(folder)
    chore = sweep(folder, print)
    next(chore)
    with folder.new_file() as writer:
        writer.add((STORED_BLOB, 1, 0, b'', b'pickle', None, 3, sha256(b'old').digest()))
        if not is_finished:
            list(chore)
        folder.add(writer, summary(1, 2, 2, 2))
    list(chore)
    assert len(left(folder)) == 3


def test_a_removal_during_a_sweep_gets_another_one(folder: Directory) -> None:
    new = replace_a_full_backup(folder)
    add(folder, summary(0, 1, 3, 3), entries(b'new'))
    chore = sweep(folder, print)
    for _ in range(6):                  # two files and their three blobs have been read
        next(chore)
    folder.remove([new])
    list(chore)
    list(sweep(folder, print))
    assert left(folder) == {b'new'}


@pytest.mark.parametrize('is_damaged', [False, True])
@pytest.mark.parametrize('steps', range(1, 6))
def test_another_process_reuses_a_content_in_the_last_of_many_turns(
        folder: Directory, steps: int, is_damaged: bool) -> None:
    old = add(folder, summary(0, 1), entries(b'old'))
    add(folder, summary(0, 1, 2, 2))
    folder.remove([old])
    chore, other = sweep(folder, print), Directory(folder.path)
    for tid in range(1, steps + 1):
        next(chore, None)
        is_last = tid == steps
        name = add(other, summary(tid, tid + 1, 2, 2), entries(b'old') if is_last else None)
        if is_last and is_damaged:
            os.truncate(path_of(folder, name), 100)
        folder.turns += 1
        folder.refresh()
    list(chore)
    assert b'old' in left(folder)


def test_a_sweep_continues_after_the_turn_of_another_process(folder: Directory) -> None:
    replace_a_full_backup(folder)
    chore = sweep(folder, print)
    next(chore)
    folder.turns += 1
    list(chore)
    assert left(folder) == {b'shared', b'new'}


def test_even_a_damaged_file_that_no_branch_needs_stops_a_sweep(folder: Directory) -> None:
    new = replace_a_full_backup(folder)
    path_of(folder, new._replace(rewrite=1)).touch()
    list(sweep(folder, print))
    assert not folder.branches[0].problem
    assert b'old' in left(folder)


def test_a_backup_without_blobs_is_not_read(folder: Directory) -> None:
    old = add(folder, summary(0, 1))
    add(folder, summary(0, 1, 2, 2))
    folder.remove([old])
    assert list(sweep(folder, print)) == []
    assert not folder.unswept


def test_a_sweep_that_finds_nothing_is_silent_and_waits_for_no_reader(folder: Directory) -> None:
    old = add(folder, summary(0, 1), entries(b'shared'))
    add(folder, summary(0, 1, 2, 2), entries(b'shared'))
    folder.remove([old])
    messages: list[str] = []
    with Directory(folder.path).reading():
        list(sweep(folder, messages.append))
    assert not folder.unswept
    assert messages == []


def test_a_directory_is_swept_one_content_at_a_time(folder: Directory) -> None:
    old = add(folder, summary(0, 1), entries(b'old', b'shared', b'new'))
    add(folder, summary(0, 1, 2, 2))
    folder.remove([old])
    messages: list[str] = []
    remaining = [len(left(folder)) for _ in sweep(folder, messages.append)]
    assert remaining[-3:] == [3, 2, 1]
    assert messages == ['removed 3 old blobs, 0.0 MB']


def test_nothing_is_removed_while_one_of_several_branches_lacks_a_file(folder: Directory) -> None:
    replace_a_full_backup(folder)
    lose(folder, add(folder, summary(0, 1, 3, 3), entries(b'old')))
    list(sweep(folder, print))
    assert len(left(folder)) == 3


def test_a_name_that_shares_only_some_bits_with_others_is_not_claimed() -> None:
    """Of 1,000 other names, about 200 share a bit with those added, and 0.01 share all four."""
    class Small(Named):
        BITS = 1 << 16

    named = Small()
    for number in range(1000):
        named.add('used %d' % number)
    assert sum('unused %d' % number in named for number in range(1000)) < 20
