"""Which storages the primary asks up to where their copies are complete, and what it concludes."""
from math import inf

import pytest

from neo.master.serving.copies.positions import FRESH, Positions
from neo.protocol import packets
from neo.protocol.packets import ConfirmComplete
from neo.protocol.types import MAX_TID, ErrorCode
from neo.protocol.versions import NEO_2_6

from .branching import Branching
from .timed import DAY

S1 = ['S1']


class Polling(Branching):
    """Three copies.  Only the test polls, and answers."""

    def __init__(self) -> None:
        super().__init__()
        self.positions = Positions(self.talk.node, self.talk.node.members, self.tables,
                                   self.serving.transactions)

    def poll(self, set_aside: list[str], may_bypass: bool = True) -> list[str | None]:
        """Return the ids of the storages that then have a request to answer."""
        self.positions.poll(set_aside, may_bypass)
        self.talk.act()
        return [storage.id for storage in self.storages if storage.hears(ConfirmComplete)]

    def confirm_s1(self, tid: int) -> None:
        assert self.poll(S1) == S1
        self.storages[0].reply(ConfirmComplete, tid)

    def restart_s1(self) -> None:
        """It stays out of date."""
        self.storages[0].leave()
        self.delay(packets.Fill, self.reconnect(0))


def packing() -> Polling:
    site = Polling()
    site.order(packets.SetPolicy('keep-history', DAY))
    return site


# -- readable storages ----------------------------------------------------------------------------
def test_the_lowest_confirmation_counts_and_a_missing_one_is_zero() -> None:
    site = packing()
    assert site.poll([]) == ['S1', 'S2', 'S3']
    site.storages[0].reply(ConfirmComplete, site.last)
    site.storages[1].reply(ConfirmComplete, site.first)
    assert site.positions.of_readable() == 0
    site.storages[2].reply(ConfirmComplete, site.last)
    assert site.positions.of_readable() == site.first


def all_confirm(site: Polling, tid: int) -> None:
    assert site.poll([]) == ['S1', 'S2', 'S3']
    for storage in site.storages:
        storage.reply(ConfirmComplete, tid)


def test_a_readable_storage_confirms_again_after_a_share_of_the_kept_time() -> None:
    site = packing()
    all_confirm(site, site.first)
    site.jump(FRESH * DAY - 2)
    assert not site.poll([])
    site.jump(2)
    all_confirm(site, site.last)


def test_a_readable_storage_confirms_at_once_what_a_collection_waits_for() -> None:
    site = packing()
    all_confirm(site, site.first)
    site.positions.request(site.first)
    assert not site.poll([])
    site.positions.request(site.last)
    all_confirm(site, site.last)


def test_a_position_that_is_no_longer_renewed_is_forgotten() -> None:
    site = packing()
    all_confirm(site, site.last)
    site.poll([], may_bypass=False)
    assert site.positions.of('S1') is None
    all_confirm(site, site.last)


def test_the_position_of_a_storage_that_has_just_left_is_kept() -> None:
    site = packing()
    all_confirm(site, site.last)
    site.storages[0].leave()
    site.poll([])
    assert site.table.letters('S1') == 'UU' and site.positions.of('S1') == site.last


def test_nobody_confirms_without_automatic_packs() -> None:
    site = Polling()
    assert not site.poll([]) and site.positions.of_readable() == MAX_TID


def test_nobody_confirms_without_the_policy() -> None:
    assert not packing().poll([], may_bypass=False)


def test_nobody_confirms_without_replicas() -> None:
    site = packing()
    site.order(packets.SetReplicas(0))
    assert not site.poll([])


def test_nobody_confirms_in_a_standby() -> None:
    site = packing()
    site.follow()
    assert site.table.policies.keep_history and not site.poll([])


def test_a_storage_that_is_partly_out_of_date_does_not_count_as_readable() -> None:
    site = packing()
    site.delay(packets.Fill)
    site.tables.outdate([(0, 'S1')])
    site.talk.act()
    site.answer_all()
    assert site.poll([]) == ['S2', 'S3']


