"""Damaged and discarded files are removed only if no point in time needs them."""
import pytest

from neo.backup.retention.merging import remove_spare
from neo.backup.store.directory import Directory
from neo.backup.store.errors import Damaged
from neo.backup.store.file_format import Name

from .handmade import add, corrupt, on_disk, summary
from .nights import SECOND, damage, lose

SPARE = summary(1, 2, name=Name(1, 1, 1, 2, rewrite=1))


def remove(folder: Directory) -> list[str]:
    messages: list[str] = []
    list(remove_spare(folder, messages.append))
    return messages


def with_damaged_rewrite(folder: Directory) -> list[Name]:
    """Return three intact files.  The second one stands in for SPARE."""
    names = [add(folder, summary(after, after + 1)) for after in range(3)]
    damage(folder, add(folder, SPARE))
    return names


def with_discarded_file(folder: Directory) -> Name:
    name = add(folder, summary(0, 1, **SECOND))
    with Directory(folder.path).reading():
        folder.discard(2)
    return name


def test_a_damaged_file_goes_once_nobody_reads(folder: Directory) -> None:
    intact = with_damaged_rewrite(folder)
    with Directory(folder.path).reading():
        assert remove(folder) == []
    assert remove(folder) == [
        'removed the damaged file %s: no point in time needs it' % (SPARE.name,)]
    assert on_disk(folder) == set(intact)


def test_a_damaged_file_without_a_substitute_stays(folder: Directory) -> None:
    name = add(folder, summary(0, 1))
    damage(folder, name)
    remove(folder)
    assert name in on_disk(folder)


def test_a_damaged_file_stays_although_another_branch_is_intact(folder: Directory) -> None:
    add(folder, summary(0, 1))
    name = add(folder, summary(1, 2, branch=2, parent=1, fork=1, history=b'later'))
    damage(folder, name)
    remove(folder)
    assert name in on_disk(folder)


def test_a_damaged_file_stays_if_its_substitute_is_corrupt(folder: Directory) -> None:
    _, substitute, _ = with_damaged_rewrite(folder)
    corrupt(folder, substitute)
    with pytest.raises(Damaged):
        remove(folder)
    assert SPARE.name in on_disk(folder)


def test_only_the_substitute_is_read_back(folder: Directory) -> None:
    earlier, _, later = with_damaged_rewrite(folder)
    of_another_backup = add(folder, summary(0, 3, **SECOND))
    for name in earlier, later, of_another_backup:
        corrupt(folder, name)
    remove(folder)
    assert SPARE.name not in on_disk(folder)


def test_damage_in_another_full_backup_does_not_matter(folder: Directory) -> None:
    with_damaged_rewrite(folder)
    damage(folder, add(folder, summary(0, 3, **SECOND)))
    remove(folder)
    assert SPARE.name not in on_disk(folder)


def test_a_file_that_is_repaired_meanwhile_stays(folder: Directory) -> None:
    with_damaged_rewrite(folder)
    chore = remove_spare(folder, print)
    next(chore)
    add(folder, SPARE)
    list(chore)
    assert SPARE.name in on_disk(folder)


def test_a_discarded_file_stays_until_another_backup_is_complete(folder: Directory) -> None:
    add(folder, summary(0, 1, complete=False))
    discarded = with_discarded_file(folder)
    remove(folder)
    assert discarded in on_disk(folder)

    add(folder, summary(1, 2))
    remove(folder)
    assert discarded not in on_disk(folder)


def test_a_discarded_file_stays_while_the_current_backup_is_damaged(folder: Directory) -> None:
    add(folder, summary(0, 1))
    lose(folder, add(folder, summary(1, 2)))
    discarded = with_discarded_file(folder)
    remove(folder)
    assert discarded in on_disk(folder)
