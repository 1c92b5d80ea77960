"""What a pack removes, and what it leaves."""
import random

import pytest

from neo.cluster.placement import Placement
from neo.protocol.types import MAX_ID, Encoding, Pack
from neo.storage.engine.interface import BrokenData
from neo.storage.engine.sqlite.sqlite import SqliteEngine

from .samples import (add, all_objects, all_records, all_transactions, clean, metadata, pack_all,
                      pack_changes, record)

COLLECTED = 'collected'
LARGE = b'x' * 9000
HUGE = b'x' * 200_000                   # costs as much as some revisions


def write(engine, oid, *revisions):
    """(tid, data); an int is the tid of the data."""
    for tid, data in revisions:
        it = (record(oid, None, encoding=int(Encoding.COLLECTED)) if data is COLLECTED
              else record(oid, None, data_tid=data) if type(data) is int else record(oid, data))
        add(engine, 1000 * oid + tid, tid, records=[it])


def tids(engine, oid):
    return [it.tid for it in reversed(engine.history(oid, MAX_ID, 100))]


def test_what_is_not_current_then_or_later_goes(engine):
    write(engine, 1, (10, b'a'), (20, b'b'), (30, b'c'), (40, b'd'))
    write(engine, 2, (11, b'a'))
    write(engine, 3, (41, b'a'), (51, b'b'))
    before = {(oid, tid): engine.load(oid, tid) for oid in (1, 2, 3) for tid in range(31, 60)}
    assert pack_all(engine, Pack(30, 60, 60)) == 2
    assert [tids(engine, oid) for oid in (1, 2, 3)] == [[30, 40], [11], [41, 51]]
    assert {key: engine.load(*key) for key in before} == before
    assert engine.load(1, 30) is None


def test_deletions_go_and_what_they_have_deleted(engine):
    write(engine, 1, (10, b'a'), (20, None))
    write(engine, 2, (11, b'a'), (21, None), (50, b'b'))
    write(engine, 3, (12, b'a'), (40, None))
    after, removed, oids, _ = engine.pack((0, 0), Pack(30, 60, 60), Placement(1), (0,), 100)
    assert (after, removed, sorted(oids)) == (None, 4, [1, 2])
    assert [tids(engine, oid) for oid in (1, 2, 3)] == [[], [50], [12, 40]]
    assert engine.current(1) is None and engine.measure()[0] == 2


def test_nothing_is_left_of_what_was_collected(engine):
    """But for that it was, until a pack is later: who was away has to hear of it."""
    write(engine, 1, (10, b'a'), (40, b'b'), (50, COLLECTED))
    write(engine, 2, (11, b'a'), (41, b'b'), (70, COLLECTED))
    assert pack_all(engine, Pack(30, 60, 60)) == 2
    assert [tids(engine, oid) for oid in (1, 2)] == [[50], [11, 41, 70]]
    assert pack_all(engine, Pack(55, 80, 80)) == 3
    assert [tids(engine, oid) for oid in (1, 2)] == [[], [70]]


def test_what_is_collected_stays_while_something_may_refer_to_it(engine):
    """It may come back, until somebody has looked at all that was written up to then."""
    write(engine, 1, (10, b'a'), (20, b'b'), (30, COLLECTED))
    write(engine, 2, (11, b'a'), (31, COLLECTED), (41, 11))
    write(engine, 3, (12, b'a'), (32, COLLECTED), (62, 12))
    write(engine, 4, (13, b'a'), (23, COLLECTED), (43, None))
    before = {(oid, tid): engine.load(oid, tid)[:-1] for oid in (1, 2, 3) for tid in (30, 70)}
    assert pack_all(engine, Pack(50, 60, 25), amount=1) == 1 + 2 + 0 + 3
    assert [tids(engine, oid) for oid in (1, 2, 3, 4)] == [[20, 30], [41], [12, 32, 62], []]
    assert engine.load(3, 70)[:-1] == before[3, 70] and engine.load(1, 30)[:-1] == before[1, 30]
    assert pack_all(engine, Pack(50, 60, 25)) == 0
    assert pack_all(engine, Pack(50, 60, 60)) == 2 + 2
    assert [tids(engine, oid) for oid in (1, 2, 3, 4)] == [[], [41], [62], []]
    assert engine.load(3, 70)[2:-1] == before[3, 70][2:]


def test_who_has_pointed_to_data_that_go_has_them_itself(engine):
    write(engine, 1, (10, LARGE), (20, b'b'), (30, 10), (40, 30), (50, 20), (60, 40), (70, 10))
    loads = {tid: engine.load(1, tid + 1) for tid in (40, 50, 60, 70)}
    assert pack_all(engine, Pack(45, 80, 80), amount=1) == 3
    for tid, (*rest, data_tid) in loads.items():
        assert engine.load(1, tid + 1) == (*rest, 40 if tid == 60 else None)
    assert tids(engine, 1) == [40, 50, 60, 70]


