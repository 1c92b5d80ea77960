"""When the primary erases a cluster for a restore in place, and whom it then keeps out."""
from typing import Any

import pytest

from neo.cluster.nodes.roles import FOLLOWER
from neo.cluster.table.timeline_ids import begins_restore
from neo.protocol.limits import FREE_SPACE_RESERVE
from neo.protocol.packets import (AdoptFacts, BeginRestore, DiskUseChanged, Drill, Error,
                                  NoteRestore, PlanRestore, ReserveOids, Takeover, Truncate,
                                  WriteTable)
from neo.protocol.types import NO_SITE, BackupPoint, Cut, DiskUse, Incomplete, RestorePlan
from neo.storage.engine.sqlite.sqlite_pricing import PRICING

from .branching import Branching
from .conversation import Desk, write_all
from .test_staging import Stage

PLAN = RestorePlan(BackupPoint('/backup', 1, 5), BackupPoint('/other', 2, 9), 9, 1000)
OTHER = PLAN._replace(undo=None)


class Production(Stage):

    def request(self, **changes: Any) -> Any:
        fields = dict(plan=PLAN, history=self.node.tables.history,
                      last_tid=self.node.serving.transactions.last, kept=0)
        return BeginRestore(**fields | changes)

    def plan(self, plan: RestorePlan | None = None) -> tuple[RestorePlan | None, bool]:
        self.tool.say(PlanRestore(plan))
        if plan:
            assert not self.tool.hears(PlanRestore.Answer)      # it is not durable yet
            while self.storages[0].hears(ReserveOids):
                self.storages[0].reply(ReserveOids, self.node.serving.oids.asked)
        answer, _ = self.tool.take(PlanRestore.Answer)
        return answer.plan, answer.is_unfinished

    def admits(self, label: str) -> bool:
        client = self.talk.client(database=label)
        if client.hears(Error):
            assert 'has not finished' in client.take(Error)[0].message
            return False
        return True

    def mark_restore(self, is_restoring: bool) -> None:
        self.tool.say(AdoptFacts(0, 0, 0, is_restoring))
        write_all(*self.storages)


@pytest.fixture
def cluster() -> Production:
    cluster = Production()
    cluster.commit()
    return cluster


def test_the_follower_of_a_paired_site_is_no_obstacle(cluster: Production) -> None:
    assert cluster.talk.client(name=FOLLOWER + 'admin of test', database='worker').open
    cluster.erase()
    assert cluster.plan() == (PLAN, True)


def test_applications_and_backups_wait_for_the_end(cluster: Production) -> None:
    assert cluster.plan() == (None, False)
    assert cluster.talk.client(database='read-only standby').open
    cluster.erase()
    assert cluster.plan() == (PLAN, True) and cluster.mark() is None
    assert not cluster.table.cuts[-1].history.endswith(b'refresh')
    cluster.mark_restore(True)
    for label in '', 'read-only application', 'read-only backup':
        assert not cluster.admits(label)
    assert cluster.admits('read-only standby')
    cluster.tool.say(PlanRestore(OTHER))
    assert 'has begun meanwhile' in cluster.tool.take(Error)[0].message

    cluster.mark_restore(False)
    assert cluster.plan() == (PLAN, False) and cluster.admits('')
    cluster.mark_restore(True)          # a restore by hand
    assert cluster.plan() == (None, False)


@pytest.mark.parametrize('tid, kept, is_partial', [(1, (), True), (0, (b'x' * 16,), True),
                                                   (0, (), False)])
def test_a_later_timeline(cluster: Production, tid: int, kept: tuple[bytes, ...],
                          is_partial: bool) -> None:
    cluster.erase()
    table = cluster.table
    cut = Cut(table.cuts[-1].history, b'n' * 16, tid, 1, kept, table.term, 0)
    cluster.node.tables.in_force = table.cut(cut)
    assert cluster.node.serving.in_place.is_unfinished() == is_partial


def test_a_plan_alone_keeps_nobody_out_and_ends_with_its_timeline(cluster: Production) -> None:
    cluster.admin.say(Truncate(0))
    cluster.recover()
    cluster.mark_restore(True)
    assert cluster.plan(PLAN) == (PLAN, False)
    cluster.node.serving.in_place.put_next(b'n' * 16, OTHER, copies=True)      # it never begins
    assert cluster.plan() == (PLAN, False)
    cluster.admin.say(Truncate(0))
    cluster.recover()
    assert cluster.plan() == (None, False)


def test_a_rollback_keeps_nobody_out(cluster: Production) -> None:
    kept = cluster.node.serving.transactions.last
    cluster.commit()
    cluster.plan(OTHER)
    cluster.tool.say(cluster.request(kept=kept))
    assert cluster.node.serving.in_place.read() == OTHER        # until the table is committed
    table = cluster.node.tables.newest
    assert table.cuts[-1].tid == kept and not table.restoring
    assert not begins_restore(table.cuts[-1].history)


