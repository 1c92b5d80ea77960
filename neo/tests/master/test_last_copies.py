"""A departing cell stays as long as it may hold the last intact copy of a record."""
from typing import Any

import pytest

from neo.cluster.table.partition_table import LETTERS, PartitionTable
from neo.master.serving.checks.condemned_cells import Untouched, condemned
from neo.master.serving.checks.departing_cells import taken
from neo.protocol.packets import (ConditionChanged, DiskFull, DropStorage, Retire, SetReplicas,
                                  TableTaken, Tweak)
from neo.protocol.types import RowCopy

from .checked import GOOD, OTHER, Checked
from .conversation import Desk, write_all
from .machines import Machines
from .test_retiring import DROP, Spare

STATES = {letter: state for state, letter in LETTERS.items()}


def cells(letters: str) -> Any:
    """One partition: a letter for each of S1, S2 and so on, or a dot for no cell."""
    return {'S%d' % number: STATES[letter] for number, letter in enumerate(letters, 1)
            if letter != '.'}


def table(*partitions: Any, replicas: int = 0) -> Any:
    return PartitionTable(1, 1, replicas, list(map(cells, partitions)))


def corrupt(desk: Any, number: int, *partitions: Any, without: Any = ()) -> None:
    """Storage `number` reports corrupt records, and which copies do not have them either."""
    desk.storages[number - 1].say(ConditionChanged(
        'broken data' * bool(partitions), partitions, tuple([RowCopy(*it) for it in without])))
    write_all(*[storage for storage in desk.storages if storage.open])


def put_in_force(desk: Any, *partitions: Any) -> None:
    tables = desk.talk.node.tables
    tables.write(tables.newest.next(list(map(cells, partitions))))
    desk.talk.act()
    write_all(*desk.storages)


# -- corrupt records ------------------------------------------------------------------------------
def test_a_departing_cell_stays_until_the_remaining_copy_is_repaired() -> None:
    desk = Desk(2, replicas=1, partitions=2)
    corrupt(desk, 2, 0)
    desk.order(SetReplicas(0))
    desk.order(DROP)
    desk.compare()
    assert desk.letters() == ['S1 F.', 'S2 UU'] and desk.storages[0].open
    assert desk.order(Tweak((), True)).message.endswith(
        'S1 keeps partition 0 until the corrupt records on other storages are repaired')
    corrupt(desk, 2)
    assert desk.letters() == ['S2 UU'] and not desk.storages[0].open


def test_a_departing_cell_goes_if_it_lacks_the_corrupt_records_too() -> None:
    desk = Desk(2, replicas=1, partitions=2)
    corrupt(desk, 2, 0, 1, without=[(1, 'S1')])
    desk.order(SetReplicas(0))
    desk.order(DROP)
    desk.compare()
    assert desk.letters() == ['S1 F.', 'S2 UU']


def test_a_departing_cell_stays_if_the_new_copy_has_corrupt_records() -> None:
    desk = Spare(partitions=2)
    desk.order(DROP)
    corrupt(desk, 3, 1)
    desk.fill(desk.storages[2])
    assert desk.letters() == ['S1 .F', 'S2 UU', 'S3 UU']


def test_corrupt_records_of_the_departing_cell_do_not_keep_it() -> None:
    desk = Spare(partitions=2)
    corrupt(desk, 1, 0, 1)
    desk.order(DROP)
    desk.fill(desk.storages[2])
    assert desk.letters() == ['S2 UU', 'S3 UU']


def test_a_storage_that_another_one_needs_is_not_dropped_at_once() -> None:
    desk = Spare(partitions=2)
    corrupt(desk, 2, 1)
    assert desk.refusal(DropStorage('S1')).startswith(
        'S1 may have intact copies of records that are corrupt on S2 (partition 1)')
    desk.order(DropStorage('S3'))       # it has no cell
    desk.order(DropStorage('S2'))       # only its own records are corrupt


def test_an_out_of_date_copy_with_corrupt_records_needs_no_particular_storage() -> None:
    desk = Spare(partitions=1)
    desk.order(DROP)
    corrupt(desk, 3, 0)
    assert desk.letters() == ['S1 F', 'S2 U', 'S3 O']
    assert desk.talk.node.serving.last_copies.reason('S1') == ''


@pytest.mark.parametrize('letters, without, named', [
    ('FUU', [], ['S1']), ('FUU', [(0, 'S1')], []), ('FUO', [], []), ('UUU', [], [])])
def test_a_tweak_names_only_the_cells_that_stay_for_a_repair(
        letters: str, without: Any, named: Any) -> None:
    desk = Desk(3, replicas=2, partitions=1)
    corrupt(desk, 2, 0, without=without)
    text = desk.talk.node.serving.last_copies.kept_text(table(letters, replicas=1))
    assert text.split()[:1] == named


