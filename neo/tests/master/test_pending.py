"""One of several masters recovers when its tables do not come in force, and only then."""
from typing import Any

import pytest

from neo.cluster.nodes import events
from neo.master.node import PENDING
from neo.protocol.limits import CANVASS_DELAY_MAX, PENDING_TIME
from neo.protocol.packets import DiskFull, SetReplicas, Settle
from neo.protocol.types import ClusterState

from .conversation import answer_pings, grant, report_lock, table, write_all
from .test_blocking_clients import pass_time
from .test_masters import MEMBERS, Masters, canvassed


def primary() -> tuple[Any, ...]:
    """`(talk, storages)`: a primary with two storages, of three masters without state files."""
    talk = Masters()
    storages = talk.two_storages()
    talk.wait(2 * CANVASS_DELAY_MAX)
    canvassed(*storages, *talk.fellows.values())
    for storage in storages:
        grant(storage, table('S1', 'S2'), MEMBERS)
    write_all(*storages)
    for storage in storages:
        storage.reply(Settle, 0)
    write_all(*storages)
    assert talk.node.phase == ClusterState.RUNNING
    return talk, storages


def test_a_table_that_is_written_when_the_time_of_the_last_one_is_up() -> None:
    """Both come in one turn of the process: the order first, and the timer as it was set before."""
    talk, storages = primary()
    admin = talk.admin()
    talk.step(events.Received(admin.connection, SetReplicas(1), 1), events.TimerFired(PENDING))
    assert talk.node.phase == ClusterState.RUNNING
    write_all(*storages)
    answer_pings(*storages)
    assert admin.take(SetReplicas.Answer)
    assert talk.timers[PENDING] > talk.now + PENDING_TIME - 1


@pytest.mark.parametrize('written', [True, False])
def test_a_table_that_nobody_keeps(written: bool) -> None:
    talk, storages = primary()
    talk.admin().say(SetReplicas(1))
    if written:
        write_all(*storages)
    pass_time(talk, PENDING_TIME + 1)
    assert (talk.node.phase == ClusterState.RUNNING) == written
    assert written or any('no answer to a new partition table from S1 (' in line
                          for line in talk.logged)


def test_a_table_waits_for_a_locked_database() -> None:
    """A recovery could not end either, and would stop reads."""
    talk, storages = primary()
    report_lock(storages[0])
    talk.admin().say(SetReplicas(1))
    pass_time(talk, PENDING_TIME + 1)
    assert talk.node.phase == ClusterState.RUNNING
    report_lock(storages[0], False)
    pass_time(talk, PENDING_TIME)
    assert talk.node.phase != ClusterState.RUNNING


def test_a_storage_that_does_not_hear_that_it_is_left_behind() -> None:
    """Its disk is full, and it writes nothing for long: the others go on without it."""
    talk, storages = primary()
    storages[1].say(DiskFull())
    write_all(storages[0])
    pass_time(talk, PENDING_TIME + 1)
    assert talk.node.phase == ClusterState.RUNNING and not talk.node.tables.pending
    assert 'S2' in talk.node.tables.in_force.out_of_date
