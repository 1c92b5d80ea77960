"""Which files are merged, and when the merged ones and old extents are removed."""
import os
import time
from math import inf

import pytest

from neo.backup.medium.local import LocalFile
from neo.backup.retention import merging
from neo.backup.retention.merging import (GRACE, MANY, PARTS, SMALL, SOME, merge, read_merged,
                                          remove_merged, remove_old_extents)
from neo.backup.store.directory import Directory
from neo.backup.store.entries import CHUNK
from neo.backup.store.errors import Damaged
from neo.backup.store.file_format import Extent, Name

from .handmade import add, begun, corrupt, entries_of, on_disk, path_of, summary


def append(folder: Directory, count: int, large: bool = False, level: int = 0) -> None:
    last = folder.branches[0].last if folder.branches else 0
    for tid in range(last + 1, last + count + 1):
        name = add(folder, summary(tid - 1, tid, level=level),
                   [begun(tid), (CHUNK, os.urandom(SMALL * large))])
        assert (folder.size([name]) >= SMALL) == large


def merged(folder: Directory) -> list[tuple[int, int, int]]:
    """Merge, and return `(after, last, level)` of the new files.  The entries stay the same."""
    def entries() -> list[object]:
        return list(entries_of(folder, folder.branches[0].chain, 1000))
    before, names = entries(), on_disk(folder)
    list(merge(folder))
    assert entries() == before and names <= on_disk(folder)
    return [(*name[2:4], folder.intact[name].level) for name in sorted(on_disk(folder) - names)]


def test_many_small_files_of_one_level_are_merged(folder: Directory) -> None:
    append(folder, 1, level=1)
    append(folder, MANY - 1)
    assert merged(folder) == []
    append(folder, 2)
    assert merged(folder) == [(1, MANY + 1, 1)]


@pytest.mark.long
def test_fewer_are_merged_before_a_large_file(folder: Directory) -> None:
    for count in SOME - 1, SOME:
        append(folder, count)
        append(folder, 1, large=True)
    assert merged(folder) == [(SOME, 2 * SOME, 1)]


def test_large_files_are_not_merged(folder: Directory) -> None:
    for tid in range(MANY):
        with folder.new_file() as writer:
            assert isinstance(writer._file, LocalFile)
            writer._file._file.seek(SMALL)      # a sparse file, whose frames are never read
            writer.size = SMALL
            folder.add(writer, summary(tid, tid + 1))
    assert list(merge(folder)) == [] and len(on_disk(folder)) == MANY


def doubled(folder: Directory) -> tuple[Name, set[Name]]:
    """Write a merged file, and the two that it has replaced."""
    return add(folder, summary(0, 2, level=1)), {add(folder, summary(it, it + 1)) for it in (0, 1)}


def test_only_what_a_merged_file_contains_is_removed(folder: Directory) -> None:
    _, small = doubled(folder)
    for after, last in (1, 3), (2, 3), (2, 4):  # one overlaps, and one is shorter than another
        add(folder, summary(after, last))
    before = on_disk(folder)
    folder.refresh()
    list(remove_merged(folder, time.time()))
    assert on_disk(folder) == before
    list(remove_merged(folder, time.time() + GRACE + 1))
    assert on_disk(folder) == before - small
    assert list(remove_merged(folder, time.time() + GRACE + 1)) == []       # nothing is read again


def test_small_files_stay_if_the_merged_one_is_corrupt(folder: Directory) -> None:
    name, small = doubled(folder)
    corrupt(folder, name)
    with Directory(folder.path).reading() as reader:
        read_merged(reader)
        assert {file.name for file in reader.branches[0].files} == small
    folder.refresh()
    with pytest.raises(Damaged):
        list(remove_merged(folder, time.time() + GRACE + 1))
    assert on_disk(folder) == small == {file.name for file in folder.branches[0].files}


