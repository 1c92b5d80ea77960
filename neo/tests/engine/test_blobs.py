"""The scan for blobs finds what a filtered scan of all objects does, without reading the others."""
import sqlite3
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import pytest

from neo.cluster.placement import UNPARTITIONED, Placement
from neo.protocol.limits import SCAN_ROWS
from neo.protocol.types import CHUNKS, Encoding
from neo.storage import blob_scan
from neo.storage.engine.interface import BrokenData
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from .samples import add, record

PLAIN, BLOB, CHUNK, COLLECTED = map(int, (Encoding.PLAIN, Encoding.BLOB, Encoding.CHUNK,
                                          Encoding.COLLECTED))


def scan(objects: Any, *arguments: Any) -> list[Any]:
    found, start = [], 0
    while start is not None:
        records, start = objects(start, *arguments)
        found += records
    return found


def fill(engine: Any) -> None:
    rnd = Random(1)
    written: dict[int, int] = {}
    for tid in range(1, 30):
        records = [record(CHUNKS + tid, b'chunk', encoding=CHUNK)]
        for oid in rnd.sample(range(0, 40_000, 999), 5):
            records.append(rnd.choice([
                record(oid), record(oid, b'blob', encoding=BLOB), record(oid, None),
                record(oid, bytes(9000), encoding=BLOB), record(oid, None, encoding=COLLECTED),
                record(oid, None, data_tid=written.get(oid))]))
            if records[-1].data:
                written.setdefault(oid, tid)
        add(engine, tid, tid, records=records)
    engine.truncate(27, 29)


def compare(engine: Any) -> None:
    for before, limits in (9, (100, 1)), (20, (2, 1 << 20)), (99, (100, 1 << 20)):
        arguments = before, Placement(5), (0, 1, 3, 4), *limits
        expected = blob_scan.among(scan(engine.objects, *arguments))
        assert {it.encoding for it in expected} == {BLOB, CHUNK, COLLECTED}
        assert scan(partial(blob_scan.objects, engine), *arguments) == expected


def test_it_equals_a_filtered_scan(engine: Any) -> None:
    fill(engine)
    compare(engine)


def without_the_sql_index(tmp_path: Path) -> Any:
    path = str(tmp_path / 'db')
    SqliteEngine(path).close()
    with closing(sqlite3.connect(path)) as connection:
        connection.execute('DROP INDEX obj_blobs')
    return closing(SqliteEngine(path))


def test_a_database_without_the_sql_index(tmp_path: Path) -> None:
    with without_the_sql_index(tmp_path) as engine:
        fill(engine)
        compare(engine)


def test_a_long_history_does_not_make_a_request_long(tmp_path: Path) -> None:
    with without_the_sql_index(tmp_path) as engine:
        add(engine, 1, 1, records=[record(oid, b'blob', encoding=BLOB) for oid in (1, 2, 3)])
        engine._connection.executemany(
            "INSERT INTO obj (oid, tid, encoding, checksum, data) VALUES (2, ?, 0, x'', x'')",
            [(tid,) for tid in range(10, 3 * SCAN_ROWS)])
        steps: list[None] = []
        engine._connection.set_progress_handler(lambda: steps.append(None), SCAN_ROWS)
        found = scan(partial(blob_scan.objects, engine), 9, UNPARTITIONED, (0,), 100, 100)
        assert [it.oid for it in found] == [1, 2, 3] and len(steps) < 10


def test_an_undo_with_a_lost_target_may_be_a_blob(engine: Any) -> None:
    add(engine, 1, 5, records=[record(1, None, data_tid=3)])
    with pytest.raises(BrokenData):
        blob_scan.objects(engine, 0, 9, UNPARTITIONED, (0,), 100, 100)


def test_sqlite_does_not_visit_other_objects(tmp_path: Path) -> None:
    with closing(SqliteEngine(str(tmp_path / 'db'))) as engine:
        add(engine, 1, 1, records=[record(oid, encoding=BLOB if oid == 2500 else PLAIN)
                                   for oid in range(5000)])
        steps: list[None] = []
        assert engine._connection is not None
        engine._connection.set_progress_handler(lambda: steps.append(None), 1)
        found = scan(partial(blob_scan.objects, engine), 9, UNPARTITIONED, (0,), 100, 100)
        assert [it.oid for it in found] == [2500] and len(steps) < 1000
