"""Only the client that the primary has appointed may change a standby."""
from types import SimpleNamespace
from typing import Any

import pytest

from neo.backup.source.source import _state
from neo.cluster.ids import tid_text
from neo.cluster.nodes import roles
from neo.master.serving.sites.standby import FRESH, NOBODY
from neo.protocol.limits import FOLLOWER_WAIT
from neo.protocol.packets import (Error, Follow, Invalidate, IsPacking, OrderPack, PackProgress,
                                  PlanFollowing, RemoveAbove, ReportRescue, SetClusterState,
                                  SetUpstream, TableTaken, Truncate, WriteTable)
from neo.protocol.types import NO_PACK, ClusterState, ErrorCode, Lag, Pack, Upstream

from ..advice import advised
from ..advice.following import Stepped
from .checked import Checked
from .conversation import begin, finish, lock, refusal, write_all
from .test_truncation import recovered

PARIS = Upstream('paris', b'p' * 16, b'h' * 16, None, None)
START = SetClusterState(ClusterState.STARTING_BACKUP)
STOP = SetClusterState(ClusterState.STOPPING_BACKUP)


class Standby(Checked):
    """The operator has ordered STARTING_BACKUP, and `client` is appointed."""

    def __init__(self) -> None:
        super().__init__()
        self.admin.say(START)
        assert self.applies(self.client)

    def applies(
            self, client: Any, trouble: str = '', behind: int = 0, milliseconds: int = 0) -> Any:
        client.say(Follow(Lag(milliseconds, behind, False, trouble)))
        return client.take(Follow.Answer)[0].appointed

    def change(self, upstream: Any = PARIS, keep: int | None = None, pack: Any = NO_PACK,
               behind: int = 0, message: str = '', last_pack: Any = None,
               dry_run: bool = False) -> Any:
        return SetUpstream(upstream, self.told - behind, keep, pack, message, last_pack, dry_run)

    def accepts(self, client: Any, packet: Any) -> Any:
        client.say(packet)
        write_all(*self.storages)
        return client.take(SetUpstream.Answer)

    def refuses(self, client: Any, packet: Any) -> Any:
        """The error code; nothing was written."""
        client.say(packet)
        assert not any(storage.hears(WriteTable) for storage in self.storages)
        return refusal(client)

    def passes(self, seconds: float) -> None:
        """Only the timer that looks for a follower runs."""
        self.talk.node.now = self.talk.now = self.talk.now + seconds
        if 'start following' in self.talk.timers:
            self.talk.fire('start following')

    def recovers(self) -> Any:
        """The table that is being written begins another history."""
        history = self.talk.node.cluster.history
        table = write_all(*self.storages)[0].table
        recovered(self.talk, self.storages, table, self.told, history)
        for storage in self.storages:
            storage.reply(RemoveAbove, table.cuts[-1].tid)
        return table.cuts[-1].tid

    @property
    def lag(self) -> Any:
        return self.talk.node.serving.standby.lag()


def following() -> Any:
    desk = Standby()
    desk.accepts(desk.client, desk.change())
    assert desk.table.follows and desk.admin.take(SetClusterState.Answer)
    return desk


@pytest.mark.parametrize('make', [Standby, following])
@pytest.mark.parametrize('keep', [None, 0])
def test_another_client_may_not_set_the_upstream(make: Any, keep: Any) -> None:
    desk = make()
    other, change = desk.talk.client(), desk.change(PARIS._replace(cluster='rome'), keep)
    assert desk.refuses(other, change) == ErrorCode.NOT_READY
    assert not desk.applies(other)
    assert desk.refuses(other, change) == ErrorCode.NOT_READY


def test_a_follower_that_was_replaced_may_not_set_the_upstream() -> None:
    desk = following()
    other = desk.talk.client()
    assert desk.applies(desk.client, 'the upstream cluster is away') and desk.applies(other)
    assert desk.refuses(desk.client, desk.change(keep=0)) == ErrorCode.NOT_READY
    desk.accepts(other, desk.change())