def test_a_corrupt_merged_file_stays_if_a_small_one_is_missing(folder: Directory) -> None:
    name, small = doubled(folder)
    add(folder, summary(0, 1, branch=2, copy=2))        # an intact branch makes no difference
    corrupt(folder, name)
    path_of(folder, min(small)).unlink()
    folder.refresh()
    with pytest.raises(Damaged):
        list(remove_merged(folder, inf))
    assert name in on_disk(folder)


@pytest.mark.parametrize('harm', ['missing', 'truncated'])
def test_a_writer_reads_small_files_only_if_the_merged_one_is_harmed(folder: Directory,
                                                                     harm: str) -> None:
    name, small = doubled(folder)
    later = add(folder, summary(2, 3))
    folder.refresh()
    assert set(folder.intact) == {name, later}
    if harm == 'missing':
        path_of(folder, name).unlink()
    else:
        os.truncate(path_of(folder, name), 100)
    folder.refresh()
    assert set(folder.intact) == {*small, later} and not folder.branches[0].problem
    os.truncate(path_of(folder, min(small)), 100)
    folder.refresh()
    assert folder.branches[0].problem


def test_a_merged_file_that_is_not_in_the_chain_hides_nothing(folder: Directory) -> None:
    for after, last, level in (0, 1, 0), (1, 4, 1), (2, 3, 0), (3, 4, 0):
        add(folder, summary(after, last, level=level))
    add(folder, summary(0, 2, name=Name(1, 1, 0, 2, rewrite=1)))
    folder.refresh()
    assert folder.branches[0].last == 4 and not folder.branches[0].problem


def test_small_files_go_with_their_full_backup(folder: Directory) -> None:
    doubled(folder)
    folder.refresh()
    assert folder.remove(folder.branches[0].names) and not on_disk(folder)


def test_a_merged_file_spans_a_part_of_the_retention_period(folder: Directory) -> None:
    for day in range(2 * SOME + 1):
        add(folder, summary(day, day + 1, began=day, time=day))
    list(merge(folder, PARTS * (SOME - 1)))
    assert [file.name[2:4] for file in folder.branches[0].files] == [
        (0, SOME), (SOME, 2 * SOME), (2 * SOME, 2 * SOME + 1)]


def test_the_last_extent_of_each_branch_stays(folder: Directory) -> None:
    add(folder, summary(0, 2, 2, 2))
    add(folder, summary(0, 2, 3, 3))
    orphan, replaced, last = Extent(1, 1, 2), Extent(2, 2, 1), {Extent(2, 2, 2), Extent(3, 3, 2)}
    for extent in orphan, replaced, *last:
        path_of(folder, extent).touch()
    folder.refresh()
    for seconds, left in (0, {replaced, *last}), (GRACE + 1, last):
        remove_old_extents(folder, time.time() + seconds)
        folder.refresh()
        assert folder.extents == left


def test_the_number_of_a_discarded_branch_is_not_used_again(folder: Directory) -> None:
    add(folder, summary(0, 1))
    add(folder, summary(0, 1, 2, 2))
    folder.discard(2)
    remove_old_extents(folder, inf)
    assert folder.next_number() == 3


def test_a_rewritten_file_ends_a_batch_and_is_not_merged(folder: Directory) -> None:
    append(folder, SOME)
    add(folder, summary(SOME, SOME + 1, level=1, name=Name(1, 1, SOME, SOME + 1, rewrite=1)))
    assert merged(folder) == [(0, SOME, 1)]


def test_merged_files_wait_for_the_small_ones_after_them(folder: Directory) -> None:
    append(folder, SOME, level=1)
    append(folder, 1)
    assert merged(folder) == []


def test_few_files_are_merged_once_they_have_enough_bytes(
        folder: Directory, monkeypatch: pytest.MonkeyPatch) -> None:
    append(folder, 2)
    monkeypatch.setattr(merging, 'LARGE', folder.size(on_disk(folder)))
    assert merged(folder) == [(0, 2, 1)]


