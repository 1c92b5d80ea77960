"""`keep-history`: when the primary packs by itself, and what holds it back."""
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from neo.client.core.holds import Snapshot
from neo.client.core.primary_requests import Question
from neo.cluster.ids import time_of
from neo.cluster.monitoring import health, summary
from neo.cluster.notes.declared import SUSPENDED_PACKS
from neo.protocol.limits import AMOUNTS, FILL_STUCK, HoldLimits, PackCadence
from neo.protocol.packets import (AdoptFacts, DescribeCluster, PlanHistory, ReleaseHold, SetPolicy,
                                  Truncate)
from neo.protocol.types import MAX_TID, HoldKind
from neo.scripts.neoctl import parser
from neo.simulation.simulation import Simulation
from neo.simulation.two_sites import START, STOP, TwoSites

from ..advice import advised
from ..advice.following import Simulated
from .clusters import Neoctl, disk

YEAR = 365 * 86400
HOLDS = HoldLimits(snapshot=40, backup=80, standby=60, storage=40, reconnect=10)
SHORT = AMOUNTS._replace(holds=HOLDS, packs=PackCadence(shortest=3, least=10_000))


class Site(Simulation):
    """Its history-free cluster has one commit, and is at rest."""

    def __init__(self, kept: int | None = 0, amounts: Any = SHORT, **shape: Any) -> None:
        super().__init__(**{'storages': 2, 'replicas': 1, 'clients': 2, **shape}, amounts=amounts)
        self.policies = self.policies._replace(keep_history=kept)

    def begin(self) -> 'Site':
        self.start()
        self.ctl = Neoctl(self)
        self.first = self.write()
        self.run_for(5)
        return self

    def write(self) -> int:
        done = self.commit('C1', o0=len(self.history.attempts))
        self.wait(done)
        return int(done.tid)

    def call(self, method: str, *arguments: Any) -> Any:
        def thread() -> Iterator[Any]:
            yield getattr(self.applications['C2'].client, method)(*arguments)
        done = self.do('C2', thread())
        self.wait(done)
        if done.error is not None:
            raise done.error

    def packed(self, seconds: float = 0) -> int:
        self.run_for(seconds)
        return int(self.primary().tables.in_force.packed)

    def report(self) -> dict[str, Any]:
        return summary.policies(self.ctl.ask(DescribeCluster()))['keep-history']

    def fail_over(self) -> None:
        self.kill('M1')
        self.restart('M1')
        assert self.run_for(30, self.running)

    def reboot(self, ahead: float) -> None:
        """Start all machines again, with their clocks so far ahead of the simulation's."""
        self.kill('M1', 'S1', 'S2')
        for name in 'M1', 'S1', 'S2':
            self.world.machines[name].clock_offset = ahead
        self.restart('M1', 'S1', 'S2')
        assert self.run_for(30, self.running)


def test_old_revisions_go_and_an_idle_cluster_rests() -> None:
    site = Site().begin()
    tids = [site.write() for _ in range(5)]
    assert site.packed(6) == tids[-1] and site.past().revisions[0] == tids[-1:]
    key = site.primary().tables.in_force.key
    site.run_for(60)
    assert site.primary().tables.in_force.key == key
    assert 'nothing was committed since' in site.report()['status'] and not site.judge()


def test_the_kept_time_stays_and_packs_are_rare() -> None:
    site = Site(kept=100).begin()
    for _ in range(80):
        site.write()
        assert time_of(site.packed(2)) <= site.primary().now - 100
    assert site.primary().now - time_of(site.packed()) < 100 + 10 + 5
    assert 3 <= site.report()['figures']['automatic_packs'] <= 7


def test_a_pack_that_a_backup_has_shortened_is_soon_completed() -> None:
    site = Site(kept=None).begin()
    site.call('report_backup', site.first, 0)
    last = site.write()
    site.run_for(201)
    site.ctl.ask(SetPolicy('keep-history', 200))
    assert site.packed(3) == site.first
    site.call('report_backup', last, 0)
    assert site.packed(8) == last


def test_packs_follow_the_bytes_written() -> None:
    site = Site(amounts=SHORT._replace(packs=PackCadence(shortest=600, least=10_000))).begin()
    site.write()
    assert site.packed(10) == site.first
    tids = [site.write() for _ in range(60)]
    assert site.packed(3) in tids


