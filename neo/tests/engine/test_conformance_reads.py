"""What every engine gives to who reads, as its interface says."""

import pytest

from neo.cluster.placement import Placement
from neo.protocol.checksum import checksum
from neo.protocol.limits import POINTER_SIZE, SCAN_ROWS
from neo.protocol.types import CHUNKS, MAX_ID, MAX_OID, Encoding
from neo.storage.engine.interface import BrokenData
from neo.storage.engine.rows import KEYS

from .samples import add, all_objects, all_records, all_transactions, clean, lock, metadata, record


# -- reads ----------------------------------------------------------------------------------
def test_load_before(engine):
    for tid in (10, 20, 30):
        add(engine, tid, tid, [], [record(5, b'%d' % tid), record(6)])
    assert engine.load(5, 10) is None and engine.load(5, 0) is None
    found = {before: engine.load(5, before)[:2] for before in (11, 20, 21, 30, 31, MAX_ID)}
    assert found == {11: (10, 20), 20: (10, 20), 21: (20, 30), 30: (20, 30), 31: (30, None),
                     MAX_ID: (30, None)}
    assert engine.load(5, 25)[4] == b'20'
    assert engine.load(4, 25) is None and engine.load(7, 25) is None


def test_deletions(engine):
    add(engine, 1, 10, [], [record(5, b'there')])
    add(engine, 2, 20, [], [record(5, None)])
    assert engine.load(5, 30) == (20, None, 0, checksum(None), None, None)
    assert engine.load(5, 20)[:2] == (10, 20)
    assert engine.current(5) == 20
    assert engine.history(5, 30, 10) == [(20, 0), (10, 5)]
    add(engine, 3, 30, [], [record(5, b'again')])
    assert engine.load(5, 30)[1] == 30
    assert all_records(engine)[0][1] == (5, 20, 0, checksum(None), None, None)
    assert engine.measure()[0] == 1


@pytest.mark.parametrize('prepared', [False, True])
def test_chunks_are_no_objects(engine, prepared):
    """They are neither counted nor seen as the highest oid, and can be left out."""
    records = [record(oid, bytes(5000)) for oid in (3, CHUNKS + 1, CHUNKS + 2, 7, CHUNKS + 8)]
    if prepared:
        engine.pend(1, records[:4])
        while not engine.prepare_lock(1, 10, 10, 1):
            pass
        records = records[4:]
    add(engine, 1, 10, [], records)
    add(engine, 2, 20, [], [record(9), record(CHUNKS + 9)])
    assert engine.last_oid() == 9 and engine.measure()[0] == 3
    assert engine.load(CHUNKS + 2, 11)[0] == 10 and len(all_records(engine)[0]) == 7
    for max_rows in range(1, 9):
        found = [r[:2] for r in all_records(engine, max_rows=max_rows, top=MAX_OID)[0]]
        assert found == [(3, 10), (7, 10), (9, 20)]
    add(engine, 3, 30, [], [record(CHUNKS + 1, None), record(CHUNKS + 2, None, data_tid=10)])
    assert [r[:2] for r in all_records(engine, 20, top=MAX_OID)[0]] == [(9, 20), (CHUNKS + 1, 30)]
    engine.truncate(10, 30)
    clean(engine)
    assert engine.measure()[0] == 0


