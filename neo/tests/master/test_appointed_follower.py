"""Only the client that the primary has appointed may change a standby."""
import pytest

from neo.cluster import roles
from neo.protocol.packets import (Follow, OrderPack, SetClusterState, SetUpstream, Truncate,
                                  WriteTable)
from neo.protocol.types import NO_PACK, ClusterState, ErrorCode, Lag, Pack, Upstream

from .checked import Checked
from .conversation import begin, finish, refusal, write_all

PARIS = Upstream('paris', b'p' * 16, b'h' * 16, None, None)


class Standby(Checked):
    """The operator has ordered STARTING_BACKUP, and `client` is appointed."""

    def __init__(self):
        super().__init__()
        self.admin.say(SetClusterState(ClusterState.STARTING_BACKUP))
        assert self.applies(self.client)

    def applies(self, client, trouble=''):
        client.say(Follow(Lag(0, 0, False, trouble)))
        return client.take(Follow.Answer)[0].appointed

    def change(self, upstream=PARIS, keep=None, pack=NO_PACK, behind=0):
        return SetUpstream(upstream, self.told - behind, keep, pack, '')

    def accepts(self, client, packet):
        client.say(packet)
        write_all(*self.storages)
        return client.take(SetUpstream.Answer)

    def refuses(self, client, packet):
        """The error code; nothing was written."""
        client.say(packet)
        assert not any(storage.hears(WriteTable) for storage in self.storages)
        return refusal(client)


def following():
    desk = Standby()
    desk.accepts(desk.client, desk.change())
    assert desk.table.follows and desk.admin.take(SetClusterState.Answer)
    return desk


@pytest.mark.parametrize('make', [Standby, following])
@pytest.mark.parametrize('keep', [None, 0])
def test_another_client_may_not_set_the_upstream(make, keep):
    desk = make()
    other, change = desk.talk.client(), desk.change(PARIS._replace(cluster='rome'), keep)
    assert desk.refuses(other, change) == ErrorCode.NOT_READY
    assert not desk.applies(other)
    assert desk.refuses(other, change) == ErrorCode.NOT_READY


def test_a_follower_that_was_replaced_may_not_set_the_upstream():
    desk = following()
    other = desk.talk.client()
    assert desk.applies(desk.client, 'the upstream cluster is away') and desk.applies(other)
    assert desk.refuses(desk.client, desk.change(keep=0)) == ErrorCode.NOT_READY
    desk.accepts(other, desk.change())


def test_a_follower_that_has_left_is_replaced():
    desk = following()
    desk.client.leave()
    assert desk.applies(desk.talk.client())


def test_the_appointment_ends_when_the_operator_cancels_the_order():
    desk = Standby()
    desk.order(SetClusterState(ClusterState.STOPPING_BACKUP))
    assert desk.refuses(desk.client, desk.change(keep=0)) == ErrorCode.NOT_READY
    assert not desk.applies(desk.client)


def test_an_application_is_never_appointed():
    desk = following()
    desk.client.leave()
    application = desk.talk.client(role=roles.CLIENT)
    application.say(Follow(Lag(0, 0, False, '')))
    assert refusal(application) == ErrorCode.REFUSED
    assert desk.applies(desk.talk.client(role=roles.ADMIN))


def test_the_follower_must_know_the_last_transaction():
    desk = Standby()
    assert desk.refuses(desk.client, desk.change(behind=1)) == ErrorCode.REFUSED
    other = desk.talk.client()
    finish(other, begin(other), desk.storages, oids=(0, 1))
    assert desk.refuses(desk.client, desk.change()) == ErrorCode.REFUSED


def test_the_follower_may_name_nothing_above_the_last_transaction():
    desk = following()
    above = desk.told + 1
    for change in (desk.change(keep=above), desk.change(pack=Pack(above, above, 0)),
                   desk.change(pack=Pack(1, 1, above)), desk.change(PARIS._replace(whole=above)),
                   desk.change(PARIS._replace(ended=b'e' * 16))):
        assert desk.refuses(desk.client, change) == ErrorCode.REFUSED


def test_a_pack_limits_what_the_follower_may_remove():
    desk = following()
    pack = Pack(desk.told, desk.told, 0)
    desk.accepts(desk.client, desk.change(pack=pack))
    assert desk.table.packed == desk.told
    assert desk.refuses(desk.client, desk.change(keep=desk.told - 1)) == ErrorCode.REFUSED
    for change in desk.change(keep=0), desk.change(pack=pack):      # while the pack runs
        assert desk.refuses(desk.client, change) == ErrorCode.NOT_READY
    desk.accepts(desk.client, desk.change())


def test_only_the_follower_commits_to_a_standby():
    desk = following()
    other = desk.talk.client()
    finish(other, begin(other), desk.storages, oids=(0, 1))
    assert refusal(other) == ErrorCode.READ_ONLY


def test_a_standby_is_neither_packed_nor_truncated_by_an_order():
    desk = following()
    assert desk.refuses(desk.client, OrderPack(desk.told, 0)) == ErrorCode.READ_ONLY
    assert desk.refuses(desk.admin, Truncate(0)) == ErrorCode.READ_ONLY
