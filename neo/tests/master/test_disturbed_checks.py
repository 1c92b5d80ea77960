"""Storages come and go, and copy from each other, while copies are compared."""
import pytest

from neo.protocol.packets import (AddStorages, CopiedFrom, Digest, DiskFull, Error, Fill, Filled,
                                  FoundEqual, SetReplicas, TableTaken, Tweak, WriteTable)
from neo.protocol.types import ErrorCode, Origin, RecordPosition

from .checked import GOOD, OTHER, Checked
from .conversation import back, begin, finish, grant, lock, write_all


def test_a_row_is_begun_again_when_a_storage_is_lost():
    desk = Checked(3)
    desk.check((0, None))
    desk.answer(GOOD, GOOD, GOOD)
    desk.tick()
    desk.storages.pop().leave()
    write_all(*desk.storages)
    for storage in desk.storages:
        storage.take(Digest)
    assert desk.answer(GOOD, GOOD).metadata
    desk.answer(GOOD, GOOD)
    assert 'incomplete: copies on S3 were not checked' in desk.talk.logged[-1]


def test_a_row_that_can_not_be_compared_is_given_up():
    desk = Checked()
    desk.check((0, None))
    for _ in range(5):
        desk.asked(0)
        _, request_id = desk.asked(1)
        desk.storages[1].say(Error(ErrorCode.NOT_READY, 'not now'), request_id)
    assert "partition 0 cannot be compared: S2: not now" in desk.talk.logged
    assert not any('all copies are equal' in line for line in desk.talk.logged)
    assert not desk.talk.node.serving.checking.progress


def test_what_is_to_be_compared_with_a_copy_that_is_right_is_not_given_up():
    desk = Checked()
    desk.check((0, 'S1'))
    write_all(*desk.storages)
    for _ in range(5):
        _, request_id = desk.asked(1)
        desk.storages[1].say(Error(ErrorCode.NOT_READY, 'not now'), request_id)
    assert 'partition 0 will be compared later: S2: not now' in desk.talk.logged
    for storage in desk.storages:
        while storage.hears(Digest):
            storage.take(Digest)
    desk.tick()                                         # a minute later
    assert desk.table.disputes
    desk.answer(GOOD, GOOD), desk.answer(GOOD, GOOD)
    write_all(*desk.storages)
    assert not desk.table.disputes


def test_a_row_that_was_put_off_is_compared_after_others():
    desk = Checked()
    desk.check((0, 'S1'), (1, None))
    write_all(*desk.storages)
    desk.answer_together(differing=[0])
    for attempt in range(5):
        desk.asked(0)
        _, request_id = desk.asked(1)
        desk.storages[1].say(Error(ErrorCode.NOT_READY, 'not now'), request_id)
        if not attempt:
            assert desk.answer_together().rows == (1,)
    desk.tick()                                         # a minute later
    assert desk.answer(GOOD, GOOD).row == 0
    desk.answer(GOOD, GOOD)
    write_all(*desk.storages)
    assert not desk.table.disputes


def test_a_digest_of_another_range_is_the_end_of_a_connection():
    desk = Checked()
    desk.check((0, None))
    packet, request_id = desk.asked(1)
    desk.storages[1].say(Digest.Answer(GOOD, 0, False, packet.start), request_id)
    assert not desk.storages[1].open


def test_copies_that_are_right_stay_if_the_others_are_wrong():
    """S2 and S3 are to go, and S1 is found to be wrong while a table is on its way."""
    desk = Checked(3)
    desk.order(SetReplicas(0))
    desk.client.say(TableTaken(desk.table.key))
    desk.check((0, None), (1, None))
    desk.order(Tweak(('S2', 'S3'), False))
    desk.client.say(TableTaken(desk.table.key))
    desk.answer_together(), desk.answer_together(differing=[1])
    desk.talk.node.tables.write(desk.table.next())
    desk.talk.act()
    desk.answer(OTHER, GOOD, GOOD)
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UC', 'S2 .F', 'S3 .F']
    desk.tick()
    write_all(*desk.storages)
    desk.client.say(TableTaken(desk.table.key))
    order = desk.storages[0].last(Fill)[0]
    desk.storages[0].say(Filled(order.rows, order.upto))
    write_all(*desk.storages)
    desk.client.say(TableTaken(desk.table.key))
    desk.compare()
    assert order.rows == (1,) and desk.letters() == ['S1 UU']