def test_a_follower_that_has_left_is_replaced() -> None:
    desk = following()
    desk.client.leave()
    assert desk.applies(desk.talk.client())


def test_the_appointment_ends_when_the_operator_cancels_the_order() -> None:
    desk = Standby()
    desk.order(STOP)
    assert desk.refuses(desk.client, desk.change(keep=0)) == ErrorCode.NOT_READY
    assert not desk.applies(desk.client)


def test_an_application_is_never_appointed() -> None:
    desk = following()
    desk.client.leave()
    application = desk.talk.client(role=roles.CLIENT)
    application.say(Follow(Lag(0, 0, False, '')))
    assert refusal(application) == ErrorCode.REFUSED
    assert desk.applies(desk.talk.client(role=roles.ADMIN))


def test_the_follower_must_know_the_last_transaction() -> None:
    desk = Standby()
    assert desk.refuses(desk.client, desk.change(behind=1)) == ErrorCode.REFUSED
    other = desk.talk.client()
    finish(other, begin(other), desk.storages, oids=(0, 1))
    assert desk.applies(desk.client)
    assert desk.refuses(desk.client, desk.change()) == ErrorCode.REFUSED


def test_the_follower_may_name_nothing_above_the_last_transaction() -> None:
    desk = following()
    above = desk.told + 1
    for change in (desk.change(keep=above), desk.change(pack=Pack(above, above, 0)),
                   desk.change(pack=Pack(1, 1, above)), desk.change(PARIS._replace(whole=above)),
                   desk.change(PARIS._replace(ended=b'e' * 16))):
        assert desk.refuses(desk.client, change) == ErrorCode.REFUSED


def test_a_pack_limits_what_the_follower_may_remove() -> None:
    desk = following()
    pack = Pack(desk.told, desk.told, 0)
    desk.accepts(desk.client, desk.change(pack=pack))
    assert desk.table.packed == desk.told
    assert desk.refuses(desk.client, desk.change(keep=desk.told - 1)) == ErrorCode.REFUSED
    for change in desk.change(keep=0), desk.change(pack=pack):      # while the pack runs
        assert desk.refuses(desk.client, change) == ErrorCode.NOT_READY
    desk.accepts(desk.client, desk.change())
    desk.client.say(desk.change(keep=0))
    words = advised(desk.client.take(Error)[0].message, 'running here: neoctl print pack')
    assert '%#018x' % pack.tid in Stepped(desk.talk)(*words)


def showing() -> Any:
    """The standby has stopped hiding, and its pack waits for the follower to take the table."""
    desk = following()
    desk.accepts(desk.client, desk.change(PARIS._replace(whole=0)))
    desk.accepts(desk.client, desk.change(pack=Pack(desk.told - 1, 0, desk.told)))
    assert desk.table.whole is None and desk.table.last_pack == NO_PACK
    return desk


def test_a_backup_knows_the_collection_as_soon_as_the_standby_shows_it() -> None:
    desk = showing()
    desk.client.say(IsPacking())
    core: Any = SimpleNamespace(table=desk.table, cluster_id=b'', history=b'', past=None)
    state = _state(core, 0, desk.told, desk.client.take(IsPacking.Answer)[0])
    assert state.whole_from == desk.told


def test_a_promotion_does_not_forget_the_collection() -> None:
    desk = showing()
    desk.admin.say(STOP)
    desk.recovers()
    write_all(*desk.storages)
    assert desk.table.last_pack == Pack(desk.told - 1, desk.told, desk.told)


def test_only_the_follower_commits_to_a_standby() -> None:
    desk = following()
    other = desk.talk.client()
    finish(other, begin(other), desk.storages, oids=(0, 1))
    assert refusal(other) == ErrorCode.READ_ONLY
    finish(desk.client, begin(desk.client), desk.storages, oids=(0, 1))
    assert not desk.client.hears(Error)
    assert not desk.applies(desk.client)        # until that commit has ended


