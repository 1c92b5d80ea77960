"""Each order of the operator leaves a line in the log of the primary."""
from typing import Any

import pytest

from neo.protocol.packets import (AddStorages, Check, DropStorage, ForceStart, KillNode, Retire,
                                  SetClusterState, SetPackGc, SetReplicas, Shrink, Truncate, Tweak)
from neo.protocol.types import CheckedRow, ClusterState

from .conversation import Conversation, Desk, grant
from .test_forcing import UP, Alone, cells
from .test_packing import Packed
from .test_retiring import Spare
from .test_truncation import committing, order


def ordered(talk: Any, by: str = 'A1') -> list[str]:
    """What it was told to do, without by whom."""
    return [line.removesuffix(' (ordered by %s)' % by) for line in talk.logged
            if line.endswith('(ordered by %s)' % by)]


def test_a_storage_is_added_gets_rows_and_is_dropped() -> None:
    desk = Desk(1)
    desk.newcomer()
    desk.order(AddStorages(('S2',)))
    desk.order(Tweak((), True))                 # only looked at
    desk.order(Tweak((), False))
    desk.order(DropStorage('S2'))
    assert ordered(desk.talk) == [
        'S2 is added',
        'tweak: S1: 2 partitions to hand over to S2; S2: 2 partitions to replicate from S1',
        'S2 does not belong to the cluster any more']


def test_one_leaves_when_others_have_its_rows_or_stays() -> None:
    desk = Spare()
    desk.order(Retire(('S1',), False))
    desk.order(Retire(('S1',), True))
    assert ordered(desk.talk)[1:] == [
        'S1 leaves the cluster once other storages have copies of its partitions 0-3. S1: 4'
        ' partitions to hand over to S3; S3: 4 partitions to replicate from S1 and S2',
        'S1 stays in the cluster']


@pytest.mark.parametrize('packet, line', [
    (SetReplicas(1), 'the number of replicas is now 1, it was 0'),
    (SetPackGc(False), 'packs remove old revisions only, and keep unreferenced objects'),
    (Check((CheckedRow(None, None),), 0, 1), 'the check of partitions 0-3 begins'),
    (Shrink(), 'shrinking the databases of S1, S2'),
    (SetClusterState(ClusterState.STOPPING), 'stopping the cluster')])
def test_one_line(packet: Any, line: str) -> None:
    desk = Desk(2)
    desk.admin.say(packet)
    assert ordered(desk.talk) == [line]


def test_a_node_is_killed() -> None:
    desk = Desk(2, replicas=1)
    desk.order(KillNode('S2'))
    line, = ordered(desk.talk)
    assert line.startswith('asking S2 (') and line.endswith(') to exit')


def test_the_cluster_is_truncated() -> None:
    talk, storages, _, admin, tids = committing()
    order(storages, admin, tids[0])
    line, = ordered(talk)
    assert line.startswith('removing all transactions after %#018x (' % tids[0])
    assert line.endswith(')')
    talk, storages, _, admin, _ = committing()
    admin.say(Truncate(0))
    assert ordered(talk) == ['removing all transactions']


def test_the_cluster_starts() -> None:
    talk = Conversation()
    admin, storage = talk.admin(), talk.storage()
    grant(storage)
    admin.say(SetClusterState(ClusterState.RUNNING))
    assert ordered(talk) == ['starting the cluster']


def test_a_start_is_forced() -> None:
    alone = Alone()
    alone.admin.say(ForceStart())
    assert ordered(alone.talk) == ['starting the cluster with the connected storages']


def test_a_start_can_not_be_forced() -> None:
    alone = Alone(table=cells({'S1': UP}, {'S2': UP}))
    assert alone.refusal() in alone.talk.logged


def test_a_pack() -> None:
    desk = Packed()
    desk.order()
    line, = ordered(desk.talk, 'C1')
    assert line.startswith('a pack up to %#018x (' % desk.told) and line.endswith(') begins')
