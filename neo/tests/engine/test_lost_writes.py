"""Syncs that fail, and the power that goes afterwards: Linux takes what it could not write for
written, so that nothing a later process does would write it."""
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest

from neo.storage.engine.sqlite.sqlite import SqliteEngine

from ..lossy_disk import LossyDisk
from .test_sqlite import check_written

NAME = 'data.sqlite'


@pytest.fixture
def disk(tmp_path: Path) -> LossyDisk:
    """With a database on which a sync has failed; its log has more than the disk."""
    disk = LossyDisk(tmp_path / 'first')
    SqliteEngine(str(disk.files / NAME)).close()
    disk.sync()
    assert 12 <= write(disk, 12, then=lambda writer: disk.fail()) < 30
    disk.fail(False)
    assert os.path.getsize(disk.files / (NAME + '-wal')) > os.path.getsize(
        disk.disk / (NAME + '-wal'))
    return disk


def write(disk: LossyDisk, lines: int, stop: int | None = None,
          then: Callable[[Any], None] = subprocess.Popen.kill) -> int:
    """Transactions, until the process ends; gives the last one that was acknowledged.  `then` is
    called after so many."""
    last = 0
    with subprocess.Popen([sys.executable, '-m', 'neo.tests.engine.writer', disk.files / NAME,
                           'shared'], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True,
                          env=disk.environment(stop)) as writer:
        assert writer.stdout is not None
        for line in writer.stdout:
            last = int(line)
            lines -= 1
            if lines == 0:
                then(writer)
    return last


def test_what_was_written_after_a_failed_sync_is_durable(disk: LossyDisk) -> None:
    told = write(disk, 8)
    disk.cut_power(Random(1))
    check_written(str(disk.files / NAME), told)


def test_the_power_goes_at_any_moment_of_the_next_start(disk: LossyDisk, tmp_path: Path) -> None:
    """What was acknowledged before the failure is there, and all that is told from then on."""
    for stop in range(1, 16):
        one = disk.copy(tmp_path / str(stop))
        told = write(one, 1000, stop)
        one.cut_power(Random(stop))
        check_written(str(one.files / NAME), max(told, 12))
