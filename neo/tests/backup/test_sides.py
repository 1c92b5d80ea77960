"""The sides of a fork, the decision between them, and what a restore and an expiry make of it."""
import time
from pathlib import Path
from typing import Any

import pytest

from neo.backup.retention.clock import ClockGuard
from neo.backup.retention.expiry import expire, state_of_backup
from neo.backup.retention.old_full_backups import expired_copies, remove_expired
from neo.backup.saving.restored_from import record_of
from neo.backup.source.source import State
from neo.backup.store.directory import Directory
from neo.backup.store.errors import BackupError
from neo.backup.store.file_format import Hole, Name
from neo.backup.store.sides import NEW_SIDE, followed, head_of
from neo.backup.verifying import report
from neo.cluster.ids import tid_at
from neo.cluster.table.facts import Facts
from neo.copying.backup.facts import facts_at

from .handmade import add, begun, corrupt, path_of, summary
from .resolving import Undecided, choose_point

KEEP = 3600


def full(folder: Directory, number: int, *tids: int, **fields: Any) -> Name:
    return add(folder, summary(0, tids[-1], number, number, **fields), map(begun, tids))


def fork(folder: Directory, **of_second: Any) -> list[Name]:
    return [full(folder, 1, 10, 20, 30, 40),
            full(folder, 2, 10, 20, 35, 45, diverged=True, **of_second)]


def decide(folder: Directory, number: int) -> bool:
    return folder.decide(next(branch for branch in folder.branches if branch.number == number))


def sides(folder: Directory) -> list[list[int]]:
    return [[branch.number for branch in side] for side in folder.sides]


def chosen(folder: Directory, at: int = 0, number: int | None = None) -> int:
    return choose_point(folder, (at, at) if at else None, number)[0].number


def later(seconds: float = 2 * KEEP) -> State:
    now = time.time() + seconds
    return State(now, b'cluster', b'history', None, tid_at(now), (), 0, 0)


def expired(folder: Directory, seconds: float = 2 * KEEP) -> list[int]:
    return [branch.number for branch in expired_copies(folder, later(seconds), KEEP)]


def destroy(folder: Directory, name: object) -> None:
    path_of(folder, name).write_bytes(b'damaged')
    folder.refresh()


def test_only_a_result_that_depends_on_the_choice_is_refused(folder: Directory) -> None:
    _, second = fork(folder)
    assert chosen(folder, 20) == chosen(folder, 29) == 1
    for at in 0, 30, 35, 45:
        with pytest.raises(Undecided):
            chosen(folder, at)
        assert chosen(folder, at, 2) == 2
    with pytest.raises(Undecided):      # an offer of the last commit would choose a side
        chosen(folder, 46)
    corrupt(folder, second)
    folder.forget(second)
    folder.refresh()
    with pytest.raises(Undecided):
        chosen(folder, 20)


@pytest.mark.parametrize('is_pruned', [False, True])
def test_a_common_point_that_only_the_rejected_side_has(folder: Directory, is_pruned: bool) -> None:
    full(folder, 1, 10, 20, 30, 40, facts=Facts())
    full(folder, 2, *[10, 20, 35][is_pruned:], diverged=True, facts=Facts(collects=False),
         holes=(Hole(0 if is_pruned else 1, 35, True),))
    assert chosen(folder, 10) == 1
    decide(folder, 2)
    assert chosen(folder, 10) == chosen(folder, 20) == 1
    assert not facts_at(folder, *choose_point(folder, (10, 10), None)).collects
    assert facts_at(folder, *choose_point(folder, (10, 10), 1)).collects
    for at in 30, 40:
        with pytest.raises(BackupError, match='only a rejected branch .* --branch 1'):
            chosen(folder, at)


def test_full_backups_that_do_not_name_their_side(folder: Directory) -> None:
    names = fork(folder)
    full(folder, 3, 50)
    full(folder, 4, 60)
    assert sides(folder) == [[1], [2], [3, 4]]
    assert [branch.number for branch in folder.undecided] == [1, 2]
    folder.remove(names[:1])
    assert folder.undecided
    folder.remove(names[1:])
    assert not folder.undecided
    full(folder, 5, 70, follows=NEW_SIDE)
    assert sides(folder) == [[3, 4], [5]]


