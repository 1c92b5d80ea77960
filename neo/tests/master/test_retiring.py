"""Storages that are dropped once others have copies of what they have."""
import re
from collections.abc import Callable
from typing import Any

import pytest

from neo.cluster.balancing.change_text import moves_text
from neo.protocol.packets import (AddStorages, DropStorage, Error, Fill, Filled, KillNode, Leave,
                                  Retire, SetClusterState, SetReplicas, Tweak)
from neo.protocol.types import ClusterState

from .conversation import Desk, back, begin, finish, write_all

DROP, DRAIN, CANCEL = (
    Retire(('S1',), False), Retire(('S1',), False, True), Retire(('S1',), True))


class Spare(Desk):
    """Two storages have all, and a third one has nothing yet."""

    def __init__(self, **options: Any) -> None:
        super().__init__(2, replicas=1, **options)
        self.newcomer()
        self.order(AddStorages(()))

    def fill(self, *storages: Any) -> None:
        """What these are told to copy they have, and it equals the other copies."""
        for storage in storages:
            while storage.hears(Fill):
                order = storage.take(Fill)[0]
                storage.say(Filled(order.rows, order.upto))
        write_all(*[storage for storage in self.storages if storage.open])
        self.compare()

    def readable(self) -> list[int]:
        return [len(row) for row in self.table.readable]


def test_others_copy_what_it_has_and_then_it_goes() -> None:
    desk = Spare()
    answer = desk.order(DROP)
    assert answer.message == (
        'S1 leaves the cluster once other storages have copies of its partitions 0-3')
    assert answer.leaving == ('S1',) == desk.table.leaving
    assert desk.letters() == ['S1 FFFF', 'S2 UUUU', 'S3 OOOO']
    assert desk.storages[0].open and desk.readable() == [2] * 4
    desk.fill(desk.storages[2])
    assert desk.letters() == ['S2 UUUU', 'S3 UUUU'] and desk.table.leaving == ()
    assert desk.storages[0].take(Leave) and not desk.storages[0].open
    assert desk.talk.node.members.added() == ['S2', 'S3']


def test_it_may_be_said_again() -> None:
    desk = Spare()
    desk.order(DROP)
    key = desk.table.key
    assert desk.order(DROP).leaving == ('S1',) and desk.table.key == key


def test_it_stays_after_all() -> None:
    desk = Spare()
    assert desk.refusal(CANCEL) == 'S1 is neither drained nor being dropped'
    desk.order(DROP)
    assert desk.order(CANCEL).message.startswith('S1 stays in the cluster')
    assert desk.letters() == ['S1 UUUU', 'S2 UUUU'] and desk.table.leaving == ()
    desk.order(Tweak((), False))
    assert 'S3' in desk.table.storages()


def test_who_is_drained_stays_without_rows() -> None:
    desk = Spare()
    assert desk.order(DRAIN).message == 'S1 is moving its partitions 0-3 to other storages'
    assert desk.letters() == ['S1 FFFF', 'S2 UUUU', 'S3 OOOO']
    desk.fill(desk.storages[2])
    assert desk.letters() == ['S2 UUUU', 'S3 UUUU'] and desk.table.drained == ('S1',)
    assert desk.storages[0].open and 'S1' in desk.talk.node.members.added()
    assert desk.order(DRAIN).message == 'S1 has no partitions'
    desk.order(Tweak((), False))
    assert desk.letters() == ['S2 UUUU', 'S3 UUUU']
    assert 'need 3 storages' in desk.refusal(SetReplicas(2))
    desk.order(CANCEL)
    desk.order(Tweak((), False))
    assert desk.table.leaving == desk.table.drained == () and 'S1' in desk.table.storages()


def test_who_is_drained_can_be_dropped_and_who_is_dropped_drained() -> None:
    desk = Spare()
    desk.order(DROP)
    desk.order(DRAIN)
    desk.fill(desk.storages[2])
    assert desk.storages[0].open
    assert desk.order(DROP).message == 'S1 does not belong to the cluster any more'
    assert desk.table.leaving == () and not desk.storages[0].open


def test_who_is_drained_may_be_away() -> None:
    """Others copy what it has from each other."""
    desk = Spare()
    desk.storages[0].leave()
    write_all(*desk.storages[1:])
    assert desk.order(DRAIN).leaving == ('S1',)
    assert desk.letters() == ['S1 OOOO', 'S2 UUUU', 'S3 OOOO']
    desk.fill(desk.storages[2])
    assert desk.letters() == ['S2 UUUU', 'S3 UUUU'] and desk.table.drained == ('S1',)