@pytest.mark.parametrize('kind, limit, holder', [
    (HoldKind.SNAPSHOT, HOLDS.snapshot, 'a snapshot of C'), (None, HOLDS.backup, 'the last backup'),
    (HoldKind.BACKUP, HOLDS.backup, 'the backup or export by C'),
    (HoldKind.STANDBY, HOLDS.standby, 'standby 00000007')])
def test_a_hold_lasts_until_its_limit_with_a_warning_before(kind: HoldKind | None, limit: float,
                                                            holder: str) -> None:
    site = Site().begin()
    snapshot = Snapshot(site.first)
    site.call(*(('report_backup', site.first, 0) if kind is None else ('hold_snapshot', snapshot)
                if kind == HoldKind.SNAPSHOT else ('hold_history', kind, site.first, 7)))
    last = site.write()
    assert site.packed(limit * .6) == site.first
    assert 'held back by ' + holder in site.report()['status'] and not site.report()['problem']
    assert site.primary().serving.holds.for_copies() == (
        MAX_TID if kind == HoldKind.SNAPSHOT else site.first)
    assert site.packed(limit * .3) == site.first and holder in site.report()['problem']
    assert site.packed(limit * .1 + 10) == last and not site.report()['problem']
    assert site.primary().serving.holds.for_copies() == MAX_TID


def test_a_continuous_backup_of_an_idle_cluster_causes_no_warning() -> None:
    site = Site().begin()
    site.call('hold_history', HoldKind.BACKUP, site.first)
    site.run_for(HOLDS.backup * .9)
    assert not site.report()['problem']


def test_a_backup_that_is_already_too_old_causes_the_warning_first() -> None:
    site = Site(kept=None).begin()
    site.call('report_backup', site.first, 1000)
    last = site.write()
    assert 'beyond its limit' in site.ctl.ask(PlanHistory(0)).copies[0]
    site.ctl.ask(SetPolicy('keep-history', 0))
    assert site.packed(10) == site.first and 'the last backup' in site.report()['problem']
    assert site.packed(HOLDS.backup / 4) == last


def test_a_client_that_is_cut_off_during_a_failover_keeps_its_snapshot() -> None:
    site = Site().begin()
    snapshot = Snapshot(site.first)
    site.call('hold_snapshot', snapshot)
    site.freeze('C2')
    site.fail_over()
    last = site.write()
    assert site.packed(5) == site.first and 'reconnect' in site.report()['status']
    site.thaw('C2')
    assert site.packed(15) == site.first
    snapshot.release()
    assert site.packed(5) == last


@pytest.mark.parametrize('is_forgotten', [False, True])
def test_a_client_that_keeps_reconnecting_does_not_stop_the_packs(is_forgotten: bool) -> None:
    site = Site().begin()
    network, snapshot = site.world.network, Snapshot(site.first)
    if is_forgotten:
        site.call('hold_snapshot', snapshot)
    for _ in range(18 if is_forgotten else 6):
        site.write()
        for end in [it for it in network.ends if it.process is site.applications['C2'].process]:
            network.reset(end)
        site.run_for(4)
    assert site.packed() > site.first


def held_without_end() -> tuple[Site, Snapshot]:
    site = Site(kept=2).begin()
    for turn in range(6):
        snapshot = Snapshot(0)
        site.call('hold_snapshot', snapshot)
        site.write()
        assert turn > 3 or not site.report()['problem']
        site.run_for(HOLDS.snapshot / 3)
    return site, snapshot


@pytest.mark.parametrize('packs', [False, True])
def test_holds_that_succeed_each_other_without_end_are_reported(packs: bool) -> None:
    site, snapshot = held_without_end()
    problem = site.report()['problem']
    if packs:                   # neoctl would need a real client for that
        options = parser().parse_args(advised(problem, 'or run `neoctl pack --no-gc --days %g`'))
        assert round(options.days * 86400) == 2 and not options.gc
        site.call('order_pack', site.primary().serving.automatic_packs.wanted(2), 0)
    else:
        shown = Simulated(site)(*advised(problem, 'end the one that `neoctl print summary`'))
        assert 'held back by a snapshot of C' in shown
        snapshot.release()
    assert site.packed(5) > site.first and not site.report()['problem']