def test_a_file_at_the_size_limit_is_not_small(folder: Directory,
                                               monkeypatch: pytest.MonkeyPatch) -> None:
    append(folder, SOME)
    large = add(folder, summary(SOME, SOME + 1), [begun(SOME + 1), (CHUNK, os.urandom(1000))])
    monkeypatch.setattr(merging, 'SMALL', folder.size([large]))
    assert merged(folder) == [(0, SOME, 1)]


@pytest.mark.parametrize('rewrite, expected', [(0, []), (1, [(2, 4, 1)])])
def test_merged_bytes_that_exist_twice_postpone_a_merge_but_rewritten_ones_do_not(
        folder: Directory, monkeypatch: pytest.MonkeyPatch, rewrite: int,
        expected: list[object]) -> None:
    append(folder, 4)
    replacement = add(folder, summary(0, 2, level=1, name=Name(1, 1, 0, 2, rewrite)))
    monkeypatch.setattr(merging, 'MANY', 2)
    monkeypatch.setattr(merging, 'DOUBLED', folder.size([replacement]))
    assert merged(folder) == expected


def test_a_merged_file_begins_with_its_first_transaction(
        folder: Directory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merging, 'MANY', 2)
    add(folder, summary(0, 1, first=0), [])
    add(folder, summary(1, 2))
    assert merged(folder) == [(0, 2, 1)]
    assert folder.branches[0].spans() == [(2, 2)]


def test_a_merged_file_completes_the_backup_if_one_of_its_parts_did(folder: Directory) -> None:
    add(folder, summary(0, 1, complete=False))
    append(folder, MANY - 1)
    assert merged(folder) == [(0, MANY, 1)]
    file, = folder.branches[0].files
    assert file.complete


def test_damage_during_a_merge_is_only_a_warning(folder: Directory,
                                                 monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merging, 'MANY', 2)
    append(folder, 2)
    corrupt(folder, min(on_disk(folder)))
    warnings: list[str] = []
    list(merging.try_to_merge(folder, None, warnings.append))
    assert 'is damaged' in warnings[0]


def test_a_file_that_reaches_beyond_a_merged_one_is_not_replaced(folder: Directory) -> None:
    add(folder, summary(0, 2, level=1))
    overlapping = add(folder, summary(1, 3))
    add(folder, summary(2, 3))
    assert list(remove_merged(folder, inf)) == []
    folder.refresh()
    assert list(remove_merged(folder, inf)) == []
    assert overlapping in on_disk(folder)


@pytest.mark.parametrize('rewrite, grace', [(0, GRACE), (1, merging.LONG_GRACE)])
def test_replaced_files_stay_for_an_off_site_copy(folder: Directory, rewrite: int,
                                                  grace: float) -> None:
    append(folder, 2)
    replacement = add(folder, summary(0, 2, level=1, name=Name(1, 1, 0, 2, rewrite)))
    written = folder.stat(replacement).time
    list(remove_merged(folder, written + grace - 1))
    assert len(on_disk(folder)) == 3
    list(remove_merged(folder, written + grace + 1))
    assert on_disk(folder) == {replacement}


def test_a_removal_that_a_reader_has_postponed_is_not_forgotten(folder: Directory) -> None:
    name, _ = doubled(folder)
    folder.refresh()
    with Directory(folder.path).reading():
        list(remove_merged(folder, inf))
    list(remove_merged(folder, inf))
    assert on_disk(folder) == {name}


def test_a_merged_file_that_disappears_meanwhile_is_skipped(folder: Directory) -> None:
    first, _ = doubled(folder)
    small = {add(folder, summary(after, after + 1)) for after in (2, 3)}
    second = add(folder, summary(2, 4, level=1))
    chore = remove_merged(folder, inf)
    next(chore)
    path_of(folder, second).unlink()
    folder.refresh()
    list(chore)
    assert on_disk(folder) == {first, *small}
