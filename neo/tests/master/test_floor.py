"""The primary acknowledges no commit on one disk (docs/design/floor.md)."""
from typing import Any

import pytest

from neo.cluster.notes.declared import EXPOSED_COMMITS, LIFTED_FLOOR, ExposedCommit
from neo.cluster.table.floor import note_of
from neo.master.floor import COMPLETE, exposed_commits
from neo.protocol import packets
from neo.protocol.limits import NOTE_NUMBERS
from neo.protocol.packets import (DiskFull, Error, Finish, KeepNotes, Lock, SetPolicy, SetReplicas,
                                  TableChanged, WhatBecameOf, WriteTable)
from neo.protocol.types import ClusterState, Cut, ErrorCode, Floor, Unfinished

from .conversation import Conversation, Party, begin, finish, grant, refusal, write
from .machines import Machines
from .timed import DAY

APPLIES, LIFTED, HOLDS_ALL = Floor((), False), Floor((0, 1), False), Floor((), True)


def lose(site: Machines, *indexes: int) -> None:
    for index in indexes:
        site.storages[index].leave()
        site.answer_all()


def at_the_floor() -> Machines:
    site = Machines()
    lose(site, 2, 1)
    return site


def floor_for_clients(site: Machines) -> Floor | None:
    return site.talk.client().last(TableChanged)[0].floor


def try_commit(site: Machines, *indexes: int, oids: tuple[int, ...] = (0, 1)) -> int:
    """Finish a transaction for which these storages have voted, and return its ttid."""
    ttid = begin(site.client)
    finish(site.client, ttid, [site.storages[index] for index in indexes], oids=oids)
    site.answer_all()
    return ttid


def is_unanswered(client: Party) -> bool:
    return not client.hears(Finish.Answer) and not client.hears(Error)


def recover(site: Machines, **changes: Any) -> None:
    """Begin another term with the connected storages."""
    everyone = site.storages
    site.storages = [storage for storage in everyone if storage.open]
    site.next_term(**changes)
    site.storages = everyone


def growing() -> Machines:
    """Return a site that was raised from two copies to three, before S3 has got any."""
    site = Machines('db1', 'db2')
    site.add_spare()
    site.hold_replication(2)
    site.order(SetReplicas(2))
    site.order(packets.Tweak((), False))
    return site


# -- where it applies -----------------------------------------------------------------------------
@pytest.mark.parametrize('machines, given, replicas', [
    ('a a a', None, 0), ('a a b', None, 1), ('a b c d', None, 2), ('a b c', 0, 0), ('a a', 1, 1)])
def test_the_copies_of_a_new_cluster(machines: str, given: int | None, replicas: int) -> None:
    talk = Conversation(autostart=len(machines.split()), replicas=given)
    storages = [talk.storage(topology=machine) for machine in machines.split()]
    for storage in storages:
        grant(storage)
    assert write(storages[0]).table.replicas == replicas


@pytest.mark.parametrize('machines, floor', [('db1 db2', None), ('db1 db2 db3', APPLIES)])
def test_commits_continue_without_one_storage(machines: str, floor: Floor | None) -> None:
    site = Machines(*machines.split())
    lose(site, 1)
    assert site.commit() and floor_for_clients(site) == floor
    assert not site.has_logged('a second copy') and '' not in site.talk.logged


def test_growth_waits_for_no_copy_that_it_has_not_had() -> None:
    site = growing()
    lose(site, 1)
    assert floor_for_clients(site) == LIFTED and site.commit()
    site.reconnect(1)
    site.resume()
    assert floor_for_clients(site) == APPLIES and not site.talk.node.notes.read(LIFTED_FLOOR)
    lose(site, 1, 2)
    try_commit(site, 0)
    assert is_unanswered(site.client)


def test_two_copies_need_no_note() -> None:
    site = Machines('db1')
    site.add_spare()
    site.order(SetReplicas(1))
    assert not site.talk.node.notes.read(LIFTED_FLOOR)


def test_the_storages_get_the_note_before_the_table() -> None:
    site = Machines('db1', 'db2')
    site.add_spare()
    site.admin.say(SetReplicas(2))
    heard = [packet for packet, _ in site.storages[0].heard]
    before = heard[:[type(packet) for packet in heard].index(WriteTable)]
    assert LIFTED_FLOOR.name in [packet.notes[0].name for packet in before
                                 if type(packet) is KeepNotes]


