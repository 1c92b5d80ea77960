"""Each event that should stop a chore of the expiry, before each of its steps."""
import errno
import os
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from itertools import count, islice
from math import inf
from pathlib import Path

import pytest

from neo.backup.retention.consolidation import consolidate
from neo.backup.retention.merging import MANY, remove_merged, try_to_merge
from neo.backup.retention.old_full_backups import remove_expired
from neo.backup.retention.unused_contents import sweep
from neo.backup.store.directory import Directory
from neo.backup.store.errors import Damaged
from neo.backup.store.file_format import START
from neo.tests.servers.mariadb import in_memory

from ..daemons import DEADLINE
from .handmade import add, on_disk, path_of, summary
from .nights import FORK, KEEP, night, objects, state_on, tid
from .test_sweep import entries, left, replace_a_full_backup

Chore = Iterator[None]
Start = Callable[[Directory], Chore]    # fills a directory, and returns a chore that has work there


def expiring(folder: Directory) -> Chore:
    night(folder, 1, {1: b'one'})
    for day in 1, 2, 3:
        night(folder, day, {1: b'one'}, branch=2, copy=2)
    folder.record_extent()
    return remove_expired(folder, state_on(20), KEEP, print)


def rewriting(folder: Directory) -> Chore:
    night(folder, 1, {1: b'one'})
    night(folder, 2, {1: b'new'}, packed=2)
    folder.record_extent()
    return consolidate(folder, state_on(12), KEEP, print)


def cutting(folder: Directory) -> Chore:
    """Branch 2 continues from the first day, so the second day of branch 1 expires."""
    night(folder, 1, {1: b'one'})
    night(folder, 2, {1: b'new'})
    night(folder, 3, {2: b'two'}, **FORK)
    return consolidate(folder, state_on(30), KEEP, print)


def merging(folder: Directory) -> Chore:
    for after in range(MANY):
        add(folder, summary(after, after + 1))
    return try_to_merge(folder, None, print)


def removing_rewritten(folder: Directory) -> Chore:
    list(rewriting(folder))
    return remove_merged(folder, inf)


def removing_merged(folder: Directory) -> Chore:
    for file in summary(0, 1), summary(1, 2), summary(0, 2, level=1):
        add(folder, file)
    folder.refresh()
    return remove_merged(folder, inf)


def sweeping(folder: Directory) -> Chore:
    replace_a_full_backup(folder)
    return sweep(folder, print)


def data_files(folder: Directory) -> set[Path]:
    contents = Path(folder.path).glob('blobs/??/*')
    return {*contents, *[path_of(folder, name) for name in on_disk(folder)]}


def at_each_step(start: Start) -> Iterator[tuple[Directory, Chore]]:
    """Yield a new directory for each step, with the chore that has run up to there."""
    for steps in count():
        with (tempfile.TemporaryDirectory(dir=in_memory()) as path,
              Directory(path).writing() as folder):
            chore = start(folder)
            before = data_files(folder)
            if len(list(islice(chore, steps))) < steps:
                assert data_files(folder) != before
                return
            print('step', steps)
            yield folder, chore


@contextmanager
def during_fsync(chore: Chore, error: OSError | None = None) -> Iterator[None]:
    """Run the chore until it yields while the disk holds up the first fsync of its thread.  That
    fsync returns, or raises `error`, when the block ends."""
    has_begun, may_end = threading.Event(), threading.Event()
    real_fsync = os.fsync

    def slow_fsync(descriptor: int) -> None:
        if not has_begun.is_set() and threading.current_thread() is not threading.main_thread():
            has_begun.set()
            assert may_end.wait(DEADLINE)
            if error is not None:
                raise error
        real_fsync(descriptor)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, 'fsync', slow_fsync)
        try:
            assert any(has_begun.is_set() for _ in chore), 'no step lets others run during an fsync'
            yield
        finally:
            may_end.set()


@pytest.mark.parametrize('start', [expiring, removing_rewritten, removing_merged, sweeping])
def test_a_reader_arrives(start: Start) -> None:
    for folder, chore in at_each_step(start):
        with Directory(folder.path).reading():
            before = data_files(folder), set(folder.extents)
            list(chore)
            assert (data_files(folder), folder.extents) == before


@pytest.mark.parametrize('harm', [Path.unlink, lambda path: path.write_bytes(b'')],
                         ids=['missing', 'emptied'])
@pytest.mark.parametrize('start', [expiring, removing_rewritten, removing_merged])
def test_the_replacement_is_lost(start: Start, harm: Callable[[Path], None]) -> None:
    for folder, chore in at_each_step(start):
        replacement = path_of(folder, folder.branches[-1].files[0].name)
        others = data_files(folder) - {replacement}
        harm(replacement)
        with suppress(Damaged):
            list(chore)
        assert others <= data_files(folder)


