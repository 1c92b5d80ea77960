"""Rare turns of a commit at the primary: refusals, imports, and clients that leave or hang."""
from typing import Any

import pytest

from neo.cluster.ids import tid_at
from neo.cluster.nodes import events
from neo.protocol.limits import CLOCK_TOLERANCE, TTID_BITS
from neo.protocol.packets import (CannotReach, ChangeMasters, ClientIsSilent, ConfirmTerm,
                                  DescribeMaster, Error, Finish, Identify, Lock, Sync, TakeTtids)
from neo.protocol.types import Address, Ballot, ErrorCode, MasterList, NodeKind, TableKey, Unreached

from .conversation import Party, begin, finish, lock, never_voted, refusal, running, write_all
from .test_hand_over import primary, stop


def leave(client: Any) -> None:
    client.leave()
    client.heard.clear()
    client.open = True                  # to see what is sent to the closed connection


def test_no_transaction_begins_during_a_hand_over() -> None:
    talk = primary()[0]
    client = talk.client()
    assert stop(talk)
    client.say(TakeTtids(1))
    assert refusal(client) == ErrorCode.NOT_READY


def test_the_ttids_of_the_next_term_are_never_given_out() -> None:
    talk, _ = running()
    client, transactions = talk.client(), talk.node.serving.transactions
    last = transactions.next_ttid = transactions.first_ttid + (1 << TTID_BITS) - 1
    client.say(TakeTtids(2))
    assert refusal(client) == ErrorCode.REFUSED
    assert begin(client) == last


def test_a_stale_vote_is_not_repaired_by_a_second_one() -> None:
    talk, (storage,) = running()
    client, session = talk.client(), storage.welcome.session
    client.say(Finish(begin(client), talk.node.tables.in_force.key, (1,), (),
                      (Ballot(storage.id, session + 1), Ballot(storage.id, session)), ()))
    assert refusal(client) == ErrorCode.REFUSED and not storage.hears(Lock)


@pytest.mark.parametrize('imposed', [False, True])
def test_the_partition_of_the_metadata_counts_as_written(imposed: bool) -> None:
    """That of the ttid, unless the client imposes a tid."""
    talk, (storage,) = running(partitions=4)
    client = talk.client()
    ttid = begin(client)
    tid = 1001 + ttid % 4
    finish(client, ttid, [storage], imposed=((tid, ()),) * imposed)
    assert lock(storage).rows == ((tid if imposed else ttid) % 4,)


@pytest.mark.parametrize('ahead, warns', [(CLOCK_TOLERANCE - 9, 0), (CLOCK_TOLERANCE + 9, 1)])
def test_an_import_ahead_of_the_clock_is_logged_once(ahead: float, warns: int) -> None:
    talk, (storage,) = running()
    client = talk.client()
    for seconds in ahead, ahead + 1:
        finish(client, begin(client), [storage], imposed=((tid_at(talk.now + seconds), ()),))
        lock(storage)
    assert sum('ahead of the clock' in line for line in talk.logged) == warns


@pytest.mark.parametrize('end', [lock, never_voted])
def test_a_client_that_has_left_is_not_told_the_outcome(end: Any) -> None:
    talk, (storage,) = running()
    client = talk.client()
    finish(client, begin(client), [storage], oids=(1,))
    leave(client)
    end(storage)
    assert not client.heard and not talk.node.serving.transactions.are_under_way


def test_a_client_that_has_left_is_not_told_the_last_tid() -> None:
    talk, storages, *masters = primary()
    gone, staying = talk.client(), talk.client()
    for client in gone, staying:
        client.say(Sync())
    leave(gone)
    for voter in 2 * [*storages, *masters]:
        if voter.hears(ConfirmTerm):
            voter.reply(ConfirmTerm, True)
    assert staying.hears(Sync.Answer) and not gone.heard


def confirm(*voters: Any) -> None:
    for voter in voters:
        voter.reply(ConfirmTerm, True)


def test_a_master_that_freezes_delays_no_sync() -> None:
    talk, (storage, _), working, frozen = primary(all_vote=True)
    talk.pace = 1e-5
    client = talk.client()
    client.say(Sync())
    confirm(working, frozen, storage)
    client.take(Sync.Answer)

    client.say(Sync())
    confirm(working, storage)
    assert client.hears(Sync.Answer)


def test_a_sync_is_confirmed_only_by_voters_that_were_asked_after_it() -> None:
    """They may have elected another primary since their earlier answers."""
    talk, (storage, _), *masters = primary(all_vote=True)
    early, late = talk.client(), talk.client()
    early.say(Sync())
    late.say(Sync())
    confirm(*masters, storage)
    assert early.hears(Sync.Answer) and not late.hears(Sync.Answer)
    confirm(*masters, storage)
    assert late.hears(Sync.Answer)


def test_the_only_master_asks_the_voters_as_soon_as_it_adds_another() -> None:
    """The new one may be elected before this one learns that the table is written."""
    talk, storages = running(3)
    client, new = talk.client(), Address('127.0.0.1', 10001)
    talk.admin().say(ChangeMasters(new, None, False))
    probed = Party(talk, 100, NodeKind.MASTER, b'2' * 16)
    talk.parties[probed.connection] = probed
    talk.step(events.Connected(probed.connection, new))
    probed.say(Error(ErrorCode.REFUSED, 'it is not listed'), probed.take(Identify)[1])
    probed.reply(DescribeMaster, probed.identity, True, new, None, MasterList(TableKey(0, 0), ()),
                 (), True, ())
    assert len(talk.node.tables.newest.listed) == 2

    client.say(Sync())
    assert not client.hears(Sync.Answer)
    confirm(*storages)
    assert client.hears(Sync.Answer)


def test_an_error_confirms_no_sync() -> None:
    talk, (storage, _), working, refusing = primary(all_vote=True)
    client = talk.client()
    client.say(Sync())
    _, request_id = refusing.take(ConfirmTerm)
    refusing.say(Error(ErrorCode.NOT_READY, 'it is starting'), request_id)
    confirm(working)
    assert not client.hears(Sync.Answer)
    confirm(storage)
    assert client.hears(Sync.Answer)


def test_a_sync_outlasts_a_change_of_the_table() -> None:
    talk, (leaving, staying), *masters = primary(all_vote=True)
    client = talk.client()
    client.say(Sync())
    leaving.leave()
    write_all(staying, *masters)
    for voter in staying, *masters:
        while voter.hears(ConfirmTerm):
            confirm(voter)
    assert client.hears(Sync.Answer)


@pytest.mark.parametrize('separated', [False, True])
def test_the_log_says_why_a_silent_client_is_dropped(separated: bool) -> None:
    talk, (storage,) = running()
    client = talk.client()
    if separated:
        client.say(CannotReach((Unreached(storage.id, 'timed out'),)))
    storage.say(ClientIsSilent(client.id))
    assert not client.open and not storage.hears(Error)
    assert any('cannot reach each other' in line for line in talk.logged) == separated


def test_a_primary_stops_serving_when_a_voter_denies_its_term() -> None:
    talk, storages, *_ = primary()
    client = talk.client()
    client.say(Sync())
    storages[0].reply(ConfirmTerm, False)
    assert talk.node.serving is None and not client.hears(Sync.Answer)
    assert any('has promised a higher term' in line for line in talk.logged)
