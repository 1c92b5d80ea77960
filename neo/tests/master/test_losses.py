"""Storages are lost, or stand still, while transactions end."""
import pytest

from neo.cluster.ids import first_ttid
from neo.protocol.limits import SILENCE_TOLD
from neo.protocol.packets import (Error, Finish, Lock, NodesChanged, Ping, ReserveOids, Settle,
                                  TableChanged, TakeOids, WhatBecameOf)
from neo.protocol.types import Cell, CellState, ClusterState, ErrorCode

from .conversation import OUT, back, begin, finish, grant, lock, refusal, running, write, write_all


@pytest.mark.parametrize('request_kind', [Lock, ReserveOids, WhatBecameOf])
@pytest.mark.parametrize('lost', [0, 1])
@pytest.mark.parametrize('replicas', [0, 1])
def test_a_storage_lost_while_it_is_waited_for(request_kind, lost, replicas):
    talk, storages = running(2, replicas=replicas)
    client = talk.client()
    ttid = begin(client)
    if request_kind is Lock:
        finish(client, ttid, storages, oids=(1,))
    elif request_kind is ReserveOids:
        client.say(TakeOids(1))
    else:
        client.say(WhatBecameOf(ttid))
    client.heard.clear()
    other = storages[1 - lost]
    packet, request_id = other.take(request_kind)
    storages[lost].leave()
    fields = {Lock: (ttid,), ReserveOids: (packet.mark if request_kind is ReserveOids else 0,),
              WhatBecameOf: (ttid, None)}[request_kind]
    other.say(request_kind.Answer(*fields), request_id)
    # Nobody is told anything before it is known that the cluster goes on without the other one.
    assert {type(packet) for packet, _ in client.heard} == {NodesChanged}
    if replicas:
        assert talk.node.phase == ClusterState.RUNNING
        table = write(other).table
        assert all(Cell(storages[lost].id, OUT) in row for row in table.rows)
        kinds = [type(packet) for packet, _ in client.heard]
        answers = {Lock: Finish.Answer, ReserveOids: TakeOids.Answer,
                   WhatBecameOf: WhatBecameOf.Answer}
        assert kinds.index(TableChanged) < kinds.index(answers[request_kind])
    else:
        # What is answered late belongs to the past.
        assert not client.open and other.open


def test_without_the_last_copy_the_cluster_recovers():
    talk, (first, second) = running(2, replicas=1)
    client = talk.client()
    first.leave()
    write(second)
    second.leave()
    assert talk.node.phase == ClusterState.RECOVERING and not client.open


def test_both_copies_lost_at_once_are_one_loss_too_many():
    talk, (first, second) = running(2, replicas=1)
    first.leave()
    second.leave()
    assert talk.node.phase == ClusterState.RECOVERING


def test_finish_waits_until_it_is_known_who_has_to_have_voted():
    talk, (first, second) = running(2, replicas=1)
    client = talk.client()
    ttid = begin(client)
    first.leave()
    finish(client, ttid, [first, second], oids=(1,))
    assert not second.hears(Lock) and not client.hears(Error)
    write(second)
    lock(second)
    assert client.take(Finish.Answer)[0].ttid == ttid


def test_who_left_and_came_back_has_not_voted():
    talk, (first, second) = running(2, replicas=1)
    client = talk.client()
    ttid = begin(client)
    first.leave()
    back = talk.storage(identity=first.identity, id='S1', cluster_id=talk.node.cluster.id,
                        history=talk.node.cluster.history, term=1)
    grant(back)
    write(second), write(back)
    assert back.take(Settle)[0].keep == ()      # whatever it has unfinished is dropped
    finish(client, ttid, [first, second], oids=(1,))
    assert not back.hears(Lock)
    lock(second)
    assert client.hears(Finish.Answer)


def test_the_highest_tid_of_an_import_is_told_whoever_answers_last():
    for order in (0, 1), (1, 0):
        talk, storages = running(2, partitions=2)
        again = talk.client()
        again.say(WhatBecameOf(77))
        for i in order:
            storages[i].reply(WhatBecameOf, 77, (1000, 1001)[i])
        assert again.take(WhatBecameOf.Answer)[0].tid == 1001