def test_an_unfinished_backup_neither_leads_a_side_nor_makes_it_current(folder: Directory) -> None:
    full(folder, 1, 10)
    full(folder, 2, 10, complete=False)
    full(folder, 3, 20, complete=False, follows=NEW_SIDE)
    assert [head_of(side).number for side in folder.sides] == [1, 3]
    assert folder.current is folder.branches[0]


def test_a_decision_that_does_not_count_is_no_success(folder: Directory) -> None:
    fork(folder)
    path_of(folder, '0000-0009.decision').touch()
    with pytest.raises(BackupError, match='cannot be read back'):
        decide(folder, 1)


def test_an_unchanged_backup_keeps_its_branches(folder: Directory) -> None:
    fork(folder)
    decide(folder, 1)
    branches = folder.branches
    folder.refresh()
    assert folder.branches is branches


def test_a_side_outlives_its_first_branch(folder: Directory) -> None:
    full(folder, 1, 10)
    second = full(folder, 2, 20, diverged=True)
    decide(folder, 2)
    full(folder, 3, 30, follows=(2,))
    folder.remove([second])
    assert sides(folder) == [[1], [3]] and chosen(folder) == 3


def test_damage_does_not_fork_a_backup(folder: Directory) -> None:
    first = full(folder, 1, 10, diverged=True)
    destroy(folder, full(folder, 2, 20, follows=(1,)))
    assert sides(folder) == [[1, 2]] and followed(folder.branches) == (1,)
    destroy(folder, first)
    assert followed(folder.branches) == (1, 2)


def test_a_destroyed_branch_may_be_of_either_side(folder: Directory) -> None:
    fork(folder)
    third = full(folder, 3, 50, diverged=True, follows=(1,))
    destroy(folder, third)
    assert sides(folder) == [[1], [2], [3]]


def test_a_damaged_default_is_not_replaced_by_the_rejected_side(folder: Directory) -> None:
    fork(folder)
    third = full(folder, 3, 50, diverged=True, follows=(1,))
    decide(folder, 3)
    destroy(folder, third)
    assert sides(folder) == [[1, 3], [2]] and not expired(folder)
    with pytest.raises(BackupError, match='branch 3 is incomplete'):
        chosen(folder)


@pytest.mark.parametrize('number', [1, 2])
def test_the_rejected_side_expires_after_the_decision(folder: Directory, number: int) -> None:
    fork(folder)
    assert not expired(folder)
    assert decide(folder, number) and not decide(folder, number)
    assert not expired(folder, KEEP / 2)
    list(remove_expired(folder, later(), KEEP, print))
    assert sides(folder) == [[number]] and chosen(folder) == number
    assert folder.next_number() == 3


def test_one_wrong_clock_does_not_expire_the_rejected_side(folder: Directory) -> None:
    now = time.time()
    full(folder, 1, 10, 20)
    full(folder, 2, 10, tid_at(now), diverged=True)
    decide(folder, 1)
    assert expired(folder) == [2]
    assert not expired_copies(folder, later()._replace(last=tid_at(now + KEEP / 2)), KEEP)
    assert not expired_copies(folder, later()._replace(time=now + KEEP / 2), KEEP)


def test_the_rejected_side_stays_without_an_intact_default(folder: Directory) -> None:
    first, _ = fork(folder)
    last = add(folder, summary(40, 41))
    decide(folder, 1)
    unfinished = full(folder, 3, 10, complete=False, follows=(1,))
    destroy(folder, last)
    assert not expired(folder)
    folder.remove([first, last, unfinished])
    assert not expired(folder)
    with pytest.raises(BackupError, match='no default branch'):
        chosen(folder)
    assert decide(folder, 2) and chosen(folder) == 2


@pytest.mark.parametrize('by_new_branch', [False, True])
def test_only_a_continued_side_is_kept(folder: Directory, by_new_branch: bool) -> None:
    fork(folder)
    full(folder, 3, 50, diverged=True)
    decide(folder, 1)
    if by_new_branch:
        full(folder, 4, 60, diverged=True, follows=(2,))
    else:
        add(folder, summary(45, 46, 2, 2, diverged=True))
    assert expired(folder) == [3] and chosen(folder) == 1
    assert decide(folder, 1) and 2 in expired(folder)


def test_a_side_that_is_continued_during_an_expiry_stays(folder: Directory) -> None:
    def continue_once() -> bool:
        if not folder.continued:
            add(folder, summary(45, 46, 2, 2, diverged=True))
        return False

    fork(folder)
    decide(folder, 1)
    with pytest.raises(BackupError, match='nothing more expires'):
        expire(folder, later(), KEEP, ClockGuard(folder, KEEP, True), print, continue_once)
    assert chosen(folder, 46, 2) == 2


