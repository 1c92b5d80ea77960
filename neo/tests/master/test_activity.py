"""What is done is added up for who asks."""
from typing import Any

from neo.cluster.monitoring.activity import INTERVAL, NONE
from neo.protocol.packets import DescribeActivity, TellActivity
from neo.protocol.types import MAX_ID, Durations, SlowOperation

from .conversation import begin, finish, lock, running

HIGHEST = Durations((MAX_ID,) * len(NONE.counts), MAX_ID)


def describe(talk: Any, admin: Any) -> DescribeActivity.Answer:
    talk.now += INTERVAL
    admin.say(DescribeActivity())
    found, _ = admin.take(DescribeActivity.Answer)
    assert isinstance(found, DescribeActivity.Answer)
    return found


def test_everybody_is_asked_when_somebody_wants_to_know() -> None:
    talk, (storage,) = running()
    client, admin = talk.client(), talk.admin()
    ttid = begin(client)
    finish(client, ttid, [storage])
    talk.now += .04
    lock(storage)
    assert not client.hears(TellActivity)
    found = describe(talk, admin)
    assert (found.commits, found.conflicts) == (NONE, 0)
    assert [(it.storage, sum(it.commits.counts)) for it in found.storages] == [('S1', 1)]
    assert .04 <= found.storages[0].commits.microseconds / 1e6 < .06
    # What was done before anybody looked is no news.
    client.reply(TellActivity, NONE, NONE, 1000, 0, 0, 0, ())
    storage.reply(TellActivity, NONE, NONE, 0, 0, 1000, 1000, ())
    assert describe(talk, admin).conflicts == 0
    client.reply(TellActivity, NONE, NONE, 3, 7, 9, 9, ())
    storage.reply(TellActivity, NONE, NONE, 9, 9, 5, 500, ())
    found = describe(talk, admin)
    assert (found.conflicts, found.written, found.storages[0][1:3]) == (3, 7, (5, 500))


def test_who_does_not_answer_is_not_asked_again() -> None:
    talk, _ = running()
    client, admin = talk.client(), talk.admin()
    for _ in range(3):
        describe(talk, admin)
    client.take(TellActivity)
    assert not client.hears(TellActivity)


def test_what_a_client_claims_can_be_told() -> None:
    talk, _ = running()
    client, admin = talk.client(), talk.admin()
    describe(talk, admin)
    client.reply(TellActivity, NONE, NONE, 0, 0, 0, 0, ())
    for _ in range(3):
        describe(talk, admin)
        client.reply(TellActivity, HIGHEST, Durations((), 1), MAX_ID, MAX_ID, MAX_ID, MAX_ID, ())
    found = describe(talk, admin)
    assert len(found.commits.counts) == len(NONE.counts) and found.storages[0].objects == 0


def test_the_last_slow_operations_are_kept_with_the_name_of_the_client() -> None:
    talk, _ = running()
    client, admin = talk.client(name='pid 5 at host'), talk.admin()
    for time in range(30):
        describe(talk, admin)
        client.reply(TellActivity, NONE, NONE, 0, 0, 0, 0, [
            SlowOperation(float(time), 'somebody else', 1, None, '', 'user', '', '')])
    found = describe(talk, admin).slow
    assert [it.time for it in found] == [*range(10, 30)]
    assert {it.client for it in found} == {'C1 (pid 5 at host)'}
