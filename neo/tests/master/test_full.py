"""A storage without space is left behind where others have what it has."""
import pytest

from neo.protocol.packets import (AddStorages, DiskFull, Fill, Filled, Finish, Retire,
                                  SetClusterState, Tweak, WriteTable)
from neo.protocol.types import ClusterState

from .conversation import Desk, begin, finish, lock, write_all


def test_others_go_on() -> None:
    desk = Desk(2, replicas=1)
    first, second = desk.storages
    client = desk.talk.client()
    ttid = begin(client)
    second.say(DiskFull())
    second.say(DiskFull())                      # each store that it refuses may say so
    write_all(first, second)
    assert desk.letters() == ['S1 UUUU', 'S2 OOOO'] and second.open
    finish(client, ttid, [first], oids=(1,))
    lock(first)
    assert client.hears(Finish.Answer)


def test_the_last_copy_is_needed() -> None:
    desk = Desk(2)
    desk.storages[1].say(DiskFull())
    assert not desk.storages[0].hears(WriteTable)
    assert desk.letters() == ['S1 U.U.', 'S2 .U.U']
    assert desk.talk.node.phase == ClusterState.RUNNING


def test_only_rows_that_others_have_are_left() -> None:
    desk = Desk(2, replicas=1)
    first, second = desk.storages
    second.leave()
    write_all(first)
    first.say(DiskFull())
    assert not first.hears(WriteTable) and desk.letters() == ['S1 UUUU', 'S2 OOOO']


def test_nothing_is_copied_to_a_full_storage() -> None:
    desk = Desk(2, replicas=1)
    desk.newcomer(), desk.newcomer()
    desk.order(AddStorages(()))
    first, second, third, fourth = desk.storages
    second.say(DiskFull())
    write_all(*desk.storages)
    desk.order(Tweak((), True))
    assert desk.order(Retire(('S1',), False)).leaving == ('S1',)
    assert desk.letters()[:2] == ['S1 FFFF', 'S2 OOOO'] and len(desk.letters()) == 4
    while second.hears(Fill):
        order = second.take(Fill)[0]
        second.say(Filled(order.rows, order.upto))
    write_all(*desk.storages)
    assert desk.letters()[1] == 'S2 UUUU'


def test_who_was_full_and_has_caught_up_can_be_given_rows() -> None:
    desk = Desk(2, replicas=1)
    second = desk.storages[1]
    second.say(DiskFull())
    write_all(*desk.storages)
    assert desk.refusal(Tweak((), False)).startswith('2 copies of each partition need 2 storages')
    order = second.take(Fill)[0]
    second.say(Filled(order.rows, order.upto))
    write_all(*desk.storages)
    tables = desk.talk.node.tables          # as after a transaction that was committed without it
    tables.write(tables.newest.outdated([(0, 'S2')]))
    desk.talk.act()
    write_all(*desk.storages)
    assert desk.order(Tweak((), False)).message == 'there is nothing to change'


@pytest.mark.parametrize('phase', [ClusterState.STOPPING, ClusterState.RECOVERING])
def test_it_may_come_late(phase: ClusterState) -> None:
    """The storage has not heard yet that the cluster does not go on: it is needed all the same."""
    desk = Desk(2, replicas=1)
    second = desk.storages[1]
    begin(desk.talk.client())
    if phase == ClusterState.STOPPING:
        desk.admin.say(SetClusterState(int(phase)))
    else:
        desk.talk.node.begin_again('something has failed')
        desk.talk.act()
    assert desk.talk.node.phase == phase
    second.say(DiskFull())
    assert second.open and desk.talk.node.tables.newest.letters('S2') == 'UUUU'
