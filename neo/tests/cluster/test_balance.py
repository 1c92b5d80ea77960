"""Tables for the operator: even, spread over machines, with few cells moved."""
from collections import Counter
from functools import cache
from random import Random
from time import process_time

import pytest

from neo.cluster.balancing import balance
from neo.cluster.table.partition_table import PartitionTable
from neo.protocol.types import CellState

U, O, F = CellState.UP_TO_DATE, CellState.OUT_OF_DATE, CellState.FEEDING      # noqa: E741
STATES = {'U': U, 'O': O, 'F': F, 'C': CellState.CORRUPTED}


def table(*lines, replicas=0):
    """Of lines as `neoctl print pt` has them: S1 UU.O"""
    lines = [line.split() for line in lines]
    return PartitionTable(1, 1, replicas, [
        {id: STATES[letters[row]] for id, letters in lines if letters[row] != '.'}
        for row in range(len(lines[0][1]))])


def letters(table):
    return ['%s %s' % (id, table.letters(id)) for id in table.storages()]


def apart(*ids):
    """Each on a machine of its own."""
    return {id: 'host ' + id for id in ids}


def all_filled(table):
    """What comes of it once everything is copied."""
    while table.out_of_date:
        table = balance.settled(table.filled(
            [(row, id) for id, rows in table.out_of_date.items() for row in rows]))
    return table


# -- a new cluster ------------------------------------------------------------------------------
def test_rows_are_dealt_out():
    assert letters(balance.first(7, 6, 0, apart('S1', 'S2'))) == ['S1 U.U.U.', 'S2 .U.U.U']
    assert letters(balance.first(7, 3, 1, apart('S1', 'S2', 'S3'))) == [
        'S1 UU.', 'S2 U.U', 'S3 .UU']


def test_copies_of_a_new_cluster_are_on_different_machines():
    after = balance.first(7, 4, 1, {'S1': 'a', 'S2': 'a', 'S3': 'b', 'S4': 'b'}, ['M1'])
    assert after.key == (7, 1) and after.masters == ('M1',)
    assert all(len(set(row) & {'S1', 'S2'}) == 1 for row in after.rows)


def test_a_new_cluster_of_too_few():
    with pytest.raises(balance.Impossible):
        balance.first(7, 1, 1, apart('S1'))


# -- tweak --------------------------------------------------------------------------------------
def test_new_storage_gets_its_share():
    after = balance.tweak(table('S1 UUUU'), apart('S1', 'S2'))
    assert letters(after) == ['S1 FFUU', 'S2 OO..']
    assert after.key == (1, 2)
    assert letters(all_filled(after)) == ['S1 ..UU', 'S2 UU..']


def test_more_copies():
    after = balance.tweak(table('S1 UU..', 'S2 ..UU', replicas=1), apart('S1', 'S2'))
    assert letters(after) == ['S1 UUOO', 'S2 OOUU']


def test_fewer_copies():
    after = balance.tweak(table('S1 UUUU', 'S2 UUUU'), apart('S1', 'S2'))
    assert sorted(after.letters('S1') + after.letters('S2')) == sorted('UUUU....')
    assert Counter(after.letters('S1'))['U'] == 2


def test_storage_that_is_to_leave_feeds():
    after = balance.tweak(table('S1 UU', 'S2 UU', replicas=1), apart('S1', 'S3'), ['S2'])
    assert letters(after) == ['S1 UU', 'S2 FF', 'S3 OO']
    assert letters(all_filled(after)) == ['S1 UU', 'S3 UU']


def test_storage_that_stays_after_all_feeds_no_more():
    after = balance.tweak(table('S1 UU', 'S2 FF', 'S3 OO', replicas=1), apart('S1', 'S2'), ['S3'])
    assert letters(after) == ['S1 UU', 'S2 UU']


def test_storage_that_is_away_keeps_what_it_has_and_counts_for_nothing():
    after = balance.tweak(table('S1 UU', 'S2 OO', replicas=1), apart('S1', 'S3'))
    assert letters(after) == ['S1 UU', 'S2 OO', 'S3 OO']


def test_corrupted_cell_stays_so_until_its_storage_knows_that():
    after = balance.tweak(table('S1 UU', 'S2 CU', replicas=1), apart('S1', 'S2'))
    assert letters(after) == ['S1 UU', 'S2 CU']
    assert letters(balance.tweak(after, apart('S1', 'S3'), ['S2'])) == ['S1 UU', 'S2 .F', 'S3 OO']


def test_copies_go_to_different_machines():
    homes = {'S1': 'a', 'S2': 'a', 'S3': 'b'}
    after = all_filled(balance.tweak(table('S1 UUUU', 'S2 UUUU', replicas=1), homes))
    assert after.letters('S3') == 'UUUU'
    assert Counter(after.letters('S1')) == Counter(after.letters('S2')) == {'U': 2, '.': 2}


