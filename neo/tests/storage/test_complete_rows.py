"""Up to where a row that is copied is complete, and what a recovery hears of that."""
import pytest

from neo.protocol.packets import (ClusterStateChanged, Error, Fill, Filled, Identify, RemoveAbove,
                                  RequestTerm, RowsTold, Settle, Store, TableChanged,
                                  TableInForce, Unlock, WriteTable)
from neo.protocol.types import ClusterState, Cut, ErrorCode, NodeKind, RowTid, TableKey

from ..engine import samples
from .filled import (FAR, again, beginning, cells, complete, copied, fill, from_s2, members,
                     put_in_force, with_clients)
from .script import CANDIDATE, CLUSTER_ID, HISTORY, PARTITIONS, TTID, Script, record


@pytest.fixture
def script():
    return with_clients()


def test_a_new_cell_has_nothing(script):
    assert complete(script) == {2: 0, 3: 0}


def test_what_was_readable_has_what_was_told(script):
    script.commit(script.a, script.m, TTID, 100, record(0), record(1))
    script.crash()
    script.m = None
    again(script, 'OUOO')
    assert complete(script) == {0: 0, 2: 0, 3: 0}       # the unlock was not durable
    assert script.engine.load(0, FAR) is None


def test_what_was_told_and_committed(script):
    script.commit(script.a, script.m, TTID, 100, record(0), record(1))
    script.a.voted(TTID + 1, record(0, 100))
    script.m.lock(TTID + 1, 110)                        # with this commit
    script.crash()
    again(script, 'OUOO')
    assert complete(script) == {0: 100, 2: 0, 3: 0}
    assert script.engine.load(0, FAR)[0] == 100         # the other one was dropped
    assert script.engine.locked() == []


def test_a_lower_one_that_is_not_told_counts(script):
    """Of 100 it is known that it was told, of 90 it is not known here."""
    script.a.voted(TTID, record(0))
    script.b.voted(TTID + 1, record(1))
    script.m.lock(TTID, 90, rows=(0, 3))
    script.m.lock(TTID + 1, 100, rows=(0, 1))
    script.m.unlock(TTID + 1)
    put_in_force(script, cells(1, 2, 'OUOO'))
    assert complete(script)[0] == 89
    script.m.unlock(TTID)
    assert complete(script)[0] == 89


@pytest.mark.parametrize('taken_away', [False, True])
def test_what_others_say_of_another_row_is_no_sign_of_what_is_here(script, taken_away):
    """It has not been there when 65 and 70 were committed."""
    script.commit(script.a, script.m, TTID, 60, record(0))
    script.s2.add(900, 65, record(0))
    script.s2.add(901, 70, record(2))
    copied(script, 60, 2)
    assert RowTid(2, 70) in script.engine.told()
    if taken_away:
        put_in_force(script, cells(1, 2, 'UU.O'))
    put_in_force(script, cells(1, 3, 'OU.O' if taken_away else 'OUOO'))
    assert complete(script)[0] == 60


def test_a_row_that_can_be_read_again_is_forgotten(script):
    script.commit(script.a, script.m, TTID, 100, record(0))
    copied(script, 50, 2)
    put_in_force(script, cells(1, 2, 'UUUO'))
    assert complete(script) == {3: 0}
    script.announce('C9')
    assert script.client('C9').load(2).error == ErrorCode.NO_OBJECT
    put_in_force(script, cells(1, 3, 'UUOO'))
    assert complete(script) == {2: 100, 3: 0}


def test_up_to_where_a_row_was_filled_nothing_need_have_been_written(script):
    """Else those who have what was written would seem to lack what never was."""
    script.s2.add(900, 20, record(2), rows=(2,))
    copied(script, 50, 2)
    put_in_force(script, cells(1, 2, 'UUUO'))
    assert RowTid(2, 20) in script.engine.told()


def test_a_row_that_was_taken_away_is_new_when_it_comes_back(script):
    script.commit(script.a, script.m, TTID, 100, record(0), record(2))
    put_in_force(script, cells(1, 2, 'OUOO'))
    put_in_force(script, cells(1, 3, '.UO.'))
    script.commit(script.a, script.m, TTID + 1, 110, record(1))
    put_in_force(script, cells(1, 4, 'OUOO'))
    assert complete(script) == {0: 0, 2: 0, 3: 0}