@pytest.mark.parametrize('amount', [1, 100])
def test_an_undo_still_points_to_a_deletion_after_packs(engine, amount):
    write(engine, 1, (10, None), (20, b'a'), (30, 10), (40, b'b'), (50, 30), (60, 50))
    before = {tid: engine.load(1, tid + 1) for tid in (50, 60)}
    for packed in 10, 35, 45, 55:
        pack_all(engine, Pack(packed, 60, 0), amount=amount)
        assert {tid: engine.load(1, tid + 1) for tid in before} == before
    assert tids(engine, 1) == [50, 60]
    assert all_objects(engine, 51)[0] == [(1, 50, *before[50][2:])]


def test_a_pack_does_not_turn_an_undo_of_lost_data_into_a_deletion(engine):
    write(engine, 1, (20, b'b'), (30, 10), (40, b'c'), (50, 30))
    for packed in 25, 35, 55:
        pack_all(engine, Pack(packed, 60, 0))
        with pytest.raises(BrokenData):
            engine.load(1, MAX_ID)


def test_an_older_release_has_packed_a_deletion_without_a_mark(engine):
    write(engine, 1, (30, 10), (50, 30))
    write(engine, 2, (51, 11))
    write(engine, 3, (32, 22))
    engine.unmarked_pack = Pack(20, 40, 0)
    assert engine.load(1, MAX_ID)[4:] == (None, 30)
    for oid in 2, 3:
        with pytest.raises(BrokenData):
            engine.load(oid, MAX_ID)


def test_a_slice_costs_the_same_however_many_revisions_an_object_has(tmp_path):
    def steps(revisions):
        engine, count = SqliteEngine(str(tmp_path / ('%d.sqlite' % revisions))), []
        write(engine, 1, *[(tid, LARGE) for tid in range(1, revisions + 1)])
        engine._connection.set_progress_handler(lambda: count.append(1), 1)
        assert engine.pack((0, 0), Pack(revisions, revisions, revisions), Placement(1), (0,),
                           1).removed == 1
        engine.close()
        return len(count)
    assert steps(300) < 1.5 * steps(10)


def test_a_slice_that_large_data_have_ended_early_is_gone_on_with(engine):
    write(engine, 1, *[(tid, HUGE) for tid in range(1, 9)])
    assert pack_all(engine, Pack(8, 8, 8), amount=3) == 7
    assert tids(engine, 1) == [8]


def test_other_rows_and_what_was_dropped_are_not_looked_at(engine):
    write(engine, 1, (10, b'a'), (20, b'b'))
    write(engine, 2, (11, b'a'), (21, b'b'))
    write(engine, 4, (12, b'a'))
    write(engine, 7, (13, b'a'))
    engine.truncate(30, 40)
    engine.lock(77, 50, 50, (0,), (), [
        record(4, b'c'), record(7, None, encoding=int(Encoding.COLLECTED))])
    engine.drop(77)
    assert pack_all(engine, Pack(60, 60, 60), Placement(3), (1,)) == 1
    assert [tids(engine, oid) for oid in (1, 2, 4, 7)] == [[20], [11, 21], [12], [13]]


def test_a_deletion_that_was_truncated_takes_nothing(engine):
    """Not even before it is cleaned."""
    write(engine, 1, (10, b'a'), (20, COLLECTED))
    write(engine, 2, (11, b'a'), (21, None))
    write(engine, 3, (12, b'a'), (22, b'b'))
    engine.truncate(15, 30)
    assert pack_all(engine, Pack(40, 40, 40)) == 0
    clean(engine)
    assert [tids(engine, oid) for oid in (1, 2, 3)] == [[10], [11], [12]]


def seeds(count):
    """Run a test with `count` seeds in memory and on SQLite, and with one on the others."""
    cases = [(name, seed) for name in ('memory', 'sqlite') for seed in range(count)]
    cases += [('mysql', 1), ('files', 2), ('loading', 3)]
    return pytest.mark.parametrize('databases, seed', cases, indirect=['databases'])


@seeds(6)
def test_the_size_of_slices_makes_no_difference(databases, seed):
    engines, rnd = [databases() for _ in range(3)], random.Random(seed)
    for tid in range(1, 80):
        oid = rnd.randrange(8)
        found = tids(engines[0], oid)
        data = rnd.choice([b'%d' % tid, LARGE, None, COLLECTED, *found, *found])
        for engine in engines:
            write(engine, oid, (tid, data))
    pack = Pack(rnd.randrange(20, 60), 70, rnd.randrange(70))
    assert len({pack_all(engine, pack, amount=amount)
                for engine, amount in zip(engines, (1, 3, 1000))}) == 1
    records = [all_records(engine)[0] for engine in engines]
    assert records[0] == records[1] == records[2]
    assert [pack_all(engine, pack) for engine in engines] == [0, 0, 0]


