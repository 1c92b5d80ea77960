"""A part of the history is made what it is in another database."""
import random

import pytest

from neo.cluster.placement import Placement
from neo.protocol.checksum import checksum
from neo.protocol.types import MAX_ID, Pack, StoredMetadata, StoredRecord
from neo.storage.engine.columns import split
from neo.storage.engine.interface import UNREADABLE_TTID, BrokenData
from neo.storage.engine.mysql.mysql import MysqlEngine

from .samples import add, all_records, all_transactions, lock, metadata, pack_all, record

PARTITIONS = 3
PLACEMENT = Placement(PARTITIONS)
SIZES = 0, 1, 100, 5000             # the last one does not stand with its row


def copy(source, target, rows, start=0, stop=MAX_ID, max_rows=4):
    """As storages do it: chunk by chunk."""
    after = start, None
    while after is not None:
        records, next = source.records(*after, stop, PLACEMENT, rows, max_rows, 1 << 20)
        before = after[0], -1 if after[1] is None else after[1]
        target.replace_records(before, next or (stop - 1, MAX_ID), PLACEMENT, rows, *split(records))
        after = next
    while start is not None:
        found, next = source.transactions(start, stop, PLACEMENT, rows, max_rows, 1 << 20)
        target.replace_transactions(start, next or stop, PLACEMENT, rows, found)
        start = next


def content(engine, rows=range(PARTITIONS)):
    return (all_records(engine, placement=PLACEMENT, rows=rows)[0],
            all_transactions(engine, placement=PLACEMENT, rows=rows)[0])


def fill(engine, seed, tids, pointers=.3):
    rnd = random.Random(seed)
    for tid in tids:
        oids = rnd.sample(range(12), rnd.randrange(1, 5))
        records = []
        for oid in oids:
            tids_of = [it.tid for it in engine.history(oid, MAX_ID, 9)]
            if tids_of and rnd.random() < pointers:
                records.append(record(oid, None, data_tid=rnd.choice(tids_of)))
            elif rnd.random() < .2:
                records.append(record(oid, None))
            else:
                records.append(record(oid, rnd.randbytes(rnd.choice(SIZES))))
        add(engine, 1000 + tid, tid, [metadata(*oids)], records)
    engine.commit()


@pytest.mark.parametrize('seed', [1, 2, 7])
def test_whatever_is_there_becomes_what_is_elsewhere(databases, seed):
    source, target = databases(), databases()
    fill(source, seed, range(10, 40))
    fill(target, seed if seed % 2 else -seed, range(10, 30 + seed))
    copy(source, target, range(PARTITIONS))
    target.commit()
    assert content(target) == content(source)
    assert target.measure()[0] == source.measure()[0]
    assert [target.load(oid, MAX_ID) for oid in range(12)] == [
        source.load(oid, MAX_ID) for oid in range(12)]
    assert target.tid_of(1010) == source.tid_of(1010) == 10


def test_more_rows_than_one_statement_inserts(databases):
    source, target = databases(), databases()
    for tid in range(10, 130):
        add(source, 1000 + tid, tid, [metadata(tid)], [record(tid, b'%d' % tid)])
    many = [record(oid, b'new %d' % oid) for oid in range(60, 190)]
    source.pend(2000, [record(it.oid, b'old') for it in many])
    source.pend(2000, many)
    add(source, 2000, 200, [metadata(*range(60, 190))])
    add(source, 2001, 201, [metadata(*range(60, 190))], many)
    source.commit()
    copy(source, target, range(PARTITIONS), max_rows=1000)
    target.commit()
    assert content(target) == content(source)
    assert [it.oid for it in content(target)[0] if it.tid >= 200] == 2 * [*range(60, 190)]
    assert target.load(70, 201)[4] == b'new 70'
    assert target.measure()[0] == 180


