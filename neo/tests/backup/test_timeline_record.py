"""The record of timelines in a backup (docs/design/restores.md, "What is recorded")."""
from pathlib import Path

from ...backup.store import idle_periods
from ...backup.store.directory import Directory
from ...backup.store.timeline_record import NAME, BranchPoint, Timelines
from ...protocol.types import Cut, RestoreEnd
from .handmade import path_of

TRUNCATION = Cut(b'first', b'second', 10, 20, ())
FORCED_START = Cut(b'second', b'third', 30, 40, (b'storage',))
RESTORE = RestoreEnd(b'first', time=5, last=4, source=b'lost')


def test_it_keeps_what_the_cluster_has_forgotten(folder: Directory) -> None:
    later = RESTORE._replace(history=b'third')
    folder.timelines.add([TRUNCATION], [RESTORE])
    for _ in range(2):
        folder.timelines.add([FORCED_START], [later])
    assert folder.timelines.read() == Timelines(
        (BranchPoint(b'first', b'second', 10, 20, is_forced=False),
         BranchPoint(b'second', b'third', 30, 40, is_forced=True)), (RESTORE, later))


def test_a_restore_that_finishes_again_has_the_later_end(folder: Directory) -> None:
    again = RESTORE._replace(time=6)
    folder.timelines.add([], [RESTORE])
    folder.timelines.add([], [again])
    assert folder.timelines.read().restores == (again,)


def test_it_is_encrypted(tmp_path: Path) -> None:
    with Directory(str(tmp_path), b'k' * 32).writing() as folder:
        folder.timelines.add([TRUNCATION], [])
        assert folder.timelines.read().branch_points
        assert b'second' not in path_of(folder, NAME).read_bytes()


def test_another_sealed_file_cannot_stand_in(folder: Directory) -> None:
    folder.idle_periods.add(idle_periods.IdlePeriod(b'first', 10, 10, 20), [])
    path_of(folder, idle_periods.NAME).rename(path_of(folder, NAME))
    assert folder.timelines.read() == Timelines()