def test_what_is_complete_outlives_a_crash(script):
    copied(script, 50, 2)
    put_in_force(script, cells(1, 2, 'UUOO'))
    script.crash()
    again(script, 'UUOO')
    assert complete(script) == {2: 50, 3: 0}
    script.announce('C9')
    client = script.client('C9')
    client.voted(TTID, record(2, 77))                   # it may have missed something meanwhile
    assert client.quiet()


def test_what_was_removed_is_not_removed_at_once_to_make_room_for_a_copy(script):
    """It can be nearly all there was."""
    for tid in range(100, 150):
        script.commit(script.a, script.m, TTID + tid, tid, record(0, None), record(4, None))
    script.make_durable()
    script.crash()
    script.m = script.announcer = master = script.join(session=2)
    assert master.ask(RequestTerm(1, CANDIDATE)).granted
    put_in_force(script, cells(1, 2, 'OUOO'))
    assert type(master.ask(Settle(()))) is Settle.Answer
    assert type(master.ask(RemoveAbove(HISTORY, 100, 200))) is RemoveAbove.Answer
    master.say(ClusterStateChanged(ClusterState.RUNNING, ''))
    script.s2.add(900, 210, record(0, data=b'new'))
    copied(script, 210, 0)
    assert len(script.engine._order) > 90
    assert script.slices(10) > 9
    script.s2.serve()
    assert master.take(Filled) == from_s2((0,), 210)
    assert [it.tid for it in samples.all_records(script.engine)[0]] == [100, 100, 210]


# -- what a recovery hears --------------------------------------------------------------------
def test_a_copy_that_was_found_wrong_has_nothing_of_what_was_removed(script):
    """Others may have that again, from an import that this storage has missed."""
    script.commit(script.a, script.m, TTID, 100, record(0))
    put_in_force(script, cells(1, 2, 'CUOO'))
    put_in_force(script, cells(1, 3, 'OUOO'))
    script.make_durable()
    script.crash()
    assert again(script, 'OUOO').copies.doubted == ((0, 100),)
    script.crash()
    master = script.join(session=3)
    master.ask(RequestTerm(1, CANDIDATE))
    put_in_force(script, cells(1, 5, 'OUOO'), master)
    master.ask(Settle(()))
    master.ask(RemoveAbove(HISTORY, 50, 100))
    assert master.ask(RequestTerm(2, CANDIDATE)).copies.doubted == ((0, 50),)


def test_a_wrong_copy_that_was_made_anew_beyond_what_it_had_counts_for_that(script):
    """A start is forced with it, and is cut off: the next one must not remove more."""
    script.commit(script.a, script.m, TTID, 100, record(0))
    put_in_force(script, cells(1, 2, 'CUOO'))
    put_in_force(script, cells(1, 3, 'OUOO'))
    script.s2.add(900, 200, record(0))
    copied(script, 200, 0)
    fill(script, 300, 0, since=300)
    cut = Cut(HISTORY, b'n' * 16, 200, 200, (script.node.identity,))
    put_in_force(script, cells(1, 4, 'UUOO')._replace(cuts=(cut,)))
    assert 0 not in lacks(script, 2)


def test_blind_writes_and_what_was_copied_are_known_as_told(script):
    """The highest of both, whatever comes first: else a row that is complete would seem not to be,
    or the rows of others."""
    script.s2.add(900, 10, record(2), rows=(1, 2))
    script.s2.add(901, 20, record(3), rows=(2, 3))      # its client has claimed to write row 2
    script.commit(script.a, script.m, TTID, 15, record(3))
    copied(script, 20, 2, 3)
    script.m.take(Filled)
    assert [it for it in script.engine.told() if it.row in (2, 3)] == [(2, 20), (3, 20)]
    script.crash()
    assert [it for it in script.engine.told() if it.row in (2, 3)] == [(2, 20), (3, 20)]


def another_storage(script):
    """It wants to copy from here."""
    script.s2.announced()
    reader = script.knock('S2', kind=NodeKind.STORAGE)
    assert reader.take(Identify.Answer).id == 'S1'
    return reader