def test_the_only_good_copy_is_lost_meanwhile():
    desk = Checked()
    desk.check((0, 'S1'))
    desk.answer(GOOD, GOOD)
    desk.talk.node.tables.write(desk.table.next())
    desk.talk.act()
    desk.answer(GOOD, OTHER)                            # it waits for that table
    desk.storages[0].leave()
    while desk.storages[1].hears(WriteTable):
        write_all(desk.storages[1])
    assert desk.letters() == ['S1 OO', 'S2 UU']


def test_a_corrupted_cell_waits_for_its_storage():
    desk = Checked()
    desk.check((0, 'S1'))
    desk.answer(GOOD, GOOD), desk.answer(GOOD, OTHER)
    write_all(*desk.storages)
    desk.storages[1].leave()
    write_all(desk.storages[0])
    desk.tick()
    assert desk.letters() == ['S1 UU', 'S2 CO'] and not desk.storages[0].hears(WriteTable)
    desk.storages[1] = back(desk.talk, desk.storages[1])
    desk.tick()
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UU', 'S2 OO']
    assert desk.storages[1].last(Fill)[0].rows


def test_a_cell_is_corrupted_until_its_storage_knows_that():
    """Two of three are enough for the table to be in force: the third one would go on from what it
    has, if it were out of date before it has heard of that."""
    desk = Checked(3)
    desk.check((0, 'S1'))
    desk.answer(GOOD, GOOD, GOOD), desk.answer(GOOD, OTHER, GOOD)
    write_all(desk.storages[0], desk.storages[2])
    desk.tick()
    assert desk.letters() == ['S1 UU', 'S2 CU', 'S3 UU'] and not desk.storages[0].hears(WriteTable)
    write_all(desk.storages[1])
    desk.tick()
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UU', 'S2 OU', 'S3 UU']


def test_a_tweak_does_not_mend_what_its_storage_has_not_heard_of():
    """It would take itself for one that misses the end only."""
    desk = Checked()
    desk.check((0, 'S1'))
    desk.answer(GOOD, GOOD), desk.answer(GOOD, OTHER)
    desk.admin.say(Tweak((), False))
    desk.storages[1].leave()                    # it has written none of these tables
    write_all(desk.storages[0])
    assert desk.letters() == ['S1 UU', 'S2 CO']


def test_another_term_is_the_end_of_a_check():
    desk = Checked()
    desk.check((0, None))
    _, request_id = desk.asked(0)
    desk.talk.node.begin_again('test')
    desk.talk.act()
    desk.storages[0].say(Digest.Answer(GOOD, 1, False, RecordPosition(1, None)), request_id)
    assert desk.talk.node.serving is None and desk.storages[0].open


@pytest.mark.parametrize('later', [False, True])
def test_what_was_copied_behind_the_end_of_a_check_was_not_compared(later):
    """S2 was out of date for a moment: from whom it has that still counts."""
    desk = Checked()
    first, second = desk.storages
    desk.check((1, None))
    desk.answer(GOOD, GOOD)
    copied = desk.told
    if later:
        second.say(DiskFull())
        write_all(first, second)
        finish(desk.client, begin(desk.client), [first], oids=(1,))
        lock(first)
        desk.client.say(TableTaken(desk.table.key))
        orders = [second.take(Fill)[0] for _ in range(2)]
        copied = max(order.upto for order in orders)
        assert copied > desk.told
    second.say(CopiedFrom((Origin(1, 'S1', copied, copied),)))
    if later:
        for order in orders:
            second.say(Filled(order.rows, order.upto))
        write_all(first, second)
    assert desk.letters() == ['S1 UU', 'S2 UU']
    desk.answer(GOOD, GOOD)
    assert 'all copies are equal' in desk.talk.logged[-1]
    assert second.hears(FoundEqual) != later


def test_who_may_have_copied_from_a_wrong_copy_begins_anew():
    """S4 has come back and copies, S3 has been away since it could be read."""
    desk = Checked(4)
    for number in (3, 2):
        desk.storages.pop().leave()
        write_all(*desk.storages)
    first, second, fourth = desk.storages + [back(desk.talk, desk.talk.parties[4])]
    assert fourth.id == 'S4' and fourth.take(Fill)
    desk.check((0, 'S1'))
    desk.answer(GOOD, GOOD), desk.answer(GOOD, OTHER)
    write_all(first, second, fourth)
    assert desk.letters() == ['S1 UU', 'S2 CU', 'S3 OO', 'S4 CO']
    desk.tick()
    write_all(first, second, fourth)
    assert desk.letters() == ['S1 UU', 'S2 OU', 'S3 OO', 'S4 OO']
    desk.client.say(TableTaken(desk.table.key))
    assert fourth.take(Fill)[0].rows == second.take(Fill)[0].rows == (0,)