def test_the_operator_releases_a_retired_backup_and_standby() -> None:
    site = Site(amounts=SHORT._replace(holds=HoldLimits(reconnect=1))).begin()
    site.call('report_backup', site.first, 0)
    site.call('hold_history', HoldKind.STANDBY, (second := site.write()), 0xa7)
    site.kill('C2')
    last = site.write()
    assert 'backup, 000000a7' in site.ctl.refused(ReleaseHold('a8'))
    assert 'the last backup no longer' in site.ctl.ask(ReleaseHold('backup')).message
    assert site.packed(5) == second
    site.ctl.ask(ReleaseHold('000000a7'))
    assert site.packed(5) == last
    last = site.write()
    site.fail_over()
    assert site.packed(10) == last and 'no hold' in site.ctl.refused(ReleaseHold('backup'))
    site.restart('C2')
    site.call('report_backup', last, 0)
    site.write()
    assert site.packed(10) == last


def test_each_backup_directory_holds_until_it_is_released() -> None:
    site = Site(amounts=SHORT._replace(holds=HoldLimits(reconnect=1))).begin()
    tids = [site.first]
    for key in 1, 2, 3:
        site.call('hold_history', HoldKind.BACKUP, tids[-1], key)
        site.call('report_backup', tids[-1], 0)
        tids.append(site.write())
    site.kill('C2')
    site.fail_over()
    assert site.packed(10) == tids[0] and 'backup directory 00000001' in site.report()['status']
    for holder, tid in zip(('00000001', '00000002', 'backup'), tids[1:]):
        site.ctl.ask(ReleaseHold(holder))
        assert site.packed(5) == tid


def test_standbys_are_remembered_after_a_failover() -> None:
    site = Site().begin()
    site.call('hold_history', HoldKind.STANDBY, site.first, 1)
    site.call('hold_history', HoldKind.STANDBY, site.write(), 2)
    site.kill('C2')
    site.write()
    site.fail_over()
    assert site.packed(2 * HOLDS.reconnect) == site.first
    assert len(site.ctl.ask(PlanHistory(0)).copies) == 2


def test_an_import_stops_the_packs() -> None:
    site = Site().begin()
    site.call('hold_history', HoldKind.IMPORT, 0)
    last = site.write()
    site.fail_over()
    assert site.packed(30) == site.first and 'the import by' in site.report()['status']
    site.call('hold_history', HoldKind.IMPORT, None)
    assert site.packed(5) == last


def test_the_copies_of_an_absent_storage_stay_usable_until_the_limit() -> None:
    site = Site(storages=3, replicas=2).begin()
    site.kill('S3')
    site.run_for(1)
    last = site.write()
    assert site.packed(HOLDS.storage * .8) == site.first
    assert 'absent storage S3' in site.report()['problem']
    assert site.packed(HOLDS.storage * .2 + 5) == last


@pytest.mark.parametrize('wrong', [200, 86400, -86400])
def test_one_wrong_clock_removes_nothing_early(wrong: int) -> None:
    site = Site(kept=100)
    site.world.machines['M1'].clock_offset = wrong
    site.begin().write()
    assert not site.packed(30)
    assert ('clock' in (site.report()['problem'] or '')) == (wrong < 0)
    site.world.machines['M1'].clock_offset = 0
    site.fail_over()
    assert not site.packed(50) and site.packed(300)


@pytest.mark.parametrize('clocks', [
    [YEAR], [YEAR, YEAR], [YEAR, 2 * YEAR], [YEAR, 0, YEAR], [-YEAR, 0]], ids=str)
def test_history_does_not_age_while_the_cluster_is_down(clocks: list[int]) -> None:
    site = Site(kept=100).begin()
    last = site.write()
    for ahead in clocks:
        site.reboot(ahead)
        site.write()                    # a tid of that clock proves nothing either
        assert not site.packed(25)
    assert site.packed(130) >= last and not site.judge()


def test_history_expires_on_a_site_that_is_off_most_of_the_time() -> None:
    site = Site(kept=100).begin()
    tids = []
    for day in range(1, 9):
        site.reboot(day * 86400)
        tids.append(site.write())
        packed = site.packed(35)
        assert not any(tid <= packed for tid in tids[-2:])
        assert all(tid <= packed for tid in tids[:-4])


