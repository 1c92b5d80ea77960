"""Copies of rows are compared, and what is wrong is made anew, step by step."""
import pytest

from neo.master.serving.checks.comparison import Task
from neo.master.serving.checks.sweep import ATTEMPTS
from neo.master.serving.checks.verdict import verdict
from neo.protocol.packets import (Check, Digest, DigestRows, DropStorage, Error, Fill, Filled,
                                  OrderPack, PackProgress, TableTaken)
from neo.protocol.types import MAX_TID, CheckedRow, ErrorCode, RecordPosition

from .checked import BROKEN, GOOD, OTHER, Checked, digest
from .conversation import Conversation, begin, finish, lock, write_all

IN = 5, 6                       # tids that were copied, some of those compared


# -- who is right ------------------------------------------------------------------------------
@pytest.mark.parametrize('answers, reference, wrong', [
    ('ggg', None, ''), ('ggo', None, '3'), ('gog', 'S2', '13'), ('go', None, None),
    ('go', 'S1', '2'), ('g', None, ''), ('b', None, None), ('b', 'S1', None), ('gb', None, '2'),
    ('gbb', None, '23'), ('gob', None, None), ('gob', 'S2', '13'), ('bg', 'S1', '1'),
    ('ggob', None, '34'), ('ggoo', None, None), ('eb', None, None), ('eb', 'S1', '2'),
    ('gg', 'S9', '')])
def test_who_is_right(answers, reference, wrong):
    kinds = {'g': digest(), 'o': digest(OTHER), 'b': BROKEN, 'e': digest(count=0)}
    answers = {'S%d' % i: kinds[kind] for i, kind in enumerate(answers, 1)}
    assert verdict(answers, reference) == (
        None if wrong is None else {'S' + number for number in wrong})


@pytest.mark.parametrize('answers, origins, wrong', [
    ('gog', {'S3': {'S1': IN}}, None), ('ggo', {'S3': {'S1': IN}}, '3'),
    ('gogg', {'S3': {'S1': IN}}, '2'), ('gg', {'S2': {'S1': IN}}, ''),
    ('goggo', {'S3': {'S1': IN}, 'S1': {'S3': IN}, 'S5': {'S1': IN}}, None),
    ('gog', {'S3': {'S9': IN}, 'S1': {'S9': IN}}, None),    # both from one that is gone
    ('gog', {'S3': {'S1': (1, 3)}}, '2'), ('gog', {'S3': {'S1': (6, 9)}}, '2')])
def test_who_was_copied_from_another_one_is_no_witness_for_it(answers, origins, wrong):
    answers = {'S%d' % i: digest() if kind == 'g' else digest(OTHER)
               for i, kind in enumerate(answers, 1)}
    assert verdict(answers, None, origins, (4, 5)) == (
        None if wrong is None else {'S' + number for number in wrong})


# -- one row after the other -----------------------------------------------------------------------
def test_all_rows_are_compared_up_to_what_was_told():
    desk = Checked()
    desk.check()
    assert desk.admin.take(Check.Answer)[0].message.startswith(
        'partitions 0-1: comparing the copies')
    end = RecordPosition(desk.told + 1, None)
    for metadata in (True, False):
        assert desk.answer_together() == DigestRows(
            (0, 1), metadata, RecordPosition(0, None), end, measures=metadata)
    assert 'the check of 2 partitions has finished: all copies are equal' in desk.talk.logged
    desk.tick()
    assert not desk.storages[0].hears(Digest) and desk.letters() == ['S1 UU', 'S2 UU']


def test_a_single_copy_is_not_said_to_be_equal_to_anything():
    desk = Checked(1)
    desk.check()
    assert desk.admin.take(Check.Answer)[0].message.endswith(
        'Only one copy of partitions 0-1 can be read: it is scanned for corrupt records, not'
        ' compared')
    desk.answer_together(), desk.answer_together()
    assert desk.talk.logged[-1] == (
        'the check of 2 partitions has finished: nothing wrong was found; only one copy of'
        ' partitions 0-1 could be read, so missing records would not be noticed there')


