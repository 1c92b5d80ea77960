"""Which copy a client reads: the nearest, and all of the nearest evenly."""
from collections import Counter
from typing import Any

import pytest

from ...client.load.preferred_copy import nearness, preferences
from ...cluster.balancing.balance import first
from ...protocol import limits
from ...protocol.packets import ListTransactions, Load, LoadSome
from ...protocol.types import MAX_ID
from ..cluster.test_balance import in_pairs, numbered
from .conversation import Conversation
from .test_copies import passes


def chosen(c: Any) -> list[str | None]:
    peers = [c.client.links.for_reading(c.client.table, it) for it in range(c.table.partitions)]
    return [peer and peer.id for peer in peers]


def replicated(count: int, **options: Any) -> Any:
    return Conversation(storages=count, partitions=6, replicas=count - 1, **options)


@pytest.mark.parametrize('table', [
    *map(in_pairs, (2, 4, 12, 24)), first(1, 100, 1, {'S1': 'a', 'S2': 'b', 'S3': 'b', 'S4': 'b'}),
    *[first(1, partitions, replicas, numbered(count)) for count in (3, 4, 7, 12, 24)
      for replicas in (1, 2) for partitions in (24, 100)]],
    ids=lambda table: '%d-%d-%d' % (len(table.storages()), table.replicas, table.partitions))
def test_one_client_uses_all_storages_and_clients_use_all_copies(table: Any) -> None:
    used: Counter[tuple[int, str]] = Counter()
    for turn in range(24):
        order = preferences(table.readable, {}, turn)
        assert list(map(sorted, order)) == list(map(sorted, table.readable))
        loads = Counter(ids[0] for ids in order)
        assert len(loads) == len(table.storages())
        assert max(loads.values()) - min(loads.values()) <= 1
        used.update(enumerate(ids[0] for ids in order))
    assert len(used) == table.partitions * (table.replicas + 1)


def test_partitions_without_a_near_copy_are_shared_by_the_others() -> None:
    table = first(1, 100, 1, numbered(5))
    order = preferences([*table.readable, ()], {'S1': nearness(True, '', '')}, 0)
    assert Counter(ids[0] for ids in order[:-1]) == dict(S1=40, S2=15, S3=15, S4=15, S5=15)


def test_machine_then_equal_topology_then_longest_prefix() -> None:
    c = replicated(5, topology='eu/a')
    c.topologies = dict(S1='us/a', S2='eu/ab', S3='eu/a/rack', S4='eu/a', S5='us/b')
    c.welcome()
    storages = {id: c.meet(id, local=id == 'S5') for id in c.ids}
    for id in 'S5', 'S4', 'S3', 'S2', 'S1':
        assert chosen(c) == [id] * 6
        storages[id].breaks()
    assert chosen(c) == [None] * 6


def test_local_storages_share_evenly() -> None:
    c = replicated(3)
    c.welcome()
    for id in c.ids:
        c.meet(id, local=True)
    assert Counter(chosen(c)) == dict(S1=2, S2=2, S3=2)
    c.outdates('S2')
    assert Counter(chosen(c)) == dict(S1=3, S3=3)
    table = c.table.outdated(c.table.cells_of(['S1']))
    assert c.client.links.for_reading(table, 0).id == 'S3'


def test_loads_prefetches_and_scans_use_the_same_copy() -> None:
    c = replicated(2)
    storages = dict(zip(c.ids, c.up(last_tid=10, id='C2')))
    assert chosen(c) == ['S2', 'S1'] * 3
    assert c.client.groups() == [(0, 2, 4), (1, 3, 5)]
    placement = c.client.table.placement
    for partition, id in enumerate(chosen(c)):
        one, other = [oid for oid in range(10_000) if placement.of_oid(oid) == partition][:2]
        c.load(one)
        storages[id].hears(Load, oid=one)
        c.do('prefetch', [other], 11)
        storages[id].hears(LoadSome, oids=(other,))
        c.do('list_transactions', (partition,), 0, 11)
        storages[id].hears(ListTransactions)


def test_mute_storage_comes_last_until_it_is_heard() -> None:
    c = replicated(2)
    c.welcome(10)
    near, far = c.meet('S1', local=True), c.meet('S2')
    c.do('load_before', 0, MAX_ID)      # this may wait for a commit, so the storage is not slow
    passes(c, int(limits.READ_PATIENCE) + 1, c.master, far)
    assert chosen(c) == ['S2'] * 6
    passes(c, 1, near)
    assert chosen(c) == ['S1'] * 6 and 'S1' in c.client.links.mute      # nothing was changed