@pytest.mark.parametrize('kind, limit', [(None, HOLDS.backup), (HoldKind.STANDBY, HOLDS.standby)])
def test_a_hold_does_not_expire_while_the_cluster_is_down(kind: int | None, limit: float) -> None:
    site = Site().begin()
    if kind is None:
        site.call('report_backup', site.first, 0)
    else:
        site.call('hold_history', kind, site.first, 7)
    site.kill('C2')
    last = site.write()
    for ahead in YEAR, 2 * YEAR:
        site.reboot(ahead)
        assert site.primary().serving.holds.for_copies() == site.first      # keeps the metadata
        assert site.packed(limit * .3) == site.first and not site.report()['problem']
    assert site.packed(limit) == last


def test_commands_wait_for_the_running_pack_and_go_before_the_next() -> None:
    site = Site().begin()
    packing = site.primary().serving.packing
    last = site.write()
    assert site.run_for(10, lambda: not packing.is_over())
    site.freeze('S2')
    assert 'automatic pack is running' in site.ctl.refused(Truncate(last))
    site.thaw('S2')
    kept = site.write()
    site.write()
    assert site.packed(5) < kept and 'waits for a command' in site.report()['status']
    assert 'were removed' in site.ctl.ask(Truncate(kept)).message

    packing = site.primary().serving.packing
    site.write()
    assert site.run_for(30, lambda: not packing.is_over())
    last = site.write()
    site.call('sync')
    site.call('order_pack', last)
    assert site.packed() == last


def test_a_standby_holds_its_upstream_while_the_line_is_cut() -> None:
    amounts = SHORT._replace(holds=HOLDS._replace(reconnect=1), packs=PackCadence(1))
    with closing(TwoSites(1, amounts=amounts, storages=1, replicas=0, masters=1,
                          stateful=())) as sites:
        sites.a.writes = True
        sites.b.order(START)
        sites.a.order(SetPolicy('keep-history', 0))
        sites.run_for(3)
        sites.cut_line()
        sites.run_for(6)
        upstream, standby = [site.sim.primary() for site in (sites.a, sites.b)]
        assert 0 < upstream.tables.in_force.packed <= standby.serving.transactions.last_told
        assert not sites.judge()
        sites.run_for(5)
        fork = standby.tables.in_force.packed
        assert fork == upstream.serving.transactions.last_told

        sites.cut_line()                # both sites commit, and neither packs beyond the fork
        sites.a.writes = True
        sites.b.order(STOP)
        sites.b.writes = True
        sites.run_for(5)
        for primary in sites.a.sim.primary(), sites.b.sim.primary():
            assert primary.tables.in_force.packed == fork < primary.serving.transactions.last_told


def test_a_full_storage_delays_only_the_first_pack() -> None:
    """It cannot catch up, and may need the space that packs free."""
    site = Site().begin()
    disk(site, 'S2').full = True
    site.write()
    assert site.primary().tables.in_force.out_of_date
    site.run_for(FILL_STUCK)
    for _ in range(3):
        tid = site.write()
        assert site.packed(8) == tid
    disk(site, 'S2').full = False
    assert site.run_for(60, lambda: not site.primary().tables.in_force.out_of_date)
    assert not site.judge()


def test_the_day_of_suspended_packs_outlasts_a_restart_of_everything() -> None:
    site = Site().begin()
    for is_restoring in True, False:
        site.call('attempt', Question(AdoptFacts(0, 0, 0, is_restoring)))
    notes = site.primary().notes
    noted = notes.first(SUSPENDED_PACKS)
    notes.put(SUSPENDED_PACKS, noted._replace(time=noted.time - 86400 + 60))    # a minute is left
    site.run_for(5)
    assert not site.report()['problem']

    site.kill('M1', 'S1', 'S2')
    site.run_for(60)
    site.restart('M1', 'S1', 'S2')
    assert site.run_for(30, site.running)
    site.run_for(10)
    status, why = health.check(site.ctl.ask(DescribeCluster()))
    assert status == health.WARNING
    Simulated(site)(*advised(why, 'checked the site, run `neoctl resume`'), '-y')
    assert not site.report()['problem'] and site.packed(10) == site.first