def test_other_rows_and_other_tids_stay(databases):
    source, target = databases(), databases()
    fill(source, 1, range(10, 40), 0)
    fill(target, 2, range(10, 40), 0)
    before = content(target)
    copy(source, target, [1], 20, 30)
    for here, there, former in zip(content(target), content(source), before):
        for it in former:
            inside = 20 <= it.tid < 30 and getattr(it, 'oid', it.tid) % PARTITIONS == 1
            assert (it in here) == (not inside or it in there)
        assert all(it in here for it in there
                   if 20 <= it.tid < 30 and getattr(it, 'oid', it.tid) % PARTITIONS == 1)


def test_what_is_locked_later_is_not_touched(databases):
    source, target = databases(), databases()
    fill(source, 1, range(10, 20))
    lock(target, 77, 25, [metadata(1)], [record(1, b'later')], (1,))
    copy(source, target, range(PARTITIONS), 0, 20)
    target.unlock(77)
    assert target.load(1, MAX_ID)[4] == b'later'


def test_what_was_dropped_comes_back(databases):
    """It had been locked here, and was told by others."""
    source, target = databases(), databases()
    for engine in source, target:
        lock(engine, 1010, 10, [metadata(1)], [record(1, b'data')], (1,))
    source.unlock(1010)
    target.drop(1010)
    target.commit()
    assert target.load(1, MAX_ID) is None
    copy(source, target, range(PARTITIONS))
    assert content(target) == content(source) and not target.needs_cleaning


def written(engine):
    """MariaDB estimates sizes in the background, so its changed rows are counted instead."""
    if isinstance(engine, MysqlEngine):
        return list(engine._server.execute(
            "SHOW SESSION STATUS WHERE Variable_name RLIKE '^Handler_(write|update|delete)$'"))
    return engine.measure()


def test_nothing_is_written_where_all_is_equal(databases):
    source, target = databases(), databases()
    for engine in source, target:
        fill(engine, 1, range(10, 40))
    used = written(target)
    copy(source, target, range(PARTITIONS))
    target.commit()
    assert written(target) == used


def test_what_others_know_to_be_told(database):
    engine = database.engine
    lock(engine, 77, 25, [metadata(1)], [record(1, b'data')], (1, 2))
    engine.unlock(77)
    engine.raise_told([(0, 7), (1, 30), (2, 20)])
    assert engine.told() == [(0, 7), (1, 30), (2, 25)]
    engine.commit()
    assert database.reopen().told() == [(0, 7), (1, 30), (2, 25)]


# -- removing -------------------------------------------------------------------------------
def removed(engine, rows, amount):
    """How many calls that took."""
    calls, after, start = 0, (0, -1), 0
    while after is not None:
        after = engine.remove_records(after, PLACEMENT, rows, amount)
        calls += 1
    while start is not None:
        start = engine.remove_transactions(start, PLACEMENT, rows, amount)
        calls += 1
    return calls


@pytest.mark.parametrize('rows, amount', [
    ((1,), 1), ((0, 2), 7), ((0, 2), 1000), ((0, 1, 2), 2)])
def test_rows_are_removed(databases, rows, amount):
    engine, others = databases(), [row for row in range(PARTITIONS) if row not in rows]
    fill(engine, 1, range(10, 40))
    before = content(engine, others)
    oids = {record.oid for record in before[0]}
    assert (removed(engine, rows, amount) <= 3) == (amount == 1000)
    engine.commit()
    assert content(engine, rows) == ([], [])
    assert content(engine, others) == before
    assert engine.measure()[0] == len(oids)
    assert [engine.load(oid, MAX_ID) is not None for oid in range(12)] == [
        oid in oids for oid in range(12)]


def test_what_was_removed_can_be_copied_again(databases):
    source, target = databases(), databases()
    for engine in source, target:
        fill(engine, 3, range(10, 40))
    removed(target, (0, 1), 5)
    copy(source, target, (0, 1))
    assert content(target) == content(source)
    assert target.measure()[0] == source.measure()[0]