@pytest.mark.parametrize('remaining, stays', [('.UU', True), ('.OU', False)])
def test_an_unfinished_new_cell_stays_only_beside_a_readable_corrupt_copy(
        remaining: Any, stays: bool) -> None:
    """The corrupt copy may have more corrupt records, which nobody has read yet."""
    desk = Desk(3, replicas=2, partitions=1)
    put_in_force(desk, '.UU')
    put_in_force(desk, 'OUU')
    corrupt(desk, 2, 0, without=[(0, 'S1')])
    kept = desk.talk.node.serving.last_copies.kept(desk.table, table(remaining))
    assert kept == (({0: cells('O')}, [0]) if stays else ({}, []))


def test_the_only_copy_of_a_partition_can_be_drained_to_a_spare_storage() -> None:
    assert Desk(2).refusal(DropStorage('S1')).endswith('To make copies elsewhere: neoctl drain S1')


@pytest.mark.parametrize('second, advice', [
    ('UO', 'Other storages are replicating them'), ('U.', 'To make copies elsewhere')])
def test_waiting_is_advised_only_if_every_partition_is_being_replicated(
        second: str, advice: str) -> None:
    desk = Desk(2, partitions=2)
    put_in_force(desk, 'U.', 'U.')
    put_in_force(desk, 'UO', second)
    assert advice in desk.refusal(DropStorage('S1'))


# -- copies that differ ---------------------------------------------------------------------------
def test_no_cell_goes_while_nobody_knows_which_copy_is_right() -> None:
    desk = Checked()
    desk.newcomer()
    desk.check((1, None))
    spare = desk.storages.pop()
    desk.answer(GOOD, GOOD)
    desk.answer(GOOD, OTHER)
    write_all(*desk.storages, spare)
    serving = desk.talk.node.serving
    assert serving.checking.doubtful == {1}
    assert serving.last_copies.kept(desk.table, table('UU', '.U')) == ({1: cells('F')}, [])
    assert serving.last_copies.reason('S1').startswith('S1 may have the correct copy of partition'
                                                       ' 1')
    assert serving.last_copies.reason('S3') == ''


def test_the_copy_that_the_operator_has_named_stays_even_if_the_others_were_read() -> None:
    desk = Checked()
    desk.check((1, 'S1'))
    serving = desk.talk.node.serving
    serving.departures.tweaked({(1, 'S1')})
    serving.departures.compared(1, ['S1', 'S2'])
    assert serving.last_copies.kept(desk.table, table('UU', '.U')) == ({1: cells('F')}, [])
    assert serving.last_copies.kept(desk.table, table('UU', 'U.')) == ({}, [])
    assert serving.last_copies.reason('S2') == ''
    # The other copy stays as well, until the comparison has ended.
    desk.client.say(TableTaken(desk.table.key))
    serving.kept_cells.begin()
    assert serving.kept_cells.keep(desk.table, table('UU', 'U.')).rows[1] == cells('UF')
    serving.kept_cells.request_review()
    assert serving.kept_cells.may_go()


@pytest.mark.parametrize('letters, present, wrong', [
    ('UUO', ['S1', 'S2'], ['S2', 'S3']), ('UUC', ['S1', 'S2'], ['S2']),
    ('OUU', ['S1', 'S2'], []), ('UUU', ['S2', 'S3'], [])])
def test_cells_are_condemned_only_if_a_good_copy_can_be_read(
        letters: str, present: Any, wrong: Any) -> None:
    now = table(letters)
    assert condemned(now, present, 0, {'S2'}, {'S1'}, Untouched(now)) == [(0, id) for id in wrong]


def test_one_good_copy_that_can_be_read_is_enough_to_condemn_a_cell() -> None:
    now = table('UUU')
    assert condemned(now, ['S1', 'S2'], 0, {'S2'}, {'S1', 'S3'}, Untouched(now)) == [(0, 'S2')]


@pytest.mark.parametrize('before, bad, wrong', [
    ('UUU', {'S2'}, ['S2']), ('UUO', {'S2'}, ['S2', 'S3']), ('UUU', {'S2', 'S3'}, ['S2', 'S3'])])
def test_an_absent_copy_is_spared_unless_it_is_wrong_or_may_have_replicated(
        before: Any, bad: Any, wrong: Any) -> None:
    untouched, now, present = Untouched(table(before)), table('UUO'), ['S1', 'S2']
    untouched.table_changed(now, present)
    assert condemned(now, present, 0, bad, {'S1'}, untouched) == [(0, id) for id in wrong]