def test_who_becomes_readable_after_the_last_digest_is_not_taken_for_good():
    desk = Checked(3)
    desk.storages.pop().leave()
    write_all(*desk.storages)
    third = back(desk.talk, desk.talk.parties[3])
    order = third.take(Fill)[0]
    desk.check((0, 'S1'))
    desk.answer(GOOD, GOOD)
    asked = [desk.asked(number) for number in range(2)]
    third.say(Filled(order.rows, order.upto))
    for storage, (packet, request_id), digest in zip(desk.storages, asked, (GOOD, OTHER)):
        storage.say(Digest.Answer(digest, 1, False, packet.stop), request_id)
    write_all(*desk.storages, third)
    assert desk.letters() == ['S1 UU', 'S2 CU', 'S3 CU']


def test_what_could_not_be_compared_is_compared_when_it_can_be_read():
    desk = Checked(3)
    desk.storages.pop().leave()
    write_all(*desk.storages)
    desk.check((0, None))
    desk.answer(GOOD, GOOD), desk.answer(GOOD, GOOD)
    assert 'incomplete: copies on S3 were not checked' in desk.talk.logged[-1]
    desk.storages.append(back(desk.talk, desk.talk.parties[3]))
    order = desk.storages[2].take(Fill)[0]
    desk.storages[2].say(Filled(order.rows, order.upto))
    write_all(*desk.storages)
    assert desk.answer(GOOD, GOOD, GOOD).row == 0
    desk.answer(GOOD, GOOD, OTHER)
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UU', 'S2 UU', 'S3 CU']


def test_a_reference_that_feeds_stays_until_the_check_has_ended():
    desk = Checked(2)
    third = desk.talk.storage()
    grant(third)
    write_all(*desk.storages, third)
    desk.admin.say(AddStorages(()))
    write_all(*desk.storages, third)
    desk.admin.say(Tweak(('S2',), False))
    write_all(*desk.storages, third)
    desk.client.say(TableTaken(desk.table.key))
    assert desk.letters() == ['S1 UU', 'S2 FF', 'S3 OO']
    desk.check((0, 'S2'))
    order = third.last(Fill)[0]
    third.say(Filled(order.rows, order.upto))
    write_all(*desk.storages, third)
    desk.client.say(TableTaken(desk.table.key))
    write_all(*desk.storages, third)
    assert desk.letters() == ['S1 UU', 'S2 FF', 'S3 OU']
    desk.answer(GOOD, GOOD), desk.answer(GOOD, GOOD)
    desk.storages.append(third)                         # it is compared with S2 as well
    write_all(*desk.storages)
    desk.client.say(TableTaken(desk.table.key))
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UU', 'S2 FF', 'S3 UU']
    desk.compare()
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UU', 'S3 UU']
    assert not desk.talk.node.serving.checking.current and not desk.table.disputes


@pytest.mark.parametrize('ordered_before', [False, True])
def test_a_copy_that_is_to_go_does_not_wait_for_a_check_of_other_rows(ordered_before):
    """Packs and later orders may keep that from ever coming to its row."""
    desk = Checked(partitions=3)
    desk.order(SetReplicas(0))
    if ordered_before:
        desk.check((None, 'S1'))
        write_all(*desk.storages)
    before, node = desk.table, desk.talk.node
    node.tables.write(node.serving.kept_cells.keep(
        before, before.next([*before.rows[:2], {'S1': before.rows[2]['S1']}])))
    desk.talk.act()
    write_all(*desk.storages)
    desk.client.say(TableTaken(desk.table.key))
    if not ordered_before:
        desk.check((None, 'S1'))
        write_all(*desk.storages)
    for _ in range(2):
        if ordered_before:
            assert 2 in desk.answer_together().rows
        else:
            assert desk.answer(GOOD, GOOD).row == 2
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UUU', 'S2 UU.']


def test_a_new_order_takes_the_place_of_what_was_left_of_a_former_one():
    desk = Checked()
    desk.check((0, 'S1'))
    write_all(*desk.storages)
    for _ in range(5):
        _, request_id = desk.asked(1)
        desk.storages[1].say(Error(ErrorCode.NOT_READY, 'not now'), request_id)
    while desk.storages[0].hears(Digest):
        desk.storages[0].take(Digest)
    desk.tick()                                         # a minute later, it is begun again
    desk.check((0, 'S2'))
    write_all(*desk.storages)
    desk.answer(GOOD, GOOD), desk.answer(GOOD, GOOD)
    assert desk.talk.logged[-1].endswith('all copies are equal')
    assert not desk.talk.node.serving.checking.current
