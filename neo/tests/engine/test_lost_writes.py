"""Syncs that fail, and the power that goes afterwards: Linux takes what it could not write for
written, so that nothing a later process does would write it."""
import logging
import mmap
import os
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import pytest

from neo.protocol.limits import KiB
from neo.storage.engine import reserved_space
from neo.storage.engine.interface import BrokenData, EngineError
from neo.storage.engine.mysql.mysql import MysqlEngine
from neo.storage.engine.sqlite import sqlite_database, sqlite_sharing
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from ..lossy_disk import LossyDisk, preloaded
from ..servers.mariadb import MariaDB
from .samples import clean
from .test_sqlite import check_written
from .writer import write as write_transaction

NAME = 'data.sqlite'
SETTINGS = dict(journal='journal_mode=DELETE', spilling='cache_size=4')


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


def commit_and_close(path: Path, mode: str, acknowledged: mmap.mmap, rounds: int) -> None:
    """If the log is shared, a read cuts the checkpoints of each round short, but for the last."""
    settings = SETTINGS.get(mode, '')
    is_shared = mode in ('shared', 'loading')
    with closing(SqliteEngine('file:%s?%s' % (path, settings), 0, is_shared)) as engine:
        def commit(count: int) -> None:
            for _ in range(count):
                tid = engine.last_tid() + 1
                write_transaction(engine, tid)
                acknowledged[0] = tid
        try:
            for locked in engine.locked():
                engine.unlock(locked.ttid)
            clean(engine)
            if mode == 'loading':
                engine.defer_index(1 << 30, 8)
            engine.commit()
            for number in range(rounds):
                commit(1)
                if is_shared:
                    with closing(engine.snapshot_reads()) as reads:
                        reads._connection.executescript('BEGIN; SELECT 1 FROM obj LIMIT 1')
                        commit(2)
                        engine._file.empty_log()
                if number < rounds - 1:     # else the next checkpoint is that of the close
                    commit(4)
            while mode == 'loading' and engine.build_index(1000):
                engine.commit()
            engine.commit()
        except BrokenData as error:
            raise AssertionError('a failed write has passed for damage') from error


def fail_each_call(empty: LossyDisk, mode: str, fault: str) -> None:
    sqlite_database.CHECKPOINT_AFTER = 256 * KiB
    reserved_space.STEP = 64 * KiB
    sqlite_sharing.SHORT_WAIT = 0.001
    with closing(SqliteEngine(str(empty.files / NAME), 0)) as engine:
        write_transaction(engine, 1)
    empty.sync()
    unreported = []
    for number, disk in empty.cases():
        path = disk.files / NAME
        acknowledged = mmap.mmap(-1, 1)
        log = disk.disk.with_name('log')
        logging.basicConfig(filename=log, level=logging.ERROR, force=True)
        work = partial(commit_and_close, path, mode, acknowledged)
        is_done = disk.run(partial(work, 2), EngineError, **{fault: str(number)})
        # SQLite ignores a failed sync of the directory, and the engine a failed watermark.
        ignored = [None, disk.files]
        if fault == 'LOSSY_FAIL_WRITE':
            ignored.append(path)
        if is_done and disk.failed() not in ignored and 'failed to write' not in log.read_text():
            unreported.append(number)

        at_once = disk.copy(disk.disk.with_name('at once'))
        at_once.cut_power(Random(number))
        check_written(str(at_once.files / NAME), acknowledged[0])

        assert disk.run(partial(work, 1), EngineError)
        disk.cut_power(Random(number))
        check_written(str(path), acknowledged[0])
    # The close syncs a rollback journal that it is about to delete, and then the directory.
    assert unreported == ([number - 2] if mode == 'journal' else []), unreported


@pytest.mark.parametrize('mode, fault', [
    ('shared', 'LOSSY_FAIL'),
    *[pytest.param(*case, marks=pytest.mark.release) for case in [
        ('private', 'LOSSY_FAIL'), ('loading', 'LOSSY_FAIL'), ('journal', 'LOSSY_FAIL'),
        ('spilling', 'LOSSY_FAIL'), ('spilling', 'LOSSY_FAIL_WRITE')]]])
def test_each_failure_is_reported_and_loses_no_commit(mode: str, fault: str) -> None:
    preloaded(fail_each_call, mode, fault)


def test_a_failed_write_says_how_to_go_on() -> None:
    error = sqlite3.OperationalError('disk I/O error')
    error.sqlite_errorcode = sqlite3.SQLITE_IOERR_FSYNC
    assert 'start the storage with all its files' in str(sqlite_database.explain(NAME, error))


@pytest.mark.release
def test_a_failed_sync_of_mariadb_fails_the_commit_and_all_later_ones(
        tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disk = LossyDisk(tmp_path)
    options = '--innodb-flush-method=fsync', '--skip-stack-trace'
    with MariaDB(*options, directory=disk.files) as server:
        database = server.new_database()
        server.stop()
        disk.sync()
        with monkeypatch.context() as environment:
            for name, value in disk.environment().items():
                environment.setenv(name, value)
            server.start()
        with closing(MysqlEngine(database)) as engine:
            write_transaction(engine, 1)
            disk.fail()
            with pytest.raises(EngineError):
                write_transaction(engine, 2)
            disk.fail(False)
            with pytest.raises(EngineError):
                engine.commit()