@pytest.mark.parametrize('seen', [{'history': b'x' * 16}, {'last_tid': 0}])
def test_only_the_state_that_was_seen_is_erased(cluster: Production, seen: dict[str, Any]) -> None:
    cluster.tool.say(cluster.request(**seen))
    assert cluster.tool.take(BeginRestore.Answer)
    assert not cluster.storages[0].hears(WriteTable)


@pytest.mark.parametrize('label, text', [('', 'may write'), ('read-only backup', 'is copying')])
def test_other_clients(cluster: Production, label: str, text: str) -> None:
    cluster.talk.client(database=label)
    assert text in cluster.refused()


def test_refusals(cluster: Production) -> None:
    def refusal_of_plan() -> str:
        cluster.tool.say(PlanRestore(PLAN))
        return str(cluster.tool.take(Error)[0].message)

    assert 'above the last' in cluster.refused(kept=cluster.node.serving.transactions.last + 1)
    cluster.node.tables.write(cluster.table.next().amended(site=NO_SITE._replace(fenced=True)))
    assert 'another change' in cluster.refused() and 'another change' in refusal_of_plan()
    cluster.talk.act()
    write_all(*cluster.storages)
    assert 'read-only' in cluster.refused() and 'read-only' in refusal_of_plan()
    cluster.tool = cluster.talk.client(role='client')
    assert 'operator certificate' in cluster.refused()
    assert 'operator certificate' in refusal_of_plan()


@pytest.mark.parametrize('keeps_all', [False, True])
def test_a_restore_that_appends_keeps_out_as_an_erasure_does(keeps_all: bool) -> None:
    site = Branching()
    kept = site.last if keeps_all else site.first
    site.begin_restore(PLAN, kept, appends=True)
    assert site.table.cuts[-1].tid == kept and site.reason() == Incomplete.RESTORE
    assert begins_restore(site.table.cuts[-1].history)      # that is how a standby knows
    found = site.ask(site.client, PlanRestore(None))
    assert (found.plan, found.is_unfinished, found.can_append) == (PLAN, True, True)
    for label in '', 'read-only backup':
        assert 'has not finished' in site.talk.client(database=label).take(Error)[0].message
    site.mark_restore(False)
    assert not site.talk.client().hears(Error)


def test_a_restore_cannot_append_to_nothing(cluster: Production) -> None:
    assert 'can append only' in cluster.refused(appends=True)


def test_a_restore_does_not_inherit_a_checkpoint() -> None:
    site = Branching()
    site.mark_restore(True)
    site.ask(site.client, NoteRestore((1, 2)))
    site.begin_restore(PLAN, site.first, appends=True)
    assert site.ask(site.client, NoteRestore(())).numbers == ()


def test_a_standby_in_a_drill_is_not_restored() -> None:
    site = Branching()
    site.follow()
    site.order(Drill(False, False))
    for request in PlanRestore(PLAN), BeginRestore(PLAN, site.tables.history, site.last, 0):
        assert 'in a drill: restore cluster paris' in site.refusal(site.client, request)
    assert site.ask(site.client, PlanRestore(None)).plan is None and not site.tables.pending
    site.order(Takeover(False))
    assert site.ask(site.client, PlanRestore(PLAN)).plan == PLAN


def test_the_room_of_storages_that_share_a_disk() -> None:
    desk = Desk(2, partitions=2)
    tool = desk.talk.client(database='worker')

    def rooms(*disks: DiskUse) -> list[int | None]:
        for storage, disk in zip(desk.storages, disks):
            storage.say(DiskUseChanged(disk))
        tool.say(PlanRestore(None))
        return [room.size for room in tool.take(PlanRestore.Answer)[0].rooms]

    assert rooms(DiskUse(1000, 100, 10), DiskUse(1000, 100, 20)) == [120, 140]
    assert rooms(DiskUse(900, 100, 10), DiskUse(None, None, 20)) == [220, None]
    assert rooms(DiskUse(900, 100, None), DiskUse(1000, 100, 20)) == [None, 240]
    full = DiskUse(900, 0, FREE_SPACE_RESERVE + 10)
    assert rooms(full, DiskUse(1000, 0, 20)) == [20, 0]


def test_a_room_has_what_its_storage_has_reported() -> None:
    desk = Desk(2, partitions=2)
    tool = desk.talk.client(database='worker')
    disk = DiskUse(1000, 100, 10, 5, PRICING)
    for storage in desk.storages:
        storage.say(DiskUseChanged(disk))
    tool.say(PlanRestore(None))
    room, _ = tool.take(PlanRestore.Answer)[0].rooms
    assert (room.disk, room.tenants, room.cells, room.partitions) == (disk, 2, 1, 2)