def test_last_revisions_of_all_objects(engine):
    for tid in (10, 20, 30):
        add(engine, tid, tid, [], [record(oid, b'%d' % tid) for oid in range(0, 40, tid // 10)])
    add(engine, 4, 40, [], [record(7, None), record(8, None, data_tid=10)])
    add(engine, 5, 50, [], [record(5, b'part of a blob', encoding=Encoding.CHUNK),
                            record(SCAN_ROWS * 3, b'far away')])
    for before in (10, 11, 25, 40, 41, MAX_ID):
        for partitions, rows in ((1, (0,)), (4, (0, 3))):
            expected = [(oid, engine.load(oid, before)) for oid in (*range(40), SCAN_ROWS * 3)
                        if oid % partitions in rows]
            expected = [(oid, it[0], *it[2:]) for oid, it in expected if it is not None]
            if before == MAX_ID and partitions == 1:
                expected[5] = 5, 50, Encoding.CHUNK, checksum(b'part of a blob'), None, None
            for amounts in ((100, 1 << 20), (7, 1 << 20), (100, 1)):
                found, _ = all_objects(engine, before, Placement(partitions), rows, *amounts)
                assert found == expected


def test_an_object_counts_once_and_again_after_its_removal(engine):
    add(engine, 1, 10, [], [record(5), record(6)])
    add(engine, 2, 20, [], [record(5), record(7)])
    assert engine.measure()[0] == 3
    engine.truncate(20, 20)
    clean(engine)
    assert engine.measure()[0] == 2
    add(engine, 3, 30, [], [record(5), record(7)])
    assert engine.measure()[0] == 3


def test_what_was_collected_does_not_count(engine):
    add(engine, 1, 10, [], [record(5), record(6), record(7)])
    add(engine, 2, 20, [], [record(5, None, encoding=Encoding.COLLECTED), record(6, None)])
    assert engine.measure()[0] == 2


def test_last_revisions_without_what_is_hidden(engine):
    add(engine, 1, 10, [], [record(5), record(6)])
    lock(engine, 2, 20, [], [record(5), record(7)])
    engine.drop(2)
    assert engine.needs_cleaning
    assert [(it.oid, it.tid) for it in all_objects(engine)[0]] == [(5, 10), (6, 10)]


def test_data_of_another_tid(engine):
    add(engine, 1, 10, [], [record(5, b'zipped', encoding=1), record(6, b'of another object')])
    add(engine, 2, 20, [], [record(5, b'between')])
    add(engine, 3, 30, [], [record(5, None, data_tid=10)])
    add(engine, 4, 40, [], [record(5, None, data_tid=30)])       # a chain
    for tid, data_tid in ((30, 10), (40, 30)):
        there = 1, checksum(b'zipped'), b'zipped', data_tid
        assert engine.load(5, tid + 1)[2:] == there
        assert (5, tid, *there) in all_records(engine)[0]
    assert engine.history(5, 100, 10) == [(40, 6), (30, 6), (20, 7), (10, 6)]
    assert engine.load(5, 40)[:2] == (30, 40)


def test_data_that_are_missing_or_point_in_a_circle(engine):
    add(engine, 1, 10, [], [record(5, None, data_tid=3), record(6, None, data_tid=10),
                           record(7, None, data_tid=20), record(8, None)])
    add(engine, 2, 20, [], [record(7, None, data_tid=10), record(8, None, data_tid=10)])
    for oid, tid in (5, 10), (6, 10), (7, 20):
        for read, *args in [(engine.load, oid, 100), (engine.history, oid, 100, 1),
                            (engine.outlines, [(oid, 100)]),
                            (engine.records, tid, oid - 1, 100, Placement(1), (0,), 9, 999),
                            (engine.objects, oid, 100, Placement(1), (0,), 9, 999)]:
            with pytest.raises(BrokenData, match='that this undo restores is missing') as caught:
                read(*args)
            assert caught.value.position == (tid, oid)
    assert engine.load(8, 100)[4:] == (None, 10)
    assert engine.history(8, 100, 1) == [(20, 0)]


def test_data_with_a_data_tid_are_kept_as_they_are(engine):
    add(engine, 1, 10, [], [record(5, b'first')])
    add(engine, 2, 20, [], [record(5, b'second', data_tid=10)])
    assert engine.load(5, 30)[4:] == (b'second', 10)


def test_history(engine):
    for tid in range(10, 20):
        add(engine, tid, tid, [], [record(5, b'x' * tid)])
    assert engine.history(5, 15, 3) == [(14, 14), (13, 13), (12, 12)]
    assert engine.history(5, 10, 3) == [] and engine.history(6, 15, 3) == []
    assert engine.history(5, 15, 0) == []
    assert len(engine.history(5, MAX_ID, MAX_ID)) == 10


@pytest.mark.parametrize('data', [b'', b'\0', bytes(range(256)) * 40, b'x' * (5 << 20)],
                         ids=['empty', 'zero', '10 KiB', '5 MiB'])
def test_data_come_back(database, data):
    engine = database.engine
    text = data[:engine.longest_metadata // 3]
    engine.pend(1, [record(1, data)])
    lock(engine, 1, 10, [metadata(1, user=text, description=text, extension=text)])
    add(engine, 2, 20, [metadata(2, user=text)], [record(2, data)])
    engine.commit()
    engine = database.reopen()
    assert engine.load(1, 100)[4] == engine.load(2, 100)[4] == data
    assert engine.history(1, 100, 1) == [(10, len(data))]
    (first, second), _ = all_transactions(engine)
    assert first[3:6] == (text, text, text) and second[3] == text


def test_the_highest_ids(database):
    engine = database.engine
    engine.pend(MAX_ID, [record(MAX_ID), record(0)])
    engine.prepare_lock(MAX_ID, MAX_ID, MAX_ID, 1)
    lock(engine, MAX_ID, MAX_ID, [metadata(0, MAX_ID)], [], (9999,))
    add(engine, 1, 1, [], [record(MAX_ID, data_tid=MAX_ID), record(1)])
    engine.commit()
    engine = database.reopen()
    assert engine.locked() == [(MAX_ID, MAX_ID, MAX_ID, (9999,))]
    assert engine.last_tid() == engine.tid_of(MAX_ID) == MAX_ID
    assert engine.last_oid() == 1                       # MAX_ID would be a chunk of a blob
    assert engine.load(MAX_ID, MAX_ID)[:2] == (1, MAX_ID)
    assert engine.load(MAX_ID, MAX_ID + 1)[:2] == (MAX_ID, None)
    assert engine.history(MAX_ID, MAX_ID + 1, 5) == [(MAX_ID, 4), (1, 4)]
    assert [r[:2] for r in all_records(engine, max_rows=1)[0]] == [
        (1, 1), (MAX_ID, 1), (0, MAX_ID), (MAX_ID, MAX_ID)]
    transactions, _ = all_transactions(engine, max_rows=1)
    assert [t[:2] + t[-1:] for t in transactions] == [(MAX_ID, MAX_ID, (0, MAX_ID))]
    assert engine.records(MAX_ID, MAX_ID, MAX_ID + 1, Placement(1), (0,), 9, 99) == ([], None)
    assert engine.find(MAX_ID, MAX_ID)
    engine.drop(MAX_ID)
    assert engine.last_tid() == 1 and engine.current(MAX_ID) == 1
    clean(engine)
    assert engine.last_oid() == 1 and len(all_records(engine)[0]) == 2


def test_measure(database):
    engine = database.engine
    add(engine, 1, 10, [], [record(oid) for oid in range(50, 100)])
    engine.commit()
    add(engine, 2, 20, [], [record(oid) for oid in range(25, 75)])
    engine.pend(3, [record(oid) for oid in (0, 0, 50, 200)])
    engine.commit()
    assert engine.measure()[0] == 75
    lock(engine, 3, 30)
    assert engine.measure()[0] == 77
    engine.commit()
    objects, size = database.reopen().measure()
    assert objects == 77 and size > 0


# -- iterations -----------------------------------------------------------------------------
def filled(engine):
    for tid in range(100, 160):
        oids = range(tid % 7, 40, 7)
        add(engine, tid * 2, tid, [metadata(*oids, extension=b'x' * 100)],
                   [record(oid, b'%d' % oid * 10) for oid in oids])


@pytest.mark.parametrize('partitions, rows, max_rows, max_bytes', [
    (1, (0,), 1, 1 << 20), (1, (0,), 100, 333), (5, (0, 1, 2, 3, 4), 7, 1 << 20),
    (5, (0, 1, 2, 3, 4), 100, 1), (5, (3,), 1, 1 << 20), (5, (3,), 1000, 1 << 20),
    (5, (4, 1), 7, 1 << 20), (5, (4, 1), 100, 1), (12, (0, 5, 11), 100, 333),
    (3, (), 1, 1 << 20), (3, (7,), 7, 1 << 20)])
def test_iterations_in_chunks(engine, partitions, rows, max_rows, max_bytes):
    filled(engine)
    records, _ = all_records(engine, 110, 140, Placement(partitions), rows, max_rows, max_bytes)
    assert [(tid, oid) for oid, tid, *_ in records] == [
        (tid, oid) for tid in range(110, 140) for oid in range(tid % 7, 40, 7)
        if oid % partitions in rows]
    assert all(data == b'%d' % oid * 10 for oid, _, _, _, data, _ in records)
    transactions, _ = all_transactions(engine, 110, 140, Placement(partitions), rows, max_rows,
                                       max_bytes)
    assert [t[:2] for t in transactions] == [
        (tid, tid * 2) for tid in range(110, 140) if tid % partitions in rows]


def test_chunks_are_as_large_as_asked(engine):
    add(engine, 1, 10, [], [record(oid, b'x' * 1000) for oid in range(50)])
    for tid in range(20, 70):
        add(engine, tid, tid, [metadata(extension=b'x' * 1000)], [])
    assert len(engine.records(0, None, 100, Placement(1), (0,), 20, 1 << 20)[0]) == 20
    assert 4 <= len(engine.records(0, None, 100, Placement(1), (0,), 20, 4900)[0]) <= 5
    assert len(engine.records(0, None, 100, Placement(1), (0,), 20, 1)[0]) == 1
    assert len(engine.transactions(0, 100, Placement(1), (0,), 20, 1 << 20)[0]) == 20
    assert 4 <= len(engine.transactions(0, 100, Placement(1), (0,), 20, 4900)[0]) <= 5
    assert len(engine.transactions(0, 100, Placement(1), (0,), 20, 1)[0]) == 1


def test_records_go_on_within_a_tid(engine):
    filled(engine)
    first = engine.records(110, None, 111, Placement(1), (0,), 100, 1 << 20)[0]
    middle = first[2][0]
    assert engine.records(110, middle, 111, Placement(1), (0,), 100, 1 << 20)[0] == first[3:]
    assert engine.records(110, MAX_ID, 111, Placement(1), (0,), 100, 1 << 20) == ([], None)
    assert engine.records(111, None, 111, Placement(1), (0,), 100, 1 << 20) == ([], None)
    assert engine.transactions(111, 111, Placement(1), (0,), 100, 1 << 20) == ([], None)
    assert engine.transactions(111, 0, Placement(1), (0,), 100, 1 << 20) == ([], None)


def test_a_call_steps_over_so_many_rows_only(engine, monkeypatch):
    most = 500
    monkeypatch.setattr('neo.storage.engine.sql.sql_reads.SCAN_ROWS', most)
    monkeypatch.setattr('neo.simulation.engine.memory_reads.SCAN_ROWS', most)
    count = most * 2 + 10
    add(engine, 1, 10, [], [record(2 * oid, b'') for oid in range(count)])
    add(engine, 2, 2 * count, [metadata(tid=2 * tid) for tid in range(1, count)], [
        record(2 * count + 1, b'')])
    found, after = engine.records(0, None, MAX_ID, Placement(2), (1,), 10, 1000)
    assert found == [] and after > (10, most - 1)
    records, calls = all_records(engine, placement=Placement(2), rows=(1,))
    assert [r[:2] for r in records] == [(2 * count + 1, 2 * count)]
    assert 3 <= calls <= 4
    found, after = engine.transactions(0, MAX_ID, Placement(2), (1,), 10, 1000)
    assert found == [] and after >= most
    found, calls = all_transactions(engine, placement=Placement(2), rows=(1,))
    assert found == [] and 3 <= calls <= 4


# -- what is asked of many objects ---------------------------------------------------------------
def test_current_tids(engine):
    add(engine, 10, 10, [], [record(5, b'5'), record(7, b'x' * 10_000)])
    add(engine, 20, 20, [], [record(5, None), record(8, b'8')])
    assert engine.currents([]) == [] and engine.currents([8, 5, 6, 7, 5]) == [20, 20, None, 10, 20]
    engine.truncate(20, 30)
    assert engine.currents([8, 5, 6, 7]) == [None, 10, None, 10]


def test_sizes(engine):
    many = SCAN_ROWS + 2
    add(engine, 1, 10, [], [record(oid, b'x') for oid in range(many)])
    add(engine, 2, 20, [], [record(0, None), record(2, None, data_tid=10), record(CHUNKS),
                            record(4, bytes(5000), data_tid=10), record(1, bytes(295_000)),
                            record(3, bytes(5000))])
    add(engine, 3, 30, [], [record(0)])
    for partition, last in enumerate([3 * POINTER_SIZE, 300_000]):
        sums = {10: 0, 20: 0}
        position = 0, None
        while position:
            page, position = engine.sizes(*position, 30, Placement(2, 1), [partition])
            for tid, size in page:
                sums[tid] += size
        assert sums == {10: many // 2, 20: last}


def test_small_objects(engine):
    add(engine, 1, 10, [], [record(5, b'first', encoding=1), record(6, b'x' * 4097),
                            record(7, b'x' * 4096), record(8, b'')])
    add(engine, 2, 20, [], [record(5, b'second'), record(8, None)])
    add(engine, 3, 30, [], [record(5, None, data_tid=10)])
    assert engine.small([], 40) == []
    assert sorted(engine.small([8, 6, 5, 4, 7], 20)) == [
        (5, 10, 20, 1, checksum(b'first'), b'first'),
        (7, 10, None, 0, checksum(b'x' * 4096), b'x' * 4096), (8, 10, 20, 0, checksum(b''), b'')]
    # A deletion, and one whose data are elsewhere.
    assert [found[:3] for found in engine.small([5, 7, 8], MAX_ID)] == [(7, 10, None)]
    assert engine.small([5], 21) == [(5, 20, 30, 0, checksum(b'second'), b'second')]
    assert engine.small([5], 10) == []
    engine.truncate(30, 40)
    assert engine.small([5], 40) == [(5, 20, None, 0, checksum(b'second'), b'second')]


def test_outlines(engine):
    add(engine, 1, 10, [], [record(5, b'first', encoding=1), record(6, b'x' * 10_000)])
    add(engine, 2, 20, [], [record(5, None), record(6, b'')])
    add(engine, 3, 30, [], [record(5, None, data_tid=10), record(6, None, data_tid=10)])
    assert engine.outlines([]) == []
    assert engine.outlines([(6, 30), (5, 10), (5, 20), (5, 30), (4, MAX_ID), (5, MAX_ID),
                            (6, MAX_ID), (5, 20)]) == [
        (20, 0, checksum(b''), True),
        None,
        (10, 1, checksum(b'first'), True),
        (20, 0, checksum(None), False),
        None,
        (30, 1, checksum(b'first'), True),
        (30, 0, checksum(b'x' * 10_000), True),
        (10, 1, checksum(b'first'), True)]


def test_many_that_are_asked_for_at_once(engine):
    oids = list(range(1 << 60, (1 << 60) + 2 * KEYS + 1))
    add(engine, 1, 10, [], [record(oids[0]), record(oids[-1])])
    assert engine.currents(oids) == [10] + [None] * (len(oids) - 2) + [10]
    found = engine.outlines([(oid, MAX_ID) for oid in oids])
    assert [outline and outline.tid for outline in found] == engine.currents(oids)


def test_outlines_of_what_was_truncated(engine):
    for tid in 10, 20, 30:
        add(engine, tid, tid, [], [record(5, b'%d' % tid)])
    add(engine, 31, 31, [], [record(6, b'6')])
    engine.truncate(20, 31)
    found = engine.outlines([(6, MAX_ID), (5, MAX_ID), (5, 10)])
    assert [outline and outline.tid for outline in found] == [None, 10, None]


def test_earlier_transactions(engine):
    assert engine.earlier(MAX_ID, 1) is None
    for tid in 10, 20, 30:
        add(engine, tid, tid, [metadata()])
    assert [engine.earlier(MAX_ID, count) for count in (1, 2, 3, 4)] == [30, 20, 10, 10]
    assert engine.earlier(30, 1) == 20 and engine.earlier(10, 1) is None


def test_a_chain_of_undos_that_was_read_leads_elsewhere_after_a_truncation(engine):
    add(engine, 1, 1, [], [record(5, b'first')])
    for data in None, b'second':
        add(engine, 2, 2, [], [record(5, data, data_tid=None if data else 1)])
        for tid in range(3, 20):
            add(engine, tid, tid, [], [record(5, None, data_tid=tid - 1)])
        assert engine.load(5, MAX_ID)[4] == (data or b'first')
        engine.truncate(2, 19)


def test_what_users_write_is_no_sql(engine):
    text = b"'); DROP TABLE obj; -- \\' \" %s ? \0 \xbf'"
    add(engine, 1, 1, [metadata(5)._replace(status="'", user=text, description=text)],
        [record(5, text)])
    (found,), _ = all_transactions(engine)
    assert found[2:5] == ("'", text, text) and engine.load(5, MAX_ID)[4] == text