@pytest.mark.parametrize('is_lost, floor', [(False, LIFTED), (True, APPLIES)])
def test_the_next_primary_lifts_it_only_by_the_note(is_lost: bool, floor: Floor) -> None:
    site = growing()
    if is_lost:
        site.talk.node.notes.forget()
    recover(site)
    assert floor_for_clients(site) == floor


def test_a_stale_note_does_not_lift_it_although_the_recovery_outdates_copies() -> None:
    site = Machines()
    table = site.table.pack()
    lose(site, 2)
    site.talk.node.notes.put(LIFTED_FLOOR, *note_of(site.table, (0, 1)))
    recover(site, rows=table.rows)
    assert site.table.letters('S3') == 'OO' and floor_for_clients(site) == APPLIES


def test_a_forced_start_lifts_it_until_there_are_three_copies_again() -> None:
    site = at_the_floor()
    history = site.talk.node.cluster.history
    cut = Cut(history, b'f' * 16, site.last, site.last, (site.storages[0].identity,), 0, 0)
    keeper, table = site.talk.node.floor, site.table
    for rows, floor in ((table.rows, LIFTED), (Machines().table.rows, APPLIES),
                        (table.rows, APPLIES)):
        site.tables.in_force = table.next(rows=rows, cuts=(cut,))
        keeper.table_committed()
        assert keeper.current == floor


@pytest.mark.parametrize('replicas', [2, 3])
def test_asking_for_three_copies_or_more_does_not_lift_it(replicas: int) -> None:
    site = Machines()
    site.add_spare()
    lose(site, 1, 2)
    site.order(SetReplicas(replicas))
    assert floor_for_clients(site) == APPLIES


def test_asking_for_two_copies_ends_it_at_once() -> None:
    site = at_the_floor()
    try_commit(site, 0)
    site.order(SetReplicas(1))
    assert site.client.hears(Finish.Answer) and floor_for_clients(site) is None


def test_a_storage_that_joins_first_does_not_decide_which_floor_clients_get() -> None:
    """It may be sent a new table before the floor of that table is known."""
    tables = Machines().tables
    tables.changed(HOLDS_ALL)
    assert tables.changed(APPLIES).floor == APPLIES and tables.changed(None).floor is None


# -- commits --------------------------------------------------------------------------------------
def test_a_finish_waits_for_a_second_copy_and_is_then_replayed() -> None:
    site = at_the_floor()
    site.delay(Lock)
    try_commit(site, 0)
    site.run(30)
    assert is_unanswered(site.client) and not site.storages[0].hears(Lock)
    assert site.ask(site.client, packets.Sync()).last_tid == site.last
    site.reconnect(1)
    site.resume()
    assert refusal(site.client) == ErrorCode.RETRY and site.table.letters('S2') == 'UU'
    assert site.commit()
    assert [line for line in site.talk.logged if 'for a second copy' in line] == [
        'commits wait for a second copy of partitions 0-1, until S2 or S3 is up to date',
        'commits no longer wait for a second copy']


def test_the_log_says_only_once_that_commits_wait() -> None:
    site = at_the_floor()
    site.order(packets.SetPackGc(False))
    assert sum('for a second copy' in line for line in site.talk.logged) == 1


def one_partition_at_the_floor() -> Machines:
    """Partition 1 has only S1.  Partition 0 has S1 and S4."""
    site = Machines('db1', 'db2', 'db3', 'db4')
    site.order(SetReplicas(2))
    site.place('S1 S2 S4', 'S1 S2 S3')
    lose(site, 1, 2)
    return site


def commit_to_partition_0(site: Machines) -> None:
    while (ttid := begin(site.client)) % 2:
        pass
    finish(site.client, ttid, [site.storages[0], site.storages[3]], oids=(0,))
    site.answer_all()


def test_other_partitions_take_commits() -> None:
    site = one_partition_at_the_floor()
    site.order(packets.SetPackGc(False))
    commit_to_partition_0(site)
    assert site.client.hears(Finish.Answer)