def test_too_few_storages():
    with pytest.raises(balance.Impossible, match='2 copies of each partition need 2 storages, and 1'
                                                 ' is available'):
        balance.tweak(table('S1 UU', 'S2 UU', replicas=1), apart('S1'), ['S2'])


def test_none_is_left():
    with pytest.raises(balance.Impossible, match='1 copy of each partition needs 1 storage, and 0'
                                                 ' are available'):
        balance.tweak(table('S1 UU'), {}, ['S1'])


# -- the others ---------------------------------------------------------------------------------
def test_settled_keeps_as_many_as_are_wanted():
    before = table('S1 UUU', 'S2 FFF', 'S3 OUF', replicas=1)
    assert letters(balance.settled(before)) == ['S1 UUU', 'S2 F.F', 'S3 OU.']


def test_nothing_to_settle():
    before = table('S1 UU', 'S2 FF', 'S3 OO', replicas=1)
    assert balance.settled(before) is before


def test_dropped():
    after = balance.dropped(table('S1 UU', 'S2 UO', replicas=1), ['S2'])
    assert letters(after) == ['S1 UU'] and balance.lacking(after) == [0, 1]


def test_last_copy_is_not_dropped():
    with pytest.raises(balance.Impossible, match='no other readable copy of partitions 0-1, 3'):
        balance.dropped(table('S1 UUUU', 'S2 OOUO'), ['S1'])


# -- who leaves -----------------------------------------------------------------------------------
def leaving(before, *ids):
    return before.next(leaving=ids)


def relieved(table, homes):
    return table.next(balance.relieved(table, homes))


def test_what_a_storage_has_that_leaves_is_copied_and_nothing_else():
    before = leaving(table('S1 UU..', 'S2 U.UU', 'S3 .UUU', replicas=1), 'S1')
    after = relieved(before, apart('S2', 'S3'))
    assert letters(after) == ['S1 FF..', 'S2 UOUU', 'S3 OUUU']
    assert relieved(after, apart('S2', 'S3')).rows == after.rows
    assert letters(relieved(all_filled(after), apart('S2', 'S3'))) == ['S2 UUUU', 'S3 UUUU']


def test_what_is_copied_for_who_leaves_goes_to_other_machines_and_is_spread():
    before = leaving(table('S1 UUUU', 'S2 UUUU', 'S3 ....', 'S4 ....', 'S5 ....', replicas=1), 'S1')
    after = relieved(before, {'S2': 'a', 'S3': 'a', 'S4': 'b', 'S5': 'c'})
    assert letters(after) == ['S1 FFFF', 'S2 UUUU', 'S4 O.O.', 'S5 .O.O']


def test_a_storage_that_is_away_keeps_its_copies_and_is_waited_for():
    before = leaving(table('S1 UU', 'S2 OO', 'S3 ..', replicas=1), 'S1')
    after = relieved(before, apart('S3'))
    assert letters(after) == ['S1 FF', 'S2 OO', 'S3 OO']
    after = after.filled([(0, 'S2'), (1, 'S3')])
    assert letters(relieved(after, apart('S3'))) == ['S1 FF', 'S2 UO', 'S3 OU']


def test_who_leaves_and_was_started_again_is_still_a_copy():
    before = leaving(table('S1 OC', 'S2 UU', 'S3 OO', replicas=1), 'S1')
    assert relieved(before, apart('S2', 'S3')).rows == before.rows
    filled = before.filled([(0, 'S1'), (1, 'S3')])
    assert letters(relieved(filled, apart('S2', 'S3'))) == ['S1 F.', 'S2 UU', 'S3 OU']


def test_no_room_for_now():
    before = leaving(table('S1 UU', 'S2 UU', replicas=1), 'S1')
    assert letters(relieved(before, apart('S2'))) == ['S1 FF', 'S2 UU']


def test_fewer_copies_are_wanted():
    before = leaving(table('S1 UU', 'S2 UU', replicas=0), 'S1')
    assert letters(relieved(before, apart('S2'))) == ['S2 UU']


def test_what_feeds_already_is_kept_instead_of_a_copy():
    before = leaving(table('S1 F', 'S2 U', 'S3 O', replicas=1), 'S3')
    assert letters(relieved(before, apart('S1', 'S2'))) == ['S1 U', 'S2 U']


