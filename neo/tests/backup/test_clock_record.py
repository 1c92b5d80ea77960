"""What the guard against a wrong clock knows of earlier runs."""
from contextlib import closing
from pathlib import Path

import pytest

from neo.backup.retention.clock import (IRREGULARITY, LONGEST_SCHEDULE, PRECISION, RECORD,
                                        ClockGuard, Runs)
from neo.backup.store.directory import Directory

from ..full_disk import SmallDisk
from .handmade import path_of
from .nights import DAY, KEEP, START, night

NOW = int(START)


def allows(folder: Directory, day: int) -> bool:
    return ClockGuard(folder, KEEP).allows(START + day * DAY, print)


def test_the_longest_schedule_may_be_irregular_up_to_a_limit() -> None:
    runs = Runs(NOW, gap=LONGEST_SCHEDULE)
    latest = NOW + int(LONGEST_SCHEDULE * IRREGULARITY)
    assert not runs.after(latest, KEEP).jump
    assert runs.after(latest + 1, KEEP).jump


def test_an_interval_of_half_the_period_excuses_no_longer_one(folder: Directory) -> None:
    assert allows(folder, 0)
    assert allows(folder, 5)
    assert not allows(folder, 11)


def test_a_jump_begins_to_be_forgotten_when_the_suspension_ends() -> None:
    runs = Runs(NOW - DAY, jump=NOW - KEEP, gap=7 * DAY)
    assert runs.after(NOW - 1, KEEP).gap == 7 * DAY
    assert runs.after(NOW, KEEP).gap == 6 * DAY


def test_a_period_that_reaches_back_before_1970_is_no_jump(folder: Directory) -> None:
    assert ClockGuard(folder, 2 * START).objection(START) is None


def test_files_count_as_runs(folder: Directory) -> None:
    night(folder, 1, {})
    assert not allows(folder, 365)


def test_files_from_before_the_last_run_or_from_the_future_do_not_count(folder: Directory) -> None:
    night(folder, 1, {})
    night(folder, 365, {}, after=1)
    folder.medium.put(RECORD, Runs(NOW + 20 * DAY).encoded())
    assert allows(folder, 21)


def test_a_record_with_a_wrong_checksum_hides_no_jump(folder: Directory) -> None:
    night(folder, 1, {})
    folder.medium.put(RECORD, b'%d 0 0 12345\n' % (NOW + 365 * DAY))
    assert not allows(folder, 365)


def test_frequent_runs_rarely_write_the_record(folder: Directory) -> None:
    guard = ClockGuard(folder, KEEP)
    later = NOW + int(PRECISION * KEEP)
    guard.allows(NOW, print)
    guard.allows(later, print)
    assert folder.medium.get(RECORD) == Runs(NOW).encoded()
    guard.allows(later + 1, print)
    assert folder.medium.get(RECORD) == Runs(later + 1).encoded()


def test_a_running_guard_does_not_depend_on_its_record(folder: Directory) -> None:
    guard = ClockGuard(folder, KEEP)
    guard.allows(START, print)
    path_of(folder, RECORD).unlink()
    assert not guard.allows(START + 365 * DAY, print)


def test_a_record_that_cannot_be_opened_is_an_error(folder: Directory) -> None:
    path_of(folder, RECORD).mkdir()
    with pytest.raises(IsADirectoryError):
        ClockGuard(folder, KEEP).objection(START)


def test_a_record_that_cannot_be_written_is_an_error(folder: Directory) -> None:
    guard = ClockGuard(folder, KEEP)
    guard.objection(START)
    path_of(folder, RECORD).mkdir()
    with pytest.raises(IsADirectoryError):
        guard.allows(START, print)


def test_a_full_disk_does_not_stop_the_expiry(tmp_path: Path) -> None:
    with closing(SmallDisk(tmp_path, 65536)) as disk, Directory(disk.folder).writing() as folder:
        disk.fill()
        assert allows(folder, 0)