def test_only_a_storage_that_serves_no_commit_is_awaited_although_it_is_silent() -> None:
    site = one_partition_at_the_floor()
    site.add_spare()
    awaits = site.talk.node.floor.awaits
    assert [id for id in ('S1', 'S2', 'S3', 'S4', 'S5') if awaits(id)] == ['S2', 'S3']
    site.tables.write(site.table.filled([(0, 'S2')]))
    assert not awaits('S2')


def test_after_a_recovery_at_the_floor_all_commits_wait() -> None:
    site = one_partition_at_the_floor()
    recover(site)
    site.order(packets.SetPackGc(False))
    commit_to_partition_0(site)
    assert is_unanswered(site.client) and floor_for_clients(site) == HOLDS_ALL
    site.reconnect(2)
    site.answer_all()
    assert site.client.hears(Finish.Answer) and floor_for_clients(site) == APPLIES


@pytest.mark.parametrize('lost', [(2,), (1, 2)])
def test_a_commit_that_loses_its_second_copy_is_left_to_a_new_term(lost: tuple[int, ...]) -> None:
    site = Machines()
    term = site.talk.node.term
    site.delay(Lock, *[site.storages[index] for index in lost])
    try_commit(site, 0, 1, 2)
    site.delay(packets.Unlock)
    lose(site, *lost)
    is_acknowledged = len(lost) == 1
    assert site.client.hears(Finish.Answer) == is_acknowledged and not site.client.hears(Error)
    assert site.storages[0].hears(packets.Unlock) == is_acknowledged
    assert (site.talk.node.term == term) == is_acknowledged


def test_nor_is_it_acknowledged_while_the_cluster_stops() -> None:
    site = Machines()
    site.delay(Lock, *site.storages[1:])
    try_commit(site, 0, 1, 2)
    site.admin.say(packets.SetClusterState(ClusterState.STOPPING))
    lose(site, 1, 2)
    assert is_unanswered(site.client)


def test_no_outcome_is_told_until_there_is_a_second_copy() -> None:
    site = at_the_floor()
    ttid = begin(site.client)
    site.answers[WhatBecameOf] = WhatBecameOf.Answer(ttid, None)
    site.client.say(WhatBecameOf(ttid))
    assert refusal(site.client) == ErrorCode.NOT_READY
    site.reconnect(1)
    site.answer_all()
    assert site.ask(site.client, WhatBecameOf(ttid)).tid is None


@pytest.mark.parametrize('voters, letters', [((0, 1), 'OO'), ((0,), 'UU')])
def test_a_commit_may_miss_a_new_copy_only_if_two_others_have_it(voters: tuple[int, ...],
                                                                 letters: str) -> None:
    site = Machines()
    site.delay(TableChanged, site.client)
    lose(site, *[index for index in (1, 2) if index not in voters])
    ttid, routed = begin(site.client), site.table.key
    site.reconnect(2)
    site.answer_all()
    site.hold_replication(2)
    finish(site.client, ttid, [site.storages[index] for index in voters], oids=(0, 1), table=routed)
    site.answer_all()
    assert site.table.letters('S3') == letters
    assert site.client.hears(Finish.Answer if len(voters) == 2 else Error)


# -- full disks and rebuilds ----------------------------------------------------------------------
@pytest.mark.parametrize('is_lifted, letters', [(False, 'UU'), (True, 'OO')])
def test_the_second_copy_stays_readable_although_its_disk_is_full(is_lifted: bool,
                                                                  letters: str) -> None:
    site = growing() if is_lifted else Machines()
    site.delay(packets.Fill)
    for storage in site.storages[2], site.storages[1]:
        storage.say(DiskFull())
    site.answer_all()
    assert (site.table.letters('S2'), site.table.letters('S3')) == (letters, 'OO')


@pytest.mark.parametrize('period, maintained, is_rebuilt', [
    (DAY, '', True), (DAY, 'db2', True), (DAY, 'db2 db3', False), (None, '', False)])