def test_who_stays_after_all():
    before = leaving(table('S1 FFF.', 'S2 UUUU', 'S3 OUO.', 'S4 ..OO', replicas=1), 'S1', 'S2')
    after = balance.kept(before, ['S1'])
    assert letters(after) == ['S1 UUU.', 'S2 UUUU', 'S3 .U..', 'S4 ...O'] and after.leaving == (
        'S2',)


def test_what_may_be_lost():
    now = table('S1 UUU', 'S2 UFO', 'S3 OUU')
    assert balance.may_lose(now, apart('S1', 'S2', 'S3')) == (1, 1, 1)
    assert balance.may_lose(now, {'S1': 'a', 'S2': 'a', 'S3': 'b'}) == (1, 0, 0)
    assert balance.may_lose(now, apart('S1', 'S2')) == (0, 0, 0)
    assert balance.may_lose(now, apart('S2', 'S3')) == (0, 0, 0)
    assert balance.may_lose(now, apart('S2')) == (-1, -1, -1)
    assert balance.may_lose(now, apart('S1', 'S2', 'S3'), {(0, 'S1')}) == (0, 0, 0)


def test_more_copies_are_wanted_and_nothing_changes_yet():
    after = table('S1 UU').next(replicas=2)
    assert (after.replicas, after.key, letters(after)) == (2, (1, 2), ['S1 UU'])


# -- whatever the cluster is like ---------------------------------------------------------------
class Cluster:
    """A random one: what it is, and what the operator wants of it."""

    def __init__(self, seed):
        rnd = Random(seed)
        ids = ['S%d' % n for n in range(1, rnd.randint(2, 9))]
        machines = ['m%d' % n for n in range(rnd.randint(1, len(ids)))]
        homes = {id: rnd.choice(machines) for id in ids}
        present = rnd.sample(ids, rnd.randint(1, len(ids)))
        self.table = balance.first(1, rnd.randint(1, 40), rnd.randint(0, len(present) - 1),
                                   {id: homes[id] for id in present})
        for _ in range(rnd.randint(0, 3)):      # what has happened to it before
            self.change(rnd, homes)
        leaving = rnd.sample(ids, rnd.randint(0, len(ids) - 1))
        away = rnd.sample(ids, rnd.choice([0, 0, 1]))
        if not self.table.operational(set(ids) - set(away)):
            away = []
        self.table = self.table.outdated(self.table.cells_of(away))
        self.homes = {id: home for id, home in homes.items() if id not in (*leaving, *away)}
        self.leaving = [id for id in leaving if id not in away]
        self.copies = rnd.randint(0, max(0, len(self.homes) - 1)) + 1
        self.table = self.table.next(replicas=self.copies - 1)

    def change(self, rnd, homes):
        chosen = rnd.sample(list(homes), rnd.randint(self.table.replicas + 1, len(homes)))
        self.table = balance.tweak(self.table, {id: homes[id] for id in chosen},
                                   [id for id in homes if id not in chosen])
        filled = [(row, id) for id, rows in self.table.out_of_date.items() for row in rows
                  if rnd.random() < .6]
        self.table = balance.settled(self.table.filled(filled))


@cache
def clusters():
    return [cluster for cluster in map(Cluster, range(400)) if cluster.homes]


def of_a_row(table, row, ids, states):
    return [id for id in ids if table.rows[row].get(id) in states]


@pytest.mark.long
def test_tweak_loses_no_readable_copy():
    for cluster in clusters():
        after = balance.tweak(cluster.table, cluster.homes, cluster.leaving)
        for before, readable in zip(cluster.table.readable, after.readable):
            assert len(readable) >= min(len(before), cluster.copies)


@pytest.mark.long
def test_once_filled_each_row_has_its_copies():
    for cluster in clusters():
        after = all_filled(balance.tweak(cluster.table, cluster.homes, cluster.leaving))
        for row in range(after.partitions):
            copies = of_a_row(after, row, cluster.homes, [U])
            assert len(copies) == cluster.copies
            assert not of_a_row(after, row, cluster.leaving, STATES.values())


def test_copies_are_on_as_many_machines_as_they_can_be():
    for cluster in clusters():
        after = all_filled(balance.tweak(cluster.table, cluster.homes, cluster.leaving))
        sizes = Counter(cluster.homes.values()).values()
        limit = min(n for n in range(1, 10)
                    if sum(min(n, size) for size in sizes) >= cluster.copies)
        for row in range(after.partitions):
            machines = Counter(cluster.homes[id]
                               for id in of_a_row(after, row, cluster.homes, [U]))
            assert max(machines.values()) <= limit


def test_loads_are_even_where_machines_let_them():
    for cluster in clusters():
        homes = apart(*cluster.homes)
        after = all_filled(balance.tweak(cluster.table, homes, cluster.leaving))
        loads = [after.letters(id).count('U') for id in homes]
        assert max(loads) - min(loads) <= 1, (letters(cluster.table), letters(after))