def test_who_has_nothing_goes_at_once() -> None:
    desk = Spare()
    assert desk.order(Retire(('S3',), False)).message == (
        'S3 does not belong to the cluster any more')
    assert not desk.storages[2].open


def test_who_is_lost_goes_at_once() -> None:
    desk = Desk(2, replicas=1)
    desk.storages[0].leave()
    write_all(desk.storages[1])
    answer = desk.order(DROP)
    assert answer.message.endswith('Partitions 0-3 lack copies: start a new storage, run neoctl'
                                   ' add all, then run neoctl tweak')
    assert answer.leaving == ()
    assert desk.letters() == ['S2 UUUU']


def proposed(why: str) -> list[Any]:
    """The orders that a refusal names."""
    return [SetReplicas(int(it[1])) if it[0] == 'set replicas' else DropStorage(it[1])
            if it[0] == 'drop --now' else Retire((it[1],), False, True)
            for it in re.findall(r'neoctl (set replicas|drop --now|drain) (\w+)', why)]


def alone() -> Desk:
    return Desk(1)


def one_is_away() -> Desk:
    desk = Desk(2, replicas=1)
    desk.storages[1].leave()
    write_all(desk.storages[0])
    return desk


def one_is_back() -> Desk:
    desk = one_is_away()
    desk.storages[1] = back(desk.talk, desk.storages[1])
    write_all(*desk.storages)
    return desk


@pytest.mark.parametrize('make', [
    alone, one_is_away, one_is_back, lambda: Desk(2), lambda: Desk(2, replicas=1), Spare])
@pytest.mark.parametrize('order', [DROP, DropStorage('S1'), KillNode('S1')])
def test_what_a_refusal_proposes_is_not_refused(make: Callable[[], Desk], order: Any) -> None:
    def why_not(desk: Desk, order: Any) -> str:
        desk.admin.heard.clear()
        desk.admin.say(order)
        return desk.admin.take(Error)[0].message if desk.admin.hears(Error) else ''

    for next in proposed(why_not(make(), order)):
        assert not why_not(make(), next)


def test_no_other_storage() -> None:
    assert Desk(1).refusal(DROP).endswith(
        '0 are available. Add a storage (start it, then neoctl add all)')
    assert Desk(1).refusal(DropStorage('S1')).endswith('first start or add another storage')
    assert one_is_back().refusal(DropStorage('S1')).endswith(
        'Other storages are replicating them: neoctl print summary')


def test_copies_are_made_by_who_is_left() -> None:
    assert Spare().order(DropStorage('S1')).message.endswith(
        'Partitions 0-3 lack copies: run neoctl tweak')


def test_no_room() -> None:
    desk = Desk(2, replicas=1)
    why = desk.refusal(DROP)
    assert '2 copies of each partition need 2 storages' in why
    assert proposed(why) == [SetReplicas(0), DropStorage('S1')]
    desk.order(SetReplicas(0))
    assert desk.order(DROP).message.startswith('S1 leaves the cluster once')
    desk.compare()
    assert desk.letters() == ['S2 UUUU'] and not desk.storages[0].open


def test_now() -> None:
    desk = Spare()
    desk.order(DROP)
    assert 'Copies of partitions 0-3 are not up to date yet' in desk.order(
        DropStorage('S1')).message
    assert desk.table.leaving == () and desk.letters() == ['S2 UUUU', 'S3 OOOO']


def test_another_primary_goes_on_with_it() -> None:
    desk = Spare()
    desk.order(DROP)
    desk.change_primary()
    assert desk.letters() == ['S1 FFFF', 'S2 UUUU', 'S3 OOOO']
    desk.fill(desk.storages[2])
    assert desk.letters() == ['S2 UUUU', 'S3 UUUU'] and not desk.storages[0].open


def test_another_primary_finds_a_target_that_was_away() -> None:
    desk = Spare(partitions=1)
    away = desk.newcomer()
    desk.order(AddStorages(()))
    desk.order(DROP)
    away.leave()
    desk.storages[2].leave()
    desk.order(Retire(('S3',), False))
    assert desk.letters() == ['S1 F', 'S2 U']
    desk.change_primary()
    assert desk.letters() == ['S1 F', 'S2 U', 'S4 O']


def test_a_storage_that_was_started_again_is_still_a_copy_until_others_are() -> None:
    desk = Spare(partitions=1)
    desk.order(DROP)
    desk.storages[0].leave()
    write_all(*desk.storages[1:])
    assert desk.letters() == ['S1 O', 'S2 U', 'S3 O'] and desk.table.leaving == ('S1',)
    desk.storages[0] = back(desk.talk, desk.storages[0])
    desk.fill(desk.storages[0])
    assert desk.letters() == ['S1 F', 'S2 U', 'S3 O']
    desk.fill(desk.storages[2])
    assert desk.letters() == ['S2 U', 'S3 U'] and not desk.storages[0].open


