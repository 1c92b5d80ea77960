"""Whether packs collect garbage is in the table, for whoever packs."""
import pytest

from neo.protocol.packets import Error, OrderPack, Ping, SetPackGc, TableChanged
from neo.protocol.types import ErrorCode
from neo.protocol.versions import NEO_2_0

from .conversation import Desk, write_all


@pytest.mark.parametrize('who', ['admin', 'client'])
def test_it_is_durable_before_it_is_answered(who: str) -> None:
    desk = Desk()
    peer = desk.admin if who == 'admin' else desk.talk.client()
    assert desk.table.collects
    peer.say(SetPackGc(False))
    assert not peer.hears(SetPackGc.Answer)
    assert not write_all(*desk.storages)[0].table.collects
    if who == 'client':
        assert not peer.hears(SetPackGc.Answer)
        peer.reply(Ping)
    assert 'keep unreferenced objects' in peer.take(SetPackGc.Answer)[0].message
    desk.order(SetPackGc(False))                # nothing to do
    assert not desk.table.collects
    assert 'remove unreferenced objects' in desk.order(SetPackGc(True)).message
    assert desk.table.collects


def test_an_application_does_not_have_packs_remove_objects() -> None:
    desk = Desk()
    desk.order(SetPackGc(False))
    client = desk.talk.client()
    client.say(SetPackGc(True))
    assert 'only an operator' in client.take(Error)[0].message and not desk.table.collects


def test_it_is_answered_once_all_who_may_pack_know_it() -> None:
    """What they have ordered before comes first."""
    desk = Desk()
    clients = [desk.talk.client() for _ in range(2)]
    desk.admin.say(SetPackGc(False))
    write_all(*desk.storages)
    clients[0].reply(Ping)
    assert clients[1].hears(TableChanged) and not desk.admin.hears(SetPackGc.Answer)
    clients[1].leave()
    assert desk.admin.hears(SetPackGc.Answer)


@pytest.mark.parametrize('kind', ['storage', 'client'])
def test_a_node_that_would_forget_it(kind: str) -> None:
    desk = Desk()
    party = desk.storages[1] if kind == 'storage' else desk.talk.client()
    old = desk.talk.node.peers[party.connection]
    old.version = NEO_2_0
    assert desk.refusal(SetPackGc(False)) == (
        '%s is of an older release, which would continue to collect garbage: upgrade all nodes and'
        ' clients first' % old.id)
    desk.order(SetPackGc(True))


def test_an_old_client_that_comes_later_does_not_pack() -> None:
    """It collects garbage, and orders a pack before it deletes any."""
    desk = Desk()
    desk.order(SetPackGc(False))
    client = desk.talk.client()
    desk.talk.node.peers[client.connection].version = NEO_2_0
    client.say(OrderPack(0, 0))
    error = client.take(Error)[0]
    assert error.error == ErrorCode.REFUSED and 'packs keep garbage here' in error.message


def test_an_old_storage_that_comes_later_is_refused() -> None:
    """It would bring back a table without that."""
    desk = Desk()
    early = desk.talk.storage(version=NEO_2_0)
    assert not early.hears(Error)
    early.leave()
    desk.order(SetPackGc(False))
    old = desk.talk.storage(version=NEO_2_0)
    assert old.take(Error)[0].error == ErrorCode.VERSION


def test_older_nodes_only_keep_garbage_collection_from_being_turned_off() -> None:
    desk = Desk()
    desk.order(SetPackGc(False))
    for _ in range(2):
        desk.talk.client(version=NEO_2_0)
    desk.order(SetPackGc(True))
    assert desk.refusal(SetPackGc(False)).startswith('C1, C2 are of an older release')