def test_a_storage_of_the_previous_release_is_neither_asked_nor_awaited() -> None:
    site = packing()
    site.storages[0].leave()
    site.reconnect(0, version=NEO_2_6)
    site.run(2)
    assert site.table.letters('S1') == 'UU'
    assert site.poll(S1) == ['S2', 'S3']
    for storage in site.storages[1:]:
        storage.reply(ConfirmComplete, site.last)
    assert site.positions.of_readable() == site.last


# -- when a storage is asked ----------------------------------------------------------------------
def test_a_storage_has_one_request_at_a_time() -> None:
    site = Polling()
    site.poll(S1)
    request, _ = site.storages[0].take(ConfirmComplete)
    assert request.acknowledged == site.last
    assert not site.poll(S1)


def test_a_storage_is_asked_again_only_while_it_lacks_something() -> None:
    site = Polling()
    site.confirm_s1(site.first)
    site.confirm_s1(site.last)
    assert not site.poll(S1)
    site.commit()
    assert site.poll(S1) == S1


def test_a_storage_is_asked_again_after_a_refusal() -> None:
    site = Polling()
    site.poll(S1)
    storage = site.storages[0]
    storage.say(packets.Error(ErrorCode.NOT_READY, 'later'), storage.take(ConfirmComplete)[1])
    assert site.poll(S1) == S1


def test_a_restarted_storage_is_asked_again_since_its_disk_may_be_another() -> None:
    site = Polling()
    site.confirm_s1(site.last)
    site.restart_s1()
    site.answer_all()
    site.confirm_s1(0)
    assert site.positions.of('S1') == 0


def test_a_storage_that_rejoins_is_not_asked_while_the_committed_table_calls_it_readable() -> None:
    site = Polling()
    site.delay(packets.WriteTable, *site.storages[1:])
    site.restart_s1()
    site.answer_all()
    assert site.table.letters('S1') == 'UU' and not site.poll(S1)


def test_a_storage_is_not_asked_before_it_has_the_committed_table() -> None:
    site = Polling()
    site.delay(packets.WriteTable, site.storages[0])
    site.tables.write(site.table.next())
    site.talk.act()
    site.answer_all()
    assert site.table is site.tables.newest and not site.poll(S1)


def test_a_storage_cannot_confirm_more_than_was_acknowledged() -> None:
    site = Polling()
    site.confirm_s1(MAX_TID)
    assert site.positions.of('S1') == site.last


# -- how far it is behind -------------------------------------------------------------------------
def test_the_lag_is_the_age_of_the_position_and_zero_if_nothing_is_missing() -> None:
    site = Polling()
    site.jump(100)
    assert site.positions.seconds_behind('S1') is None
    site.confirm_s1(site.first)
    assert site.positions.seconds_behind('S1') == pytest.approx(101, abs=1)
    site.confirm_s1(site.last)
    assert site.positions.seconds_behind('S1') == 0


def test_a_copy_that_is_empty_or_ends_before_the_last_pack_is_infinitely_behind() -> None:
    site = Polling()
    site.confirm_s1(0)
    assert site.positions.seconds_behind('S1') == inf
    site.ask(site.client, packets.OrderPack(site.first, 0))
    site.confirm_s1(site.first - 1)
    assert site.positions.seconds_behind('S1') == inf
    site.confirm_s1(site.first)
    assert site.positions.seconds_behind('S1') != inf


def test_a_quiet_night_is_no_lag_for_a_storage_that_was_readable() -> None:
    site = Polling()
    site.jump(DAY)
    site.poll([])
    site.commit()
    site.jump(3)
    site.confirm_s1(site.last)
    assert site.positions.seconds_behind('S1') == 3


def test_a_quiet_night_is_no_lag_for_a_storage_that_was_set_aside() -> None:
    site = Polling()
    site.confirm_s1(site.last)
    site.jump(DAY)
    site.poll(S1)
    site.commit()
    site.jump(3)
    assert site.positions.seconds_behind('S1') == 3