@pytest.mark.long
def test_data_that_are_where_it_is_pointed_to_are_there_once(databases):
    source, target = databases(), databases()
    data = bytes(1 << 20)
    add(source, 1010, 10, [metadata(1)], [record(1, data)])
    for tid in range(11, 19):
        add(source, 1000 + tid, tid, [metadata(1)], [record(1, None, data_tid=tid - 1)])
    copy(source, target, range(PARTITIONS))
    assert content(target) == content(source)
    assert target.load(1, MAX_ID)[2:] == source.load(1, MAX_ID)[2:]
    if target.description.startswith('SQLite'):     # others estimate the size of a database
        assert len(target.load(1, MAX_ID)[4]) <= target.measure()[1] < 2 * len(data)


def test_data_that_are_nowhere_else_stay(databases):
    source, target = databases(), databases()
    add(source, 1005, 5, [], [record(2, None)])
    add(source, 1010, 10, [metadata(1)], [record(1, b'data', data_tid=5), record(2, None,
                                                                                data_tid=5)])
    assert pack_all(source, Pack(5, 10, 0)) == 1
    copy(source, target, range(PARTITIONS))
    assert content(target) == content(source)
    assert target.load(1, MAX_ID)[4] == b'data'
    copy(source, target, range(PARTITIONS))
    assert content(target) == content(source)


def test_a_transaction_with_tids_of_its_own_is_found_by_what_is_left_of_it(databases):
    source, target = databases(), databases()
    for engine, tids in (source, (10, 12)), (target, (10, 12, 13)):
        lock(engine, 1000, 15, [metadata(tid=tid) for tid in tids])
        engine.unlock(1000)
    assert target.tid_of(1000) == 13
    copy(source, target, range(PARTITIONS))
    assert target.tid_of(1000) == 12


def test_metadata_that_are_broken_everywhere_are_not_missed(databases):
    """Whoever asks for them is told so, until a copy is found that is whole."""
    engine = databases()
    fill(engine, 1, range(10, 20))
    before, wanted = all_transactions(engine)[0], (15, 16, PLACEMENT, (15 % PARTITIONS,))
    for _ in range(2):
        engine.replace_transactions(*wanted, [
            StoredMetadata(15, UNREADABLE_TTID, '', b'', b'', b'', ())])
        engine.commit()
        with pytest.raises(BrokenData) as caught:
            engine.transactions(*wanted, 1, 1)
        assert caught.value.position == (15, None)
    engine.replace_transactions(*wanted, [it for it in before if it.tid == 15])
    assert all_transactions(engine)[0] == before


def test_revisions_are_listed_found_missing_and_discarded(engine):
    add(engine, 1001, 1, [metadata(1, 2, 3)],
        [record(1, b'small'), record(2, bytes(5000)), record(3, b'stays')])
    add(engine, 1002, 2, [metadata(2)], [record(2, b'later')])
    lock(engine, 1003, 3, [metadata(3)], [record(3, b'dropped')])
    engine.drop(1003)
    assert engine.revisions((1, -1), 2, 9) == [(1, 1), (2, 1), (2, 2)]
    assert engine.revisions((2, 1), MAX_ID, 2) == [(2, 2), (3, 1)]
    keys = [(1, 1), (1, 2), (2, 1), (3, 3), (4, 1)]
    assert engine.missing(keys) == [1, 3, 4]
    assert engine.load(1, MAX_ID)
    engine.discard([(1, 1), (2, 1), (4, 1)])
    engine.commit()
    assert engine.missing(keys) == [0, 1, 2, 3, 4] and engine.load(1, MAX_ID) is None
    assert engine.load(2, MAX_ID)[4] == b'later' and engine.measure()[0] == 2


@pytest.mark.parametrize('count', [49, 50, 123])
def test_a_page_of_small_records(engine, count):
    records = [StoredRecord(oid, 1 + oid // 7, oid % 2, checksum(b'%d' % oid), b'%d' % oid, None)
               for oid in range(count)]
    engine.replace_records((0, -1), (99, MAX_ID), PLACEMENT, range(PARTITIONS), records)
    engine.commit()
    assert content(engine)[0] == records and engine.measure()[0] == count
