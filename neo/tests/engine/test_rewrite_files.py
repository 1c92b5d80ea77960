"""A rewrite among other programs, which copy, mount, read or corrupt its files, or fill its disk.
"""
import os
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from neo.protocol.limits import KiB, MiB
from neo.storage.engine import reserved_space
from neo.storage.engine.interface import BrokenData, EngineError
from neo.storage.engine.sqlite import sqlite_sharing
from neo.storage.engine.sqlite.sqlite import SqliteEngine
from neo.storage.engine.sqlite.sqlite_opening import OID_INDEX, PAGE_SIZE

from ..full_disk import SmallDisk
from ..needs import ALL_CASES
from .reader import reader
from .rewriting import NAME, ORDER, PACKED, check, commit_next, create, prepare, value


@pytest.fixture(autouse=True)
def small_reserve(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reserved_space, 'STEP', 64 * KiB)


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Any]:
    with closing(SqliteEngine(create(tmp_path / NAME), 0, shared=True)) as engine:
        yield engine


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[SmallDisk]:
    with closing(SmallDisk(tmp_path, 8 * MiB)) as disk:
        yield disk


def is_rewritten(engine: Any) -> bool:
    """Assert that the engine still commits, and that a restart finds everything."""
    commit_next(engine)
    last = commit_next(engine)
    engine.close()
    return check(engine.path, last)


@pytest.mark.parametrize('mode', ['WAL', 'DELETE', 'TRUNCATE', 'PERSIST', 'MEMORY'])
def test_the_new_file_is_locked_and_watched_in_each_journal_mode(tmp_path: Path, mode: str) -> None:
    path = create(tmp_path / NAME)
    with closing(SqliteEngine('file:%s?journal_mode=%s' % (path, mode), 0)) as engine:
        prepare(engine)
        for _ in 'before the swap', 'after it':
            with pytest.raises(EngineError, match='used by another process'):
                SqliteEngine(path)
            last = commit_next(engine)
        os.rename(path, tmp_path / 'moved')
        with pytest.raises(EngineError, match='moved while in use'):
            commit_next(engine)
    assert check(tmp_path / 'moved', last)


@pytest.mark.parametrize('age', range(0, 70, 7) if ALL_CASES else [0])
def test_a_log_of_the_other_file_is_refused(engine: Any, tmp_path: Path, age: int) -> None:
    files: list[list[bytes]] = [[], []]         # before the swap, and after it
    logs: list[list[bytes]] = [[], []]

    def copy(side: int) -> None:
        for _ in range(2):
            commit_next(engine)
            logs[side].append(Path(engine.path + '-wal').read_bytes())
            files[side].append(Path(engine.path).read_bytes())
            engine._file.cut_log()
        files[side].append(Path(engine.path).read_bytes())
    for _ in range(age):
        commit_next(engine)
    copy(0)
    prepare(engine)
    with open(engine.path, 'rb') as old:        # a copy that lasts across the swap
        commit_next(engine)
        files[0].append(old.read())
    copy(1)
    path, log_path = tmp_path / 'copy', tmp_path / 'copy-wal'
    for file, log in *product(files[0], logs[1]), *product(files[1], logs[0]):
        path.write_bytes(file)
        log_path.write_bytes(log)
        with pytest.raises(EngineError, match='would corrupt it'):
            SqliteEngine(str(path))
        assert path.read_bytes() == file and log_path.read_bytes() == log
    log_path.unlink()
    path.write_bytes(files[1][0])
    with pytest.raises(EngineError, match='is incomplete'):
        SqliteEngine(str(path))


def test_a_partial_new_file_is_no_database(engine: Any, tmp_path: Path) -> None:
    prepare(engine)
    shutil.copy(engine.path + '-rewrite', tmp_path / 'copy')
    with pytest.raises(EngineError, match='not a NEO database'):
        SqliteEngine(str(tmp_path / 'copy'))


def test_a_new_file_that_another_program_has_changed_is_not_used(engine: Any) -> None:
    prepare(engine)
    new = Path(engine.path + '-rewrite')
    new.write_bytes(new.read_bytes().replace(value(1, 1), value(2, 2)))
    os.utime(new, (0, 0))               # the clock may not have ticked
    assert not is_rewritten(engine)


