"""The primary of a copy adopts the facts of its source."""
import pytest

from neo.cluster.table.facts import beyond
from neo.protocol.packets import (AdoptFacts, Error, Follow, NextOid, PlanFollowing, ReserveOids,
                                  SetClusterState, SetUpstream)
from neo.protocol.types import (MAX_OID, MOST_OIDS_AHEAD, NO_PACK, ClusterState, Lag, Pack,
                                Upstream)

from .conversation import Desk

FOLLOW = Follow(Lag(None, None, False, ''))
UPSTREAM = Upstream('paris', bytes(16), bytes(16), None, None)


def test_skipped_oids_are_durable_before_the_answer() -> None:
    desk = Desk()
    client = desk.talk.client()
    client.say(AdoptFacts(0, 0, 10 ** 9))
    for storage in desk.storages:
        assert not client.hears(AdoptFacts.Answer)
        while storage.hears(ReserveOids):
            storage.reply(ReserveOids, 10 ** 9)
    client.take(AdoptFacts.Answer)
    client.say(NextOid())
    assert client.take(NextOid.Answer)[0].next_oid == 10 ** 9


def test_storages_flush_before_a_copy_counts_as_complete() -> None:
    desk = Desk()
    client = desk.talk.client()
    for _ in range(2):                  # the second time, no oid has to be reserved
        client.say(AdoptFacts(0, 0, 0))
        for storage in desk.storages:
            assert not client.hears(AdoptFacts.Answer)
            while storage.hears(ReserveOids):
                storage.reply(ReserveOids, 10 ** 9)
        client.take(AdoptFacts.Answer)


@pytest.mark.parametrize('packet, said', [
    (AdoptFacts(0, 0, MOST_OIDS_AHEAD + 1), 'cannot be skipped'),
    (AdoptFacts(1 << 60, 0, 0), 'above the last transaction'),
    (AdoptFacts(0, 1 << 60, 0), 'above the last transaction')])
def test_facts_that_cannot_be_true(packet: AdoptFacts, said: str) -> None:
    client = Desk().talk.client()
    client.say(packet)
    assert said in client.take(Error)[0].message


def test_the_margin_leaves_oids_to_give_out() -> None:
    assert beyond(MAX_OID - 5) == MAX_OID - 5


@pytest.mark.parametrize('dry_run, last_pack, said', [
    (True, NO_PACK, 'another command'), (False, Pack(5, 0, 0), 'packed meanwhile')])
def test_a_follower_acts_only_on_what_it_has_checked(dry_run: bool, last_pack: Pack,
                                                     said: str) -> None:
    desk = Desk()
    follower = desk.talk.client()
    desk.admin.say(PlanFollowing() if dry_run else SetClusterState(ClusterState.STARTING_BACKUP))
    follower.say(FOLLOW)
    last = follower.take(Follow.Answer)[0].last_tid
    follower.say(SetUpstream(UPSTREAM, last, None, NO_PACK, '', last_pack, False))
    assert said in follower.take(Error)[0].message and not desk.table.upstream