@pytest.mark.parametrize('known', [1000, None])
def test_what_is_broken_in_one_storage_is_asked_of_the_others(known):
    talk, (first, second) = running(2, replicas=1)
    client = talk.client()
    client.say(WhatBecameOf(77))
    _, request_id = first.take(WhatBecameOf)
    first.say(Error(ErrorCode.BROKEN_DATA, 'a page is broken'), request_id)
    second.reply(WhatBecameOf, 77, known)
    assert client.take(WhatBecameOf.Answer)[0].tid == known
    assert first.open and client.open and talk.node.phase == ClusterState.RUNNING


@pytest.mark.parametrize('was_asked', [False, True])
def test_an_outcome_is_asked_again_of_a_copy_that_has_caught_up_meanwhile(was_asked):
    talk, (first, second) = running(2, replicas=1, partitions=2)
    client, tables = talk.client(), talk.node.tables

    def catch_up(*partitions):
        tables.write(tables.newest._with([(n, 'S2') for n in partitions], CellState.UP_TO_DATE))
        talk.act()
        write_all(first, second)
    second.leave()
    write(first)
    second = back(talk, second)
    if was_asked:
        catch_up(0)
    client.say(WhatBecameOf(77))
    if was_asked:
        second.reply(WhatBecameOf, 77, None)
    catch_up(0, 1)
    first.leave()
    write_all(second)
    assert refusal(client) == ErrorCode.NOT_READY
    client.say(WhatBecameOf(77))
    second.reply(WhatBecameOf, 77, 1000)
    assert client.take(WhatBecameOf.Answer)[0].tid == 1000


def test_what_is_broken_in_the_only_copy_is_not_known():
    talk, (first, second) = running(2)
    client = talk.client()
    client.say(WhatBecameOf(77))
    _, request_id = first.take(WhatBecameOf)
    first.say(Error(ErrorCode.BROKEN_DATA, 'a page is broken'), request_id)
    second.reply(WhatBecameOf, 77, 1000)
    assert refusal(client) == ErrorCode.BROKEN_DATA
    assert first.open and client.open and talk.node.phase == ClusterState.RUNNING


def test_a_question_about_a_term_to_come_is_refused():
    talk, (storage,) = running()
    client = talk.client()
    client.say(WhatBecameOf(first_ttid(2)))
    assert refusal(client) == ErrorCode.REFUSED and not storage.hears(WhatBecameOf)


def keep_speaking(talk, seconds, *parties):
    for _ in range(round(seconds)):
        talk.wait(1)
        for party in parties:
            while party.hears(Ping):
                party.reply(Ping)


def test_who_stands_still_is_left_behind_within_seconds():
    talk, (first, second) = running(2, replicas=1)
    client = talk.client()
    finish(client, begin(client), [first, second], oids=(1,))
    lock(first)
    keep_speaking(talk, 3, first, client)
    assert second.open and not client.hears(Finish.Answer)      # a pause of some seconds is none
    keep_speaking(talk, SILENCE_TOLD + 2, first, client)
    assert not second.open
    write(first)
    assert client.hears(Finish.Answer)


def test_the_last_copy_is_waited_for():
    talk, (first, second) = running(2)
    client = talk.client()
    keep_speaking(talk, SILENCE_TOLD + 4, first, client)
    assert second.open and talk.node.phase == ClusterState.RUNNING


def test_both_copies_stand_still():
    """None of them is left behind: there would be nobody to go on with, and it may be the master
    that hears nobody."""
    talk, (first, second) = running(2, replicas=1)
    client = talk.client()
    first.say(Ping())
    talk.wait(1)
    second.say(Ping())                  # so it is found silent later
    keep_speaking(talk, SILENCE_TOLD + 4, client)
    assert first.open and second.open and talk.node.phase == ClusterState.RUNNING


def test_the_answer_of_a_storage_without_a_copy_leaves_nobody_behind():
    talk, storages = running(3, replicas=1, partitions=1)
    spare, = [it for it in storages if it.id not in talk.node.tables.in_force.storages()]
    keep_speaking(talk, SILENCE_TOLD + 4, spare)
    assert all(it.open for it in storages) and talk.node.phase == ClusterState.RUNNING


def test_who_speaks_again_before_the_others_is_not_left_behind():
    talk, (first, second) = running(2, replicas=1)
    client = talk.client()
    keep_speaking(talk, SILENCE_TOLD + 2, client)
    second.say(Ping())
    keep_speaking(talk, 1, first)
    assert first.open and second.open
