"""The rewritten file replaces the old one only once it has all of the last commit."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.protocol.limits import MiB
from neo.protocol.types import MAX_ID
from neo.storage.engine.sqlite.rewriting.rewrite import MOST_BACKLOG, MOST_EXTRA
from neo.storage.engine.sqlite.rewriting.table_copy import LARGEST_STEP
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from .rewriting import NAME, PACKED, create, prepare
from .samples import add, all_records, all_transactions, metadata, record

MANY = MOST_BACKLOG + MOST_EXTRA + 1000         # more rows than one slice copies
TID = 100


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Any]:
    with closing(SqliteEngine('file:%s?synchronous=OFF' % create(tmp_path / NAME), 0)) as engine:
        engine.unlock(PACKED + 1)
        yield engine


def commit_and_finish(engine: Any, rewrite: Any) -> None:
    assert rewrite.is_ready
    engine.commit()
    while rewrite.removed is None:
        assert not rewrite.obstacle
        engine.rewrite(1000)
        engine.commit()


def test_a_last_commit_of_many_objects_is_copied_completely(engine: Any) -> None:
    rewrite = prepare(engine)
    add(engine, TID, TID, [metadata()], [record(oid) for oid in range(MANY)])
    commit_and_finish(engine, rewrite)
    assert len(all_records(engine, TID)[0]) == MANY
    assert len(all_transactions(engine, TID)[0]) == 1


def test_a_last_import_of_many_transactions_is_copied_completely(engine: Any) -> None:
    tids = range(TID, TID + MANY)
    rewrite = prepare(engine)
    add(engine, TID, tids[-1], [metadata(tid=tid) for tid in tids])
    commit_and_finish(engine, rewrite)
    assert len(all_transactions(engine, TID)[0]) == MANY


def test_a_last_commit_of_large_values_is_copied_completely(engine: Any) -> None:
    data = bytes(MiB)
    oids = range(LARGEST_STEP // MiB + 2)
    rewrite = prepare(engine)
    add(engine, TID, TID, [metadata()], [record(oid, data) for oid in oids])
    commit_and_finish(engine, rewrite)
    assert all(engine.load(oid, MAX_ID)[4] == data for oid in oids)
