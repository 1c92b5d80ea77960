"""Whether packs collect garbage is in the table, for whoever packs."""
import pytest

from neo.cluster.notes.declared import CHOSEN_PACK_GC, MOUNTED_DATABASE, Flag, MountedDatabase
from neo.protocol.packets import DescribeIds, Error, Ping, SetPackGc, TableChanged

from ..advice import advised
from ..advice.following import Stepped
from .conversation import Desk, write_all
from .timed import Timed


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
                      'settings/pack_gc.py')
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


def mounted(site: Timed) -> str:
    return str(site.order(DescribeIds()).mounted)


def test_a_mounted_database_turns_it_off_and_is_named() -> None:
    site = Timed()
    site.ask(site.client, SetPackGc(False, 'archive\n'))
    assert not site.table.collects
    assert mounted(site) == r'archive\n'
    site.order(SetPackGc(True))
    site.order(SetPackGc(False))
    assert not mounted(site)


def test_the_choice_of_an_operator_outweighs_a_mounted_database() -> None:
    site = Timed()
    key = site.table.key
    site.order(SetPackGc(True))
    assert site.table.key > key         # which has made the note durable
    site.ask(site.client, SetPackGc(False, 'archive'))
    assert site.table.collects and not mounted(site)
    site.ask(site.client, SetPackGc(False))
    assert not site.table.collects and site.talk.node.notes.first(CHOSEN_PACK_GC) is None


def test_a_second_request_waits_for_the_table_too() -> None:
    desk = Desk()
    desk.admin.say(SetPackGc(False))
    client = desk.talk.client()
    client.say(SetPackGc(False, 'archive'))
    assert not client.hears(SetPackGc.Answer)


def test_the_table_counts_if_the_notes_are_stale() -> None:
    """A primary of the previous release changes only the table."""
    site = Timed()
    notes = site.talk.node.notes
    notes.put(MOUNTED_DATABASE, MountedDatabase('old'))
    assert not mounted(site)
    site.order(SetPackGc(False))
    notes.put(CHOSEN_PACK_GC, Flag())
    assert 'keep unreferenced' in site.ask(site.client, SetPackGc(False, 'archive')).message
    assert mounted(site) == 'archive'
