"""A primary is told to end, step by step: when it goes, and who takes over."""
from typing import Any

import pytest

from neo.master.leading.hand_over import HAND_OVER, HOLD
from neo.protocol.limits import ABSENT_GRACE, CANVASS_DELAY_MAX, STOP_GRACE
from neo.protocol.packets import (Canvass, Error, Finish, HoldFinish, RequestTerm, SetPrimary,
                                  Settle, TableInForce, TakeOver, WriteTable)
from neo.protocol.types import ErrorCode, Member, TableKey

from .conversation import begin, finish, grant, lock, running, table, write_all
from .test_masters import IDENTITIES, MEMBERS, SECOND, THIRD, Masters, Store, canvassed


def primary(all_vote: bool = False) -> tuple[Any, ...]:
    """`(talk, storages, M2, M3)`: this one serves, and has a client."""
    talk = Masters(Store(), all_vote)
    storages = talk.two_storages()
    others = [talk.fellows[SECOND], talk.fellows[THIRD]]
    everybody = [*storages, *others]
    talk.wait(2 * CANVASS_DELAY_MAX)
    canvassed(*everybody)
    for party in everybody:
        grant(party, table('S1', 'S2'), MEMBERS)
    write_all(*everybody)
    for storage in storages:
        storage.reply(Settle, 0)
    write_all(*everybody)               # the masters have a vote from now on
    assert talk.node.serves and not talk.node.tables.pending
    talk.all_are_alive()
    return talk, storages, *others


def stop(talk: Any) -> bool:
    """Does it end by itself?"""
    talk.node.now = talk.now
    ends = talk.node.before_end()
    talk.act()
    return ends


def refuse(party: Any) -> None:
    _, request_id = party.take(TakeOver)
    party.say(Error(ErrorCode.NOT_READY, 'it is not connected to enough masters and storages'),
              request_id)


def test_commits_in_progress_end_first() -> None:
    talk, storages, second, third = primary()
    client = talk.client()
    ttid = begin(client)
    assert stop(talk)
    finish(client, ttid, storages, oids=(1,))       # it was sent before the client heard of that
    client.reply(HoldFinish)
    assert not second.hears(TakeOver) and not third.hears(TakeOver)
    for storage in storages:
        lock(storage)
    assert client.hears(Finish.Answer)
    talk.wait(.1)
    assert second.hears(TakeOver) and talk.exit is None


def test_a_storage_that_obeys_the_next_one_is_not_left_behind() -> None:
    """It may leave before this master hears of the new term."""
    talk, (first, other), second, _ = primary()
    assert stop(talk)
    second.reply(TakeOver)
    first.leave()
    assert not other.hears(WriteTable) and not talk.node.serves
    assert talk.node.tables.newest.out_of_date == {}


def test_one_that_can_not_win_is_passed_over() -> None:
    talk, _, second, third = primary()
    assert stop(talk)
    refuse(second)
    third.reply(TakeOver)
    caller = talk.caller(THIRD)
    talk.reign(caller, term=9, ptid=90)
    assert talk.exit is None and not second.hears(TakeOver)


def test_it_ends_if_nobody_can_win() -> None:
    talk, _, second, third = primary()
    assert stop(talk)
    refuse(second)
    assert not talk.exit
    third.leave()
    assert talk.exit[0] == 0


def test_it_does_not_stand_again() -> None:
    talk, storages, second, _ = primary()
    assert stop(talk)
    second.reply(TakeOver)
    caller = talk.caller(SECOND)
    assert talk.asks_for_term(caller, 9)
    caller.leave()
    for party in storages:
        party.heard.clear()
    talk.wait(2 * CANVASS_DELAY_MAX)
    assert not any(party.hears(Canvass) or party.hears(RequestTerm) for party in storages)


def test_the_successor_waits_for_a_storage_that_has_only_returned_to_the_primary() -> None:
    talk = Masters(Store())
    storage, restarted = talk.two_storages()
    caller = talk.caller(SECOND)
    members = (*MEMBERS, *[
        Member('M%d' % number, identity, '', None, False) for number, identity
        in enumerate([talk.node.state.identity, *IDENTITIES.values()], 1)])
    known = table('S1', 'S2', term=5)._replace(masters=('M1', 'M2', 'M3'))
    assert talk.asks_for_term(caller, 5)
    caller.say(WriteTable(b'c' * 16, b'h' * 16, 2, known, members))
    caller.say(TableInForce(TableKey(5, known.ptid)))
    restarted.leave()
    for _ in range(int(2 * ABSENT_GRACE) + 1):
        talk.wait(.5)
        talk.all_are_alive()
    caller.say(TakeOver())
    for party in storage, *talk.fellows.values():
        grant(party, known, members)
    assert 'waiting for S2' in talk.node.reason and not storage.hears(WriteTable)


def test_patience_is_bounded() -> None:
    talk, _, second, _ = primary()
    talk.client()
    assert stop(talk) and not second.hears(TakeOver)
    talk.wait(HOLD + .1)
    assert second.hears(TakeOver)
    talk.wait(STOP_GRACE)
    assert talk.exit[0] == 0


def test_if_nobody_takes_over_the_primary_leads_on() -> None:
    """Clients have begun again: they need a new term."""
    talk, storages, second, third = primary()
    admin = talk.admin()
    admin.say(SetPrimary('M1', False))
    talk.wait(.1)
    term = talk.node.term
    refuse(second)
    refuse(third)
    assert admin.take(Error)[0].message.startswith('no other master has taken over')
    assert talk.exit is None and talk.node.term > term
    assert storages[0].hears(RequestTerm)


def test_a_recovery_cancels_a_handover_that_waits_for_clients() -> None:
    talk, storages, second, third = primary()
    client, admin = talk.client(), talk.admin()
    admin.say(SetPrimary('M1', False))
    assert client.hears(HoldFinish)
    for storage in storages:
        storage.leave()
    assert not client.open
    assert admin.take(Error)[0].message.startswith('no other master has taken over')
    talk.wait(.1)
    assert HAND_OVER not in talk.timers
    assert not second.hears(TakeOver) and not third.hears(TakeOver)


def test_who_can_not_lead_is_refused_before_anything_is_done() -> None:
    talk, _, second, third = primary()
    admin = talk.admin()
    admin.say(SetPrimary('M2', True))
    assert admin.take(Error)[0].message.endswith(' has no vote: start it with --state')
    third.leave()
    second.leave()
    for id, why in {'M9': 'there is no master M9', 'M2': 'is down'}.items():
        admin.say(SetPrimary(id, True))
        assert why in admin.take(Error)[0].message
    admin.say(SetPrimary('M1', False))
    assert 'is down' in admin.take(Error)[0].message
    assert not talk.node.hand_over.begun


def test_the_second_time_it_ends_at_once() -> None:
    talk, *_ = primary()
    assert stop(talk) and not stop(talk)


def test_nobody_new_is_let_in() -> None:
    talk, *_ = primary()
    talk.client()
    assert stop(talk)
    refusal = talk.client().take(Error)[0]
    assert (refusal.error, refusal.message) == (ErrorCode.NOT_READY, 'another master takes over')


@pytest.mark.parametrize('storages', [1, 2])
def test_the_only_master_has_nobody_to_wait_for(storages: int) -> None:
    talk, _ = running(storages)
    assert not stop(talk)