def test_a_standby_is_neither_packed_nor_truncated_by_an_order() -> None:
    desk = following()
    assert desk.refuses(desk.client, OrderPack(desk.told, 0)) == ErrorCode.READ_ONLY
    assert desk.refuses(desk.admin, Truncate(0)) == ErrorCode.READ_ONLY


# -- STARTING_BACKUP and STOPPING_BACKUP ----------------------------------------------------------
def test_a_second_order_to_follow_changes_nothing() -> None:
    assert 'is in progress' in Standby().refusal(START)
    assert following().order(START).message == 'the cluster is already a standby of cluster paris'


def test_the_order_waits_as_long_as_the_follower_is_there() -> None:
    desk = Standby()
    assert desk.applies(desk.client)
    desk.passes(FOLLOWER_WAIT)
    assert not desk.admin.hears(Error)
    desk.client.leave()
    desk.passes(FOLLOWER_WAIT)
    assert desk.admin.take(Error)[0].message == NOBODY


def test_the_order_fails_with_the_trouble_of_the_follower() -> None:
    desk = Standby()
    assert not desk.applies(desk.client, 'no such cluster')
    assert desk.admin.take(Error)[0].message == 'no such cluster'
    desk.admin.say(START)
    assert desk.applies(desk.talk.client()) and not desk.applies(desk.client)


def test_an_operator_who_has_left_gets_no_refusal() -> None:
    desk = Standby()
    desk.admin.leave()
    desk.admin.open = True              # to see what is sent to the closed connection
    desk.applies(desk.client, 'no such cluster')
    assert not desk.admin.hears(Error)


def test_nothing_is_decided_while_the_upstream_is_being_changed() -> None:
    desk = Standby()
    desk.client.say(desk.change())
    desk.admin.say(STOP)
    assert refusal(desk.admin) == ErrorCode.NOT_READY


@pytest.mark.parametrize('make', [Standby, following])
def test_the_follower_can_take_the_cluster_back(make: Any) -> None:
    desk = make()
    desk.client.say(desk.change(keep=0, message='back to the branch point'))
    assert desk.talk.logged[-1].count('back to the branch point') == 1
    assert desk.recovers() == 0 and desk.table.follows
    if make is Standby:
        assert desk.admin.take(SetClusterState.Answer)[0].message == 'back to the branch point'


def test_a_change_without_a_message_is_not_logged() -> None:
    desk = following()
    desk.talk.logged.clear()
    desk.client.say(desk.change())
    assert not desk.talk.logged


@pytest.mark.parametrize('behind, warning', [
    (0, ''), (3, 'has later transactions'), (None, 'may have later transactions')])
def test_a_standby_that_takes_over_says_what_it_lacks(behind: int, warning: Any) -> None:
    desk = following()
    desk.applies(desk.client, behind=behind)
    desk.admin.say(STOP)
    assert desk.recovers() == desk.told and not desk.table.follows and desk.lag is None
    has, _, lacks = desk.admin.take(SetClusterState.Answer)[0].message.partition('. That cluster ')
    assert tid_text(desk.told) in has and lacks.partition(',')[0] == warning


# -- what applications and operators see ----------------------------------------------------------
def test_an_incomplete_state_is_not_shown_and_does_not_survive_a_takeover() -> None:
    desk = following()
    desk.accepts(desk.client, desk.change(PARIS._replace(whole=0)))
    desk.applies(desk.client, behind=5)
    assert desk.lag.transactions == 5
    desk.applies(desk.client)
    assert desk.talk.client().welcome.last_tid == 0 and desk.lag[1:3] == (1, True)
    saved = ReportRescue(0, desk.told, True, 'a file')
    assert desk.refuses(desk.talk.client(), saved) == ErrorCode.READ_ONLY
    desk.client.say(ReportRescue(0, 1, True, ''))
    assert desk.refuses(desk.admin, STOP) == ErrorCode.NOT_READY
    desk.client.say(saved)
    desk.admin.say(STOP)
    assert desk.recovers() == 0
    assert 'it has nothing of' in desk.admin.take(SetClusterState.Answer)[0].message