def test_the_range_is_as_long_as_the_shortest_of_all():
    desk = Checked()
    desk.check((1, None))
    desk.answer(GOOD, GOOD)
    first, second = desk.asked(0), desk.asked(1)
    desk.storages[0].say(Digest.Answer(GOOD, 5, False, first[0].stop), first[1])
    desk.storages[1].say(Digest.Answer(OTHER, 3, False, RecordPosition(7, 3)), second[1])
    again, request_id = desk.storages[0].take(Digest)
    assert again.stop == (7, 3) and not desk.storages[1].hears(Digest)
    desk.storages[0].say(Digest.Answer(OTHER, 3, False, RecordPosition(7, 3)), request_id)
    assert desk.answer(GOOD, GOOD).start == (7, 3)
    assert 'all copies are equal' in desk.talk.logged[-1]


def test_the_cluster_is_not_asked_all_the_time():
    desk = Checked()
    desk.check((0, None))
    desk.tick()
    desk.talk.now += 3
    desk.answer(GOOD, GOOD)
    assert desk.talk.timers['check'] - desk.talk.now > 6


def test_what_is_wrong_is_made_anew():
    desk = Checked(3)
    desk.check((1, None))
    desk.answer(GOOD, GOOD, GOOD)
    desk.answer(GOOD, OTHER, GOOD, upto=RecordPosition(5, 1))
    desk.answer(GOOD, GOOD, GOOD)
    assert any('partition 1 on S2 is wrong: replicating it again from S1, S3' in line
               for line in desk.talk.logged)
    # It is corrupted first: it is not to take itself for one that misses the end only.
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UU', 'S2 UC', 'S3 UU']
    desk.tick()
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UU', 'S2 UO', 'S3 UU']
    desk.client.say(TableTaken(desk.table.key))
    order = desk.storages[1].take(Fill)[0]
    desk.storages[1].say(Filled(order.rows, order.upto))
    write_all(*desk.storages)
    assert order.rows == (1,) and desk.letters() == ['S1 UU', 'S2 UU', 'S3 UU']
    assert ('the check of 1 partition has finished: 1 copy was wrong or in doubt'
            ' (1 to be replicated again)') in desk.talk.logged


def test_the_reference_is_right():
    desk = Checked(3)
    desk.check((None, None), (1, 'S2'))
    desk.answer_together(differing=[1])
    desk.answer(GOOD, OTHER, GOOD)
    desk.answer_together()
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UC', 'S2 UU', 'S3 UC']


def test_another_primary_knows_which_copy_is_right():
    desk = Checked(3)
    desk.check((1, 'S2'))
    write_all(*desk.storages)
    desk.change_primary()
    assert 'neoctl check compares partition 1 with S2' in desk.refusal(DropStorage('S2'))
    desk.answer(GOOD, OTHER, GOOD), desk.answer(GOOD, GOOD, GOOD)
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UC', 'S2 UU', 'S3 UC']


def test_another_primary_knows_where_copies_differ():
    desk = Checked()
    desk.check((1, None))
    desk.answer(GOOD, GOOD), desk.answer(GOOD, OTHER)
    write_all(*desk.storages)
    desk.change_primary()
    assert 'S2 may have the correct copy of partition 1' in desk.refusal(DropStorage('S2'))
    assert all(peer.data.doubtful == {1} for peer in desk.talk.node.members.storages.values())


