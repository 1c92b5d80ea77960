"""When a client takes another table, and says so."""
from ...cluster.table.partition_table import PartitionTable
from ...protocol.packets import Finish, TableTaken
from .conversation import METADATA, OUT, UP, begun, record


def taken(c):
    return [packet.key for packet, _ in c.master.heard if type(packet) is TableTaken]


def test_a_table_is_taken_when_nothing_is_routed_by_an_older_one():
    c, first, (one, two) = begun()
    c.do('store', first, record(1, 5))
    c.do('vote', first, METADATA)
    one.votes()
    two.votes()
    c.outdates('S2')
    second = c.begin()
    c.do('store', second, record(2, 5))
    assert taken(c) == []
    finish = c.do('finish', first)
    assert taken(c) == []                           # that which is being finished counts
    _, answer = c.master.hears(Finish)
    answer(Finish.Answer(first.ttid, 20))
    assert finish.result == 20 and taken(c) == [(1, 2)]
    c.changes_table(PartitionTable(1, 3, 1, [{'S1': UP, 'S2': UP}]))
    third = c.begin()
    c.do('check', third, 3, 5)
    c.changes_table(PartitionTable(1, 4, 1, [{'S1': UP, 'S2': OUT}]))
    c.do('abort', second)
    assert taken(c) == [(1, 2), (1, 3)]
    c.do('abort', third)
    assert taken(c) == [(1, 2), (1, 3), (1, 4)]


def test_what_has_written_nothing_holds_up_no_table_and_follows_it():
    c, txn, (one, two) = begun()
    c.outdates('S2')
    assert taken(c) == [(1, 2)]
    c.master.heard.clear()
    c.changes_table(PartitionTable(1, 3, 0, [{'S1': UP}]))
    assert taken(c) == [(1, 3)]
    c.do('store', txn, record(1, 5))
    c.do('vote', txn, METADATA)
    c.changes_table(PartitionTable(1, 4, 0, [{'S1': UP}]))
    one.votes()
    finish = c.do('finish', txn)
    assert taken(c) == [(1, 3)] and not two.heard
    c.master.heard.pop(0)
    _, answer = c.master.hears(Finish, table=(1, 3))
    answer(Finish.Answer(txn.ttid, 20))
    assert finish.result == 20 and taken(c) == [(1, 4)]


def test_what_is_to_be_undone_holds_up_the_next_table():
    c, txn, _ = begun()
    assert c.do('begin_undo', txn).key == (1, 1)
    c.outdates('S2')
    assert taken(c) == []
    c.do('abort', txn)
    assert taken(c) == [(1, 2)]


def test_the_first_table_is_taken_without_words():
    c, txn, _ = begun()
    c.do('abort', txn)
    assert taken(c) == []
    c.outdates('S2')
    assert taken(c) == [(1, 2)]