def test_applications_reconnect_only_when_a_later_state_is_complete() -> None:
    desk = following()
    application = desk.talk.client()
    for whole in None, 0, 0:
        desk.accepts(desk.client, desk.change(PARIS._replace(whole=whole)))
        assert application.open
    desk.accepts(desk.client, desk.change())
    assert desk.client.open and not application.open


def test_the_lag_grows_while_the_follower_is_silent() -> None:
    desk = following()
    desk.passes(100)
    assert 100_000 <= desk.lag.milliseconds < 101_000 and not desk.lag.trouble
    desk.applies(desk.client, milliseconds=50_000)
    desk.applies(desk.client, milliseconds=None, behind=2)
    assert 50_000 <= desk.lag.milliseconds < 51_000 and desk.lag.transactions == 2
    desk.applies(desk.client)
    assert desk.lag[1:] == (0, False, '')
    desk.client.leave()
    desk.passes(FRESH)
    assert desk.lag[1:] == (None, False, '')
    desk.passes(FOLLOWER_WAIT)
    assert desk.lag.trouble == NOBODY


@pytest.mark.parametrize('empty', [True, False])
def test_the_lag_is_unknown_without_a_transaction_in_the_past(empty: bool) -> None:
    desk = following()
    if empty:
        desk.accepts(desk.client, desk.change(PARIS._replace(whole=0)))
    else:
        desk.talk.node.now -= 100
    assert desk.lag.milliseconds is None


@pytest.mark.parametrize('whole', [None, 0])
def test_applications_get_no_invalidation_of_an_incomplete_state(whole: Any) -> None:
    desk = following()
    desk.accepts(desk.client, desk.change(PARIS._replace(whole=whole)))
    application = desk.talk.client()
    finish(desk.client, begin(desk.client), desk.storages, oids=(0, 1))
    for storage in desk.storages:
        lock(storage)
    assert application.hears(Invalidate) == (whole is None)


# -- dry runs -------------------------------------------------------------------------------------
def planning() -> Any:
    desk = Standby()
    desk.order(STOP)
    desk.talk.logged.clear()
    desk.admin.say(PlanFollowing())
    assert desk.applies(desk.client)
    return desk


@pytest.mark.parametrize('keep', [None, 0])
def test_a_dry_run_changes_nothing(keep: int | None) -> None:
    desk = planning()
    table = desk.table
    desk.accepts(desk.client, desk.change(keep=keep, message='the plan', dry_run=True))
    assert desk.admin.take(PlanFollowing.Answer)[0] == PlanFollowing.Answer('the plan', keep == 0)
    assert desk.talk.node.tables.newest is table and not desk.talk.logged
    desk.client.say(Follow(Lag(0, 0, False, '')))
    assert desk.client.take(Follow.Answer)[0] == Follow.Answer(False, desk.told, False)


def test_an_operator_who_has_left_gets_no_plan() -> None:
    desk = planning()
    desk.admin.leave()
    desk.admin.open = True              # to see what is sent to the closed connection
    desk.accepts(desk.client, desk.change(dry_run=True))
    assert not desk.admin.hears(PlanFollowing.Answer)


def test_a_dry_run_on_a_standby_removes_nothing() -> None:
    assert not following().order(PlanFollowing()).removes


def test_the_real_order_is_logged() -> None:
    desk = Standby()
    assert any('making the cluster a standby' in line for line in desk.talk.logged)


def test_a_follower_that_has_checked_the_pack_may_go_back_beyond_it() -> None:
    desk = following()
    desk.accepts(desk.client, desk.change(pack=Pack(desk.told, desk.told, 0)))
    desk.client.say(TableTaken(desk.table.key))
    write_all(*desk.storages)
    for storage in desk.storages:
        storage.say(PackProgress(desk.table.last_pack, 1000, 0))
    desk.client.say(desk.change(keep=desk.told - 1, last_pack=Pack(desk.told, 0, 0)))
    assert write_all(*desk.storages)[0].table.cuts[-1].tid == desk.told - 1
