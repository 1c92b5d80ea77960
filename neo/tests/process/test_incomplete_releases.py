"""The marks of incomplete data beside NEO 2.3, and through a downgrade to it."""
from pathlib import Path

from neo.history.facts import ClusterFacts
from neo.protocol.packets import ResumePolicies
from neo.protocol.types import Incomplete
from neo.protocol.versions import NEO_2_3

from ..daemons import Cluster, wait_for
from ..former import Releases


def import_root(cluster: Cluster, tid: int) -> None:
    transaction = tid, ' ', b'', b'', b'', [(0, b'root', None)], {}
    list(cluster.client().import_transactions([[transaction]]))


def reason(cluster: Cluster) -> Incomplete:
    return ClusterFacts(cluster.client()).last_and_incomplete()[1]


def crash(cluster: Cluster) -> None:
    for daemon in cluster.daemons:
        daemon.kill()
    cluster.start()
    cluster.wait_running()


def test_the_standby_of_a_half_restored_site_of_neo_2_3(tmp_path: Path) -> None:
    """neoctl is of NEO 2.3 throughout."""
    releases = Releases(NEO_2_3)
    with (Cluster(name='paris', admin=True, spawn=Releases(NEO_2_3)) as paris,
          Cluster(name='lyon', admin=True, spawn=releases, start=False) as lyon):
        lyon.admin = lyon.daemon(
            'neoadmin', 'admin', '--bind', lyon.admin_port, '--upstream-cluster', 'paris',
            '--upstream-masters', paris.masters, '--rescue-dir', tmp_path)
        releases.upgraded = {lyon.master.name, lyon.storages[0].name}
        lyon.start()
        lyon.wait_running()
        ClusterFacts(paris.client()).mark_restore(True)
        import_root(paris, 1)
        assert lyon.ctl('standby')[1] == 0
        wait_for(lambda: lyon.describe().last_tid == 1, 'the standby has caught up')
        assert 'the data is incomplete' in lyon.ctl('takeover')[0]
        paris.master.kill()
        assert 'stays marked' in lyon.ctl('takeover', '--force')[0]

        everything = {daemon.name for daemon in lyon.daemons}
        for upgraded, expected in (set(), Incomplete.RESTORE), (everything, Incomplete.PROMOTED):
            releases.upgraded = upgraded
            last = lyon.describe().last_tid + 1
            import_root(lyon, last)
            crash(lyon)
            assert lyon.describe().last_tid == last
            assert reason(lyon) is expected
        lyon.ask(ResumePolicies(False, None, accepts_data=True))
        assert reason(lyon) is Incomplete.NO


def test_a_new_cluster_whose_master_is_of_neo_2_3() -> None:
    releases = Releases(NEO_2_3)
    with Cluster(admin=True, spawn=releases, start=False) as cluster:
        releases.upgraded = {cluster.admin.name}
        master = cluster.daemon('neomaster', 'new', '--bind', cluster.ports[0])
        cluster.others.append(master.start())
        cluster.storages[0].start()
        wait_for(lambda: '1 storage: waiting for' in master.tail(), 'the master waits')
        cluster.admin.start()
        wait_for(lambda: '1 storage: waiting for' in cluster.admin.log(), 'the admin node knows')
        assert cluster.describe().awaits_start