def test_a_rebuild_begins_at_once(period: int | None, maintained: str, is_rebuilt: bool) -> None:
    site = Machines()
    site.add_spare()
    site.order(SetPolicy('rebuild-after', period))
    for machine in maintained.split():
        site.order(packets.SetMaintenance(machine, 600))
    lose(site, 2)
    site.run(5)
    assert not site.table.rows_of('S4')
    lose(site, 1)
    try_commit(site, 0)
    site.run(5)
    assert bool(site.table.rows_of('S4')) == is_rebuilt
    assert site.has_logged('stayed away (commits wait for a second copy)') == is_rebuilt
    assert is_unanswered(site.client) != is_rebuilt


def test_a_bypassed_storage_returns_and_is_not_rebuilt() -> None:
    site = Machines()
    site.add_spare()
    site.order(SetPolicy('rebuild-after', DAY))
    site.bypass_s1()
    site.hold_replication(3)
    lose(site, 1)
    site.run(5)
    assert not site.bypassed and site.table.letters('S1') == 'UU'
    assert not site.has_logged('rebuilding the copies of S1')


# -- transactions that may be on one disk ---------------------------------------------------------
def exposed(site: Machines) -> list[ExposedCommit] | None:
    return exposed_commits(site.talk.node.notes)


def without_cell(site: Machines, dropped: str) -> Any:
    table = site.tables.newest
    first = {id: state for id, state in table.rows[0].items() if id != dropped}
    return table.next(rows=[first, table.rows[1]])


def test_a_recovery_notes_what_it_keeps_below_the_floor_until_a_second_copy_is_back() -> None:
    site = one_partition_at_the_floor()
    keeper = site.talk.node.floor
    assert exposed(site) == []
    keeper.expose([Unfinished(101, 7, 7, (1,)), Unfinished(102, 9, 9, (0,))], [6])
    keeper.expose([Unfinished(101, 7, 7, (1,)), Unfinished(103, 12, 12, (0, 1))], [2, 9])
    site.tables.write(site.table.next())
    site.talk.act()
    site.answer_all()
    assert exposed(site) == [(7, 6, 1), (12, 9, 1)]
    site.reconnect(2)
    site.answer_all()
    assert exposed(site) == []


@pytest.mark.parametrize('extra, is_known', [(0, True), (1, False)])
def test_they_are_unknown_for_good_if_they_do_not_fit_a_note(extra: int, is_known: bool) -> None:
    site = at_the_floor()
    keeper = site.talk.node.floor
    count = NOTE_NUMBERS // 3 - 1 + extra
    keeper.expose([Unfinished(tid, tid, tid, (0,)) for tid in range(1, count + 1)], [])
    keeper.expose([], [])
    assert (exposed(site) is not None) == is_known


@pytest.mark.parametrize('dropped, is_recovered, is_known', [
    ('S2', False, False), ('S3', False, True), ('S3', True, False)])
def test_they_are_unknown_before_a_cell_that_may_have_been_the_second_copy_is_dropped(
        dropped: str, is_recovered: bool, is_known: bool) -> None:
    site = at_the_floor()
    site.tables.write(site.table.next())
    site.talk.act()
    site.answer_all()
    if is_recovered:
        recover(site)
    site.tables.write(without_cell(site, dropped))
    assert (exposed(site) is not None) == is_known


def test_that_drop_may_have_been_sent_before_the_floor_was_reached() -> None:
    site = Machines()
    lose(site, 2)
    site.storages[1].leave()
    site.tables.write(without_cell(site, 'S2'))
    site.talk.act()
    site.answer_all()
    assert exposed(site) is None


def test_a_recovery_does_not_void_them_by_what_it_knew_in_an_earlier_term() -> None:
    site = at_the_floor()
    table = without_cell(site, 'S2')
    site.talk.node.begin_again('a test')
    site.talk.node.notes.put(EXPOSED_COMMITS, COMPLETE)
    site.tables.before_write(table)
    assert exposed(site) == []


def test_a_recovery_sends_them_before_it_resolves_anything_although_none_is_new() -> None:
    site = at_the_floor()
    site.storages[0].heard.clear()
    site.talk.node.floor.expose([], [])
    site.talk.act()
    assert site.storages[0].last(KeepNotes)[0].notes[0].name == EXPOSED_COMMITS.name


def test_they_are_unknown_once_the_floor_has_ended() -> None:
    site = at_the_floor()
    site.order(SetReplicas(1))
    site.answer_all()
    assert exposed(site) is None