@pytest.mark.long
@seeds(4)
def test_packing_what_has_changed_equals_a_full_scan(databases, seed):
    full, partial = engines = databases(), databases()
    rnd, pack, tid, part = random.Random(seed), Pack(0, 0, 0), 0, (Placement(3), (0, 2))
    for _ in range(8):
        for _ in range(rnd.randrange(1, 30)):
            oid, tid = rnd.randrange(9), tid + 1
            found = [it for it in tids(full, oid) if it > pack.tid]
            data = rnd.choice([b'%d' % tid, b'a', LARGE, None, COLLECTED, *found[-3:]])
            is_dropped = rnd.random() < .1
            for engine in engines:
                write(engine, oid, (tid, data))
                if is_dropped:
                    engine.truncate(tid, tid)
        before, pack = pack, Pack(rnd.randint(pack.tid, tid), tid, rnd.choice(
            [pack.collected, rnd.randint(pack.collected, tid)]))
        keys = {it[:2] for it in all_records(full)[0]}
        pack_all(full, pack, *part)
        emptied = pack_changes(partial, before, pack, *part, rnd.choice([1, 3, 1000]))
        records = all_records(full)[0]
        assert all_records(partial)[0] == records
        assert emptied == {tid for _, tid in keys - {it[:2] for it in records}}
        assert partial.measure()[0] == full.measure()[0]
        assert [partial.load(oid, MAX_ID) for oid in range(9)] == [
            full.load(oid, MAX_ID) for oid in range(9)]


@pytest.mark.long
def test_a_collected_object_with_many_revisions_goes_in_slices(engine):
    engine.lock(1, 1, 1500, (), (), [record(1, tid=tid) for tid in range(1, 1501)])
    engine.unlock(1)
    write(engine, 1, (2000, COLLECTED))
    assert len(pack_changes(engine, Pack(0, 0, 0), Pack(0, 2000, 2000), amount=200)) == 1500
    assert tids(engine, 1) == [2000]


def test_a_later_pack_costs_what_has_changed(tmp_path):
    def steps(objects):
        engine, count = SqliteEngine(str(tmp_path / ('%d.sqlite' % objects))), []
        add(engine, 1, 1, records=[record(oid, LARGE if oid % 2 else b'a')
                                   for oid in range(objects)])
        write(engine, 3, (2, b'b'), (3, LARGE))
        write(engine, 4, (4, COLLECTED))
        engine._connection.set_progress_handler(lambda: count.append(1), 1)
        assert pack_changes(engine, Pack(1, 1, 0), Pack(4, 4, 4)) == {1, 2, 4}
        engine.close()
        return len(count)
    assert steps(1000) < 1.2 * steps(10)


def test_transactions_without_records_can_be_found_and_pruned(engine):
    for tid, oids in (10, [1, 2]), (20, [1]), (30, []), (40, [2]):
        add(engine, tid, tid, [metadata(*oids)], [record(oid) for oid in oids])
    engine.truncate(40, 40)
    assert engine.metadata_tids(10, 40, 2) == [10, 20] and engine.metadata_tids(11, 30, 9) == [20]
    assert sorted(engine.recorded([10, 20, 30, 40], Placement(2), (0,))) == [10, 40]
    engine.prune([20, 25, 30])
    assert [it.tid for it in all_transactions(engine)[0]] == [10]
    assert engine.tid_of(20) is None


@pytest.mark.parametrize('shared', [False, True])
def test_pruned_metadata_leaves_the_files_with_a_shrink(tmp_path, shared):
    engine, rnd = SqliteEngine(str(tmp_path / 'data.sqlite'), shared=shared), random.Random(1)
    gone = sorted(rnd.sample(range(1, 2001), 1600))
    for tid in range(1, 2001):
        user = b'<gone>' if tid in gone else b'<kept>'
        add(engine, tid, tid, [metadata(user=user, description=user * rnd.choice([0, 9, 9, 2000]))])
    engine.commit()
    for part in gone[::2], gone[1::2]:
        engine.prune(part)
        engine.commit()
    while engine.shrink(100):
        engine.commit()
    content = b''.join([it.read_bytes() for it in tmp_path.iterdir() if 'reserve' not in it.name])
    engine.close()
    # SQLite can leave a fragment behind when it moves a row to another page.
    assert content.count(b'<gone>') < 100 and content.count(b'<kept>') >= 400
