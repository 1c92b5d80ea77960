"""The record of a restore, across failovers and releases."""
from pathlib import Path

import pytest

from neo.backup.source.source import BackupClient
from neo.history.facts import ClusterFacts
from neo.protocol.types import RestoredFrom
from neo.protocol.versions import NEO_2_6

from ..daemons import Cluster
from ..former import Releases
from .sites import Site, address, succeeds

pytestmark = pytest.mark.release


def restore_in_place(site: Site) -> int:
    point = site.commit({0: b'root'})
    site.back_up()
    site.truncate(0)
    succeeds('--restore', site.folder, *address(site.cluster))
    return point


def recorded(site: Site) -> RestoredFrom | None:
    return BackupClient('test', site.storage).read_state().restored_from


def test_a_restore_of_incomplete_data_keeps_the_record(single: Site) -> None:
    ClusterFacts(single.storage).mark_restore(True)
    point = restore_in_place(single)
    record = recorded(single)
    assert record is not None and record.point == point


def test_the_next_primary_has_the_record(tmp_path: Path) -> None:
    with Cluster(masters=3, admin=True, mysql=()) as cluster:
        cluster.wait_running()
        site = Site(cluster, tmp_path)
        point = restore_in_place(site)
        before = recorded(site)
        assert before is not None
        assert (before.branch, before.point) == (1, point)
        _, port = site.storage.internals.access.ready().core.primary.address
        primary, = [daemon for daemon, own in zip(cluster.master_daemons, cluster.ports)
                    if str(own).endswith(':%d' % port)]
        primary.kill()
        assert recorded(site) == before


def test_neo_2_6_keeps_the_record_until_it_truncates(tmp_path: Path) -> None:
    def restart(is_upgraded: bool) -> None:
        site.storage.close()
        cluster.stop()
        releases.upgraded = {daemon.name for daemon in cluster.daemons if is_upgraded}
        cluster.start()
        site.storage = cluster.client(cache_size=0)

    releases = Releases(NEO_2_6)
    with Cluster(admin=True, mysql=(), spawn=releases) as cluster:
        cluster.wait_running()
        site = Site(cluster, tmp_path)
        restore_in_place(site)
        restart(True)
        assert recorded(site) is None

        point = restore_in_place(site)
        restart(False)
        site.commit({0: b'later'})
        restart(True)
        assert recorded(site) is not None

        restart(False)
        site.truncate(point)
        restart(True)
        assert recorded(site) is None
