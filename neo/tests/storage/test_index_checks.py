"""A check of a whole SQLite database compares its indexes instead of looking up each record."""
import sqlite3
from contextlib import closing, contextmanager

import pytest

from neo.cluster.placement import Placement
from neo.protocol import limits
from neo.protocol.checksum import record_checksum
from neo.protocol.packets import DigestRows
from neo.protocol.types import MAX_ID, RecordPosition, StoredRecord
from neo.storage.engine.interface import COPIED
from neo.storage.engine.sqlite.sqlite import SqliteEngine
from neo.storage.engine.sqlite.sqlite_opening import OID_INDEX, PAGE_SIZE

from .script import PARTITIONS, Script

LAST = 100              # tid; each transaction is one page of the check
DAMAGED = 'an index of the database is damaged'


def write(engine, tid, oids=(2, 5)):
    engine.promise(COPIED, 1000, 2)
    engine.replace_records((tid, 0), (tid, MAX_ID), Placement(PARTITIONS), (1, 2), [
        StoredRecord(oid, tid, 0, record_checksum(b'data'), b'data', None) for oid in oids])


@pytest.fixture
def path(tmp_path):
    with closing(SqliteEngine(str(tmp_path / 'storage'))) as engine:
        for tid in range(1, LAST + 1):
            write(engine, tid)
        engine.commit()
    return tmp_path / 'storage'


@contextmanager
def serving(path):
    with closing(SqliteEngine(str(path))) as engine:
        script = Script(engine, amounts=limits.AMOUNTS._replace(fill_rows=2))
        script.m = script.serve()
        yield script


def check(script, first=0, last=LAST, partitions=(0, 1, 2), after_page=lambda tid: None):
    """Sweep as the primary does.  Return the numbers of pages with lookups, and of index slices."""
    statements = []
    script.engine._connection.set_trace_callback(statements.append)
    stop = RecordPosition(last + 1, None)
    for metadata in True, False:
        position = RecordPosition(first, None)
        while position != stop:
            position = script.m.ask(DigestRows(partitions, metadata, position, stop, False)).next
            after_page(position.tid)
    return (sum(text.startswith('SELECT tid, oid FROM obj AS found') for text in statements),
            sum(text.startswith('SELECT SUM((oid') for text in statements))


def test_only_a_whole_check_compares_the_indexes(path):
    with serving(path) as script:
        lookups, _ = check(script, after_page=lambda tid: write(script.engine, LAST + tid))
        assert lookups < LAST / 3
        # None of these relies on the first check.
        assert check(script, first=51) == (50, 0)
        assert check(script, last=10) == (10, 0)
        assert check(script, partitions=(1,)) == (50, 0)
        assert not script.node.conditions.text


@pytest.mark.parametrize('damage', ['oid', 'tid', 'rowid', 'order', 'page'])
def test_damage_is_found_late_in_the_history(path, damage):
    with closing(sqlite3.connect(path)) as database:
        (root,), = database.execute('SELECT rootpage FROM sqlite_master WHERE name=?', (OID_INDEX,))
    content = bytearray(path.read_bytes())
    page = (root - 1) * PAGE_SIZE
    pointer = page + 8 + 2 * 90         # to the cell of (2, 91)
    cell = page + int.from_bytes(content[pointer:pointer + 2])
    if damage == 'order':
        content[pointer:pointer + 4] = content[pointer + 2:pointer + 4] + (cell - page).to_bytes(2)
    else:
        content[dict(oid=cell + 5, tid=cell + 6, rowid=cell + 8, page=page)[damage]] ^= 1
    with serving(path) as script, open(path, 'r+b', buffering=0) as file:
        check(script)
        assert not script.node.conditions.text
        file.seek(page)
        file.write(content[page:page + PAGE_SIZE])
        script.engine._connection.execute('PRAGMA shrink_memory')
        check(script)
        assert ('corrupt data' if damage == 'page' else DAMAGED) in script.node.conditions.text


@pytest.mark.parametrize('when', [5, 15, 50])
@pytest.mark.parametrize('change', ['remove', 'renumber', 'defer'])
def test_changes_between_slices_are_no_damage(path, change, when):
    def after_page(tid):
        if tid == when:
            if change == 'defer':
                assert script.engine.defer_index(1000, 16)
            else:
                write(script.engine, 2, () if change == 'remove' else (2, 5))
            script.engine.commit()
    with serving(path) as script:
        check(script, after_page=after_page)
        assert not script.node.conditions.text
