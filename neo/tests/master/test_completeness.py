"""When the primary counts its data as incomplete, and what waits until it no longer does."""
from typing import Any

import pytest

from neo.protocol import packets
from neo.protocol.types import NO_PACK, ClusterState, HoldKind, Imported, Incomplete, Lag, Upstream

from .timed import DAY, Timed

PARIS = Upstream('paris', b'p' * 16, b'h' * 16, None, None)
ACCEPT = packets.ResumePolicies(False, None, True)


def report_of(site: Timed) -> Any:
    return site.ask(site.client, packets.DescribeSite()).report


def follow(site: Timed) -> None:
    site.admin.say(packets.SetClusterState(ClusterState.STARTING_BACKUP))
    assert site.ask(site.client, packets.Follow(Lag(0, 0, False, ''))).appointed
    site.ask(site.client, packets.SetUpstream(PARIS, site.last, None, NO_PACK, ''))


def upstream_reports(site: Timed, **differences: Any) -> None:
    """Without `differences`, the upstream is complete and has the same transactions."""
    report = report_of(site)._replace(cluster_id=PARIS.cluster_id, history=PARIS.history,
                                      upstream=None, incomplete=Incomplete.NO)
    site.ask(site.client, packets.RelaySite(report._replace(**differences), ''))


def interrupt_migration(site: Timed) -> None:
    site.ask(site.client, packets.ReportMigration(False))
    site.write(imposed=(Imported(site.last + 1, (0,)),))


@pytest.mark.parametrize('report', [
    {'history': b'x' * 16}, {'last_tid': 0}, {'incomplete': None, 'is_importing': True}],
    ids=['another timeline', 'before the restore', 'a restore under NEO 2.3'])
def test_reports_that_leave_a_standby_incomplete(report: dict[str, Any]) -> None:
    site = Timed()
    follow(site)
    upstream_reports(site, incomplete=Incomplete.RESTORE)
    upstream_reports(site, **report)
    assert report_of(site).incomplete == Incomplete.UPSTREAM
    upstream_reports(site)
    assert report_of(site).incomplete == Incomplete.NO


def test_half_of_a_restore_stays_incomplete_as_a_standby() -> None:
    site = Timed()
    site.ask(site.client, packets.AdoptFacts(0, 0, 0, True))
    follow(site)
    assert report_of(site).incomplete == Incomplete.FIRST_COPY
    upstream_reports(site, last_tid=site.last + 1)
    assert report_of(site).incomplete == Incomplete.FIRST_COPY


def test_the_data_of_a_running_import_cannot_be_accepted() -> None:
    site = Timed()
    interrupt_migration(site)
    site.ask(site.client, packets.HoldHistory(HoldKind.IMPORT, 0, 0))
    assert 'still running' in site.refusal(site.admin, ACCEPT)
    assert report_of(site).incomplete == Incomplete.MIGRATION


def test_an_automatic_pack_waits_for_an_interrupted_migration() -> None:
    site = Timed()
    interrupt_migration(site)
    site.order(packets.SetPolicy('keep-history', 0))
    site.run(60)
    assert not site.table.packed
    site.order(ACCEPT)
    site.run(60)
    assert site.table.packed


def test_a_collection_waits_for_an_interrupted_migration() -> None:
    site = Timed()
    site.ask(site.client, packets.OrderPack(site.last, 0))
    interrupt_migration(site)
    site.admin.heard.clear()
    site.order(packets.SetPolicy('keep-history', 0))
    site.order(packets.SetPolicy('collect-every', DAY))
    site.run(60)
    assert not site.admin.hears(packets.Collect)
    site.order(ACCEPT)
    site.run(60)
    assert site.admin.hears(packets.Collect)
