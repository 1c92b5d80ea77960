"""Placement by zones and by the size of disks."""
from collections import Counter
from random import Random

import pytest

from neo.cluster.balancing import balance, topology
from neo.cluster.balancing.quotas import weights
from neo.cluster.table.partition_table import PartitionTable

from .test_balance import all_filled, apart, table

TB = 10 ** 12


def labelled(*labels: str) -> dict[str, str]:
    return {'S%d' % number: label for number, label in enumerate(labels, 1)}


def loads(found: PartitionTable) -> list[int]:
    return [len(found.rows_of(id)) for id in found.storages()]


def test_crowding_puts_the_machine_before_the_zone() -> None:
    others = ['eu/west/a', 'us/east/b']
    ranked = ['asia/x/y', 'eu/north/a', 'eu/west/c', 'eu/west/a']
    assert sorted(ranked[::-1], key=lambda label: topology.crowding(label, others)) == ranked
    assert topology.crowding('westend', ['west/a']) == (0, 0, 0)


def test_copies_are_in_different_zones() -> None:
    homes = labelled('west/a', 'west/b', 'west/c', 'east/d')
    new = balance.first(1, 12, 1, homes)
    assert loads(new) == [4, 4, 4, 12]
    assert balance.may_lose(new, homes) == (1, 1, 1)


def test_more_copies_than_zones_are_on_different_machines() -> None:
    homes = labelled('west/a', 'west/a', 'west/b', 'west/c', 'east/d', 'east/d')
    assert balance.may_lose(balance.first(1, 12, 2, homes), homes) == (2, 2, 1)


def test_tweak_separates_copies_that_share_a_zone() -> None:
    before = table('S1 UU..', 'S2 UU..', 'S3 ..UU', 'S4 ..UU', replicas=1)
    homes = labelled('west/a', 'west/b', 'east/c', 'east/d')
    assert balance.may_lose(before, homes) == (1, 1, 0)
    moving = balance.tweak(before, homes)
    assert sum(map(len, moving.out_of_date.values())) == 4
    assert balance.may_lose(all_filled(moving), homes) == (1, 1, 1)


def test_a_dropped_storage_is_replaced_in_another_zone() -> None:
    before = table('S1 UU', 'S2 UU', replicas=1).next(leaving=['S2'])
    rows = balance.relieved(before, {'S1': 'west/a', 'S3': 'west/b', 'S4': 'east/c'})
    assert [sorted(row) for row in rows] == [['S1', 'S2', 'S4']] * 2


@pytest.mark.parametrize('replicas, sizes, expected', [
    (0, [1, 2, 3], [2, 4, 6]),
    (1, [1, 1, 2], [6, 6, 12]),
    (1, [1, 3, 100], [3, 9, 12]),       # no storage holds a partition twice
    (0, [1, 1.05, .97], [4, 4, 4]),
    (0, [1, None, 4], [2, 2, 8]),
    (0, [None, None, None], [4, 4, 4])])
def test_partitions_follow_the_size_of_disks(replicas: int, sizes: list[float | None],
                                             expected: list[int]) -> None:
    homes = apart('S1', 'S2', 'S3')
    known = {id: None if size is None else int(size * TB) for id, size in zip(homes, sizes)}
    assert loads(balance.first(1, 12, replicas, homes, (), known)) == expected
    assert loads(all_filled(balance.tweak(
        balance.first(1, 12, replicas, homes), homes, (), known))) == expected


def test_a_dropped_storage_is_shared_by_size() -> None:
    before = table('S1 UUUUUUUU').next(leaving=['S1'])
    rows = balance.relieved(before, apart('S2', 'S3'), {'S2': TB, 'S3': 3 * TB})
    assert loads(before.next(rows)) == [8, 2, 6]


@pytest.mark.long
@pytest.mark.parametrize('first', range(0, 300, 100))
def test_random_clusters(first: int) -> None:
    for seed in range(first, first + 100):
        rnd = Random(seed)
        homes = labelled(*['/'.join(rnd.choices('abc', k=rnd.randint(1, 3)))
                           for _ in range(rnd.randint(1, 9))])
        sizes = {id: rnd.choice([None, TB, 2 * TB, 9 * TB]) for id in homes}
        copies = rnd.randint(1, min(3, len(homes)))
        before = balance.first(1, rnd.randint(1, 30), copies - 1, apart(*homes))
        after = all_filled(balance.tweak(before, homes, (), sizes))
        assert all(len(row) == copies for row in after.rows)
        _, machines, zones = balance.may_lose(after, homes)
        if len(set(homes.values())) >= copies:
            assert machines == copies - 1
        if len(set(map(topology.zone, homes.values()))) >= copies:
            assert zones == copies - 1
        assert balance.tweak(after, homes, (), sizes).rows == after.rows, seed
        # On the same machine, a disk that is no smaller never gets noticeably less.
        load, weight = Counter(id for row in after.rows for id in row), weights(homes, sizes)
        assert all(load[one] >= load[other] - 1 for one in homes for other in homes
                   if homes[one] == homes[other] and weight[one] >= weight[other]), seed