@pytest.mark.parametrize('start', [removing_rewritten, removing_merged])
def test_the_old_files_stand_in_for_a_truncated_replacement(start: Start, tmp_path: Path) -> None:
    with Directory(str(tmp_path)).writing() as folder:
        chore = start(folder)
        replacement = path_of(folder, folder.branches[-1].files[0].name)
        replacement.write_bytes(b'')
        with pytest.raises(Damaged):
            list(chore)
        assert not replacement.exists() and not folder.branches[-1].problem


def test_a_merged_file_is_overwritten() -> None:
    """Its summary stays intact.  It may go only while the small files can stand in for it."""
    def start(folder: Directory) -> Chore:
        for file in summary(0, 1), summary(1, 2), summary(0, 2, level=1):
            add(folder, file, entries(b'data'))
        folder.refresh()
        return remove_merged(folder, inf)

    for folder, chore in at_each_step(start):
        merged = path_of(folder, folder.branches[0].files[0].name)
        others, has_small_files = data_files(folder) - {merged}, len(on_disk(folder)) > 1
        data = bytearray(merged.read_bytes())
        data[START + 20] ^= 1
        merged.write_bytes(data)
        os.utime(merged, (5, 5))
        with pytest.raises(Damaged):
            list(chore)
        assert others <= data_files(folder)
        assert merged.exists() == bool(folder.branches[0].problem) == (not has_small_files)


def test_a_branch_begins_before_the_horizon() -> None:
    for folder, chore in at_each_step(rewriting):
        night(folder, 12, {2: b'two'}, **FORK)
        list(chore)
        list(remove_merged(folder, inf))
        assert objects(folder) == {1: b'one', 2: b'two'}


def test_a_branch_begins_before_the_horizon_during_the_fsync(folder: Directory) -> None:
    chore = rewriting(folder)
    with during_fsync(chore):
        night(folder, 12, {2: b'two'}, **FORK)
    list(chore)
    list(remove_merged(folder, inf))
    assert objects(folder) == {1: b'one', 2: b'two'}


def test_a_branch_begins_in_an_expired_end_during_the_fsync(folder: Directory) -> None:
    chore = cutting(folder)
    with during_fsync(chore):
        night(folder, 30, {3: b'three'}, after=2, branch=3, parent=1, fork=tid(2), history=b'third')
    list(chore)
    list(remove_merged(folder, inf))
    assert objects(folder) == {1: b'new', 3: b'three'}


@pytest.mark.parametrize('start', [rewriting, cutting, merging])
def test_the_fsync_of_a_replacement_fails(folder: Directory, start: Start) -> None:
    """Linux reports a write error only once, so a second fsync would succeed."""
    chore = start(folder)
    with during_fsync(chore, OSError(errno.EIO, 'Input/output error')):
        before = on_disk(folder)
    with pytest.raises(OSError, match='Input/output error'):
        list(chore)
    assert on_disk(folder) == before


def test_a_file_is_lost_while_it_is_rewritten() -> None:
    """No rewrite hides the loss: it is complete, or the branch is reported as damaged."""
    for folder, chore in at_each_step(rewriting):
        path_of(folder, max(on_disk(folder))).unlink()
        folder.refresh()
        with suppress(Damaged):
            list(chore)
        list(remove_merged(folder, inf))
        assert folder.branches[0].problem or objects(folder) == {1: b'new'}


def test_a_file_is_lost_during_a_sweep() -> None:
    """It needs its contents when it is restored from an off-site copy."""
    for folder, chore in at_each_step(sweeping):
        path_of(folder, max(on_disk(folder))).unlink()
        folder.refresh()
        with suppress(Damaged):
            list(chore)
        assert left(folder) >= {b'shared', b'new'}


def test_a_content_is_used_again() -> None:
    for folder, chore in at_each_step(sweeping):
        add(folder, summary(1, 2, 2, 2), entries(b'old'))
        list(chore)
        assert left(folder) == {b'old', b'shared', b'new'}


def test_a_full_disk_during_a_merge_is_only_a_warning(folder: Directory) -> None:
    merging(folder)
    warnings: list[str] = []
    chore = try_to_merge(folder, None, warnings.append)
    with during_fsync(chore, OSError(errno.ENOSPC, 'No space left on device')):
        before = on_disk(folder)
    list(chore)
    assert warnings == ['cannot merge files: No space left on device']
    assert on_disk(folder) == before