def test_a_side_that_is_chosen_during_an_expiry_stays(folder: Directory) -> None:
    def decide_again() -> bool:
        decide(folder, 2)
        return False

    fork(folder)
    decide(folder, 1)
    with pytest.raises(BackupError, match='nothing more expires'):
        expire(folder, later(), KEEP, ClockGuard(folder, KEEP, True), print, decide_again)
    assert chosen(folder) == 2


def test_the_expiry_of_a_rejected_timeline_needs_no_cluster(folder: Directory) -> None:
    full(folder, 1, 10, history=b'other')
    full(folder, 2, 20, diverged=True, holes=(Hole(1, 20, True),))
    decide(folder, 2)
    assert expired_copies(folder, state_of_backup(folder, 0), 0)


def test_a_decision_for_an_earlier_branch_of_a_side(folder: Directory) -> None:
    full(folder, 1, 10, 20)
    add(folder, summary(10, 30, 2, parent=1, fork=10))
    full(folder, 3, 40)
    assert decide(folder, 1)
    assert sides(folder) == [[1], [2, 3]] and expired(folder) == [3]
    assert decide(folder, 2)
    assert chosen(folder) == 2 and expired(folder) == [3]


def test_a_damaged_decision_may_have_divided_a_side(folder: Directory) -> None:
    first = full(folder, 1, 10, 20)
    full(folder, 2, 10, 30, follows=(1,))
    decide(folder, 1)
    destroy(folder, '0000-0001.decision')
    with Directory(folder.path).reading() as again:
        with pytest.raises(Undecided):
            chosen(again)
        assert report.divergence(again) and report.problems(again) and not expired(again)
        assert decide(again, 2) and chosen(again) == 2
        assert report.rejection(again) == 'no branch is rejected'
    destroy(folder, '0000-0002.decision')
    folder.remove([first])
    assert chosen(folder) == 2


def test_a_full_backup_that_a_clone_may_have_made_stops_only_the_expiry(folder: Directory) -> None:
    full(folder, 1, 10)
    full(folder, 2, 20, unconfirmed=True)
    full(folder, 3, 30)
    assert chosen(folder) == 3
    assert not report.divergence(folder)
    assert 'branch 2 came from production or from a clone' in report.doubt(folder)
    assert not expired(folder)
    assert decide(folder, 3)
    assert not report.doubt(folder)
    assert expired(folder) == [1, 2]


def test_an_earlier_decision_does_not_confirm_a_later_full_backup(folder: Directory) -> None:
    full(folder, 1, 10)
    full(folder, 2, 20, unconfirmed=True)
    decide(folder, 2)
    full(folder, 3, 30, unconfirmed=True)
    assert 'branch 3 came from production or from a clone' in report.doubt(folder)
    assert not expired(folder)


def test_a_doubtful_backup_counts_only_as_a_complete_successor(folder: Directory) -> None:
    full(folder, 1, 10, unconfirmed=True)
    full(folder, 2, 20, unconfirmed=True, complete=False)
    full(folder, 3, 30, unconfirmed=True, diverged=True)
    assert not folder.unconfirmed


def test_the_record_of_a_restore_names_one_backup(folder: Directory, tmp_path: Path) -> None:
    """Two backups of a cluster give the same numbers to different branches."""
    full(folder, 1, 10, began=1.0)
    with Directory(str(tmp_path)).writing() as other:
        full(other, 1, 10, began=2.0)
        assert record_of(folder.branches[0], 10) != record_of(other.branches[0], 10)


def test_a_later_fork_is_undecided_again(folder: Directory) -> None:
    fork(folder)
    decide(folder, 2)
    full(folder, 3, 50, diverged=True)
    assert [branch.number for branch in folder.undecided] == [3]


@pytest.mark.parametrize('is_lost', [False, True])
def test_no_earlier_decision_replaces_a_damaged_one(folder: Directory, is_lost: bool) -> None:
    fork(folder)
    decide(folder, 1)
    decide(folder, 2)
    if is_lost:
        path_of(folder, '0000-0002.decision').unlink()
    else:
        destroy(folder, '0000-0002.decision')
    with Directory(folder.path).reading() as again:
        assert again.undecided and bool(report.problems(again)) != is_lost
        assert decide(again, 2) and not report.problems(again)
