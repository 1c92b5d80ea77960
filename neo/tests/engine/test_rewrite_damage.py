"""Damage that SQLite does not notice must not make a pack lose records, or stop the storage."""
import sqlite3
from contextlib import closing, suppress
from pathlib import Path

import pytest

from neo.cluster.placement import UNPARTITIONED
from neo.protocol.types import MAX_ID, NO_PACK
from neo.storage.engine.interface import BrokenData
from neo.storage.engine.sqlite.sqlite_opening import PAGE_SIZE

from .samples import pack_all, pack_changes
from .test_packs import COLLECTED, LARGE, tids, write
from .test_rewrite import ORDER, PACK, opened, prepare

GARBAGE, LIVE = 6, 7


@pytest.fixture
def path(tmp_path: Path) -> Path:
    path = tmp_path / 'data.sqlite'
    with closing(opened(path)) as engine:
        write(engine, 2, (5, LARGE))
        write(engine, GARBAGE, (10, b'a'), (60, COLLECTED))
        write(engine, LIVE, (20, b'a'), (30, b'b'), (80, b'c'))
        engine.commit()
    return path


def replace_bytes(path: Path, tree: str, old: list[int], new: list[int]) -> None:
    with closing(sqlite3.connect(path)) as connection:
        (page,), = connection.execute('SELECT rootpage FROM sqlite_master WHERE name = ?', (tree,))
    data = bytearray(path.read_bytes())
    start = data.index(bytes(old), (page - 1) * PAGE_SIZE, page * PAGE_SIZE)
    data[start:start + len(new)] = new
    path.write_bytes(data)


def execute(path: Path, statement: str) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute(statement)


@pytest.mark.parametrize('reuses_rowid', [False, True])
def test_a_record_that_the_last_page_has_lost_is_reported(path: Path, reuses_rowid: bool) -> None:
    replace_bytes(path, 'obj', [13, 0, 0, 0, 6], [13, 0, 0, 0, 5])      # the number of rows
    with closing(opened(path)) as engine, pytest.raises(BrokenData):
        rewrite = engine.begin_rewrite(ORDER)
        while not rewrite.share:
            engine.rewrite(1)
        if reuses_rowid:
            write(engine, 3, (95, b'a'))
        while not (rewrite.is_ready or rewrite.obstacle):
            engine.rewrite(1)


@pytest.mark.parametrize('way', ['rewrite', 'scan', 'changes'])
def test_a_corrupt_index_does_not_collect_another_object(path: Path, way: str) -> None:
    for index in 'obj_special', 'obj_pointing':
        replace_bytes(path, index, [GARBAGE, 60], [LIVE, 60])
    with closing(opened(path)) as engine:
        if way == 'rewrite':
            prepare(engine)
        elif way == 'scan':
            pack_all(engine, PACK)
        else:
            pack_changes(engine, NO_PACK, PACK)
        engine.commit()
        assert tids(engine, LIVE)[-2:] == [30, 80]


def test_a_corrupt_old_revision_does_not_take_the_value_of_another_object(path: Path) -> None:
    execute(path, 'UPDATE obj SET large = 1 WHERE tid = 20')
    with closing(opened(path)) as engine:
        rewrite = prepare(engine)
        engine.commit()
        assert rewrite.removed and engine.load(2, MAX_ID)[4] == LARGE


@pytest.mark.parametrize('cause', ['another program', 'damage'])
def test_a_schema_that_cannot_be_copied_is_an_obstacle(path: Path, cause: str) -> None:
    if cause == 'damage':
        path.write_bytes(path.read_bytes().replace(b'user BLOB', b'user BL\xcfB'))
    else:
        execute(path, 'CREATE TABLE notes (name PRIMARY KEY) WITHOUT ROWID')
    with closing(opened(path)) as engine:
        assert prepare(engine).obstacle
        engine.commit()
        assert pack_all(engine, PACK) == 2


@pytest.mark.parametrize('damage', ["large = 'x'", "large = x'ff'", 'large = 1.5', 'tid = 5.5'])
def test_a_corrupt_record_does_not_stop_the_undo_log(path: Path, damage: str) -> None:
    execute(path, 'UPDATE obj SET %s WHERE tid = 5' % damage)
    with closing(opened(path)) as engine, suppress(BrokenData):
        sizes, _ = engine.sizes(0, None, 100, UNPARTITIONED, (0,))
        assert (80, 1) in sizes and all(type(tid) is int for tid, _ in sizes)