def test_who_copies_hears_what_was_told_once_that_is_certain(script):
    """A storage that is complete already asks for nothing else."""
    reader = another_storage(script)
    script.a.voted(TTID, record(0))
    script.m.lock(TTID, 100)
    request = reader.say(RowsTold(101, (0,)))
    assert reader.quiet()
    script.m.say(Unlock(TTID))
    assert reader.answer_to(request).told == ((0, 100),)
    assert reader.ask(RowsTold(101, (2,))).error == ErrorCode.NOT_HERE


def test_who_obeys_another_primary_does_not_copy_from_here(script):
    """What that one has settled may be something else."""
    script.s2.announced()
    reader = script.knock('S2', term=2, kind=NodeKind.STORAGE)
    assert reader.take(Error).error == ErrorCode.NOT_READY


def test_a_storage_that_copies_stores_nothing(script):
    reader = another_storage(script)
    reader.say(Store(TTID, (record(0),), ()))
    assert not script.node.transactions.by_ttid


def test_tables_that_were_in_force_before_it_is_told_so_of_a_later_one():
    """It was slow: row 0 was taken away, written without it, and given back, while it took part in
    what was written in row 1."""
    script = beginning()
    script.a = script.client('C1')
    script.commit(script.a, script.m, TTID, 100, record(1))
    script.m.ask(WriteTable(CLUSTER_ID, HISTORY, PARTITIONS, cells(1, 2, '.UOO'), members(script)))
    script.commit(script.a, script.m, TTID + 1, 120, record(1, 100))   # 110 was in row 0
    put_in_force(script, cells(1, 3, 'OUOO'))
    assert complete(script)[0] == 0


# -- what a recovery hears of a row that is not here -----------------------------------------------
def lacks(script, term):
    return sorted(script.m.ask(RequestTerm(term, CANDIDATE)).copies.lacks)


def test_of_what_was_told_it_says_which_rows_it_does_not_have():
    """Each transaction here tells of all rows; rows 2 and 3 are not filled."""
    script = beginning()
    script.a = script.client('C1')
    script.commit(script.a, script.m, TTID, 100, record(2), record(0))
    assert lacks(script, 2) == [2, 3]
    script.recover(script.m, 3, cells=cells(3, 2, 'UU.O'))
    assert lacks(script, 4) == [2, 3]


def test_what_it_has_said_to_be_filled_it_has_until_more_is_ordered():
    """That it can be read by now may never be heard here."""
    script = beginning()
    script.a = script.client('C1')
    script.commit(script.a, script.m, TTID, 100, record(2), record(0))
    copied(script, 90, 2, 3)
    assert script.m.take(Filled).rows == (2, 3)
    script.crash()
    script.m = script.join()
    assert lacks(script, 2) == []
    script.recover(script.m, 3, cells=cells(3, 2, 'UUOO'))
    fill(script, 100, 2)
    assert lacks(script, 4) == [2]
    script.recover(script.m, 5, cells=cells(5, 3, 'UUU.'))
    assert lacks(script, 6) == [3]


@pytest.mark.parametrize('new', [False, True])
def test_an_order_may_come_before_the_table_is_known(new):
    """S1 has come while table 3 was on its way; that 2 was in force it has only been told."""
    script = Script() if new else beginning()
    if new:
        script.m = script.join()
        assert script.m.ask(RequestTerm(1, CANDIDATE)).granted
    script.m.ask(WriteTable(CLUSTER_ID, HISTORY, PARTITIONS, cells(1, 3, 'OOOO'), members(script)))
    script.m.say(TableInForce(TableKey(1, 2)))
    if new:
        script.m.ask(Settle(()))
        script.m.say(TableChanged(cells(1, 2, 'OOOO')))
        script.m.say(ClusterStateChanged(ClusterState.RUNNING, ''))
    script.m.say(Fill(TableKey(1, 2), (0, 1), 0, 100, 0))
    assert not script.node.cells.orders
    script.m.say(TableInForce(TableKey(1, 3)))
    assert script.node.cells.orders == {0: [(0, 100)], 1: [(0, 100)]}
