"""Whether packs collect garbage is in the table, for whoever packs."""
import pytest

from neo.protocol.packets import Error, Ping, SetPackGc, TableChanged

from ..advice import advised
from ..advice.following import Stepped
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
    command = advised(client.take(Error)[0].message, 'collection: neoctl set pack-gc true',
                      'history/handlers.py')
    assert not desk.table.collects
    Stepped(desk.talk, desk.storages)(*command)
    assert desk.table.collects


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