def test_where_nobody_knows_the_operator_is_told():
    desk = Checked()
    desk.check((1, None))
    desk.answer(GOOD, GOOD)
    desk.answer(GOOD, OTHER)
    for number in range(2):
        assert desk.condition(number) == (
            'partition 1: copies differ or are corrupt, and the correct one is unknown. To choose'
            ' it: neoctl check 1:STORAGE. That discards the records and transactions that only the'
            ' other copies have. With three copies or more, first let a pass of check-every repair'
            ' what it can')
    assert 'neoctl check 1:STORAGE' in '\n'.join(desk.talk.logged)
    assert desk.is_in_doubt()
    # Until they are found to be equal, all of them.
    for last, condition in ((desk.told, desk.condition(0)), (MAX_TID, '')):
        desk.check((1, None), last=last)
        desk.answer(GOOD, GOOD), desk.answer(GOOD, GOOD)
        assert desk.condition(0) == condition


def test_a_difference_that_nobody_understands_leaves_the_row_as_it_is():
    """What S1 lacks S2 may have, where it is broken."""
    desk = Checked()
    desk.check((1, None))
    desk.answer(GOOD, None, upto=RecordPosition(3, None))
    desk.answer(GOOD, OTHER), desk.answer(GOOD, GOOD)
    assert desk.is_in_doubt() and 'partition 1' in desk.condition(1)


def test_each_is_broken_somewhere():
    desk = Checked()
    desk.check((1, None))
    desk.answer(GOOD, None, upto=RecordPosition(3, None))
    desk.answer(None, GOOD), desk.answer(GOOD, GOOD)
    assert desk.is_in_doubt() and 'partition 1' in desk.condition(0)


def test_between_two_tids():
    desk = Checked()
    desk.check((0, None), first=desk.told - 5, last=desk.told - 2)
    asked = desk.answer(GOOD, GOOD)
    assert (asked.start, asked.stop) == ((desk.told - 5, None), (desk.told - 1, None))
    desk.answer(GOOD, GOOD)
    desk.check((0, None), first=desk.told + 1)          # there is nothing, yet
    assert desk.talk.logged[-1].endswith('has finished: all copies are equal')


# -- what is refused ---------------------------------------------------------------------------
@pytest.mark.parametrize('row, why', [
    ((2, None), 'there is no partition 2: the cluster has partitions 0 to 1'),
    ((1, 'S9'), 'S9 has no readable copy of partition 1'),
    ((None, 'S9'), 'S9 has no readable copy of any partition')])
def test_what_can_not_be_checked(row, why):
    desk = Checked()
    assert desk.refusal(Check([CheckedRow(0, None), CheckedRow(*row)], 0, MAX_TID)) == why
    assert not desk.talk.node.serving.checking.progress


def test_a_reference_that_is_out_of_date():
    desk = Checked()
    desk.storages.pop().leave()
    write_all(*desk.storages)
    assert 'S2 has no readable copy' in desk.refusal(Check([CheckedRow(0, 'S2')], 0, MAX_TID))


def test_one_check_at_a_time():
    desk = Checked()
    desk.check((0, None))
    desk.answer(GOOD, GOOD)
    assert desk.refusal(Check([CheckedRow(None, None)], 0, MAX_TID)) == (
        'another check is in progress: 0 of 1 partitions have been compared')


def test_tids_in_the_wrong_order():
    assert Checked().refusal(Check([CheckedRow(None, None)], 2, 1)) == (
        'the first TID is above the last one')


def test_not_while_the_cluster_does_not_run():
    talk = Conversation()
    admin = talk.admin()
    admin.say(Check([CheckedRow(None, None)], 0, MAX_TID))
    error = admin.take(Error)[0]
    assert error.error == ErrorCode.NOT_READY and 'the cluster must be RUNNING' in error.message


def packing():
    """A pack runs."""
    desk = Checked()
    desk.client.say(OrderPack(desk.told, 0))
    write_all(*desk.storages)
    desk.client.say(TableTaken(desk.table.key))
    write_all(*desk.storages)
    assert desk.table.last_pack.tid and not desk.talk.node.serving.packing.is_over()
    return desk


