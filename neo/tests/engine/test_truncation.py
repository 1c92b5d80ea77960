"""All above a tid is removed: for who reads in one step, and from the database in slices."""
import pytest

from neo.protocol.types import MAX_ID, RowTid
from neo.storage.engine.interface import BrokenData

from .samples import add, all_records, clean, everything, lock, metadata, record


def fill(engine, tids=range(10, 60, 10)):
    for tid in tids:
        add(engine, 1000 + tid, tid, [metadata(1, tid)], [record(1, b'%d' % tid), record(tid)])
    engine.commit()


def without(engine):
    """What is there, but for what is left to be cleaned."""
    return {name: value for name, value in everything(engine).items() if name != 'told'}


@pytest.mark.parametrize('cleaned', [False, True])
def test_what_is_removed_is_as_if_it_had_not_been(databases, cleaned):
    engine, other = databases(), databases()
    fill(engine)
    fill(other, (10, 20, 30))
    engine.truncate(31, 50)
    assert engine.needs_cleaning and without(engine) == without(other)
    if cleaned:
        assert clean(engine, 1) > 2
        assert engine.measure()[0] == other.measure()[0]
    assert without(engine) == without(other)
    assert engine.current(1) == 30 and engine.load(1, MAX_ID)[:2] == (30, None)
    assert engine.load(40, MAX_ID) is None and engine.tid_of(1040) is None
    assert not engine.find(31, MAX_ID) and engine.last_tid() == 30
    for database in engine, other:
        add(database, 2000, 70, [metadata(1)], [record(1, b'new')])
    assert without(engine) == without(other)
    assert engine.load(1, 60)[:2] == (30, 70)


def test_it_is_durable_with_the_commit_and_not_before(database):
    engine = database.engine
    fill(engine)
    before = everything(engine)
    engine.truncate(31, 50)
    removed = everything(engine)
    engine = database.reopen()
    assert everything(engine) == before and not engine.needs_cleaning
    engine.truncate(31, 50)
    engine.commit()
    engine.clean(1)
    engine = database.reopen()
    assert everything(engine) == removed
    clean(engine)
    engine.commit()
    assert everything(database.reopen()) == removed


def test_what_was_told_stays_told(engine):
    add(engine, 1, 10, [metadata(1)], [record(1)])
    lock(engine, 2, 20, [metadata(1)], [record(1)], (3,))
    engine.unlock(2)
    engine.truncate(11, 20)
    clean(engine)
    assert engine.told() == [RowTid(3, 20)]


def test_once_more_and_further(engine):
    fill(engine)
    lock(engine, 1, 70, [metadata(1)], [record(1, b'dropped')])
    engine.drop(1)
    engine.truncate(41, 50)
    engine.truncate(21, 70)
    assert engine.current(1) == 20
    clean(engine)
    assert not engine.needs_cleaning
    assert [tid for _, tid, *_ in all_records(engine)[0]] == [10, 10, 20, 20]


def test_an_import_is_cut_in_the_middle(engine):
    lock(engine, 1, 30, [metadata(1, tid=tid) for tid in (10, 20, 30)],
         [record(1, b'%d' % tid, tid) for tid in (10, 20, 30)])
    engine.unlock(1)
    engine.truncate(21, 30)
    assert engine.load(1, MAX_ID)[0] == engine.last_tid() == 20
    clean(engine)
    assert engine.tid_of(1) == 20
    assert engine.load(1, MAX_ID)[0] == 20


def test_what_was_told_is_lowered_for_another_history(database):
    engine = database.engine
    for ttid, tid, rows in (1, 10, (0, 3)), (2, 20, (1, 3)), (3, 30, (2,)):
        lock(engine, ttid, tid, [metadata(1)], [record(ttid)], rows)
        engine.unlock(ttid)
    engine.truncate(16, 30)
    engine.lower_told(15)
    engine.commit()
    lowered = [RowTid(0, 10), RowTid(1, 15), RowTid(2, 15), RowTid(3, 15)]
    assert engine.told() == lowered
    engine = database.reopen()
    assert engine.told() == lowered
    clean(engine)
    lock(engine, 4, 18, [metadata(1)], [record(4)], (2,))
    engine.unlock(4)
    engine.commit()
    assert database.reopen().told() == [*lowered[:2], RowTid(2, 18), RowTid(3, 15)]


def test_what_is_hidden_is_known_until_it_is_cleaned(engine):
    fill(engine)
    assert not engine.hides(1, MAX_ID)
    engine.truncate(31, 50)
    assert engine.hides(50, 50) and engine.hides(1, 31)
    assert not engine.hides(1, 30) and not engine.hides(51, 60)
    clean(engine)
    assert not engine.hides(1, MAX_ID)


def test_the_last_one_up_to_a_tid(engine):
    fill(engine)
    engine.truncate(31, 40)
    assert [engine.last_tid(tid) for tid in (9, 10, 29, 30, 45, 50, MAX_ID)] == [
        0, 10, 20, 30, 30, 50, 50]


@pytest.mark.parametrize('first', [21, 31])
def test_a_truncation_absorbs_an_earlier_one_that_is_not_cleaned_yet(database, first):
    engine = database.engine
    fill(engine)
    engine.truncate(31, 40)
    engine.truncate(first, 50)
    engine.commit()
    engine = database.reopen()
    assert engine.current(1) == engine.last_tid() == first - 1
    clean(engine)
    assert engine.current(1) == engine.last_tid() == first - 1


@pytest.mark.parametrize('database', ['sqlite'], indirect=True)
def test_a_cached_chain_of_undos_does_not_lead_through_removed_revisions(engine):
    add(engine, 1, 1, [metadata(1)], [record(1)])
    for tid in range(2, 10):
        add(engine, tid, tid, [metadata(1)], [record(1, None, data_tid=tid - 1)])
    assert engine.load(1, MAX_ID)
    engine.truncate(5, 5)
    with pytest.raises(BrokenData):
        engine.load(1, MAX_ID)