def test_a_target_that_is_lost_for_good_is_replaced() -> None:
    desk = Spare(partitions=1)
    desk.newcomer()
    desk.order(AddStorages(()))
    desk.order(DROP)
    assert desk.letters() == ['S1 F', 'S2 U', 'S3 O']
    desk.storages[2].leave()
    desk.order(Retire(('S3',), False))
    assert desk.letters() == ['S1 F', 'S2 U', 'S4 O'] and desk.table.leaving == ('S1',)


def test_a_target_that_is_lost_and_can_not_be_replaced_yet() -> None:
    desk = Spare(partitions=1)
    desk.order(DROP)
    desk.storages[2].leave()
    assert desk.order(Retire(('S3',), False)).message == (
        'S3 does not belong to the cluster any more')
    assert desk.letters() == ['S1 F', 'S2 U'] and desk.table.leaving == ('S1',)
    assert desk.order(DROP).leaving == ('S1',)          # who asks again waits again
    desk.newcomer()
    desk.order(AddStorages(()))
    write_all(*[storage for storage in desk.storages if storage.open])
    assert desk.letters() == ['S1 F', 'S2 U', 'S4 O']


def test_a_tweak_does_not_move_rows_to_who_leaves() -> None:
    desk = Spare()
    desk.order(DROP)
    desk.order(Tweak((), False))
    assert desk.letters() == ['S1 FFFF', 'S2 UUUU', 'S3 OOOO']


def test_several_leave() -> None:
    desk = Spare()
    desk.newcomer()
    desk.order(AddStorages(()))
    desk.order(Retire(('S1', 'S2'), False))
    assert desk.letters() == ['S1 FFFF', 'S2 FFFF', 'S3 OOOO', 'S4 OOOO']
    desk.fill(*desk.storages[2:])
    assert desk.letters() == ['S3 UUUU', 'S4 UUUU']


@pytest.mark.parametrize('packet, why', [
    (Retire(('S9',), False), 'there is no storage S9 in the cluster'),
    (Retire(('M1',), False), 'there is no storage M1 in the cluster')])
def test_who_is_not_there(packet: Any, why: str) -> None:
    assert Spare().refusal(packet) == why


def test_a_refused_drain_does_not_propose_a_drop() -> None:
    assert proposed(Desk(2, replicas=1).refusal(DRAIN)) == [SetReplicas(0)]


def test_the_answers_and_the_log_say_who_goes_and_when() -> None:
    desk = Spare(partitions=1)
    desk.newcomer()
    desk.order(AddStorages(()))
    before, both = desk.table, Retire(('S1', 'S2'), False)
    desk.order(both)
    assert any('of its partition 0. ' + moves_text(before, desk.table) in line
               for line in desk.talk.logged)
    assert not any('replication to the other storages is'
                   ' complete' in line for line in desk.talk.logged)
    assert desk.order(Retire(both.nodes, True)).message.startswith('S1, S2 stay in the cluster')
    assert desk.order(Retire(('S3', 'S4'), False)).message.startswith('S3, S4 do not belong')
    assert 'Partition 0 lacks copies' in desk.order(DropStorage('S1')).message


@pytest.mark.parametrize('busy', [None, 'writing', 'stopping'])
def test_the_next_step_waits_while_a_table_is_written_or_the_cluster_stops(busy: Any) -> None:
    desk = Spare(partitions=1)
    node, client = desk.talk.node, desk.talk.client()
    if busy == 'stopping':
        finish(client, begin(client), desk.storages[:2])
    # S1 leaves, and no copy has been ordered yet.
    node.tables.in_force.leaving = ('S1',)
    if busy == 'writing':
        node.tables.write(node.tables.newest.next())
    elif busy == 'stopping':
        desk.admin.say(SetClusterState(ClusterState.STOPPING))
    node.serving.retiring.advance()
    assert ('S3' in node.tables.newest.storages()) == (busy is None)


def test_nothing_is_due_while_the_copies_are_being_made() -> None:
    desk = Spare()
    desk.order(DROP)
    assert not desk.talk.node.serving.retiring.is_due()


def test_a_storage_without_cells_is_dropped_without_a_word_about_moves() -> None:
    desk = Spare()
    message = desk.order(Retire(('S3',), False)).message
    assert any(message in line and message + '.' not in line for line in desk.talk.logged)
