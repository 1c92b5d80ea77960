"""The files of an open SQLite database are removed, replaced, moved or overwritten."""
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.protocol.limits import MiB
from neo.storage.engine.interface import EngineError
from neo.storage.engine.sqlite.sqlite import SqliteEngine
from neo.storage.engine.sqlite.sqlite_files import left_behind

from .samples import add, metadata, record


def commit(engine: Any, tid: int, data: bytes = b'data') -> None:
    add(engine, tid, tid, [metadata(tid)], [record(tid, data)])
    engine.commit()


def last_tid(path: Path | str) -> int:
    with closing(SqliteEngine(str(path))) as engine:
        return engine.last_tid()


@pytest.fixture
def path(tmp_path: Path) -> Path:
    (tmp_path / 'data').mkdir()
    return tmp_path / 'data' / 'one.sqlite'


@pytest.fixture
def old(path: Path, tmp_path: Path) -> Path:
    """A copy of the database with transaction 1."""
    with closing(SqliteEngine(str(path))) as engine:
        commit(engine, 1)
    return Path(shutil.copy(path, tmp_path / 'old'))


@pytest.fixture(params=[False, True], ids=['exclusive', 'shared'])
def engine(request: Any, path: Path, old: Path) -> Iterator[Any]:
    """Has transaction 2 in its file, and 3 in its log."""
    with closing(SqliteEngine(str(path))) as engine:
        commit(engine, 2)
    with closing(SqliteEngine(str(path), shared=request.param)) as engine:
        commit(engine, 3)
        yield engine


@pytest.fixture(params=['commit', 'idle', 'close'])
def notice(request: Any, engine: Any, caplog: Any) -> Callable[[], str]:
    """Let the engine notice in one of three ways, close it, and return what it has reported."""
    def notice() -> str:
        if request.param == 'close':
            engine.close()
            return caplog.text
        with pytest.raises(EngineError) as raised:
            commit(engine, 4) if request.param == 'commit' else engine.space()
        with pytest.raises(EngineError):
            engine.commit()
        engine.close()
        return str(raised.value)
    return notice


@pytest.mark.parametrize('directory', [False, True])
def test_a_removed_file_is_rescued(path: Path, notice: Any, directory: bool) -> None:
    shutil.rmtree(path.parent) if directory else path.unlink()
    message = notice()
    rescued, = left_behind(str(path))
    assert 'removed or replaced' in message and rescued in message
    with pytest.raises(EngineError, match='is what was left'):
        SqliteEngine(str(path))
    os.rename(rescued, path)
    assert last_tid(path) == 3


def test_the_log_is_not_applied_to_another_file(path: Path, old: Path, notice: Any,
                                                caplog: Any) -> None:
    old.replace(path)
    assert 'removed or replaced' in notice()
    rescued, = left_behind(str(path))
    assert (last_tid(path), last_tid(rescued)) == (1, 3)
    assert 'may have later commits' in caplog.text


def test_a_moved_file_is_completed(path: Path, notice: Any) -> None:
    moved = path.rename(path.with_name('moved'))
    assert str(moved) in notice()
    assert last_tid(moved) == 3 and not left_behind(str(path))


@pytest.mark.parametrize('replaced', [False, True])
def test_a_removed_log_loses_nothing(path: Path, notice: Any, replaced: bool) -> None:
    log = Path('%s-wal' % path)
    data = log.read_bytes()
    log.unlink()
    if replaced:
        log.write_bytes(data)
    assert 'start the storage again' in notice()
    assert last_tid(path) == 3


@pytest.mark.parametrize('log', [False, True])
def test_an_overwritten_file_is_set_aside(path: Path, old: Path, notice: Any, log: bool) -> None:
    os.truncate('%s-wal' % path, 0) if log else shutil.copy2(old, path)
    assert 'overwritten' in notice()
    with pytest.raises(EngineError, match='is what was left'):
        SqliteEngine(str(path))
    shutil.copy(old, path)
    assert last_tid(path) == 1


def test_without_a_log(path: Path) -> None:
    with closing(SqliteEngine('file:%s?journal_mode=DELETE' % path)) as engine:
        commit(engine, 1)
        path.unlink()
        with pytest.raises(EngineError, match='removed or replaced'):
            commit(engine, 2)
    assert last_tid(*left_behind(str(path))) == 1


def test_harmless_changes_and_checkpoints(path: Path, engine: Any) -> None:
    for tid in range(4, 10):
        commit(engine, tid, os.urandom(3 * MiB))
        engine.checkpoint()
        os.utime(path, (tid, tid))
        os.link(path, path.with_name('link%d' % tid))
        engine.space()
    # Looking at the file has not released the lock.
    other = subprocess.run([sys.executable, '-c', 'import sqlite3, sys; sqlite3.connect('
                            'sys.argv[1], timeout=0).execute("SELECT * FROM config")', path],
                           capture_output=True, text=True)
    assert 'locked' in other.stderr


@pytest.mark.long
def test_a_rescue_waits_until_it_is_possible(path: Path, engine: Any, caplog: Any) -> None:
    shutil.rmtree(path.parent)
    path.parent.touch()
    engine.gets_on = lambda: path.parent.unlink() if path.parent.is_file() else None
    with pytest.raises(EngineError, match='All commits are in'):
        engine.space()
    assert 'cannot be saved' in caplog.text
    engine.close()
    assert last_tid(*left_behind(str(path))) == 3