def test_a_copy_that_is_right_stays_until_a_pack_has_ended():
    """What was committed before can't be compared earlier."""
    desk = packing()
    desk.check((1, 'S2'))
    write_all(*desk.storages)
    desk.tick()
    assert not desk.storages[0].hears(Digest)
    assert not desk.talk.node.serving.checking.held_rows()
    assert 'neoctl check compares partition 1 with S2' in desk.refusal(DropStorage('S2'))
    for storage in desk.storages:
        storage.say(PackProgress(desk.table.last_pack, 1000, 0))
    desk.answer(GOOD, GOOD), desk.answer(GOOD, GOOD)
    write_all(*desk.storages)
    assert not desk.table.disputes


def test_who_is_right_is_durable_when_that_is_answered():
    """Also if the order has to wait."""
    desk = packing()
    desk.check((1, 'S2'))
    assert not desk.admin.hears(Check.Answer)
    write_all(*desk.storages)
    assert desk.table.disputes and desk.admin.hears(Check.Answer)


def test_a_check_waits_for_the_end_of_a_pack():
    desk = packing()
    desk.check((1, None))
    desk.tick()
    assert not any(storage.hears(Digest) for storage in desk.storages)
    assert desk.talk.node.serving.checking.progress.endswith('waiting for a pack to finish')
    for storage in desk.storages:
        storage.say(PackProgress(desk.table.last_pack, 1000, 0))
    assert desk.storages[0].hears(Digest)       # at once: the next pack may be about to begin
    assert desk.answer(GOOD, GOOD).start == (0, None)


def test_a_postponed_comparison_resumes_at_the_end_of_a_pack() -> None:
    desk = packing()
    checking = desk.talk.node.serving.checking
    finish(desk.client, begin(desk.client), desk.storages, oids=(0, 1))
    for storage in desk.storages:
        lock(storage)
    desk.check((1, 'S2'), first=desk.told + 1)      # above the pack, so it does not wait
    write_all(*desk.storages)
    for _ in range(ATTEMPTS):
        for number, storage in enumerate(desk.storages):
            storage.say(Error(ErrorCode.NOT_READY, 'busy'), desk.asked(number)[1])
    for storage in desk.storages:
        assert not checking.is_comparing(1)
        storage.say(PackProgress(desk.table.last_pack, 1000, 0))
    assert checking.is_comparing(1)


def test_a_pack_waits_for_one_step_and_the_check_continues_after_it():
    desk = Checked()
    desk.check((1, None))
    desk.answer(GOOD, GOOD)
    desk.tick()
    desk.client.say(OrderPack(desk.told, 0))
    write_all(*desk.storages)
    desk.client.say(TableTaken(desk.table.key))
    write_all(*desk.storages)
    assert not desk.table.last_pack.tid
    assert desk.talk.node.serving.packing.awaited == 'a step of a check'
    desk.answer(GOOD, GOOD, upto=RecordPosition(5, 1))
    write_all(*desk.storages)
    assert desk.table.last_pack.tid
    for storage in desk.storages:
        storage.say(PackProgress(desk.table.last_pack, 1000, 0))
    assert desk.answer(GOOD, GOOD).start == (5, 1)
    assert desk.talk.logged[-1].endswith('all copies are equal')


def test_a_partition_whose_reference_is_down_does_not_hold_up_the_others() -> None:
    desk = Checked(3)
    desk.storages.pop().leave()
    write_all(*desk.storages)
    checking = desk.talk.node.serving.checking
    checking.order([Task(0), Task(1, 'S3')])
    desk.talk.act()
    assert checking.is_comparing(0) and not checking.is_comparing(1)
    assert any('S3 is currently unreadable' in line for line in desk.talk.logged)


def test_a_sweep_continues_after_a_suspected_record_was_compared() -> None:
    desk = Checked()
    desk.check()
    checking = desk.talk.node.serving.checking
    sweep = checking.current
    checking.suspect(0, desk.told, 'S1')
    assert desk.answer(GOOD, GOOD).start.tid == desk.told
    while checking.current is not sweep:
        desk.answer(GOOD, GOOD)
    desk.compare()
    assert checking.current is None and desk.letters() == ['S1 UU', 'S2 UU']