# -- whether the remaining copies were read -------------------------------------------------------
def test_only_unreadable_cells_are_remembered_as_unwanted() -> None:
    assert taken(table('..UO'), table('FOUO')) == {(0, 'S2')}


def test_an_unwanted_cell_is_remembered_until_it_is_gone() -> None:
    desk = Desk(2, replicas=1, partitions=2)
    departures = desk.talk.node.serving.departures
    put_in_force(desk, 'OU', 'OU')
    departures.tweaked({(0, 'S1'), (1, 'S1')})
    put_in_force(desk, 'OU', '.U')
    assert departures.out_of_date(desk.table) == {(0, 'S1')}


def test_a_comparison_counts_only_for_the_departure_during_which_it_was_made() -> None:
    desk = Desk(2, replicas=1, partitions=1)
    departures = desk.talk.node.serving.departures
    departures.compared(0, ['S1', 'S2'])
    assert not departures.were_read(0, cells('.U'))
    put_in_force(desk, 'FU')
    departures.compared(0, ['S1', 'S2'])
    assert departures.were_read(0, cells('.U'))
    assert not departures.were_read(0, cells('.OU'))    # the copy that was read is out of date
    put_in_force(desk, 'UU')
    assert not departures.were_read(0, cells('.U'))


def test_a_readable_cell_stays_until_it_was_compared_itself() -> None:
    desk = Desk(3, replicas=2, partitions=1)
    serving = desk.talk.node.serving
    put_in_force(desk, 'FUU')
    serving.departures.compared(0, ['S2', 'S3'])
    assert serving.last_copies.kept(desk.table, table('.UU')) == ({0: cells('F')}, [0])
    serving.departures.compared(0, ['S1', 'S2'])
    assert serving.last_copies.kept(desk.table, table('.UU')) == ({}, [])


@pytest.mark.parametrize('is_full', [False, True])
def test_a_cell_that_catches_up_stays_for_a_comparison_unless_its_disk_is_full(
        is_full: bool) -> None:
    site = Machines('db1', 'db2', 'db3')
    site.order(SetReplicas(1))
    if is_full:
        site.hold_replication(0)
        site.storages[0].say(DiskFull())
        site.answer_all()
    else:
        site.restart_behind(0)
    site.order(Tweak(('S1',), False))
    site.run(3)
    assert site.table.letters('S1') == ('..' if is_full else 'OO')


# -- open transactions ----------------------------------------------------------------------------
def test_a_cell_stays_until_every_client_knows_that_its_successor_is_readable() -> None:
    desk = Spare(partitions=1)
    client, kept_cells = desk.talk.client(), desk.talk.node.serving.kept_cells
    desk.order(DROP)
    client.say(TableTaken(desk.table.key))
    desk.fill(desk.storages[2])
    routed = kept_cells.oldest()
    assert desk.letters() == ['S1 F', 'S2 U', 'S3 U']
    assert not kept_cells.may_go() and kept_cells.waits_for() > routed
    client.say(TableTaken(desk.table.key))
    write_all(*desk.storages)
    assert desk.letters() == ['S2 U', 'S3 U']


def test_no_client_is_waited_for_unless_a_cell_stays_for_it() -> None:
    desk = Spare(partitions=1)
    desk.talk.client()
    kept_cells = desk.talk.node.serving.kept_cells
    routed = kept_cells.oldest()
    kept_cells.keep(desk.table, table('.UU'))           # a change that is never written
    assert kept_cells.waits_for() < routed
    put_in_force(desk, 'FUO')
    kept_cells.begin()
    grown = table('FUU')
    assert kept_cells.keep(desk.table, grown) is grown
    assert kept_cells.waits_for() < routed
    kept_cells.request_review()
    assert not kept_cells.may_go()


# -- orders that would drop a needed copy ---------------------------------------------------------
def test_dropping_at_once_is_not_advised_if_one_of_the_storages_is_needed() -> None:
    desk = Desk(3, replicas=1, partitions=1)
    put_in_force(desk, 'UUU')
    both = Retire(('S1', 'S2'), False)
    assert 'drop --now S1 S2' in desk.refusal(both)
    corrupt(desk, 3, 0, without=[(0, 'S2')])
    assert 'drop --now' not in desk.refusal(both)


def test_an_absent_storage_that_another_one_needs_is_not_retired() -> None:
    desk = Desk(2, replicas=1, partitions=1)
    corrupt(desk, 2, 0)
    assert 'drop --now' not in desk.refusal(DROP)
    desk.storages[0].leave()
    write_all(desk.storages[1])
    assert desk.refusal(DROP).startswith('S1 may have intact copies of records that are corrupt on'
                                         ' S2 (partition 0)')