def corrupt_index(path: str) -> None:
    """Make the oid index take the only revision of object 2 for an old one of object 3."""
    with closing(sqlite3.connect('file:%s?immutable=1' % path, uri=True)) as connection:
        page, = connection.execute(
            'SELECT rootpage FROM sqlite_master WHERE name = ?', (OID_INDEX,)).fetchone()
    before = os.stat(path)
    with open(path, 'r+b') as file:
        file.seek(file.read().index(bytes([4, 1, 1, 1, 2, 2]), (page - 1) * PAGE_SIZE) + 4)
        file.write(bytes([3]))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def test_a_corrupt_key_drops_no_record(tmp_path: Path) -> None:
    path = create(tmp_path / NAME)
    corrupt_index(path)
    with closing(SqliteEngine(path, 0)) as engine, pytest.raises(BrokenData):
        prepare(engine)


def test_a_corrupt_index_of_the_new_file_is_noticed(engine: Any) -> None:
    rewrite = engine.begin_rewrite(ORDER)
    while not (rewrite.share and os.path.getsize(engine.path + '-rewrite') > PAGE_SIZE):
        engine.rewrite(1)
    corrupt_index(engine.path + '-rewrite')
    rewrite._new.execute('PRAGMA shrink_memory')
    while not (rewrite.is_ready or rewrite.obstacle):
        engine.rewrite(1000)
    assert 'does not match' in rewrite.obstacle and not is_rewritten(engine)


def test_the_rows_of_the_new_file_are_read_back(engine: Any) -> None:
    rewrite = prepare(engine)
    rewrite._new.execute("UPDATE trans SET checksum = x'00' WHERE tid = 1")
    assert not is_rewritten(engine)


def test_a_reader_of_the_old_file_does_not_meet_the_new_log(engine: Any) -> None:
    with reader(engine) as process:
        prepare(engine)
        last = commit_next(engine)
        commit_next(engine)
        assert process.last_tid(0) == last


@pytest.mark.parametrize('exits', [True, False])
def test_a_reader_hangs_in_a_read(engine: Any, monkeypatch: pytest.MonkeyPatch,
                                  exits: bool) -> None:
    monkeypatch.setattr(sqlite_sharing, 'LONG_WAIT', 0.01)
    with reader(engine) as process:
        if exits:
            engine.stop_readers = process.kill
        rewrite = prepare(engine)
        process.ask('hang')
        commit_next(engine)
    assert exits or 'cannot be emptied' in rewrite.obstacle
    assert is_rewritten(engine) == exits


RESET = '''
import sys
from neo.storage.engine.sqlite import sqlite, sqlite_database
sqlite_database.READERS_EXIT = 60
sys.addaudithook(lambda event, _: event == 'sqlite3.connect/handle' and print(flush=True))
sqlite.reset(sys.argv[1])
'''


def test_a_reset_that_waits_for_the_old_file_deletes_nothing(engine: Any) -> None:
    prepare(engine)
    with subprocess.Popen([sys.executable, '-c', RESET, engine.path], text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        assert process.stdout and process.stdout.read(2) == '\n\n'      # it opens the file twice
        commit_next(engine)
        said = process.stdout.read()
    assert is_rewritten(engine) and 'used by another process' in said


def test_a_file_that_is_mounted_alone_stays(disk: SmallDisk, tmp_path: Path) -> None:
    (tmp_path / NAME).touch()
    subprocess.run(['mount', '--bind', create(tmp_path / 'volume'), tmp_path / NAME], check=True)
    with closing(SqliteEngine(str(tmp_path / NAME), 0)) as engine:
        assert 'mounted without its directory' in prepare(engine).obstacle
        assert not is_rewritten(engine)


def test_two_storages_leave_each_other_the_spare_space(disk: SmallDisk, tmp_path: Path) -> None:
    one, other = [SqliteEngine(create(tmp_path / name), 0) for name in ('one', 'other')]
    with closing(one), closing(other):
        order = ORDER._replace(spare=disk.free() - one.used())
        first, second = prepare(one, order), prepare(other, order)
        assert first.is_ready and 'free space' in second.obstacle and not second.share
        assert other.promise(PACKED + 2, order.spare // 3, 1)
        one.rewrite(1000)
        assert 'free space' in first.obstacle
        assert not is_rewritten(one) and not is_rewritten(other)
