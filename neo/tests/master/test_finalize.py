"""What `finalize` waits for, and whom a finalized cluster refuses."""
from typing import Any

import pytest

from neo.cluster.nodes.roles import WATCHER
from neo.cluster.table.cluster_version import TOO_OLD
from neo.master.serving.settings.finalize import RECONNECTING
from neo.protocol.packets import (Error, Finalize, ForgetAdmin, HoldHistory, KeepBackup,
                                  ReleaseHold, ReportBackup, RequestTerm, Settle, WriteTable)
from neo.protocol.types import ErrorCode, HoldKind, NodeKind
from neo.protocol.versions import NEO_2_2, NEO_2_3

from .conversation import Conversation, Desk, grant, running, table, write_all
from .test_masters import IDENTITIES, MEMBERS, SECOND, THIRD, Masters, Store

FINALIZE, PLAN = Finalize(False), Finalize(True)


def settled(storages: int = 1, **options: Any) -> Desk:
    desk = Desk(storages, **options)
    desk.talk.wait(RECONNECTING)
    return desk


def is_refused(party: Any) -> bool:
    return bool(party.hears(Error) and party.take(Error)[0] == Error(ErrorCode.VERSION, TOO_OLD))


def test_only_the_command_changes_the_format() -> None:
    store: Any = Store()
    desk = settled(store=store)
    assert 'cannot be downgraded' in desk.order(PLAN).message
    assert (desk.table.version, store.saved['format'], len(store.saved['table'])) == (3, 5, 21)
    assert desk.order(FINALIZE).changes
    assert (desk.table.version, store.saved['format'], len(store.saved['table'])) == (4, 6, 22)
    assert not desk.order(FINALIZE).changes


@pytest.mark.parametrize('kind', [NodeKind.STORAGE, NodeKind.ADMIN, NodeKind.CLIENT])
def test_the_previous_release_prevents_it(kind: NodeKind) -> None:
    desk = settled()
    older = desk.talk.arrive(kind, version=NEO_2_2, address=('10.0.0.9', 1))
    for request in PLAN, FINALIZE:
        assert 'NEO 2.2 still runs on ' + older.id in desk.refusal(request)


@pytest.mark.parametrize('kind', [NodeKind.MASTER, NodeKind.STORAGE, NodeKind.ADMIN,
                                  NodeKind.CLIENT])
def test_the_previous_release_is_refused_once_the_table_is_sent(kind: NodeKind) -> None:
    desk = settled()
    desk.admin.say(FINALIZE)
    assert is_refused(desk.talk.arrive(kind, version=NEO_2_2, address=('10.0.0.9', 1)))
    assert not desk.admin.hears(Finalize.Answer)
    write_all(*desk.storages)
    desk.change_primary()
    assert is_refused(desk.talk.arrive(kind, version=NEO_2_2, address=('10.0.0.9', 1)))


def test_an_application_of_the_other_site_prevents_it_but_may_always_watch() -> None:
    desk = settled()
    watcher = desk.talk.client(version=NEO_2_2, database=WATCHER, host='10.0.0.9')
    assert 'application at 10.0.0.9' in desk.refusal(FINALIZE)
    watcher.leave()
    desk.order(FINALIZE)
    assert desk.talk.client(version=NEO_2_2, database=WATCHER).welcome


def test_nodes_that_are_down_prevent_it() -> None:
    desk = settled(3, replicas=1)
    admin = desk.talk.arrive(NodeKind.ADMIN, name='other', address=('10.0.0.9', 1))
    admin.leave()
    assert desk.refusal(FINALIZE).endswith('start or drop ' + admin.id)
    desk.order(ForgetAdmin(admin.id))
    assert desk.order(PLAN).changes
    desk.storages.pop().leave()
    write_all(*desk.storages)
    assert 'start or drop S3' in desk.refusal(FINALIZE)


def test_clients_get_time_to_return_to_a_new_primary() -> None:
    desk = settled()
    desk.change_primary()
    assert 'reconnecting' in desk.refusal(FINALIZE)


def back_up(desk: Desk, version: int) -> None:
    client = desk.talk.client(version=version)
    client.say(HoldHistory(HoldKind.BACKUP, 0, 0xb1))
    client.say(ReportBackup(0, 0))
    desk.storages[0].reply(KeepBackup)
    client.leave()


def replicate(desk: Desk, version: int) -> None:
    desk.talk.client().say(HoldHistory(HoldKind.STANDBY, 0, 0xb1, version))


@pytest.mark.parametrize('report', [back_up, replicate])
def test_the_last_report_of_a_copy_counts(report: Any) -> None:
    desk = settled()
    report(desk, NEO_2_2)
    assert '`neoctl release 000000b1`' in desk.refusal(FINALIZE)
    report(desk, NEO_2_3)
    assert desk.order(PLAN).changes
    report(desk, NEO_2_2)
    assert '000000b1' in desk.refusal(FINALIZE)
    desk.order(ReleaseHold('000000b1'))
    assert desk.order(FINALIZE).changes


@pytest.mark.parametrize('wanted', [NEO_2_2, NEO_2_3])
@pytest.mark.parametrize('storage', [NEO_2_2, NEO_2_3])
def test_a_new_cluster_locks_out_none_of_its_nodes(wanted: int, storage: int) -> None:
    talk, _ = running(version=storage, cluster_version=wanted)
    assert talk.node.tables.in_force.version == min(wanted, storage)


def test_those_that_came_before_the_table_was_known_are_refused() -> None:
    talk = Conversation(autostart=1, cluster_version=NEO_2_3)
    client, storage = talk.client(version=NEO_2_2), talk.storage()
    grant(storage)
    write_all(storage)
    storage.reply(Settle, 0)
    assert is_refused(client)

    talk = Conversation()
    admin = talk.arrive(NodeKind.ADMIN, version=NEO_2_2)
    talk.known(1, ('S1',), table=table('S1')._replace(version=NEO_2_3))
    assert not admin.open


def test_an_older_master_gets_no_vote_once_the_table_is_written() -> None:
    talk = Masters(Store())
    older = talk.arrive(NodeKind.MASTER, IDENTITIES[THIRD], address=THIRD, version=NEO_2_2)
    primary = talk.caller(SECOND)
    assert talk.asks_for_term(primary, 5)
    finalized = table('S1', 'S2', term=5)._replace(version=NEO_2_3)
    primary.say(WriteTable(b'c' * 16, b'h' * 16, 2, finalized, MEMBERS))
    older.say(RequestTerm(6, older.identity))
    assert is_refused(older)