@pytest.mark.long
def test_second_tweak_changes_nothing():
    for cluster in clusters():
        after = all_filled(balance.tweak(cluster.table, cluster.homes, cluster.leaving))
        assert balance.tweak(after, cluster.homes).rows == after.rows


def test_few_cells_move():
    """No more than what who has too few must get."""
    for seed in range(60):
        rnd = Random(seed)
        ids = ['S%d' % n for n in range(1, rnd.randint(4, 9))]
        replicas = rnd.randint(0, 1)
        before = balance.first(1, rnd.choice([12, 100]), replicas, apart(*ids[:-1]))
        after = balance.tweak(before, apart(*ids))
        new = sum(map(len, after.out_of_date.values()))
        least, left = divmod(before.partitions * (replicas + 1), len(ids))
        have = [before.partitions - before.letters(id).count('.') for id in ids]
        assert new == max(sum(max(0, least - n) for n in have),
                          sum(max(0, n - least - bool(left)) for n in have))


@pytest.mark.long
def test_large_cluster_takes_no_time():
    ids = ['S%d' % n for n in range(1, 41)]
    before = balance.first(1, 4_000, 2, apart(*ids[:30]))
    homes = {id: 'm%d' % (int(id[1:]) % 13) for id in ids[3:]}
    began = process_time()
    after = balance.tweak(before, homes, ids[:3])
    assert process_time() - began < 20          # a second; a minute if it grows with the square
    assert len(all_filled(after).storages()) == 37


# -- partners -------------------------------------------------------------------------------------
def numbered(count, per_machine=1):
    return {'S%d' % (n + 1): 'm%d' % (n // per_machine) for n in range(count)}


def partners(table, id):
    """Return how many partitions each other storage has in common with this one."""
    return Counter(other for row in table.rows if id in row for other in row if other != id)


def in_pairs(count):
    """Return a table as NEO 2.1 created it."""
    return PartitionTable(1, 1, 1, [{'S%d' % ((2 * row + n) % count + 1): U for n in range(2)}
                                    for row in range(96)])


@pytest.mark.parametrize('count, replicas, per_machine, fewest', [
    (4, 1, 1, 3), (12, 1, 1, 11), (24, 1, 1, 8), (12, 2, 1, 11), (4, 1, 2, 2), (12, 1, 4, 8)])
def test_new_cluster_spreads_partners(count, replicas, per_machine, fewest):
    homes = numbered(count, per_machine)
    new = balance.first(1, 100, replicas, homes)
    for id in homes:
        common = partners(new, id)
        assert len(common) >= fewest and max(common.values()) - min(common.values()) <= 3
    assert balance.may_lose(new, homes) == (replicas, replicas, replicas)


@pytest.mark.parametrize('count, replicas', [(4, 0), (5, 1), (6, 1), (12, 1), (24, 1), (12, 2)])
def test_consecutive_partitions_are_on_different_storages(count, replicas):
    rows = balance.first(1, 100, replicas, numbered(count)).rows
    assert all(one.keys().isdisjoint(other) for one, other in zip(rows, rows[1:]))


def test_tweak_moves_nothing_only_to_spread_partners():
    for count in 4, 12, 24:
        assert balance.tweak(in_pairs(count), numbered(count)).rows == in_pairs(count).rows


def test_added_storages_get_many_partners():
    after = all_filled(balance.tweak(in_pairs(6), numbered(8)))
    for id in 'S7', 'S8':
        assert len(partners(after, id)) >= 6 and 'UUU' not in after.letters(id)


def test_copies_of_a_lost_storage_are_rebuilt_by_many_from_many():
    homes = numbered(12)
    before = balance.first(1, 100, 1, homes)
    del homes['S5']
    for after in (balance.tweak(balance.dropped(before, ['S5']), homes),
                  relieved(leaving(before, 'S5'), homes)):
        sources = {id for rows in after.out_of_date.values() for row in rows
                   for id in after.readable[row]}
        assert len(sources - {'S5'}) == 11 and len(after.out_of_date) >= 9
        assert all(max(partners(all_filled(after), id).values()) <= 3 for id in homes)


def test_tweak_during_a_tweak_begins_no_other_copies():
    for old, new in (2, 6), (4, 6), (6, 12), (12, 13):
        moving = balance.tweak(in_pairs(old), numbered(new))
        assert balance.tweak(moving, numbered(new)).rows == moving.rows
        id, rows = next(iter(moving.out_of_date.items()))
        moving = balance.settled(moving.filled([(row, id) for row in rows[::2]]))
        assert balance.tweak(moving, numbered(new)).rows == moving.rows
