"""Two of three machines lose their volumes, and the operator empties the third."""
from pathlib import Path
from typing import Any

import pytest

from ...protocol.packets import DescribeCluster
from ..backup.sites import Site, address, fails, succeeds
from ..daemons import Cluster, wait_for

pytestmark = pytest.mark.release


def replace_volume(cluster: Any, number: int) -> Path:
    """Restart a machine with an empty volume, and return the directory with its old files."""
    daemons = cluster.master_daemons[number - 1], cluster.storages[number - 1]
    cluster.kill(*daemons)
    old: Path = cluster.directory / ('old%d' % number)
    old.mkdir()
    for path in cluster.directory.glob('*%d.s[tq]*' % number):
        path.rename(old / path.name)
    cluster.start(daemons)
    return old


def test_the_backup_is_restored_into_a_new_cluster(tmp_path: Path) -> None:
    with Cluster(storages=3, replicas=1, masters=3, admin=True, mysql=()) as cluster:
        cluster.wait_running()
        site = Site(cluster, tmp_path)
        site.commit({oid: b'saved' for oid in range(Site.OIDS)})
        site.back_up()
        saved = site.contents()
        lost_id = cluster.ask(DescribeCluster()).cluster_id
        cluster.close_clients()
        cluster.kill()
        cluster.start([cluster.master, cluster.storages[0], cluster.admin])
        for number in 2, 3:
            replace_volume(cluster, number)
        wait_for(lambda: 'no connected storage has' in cluster.ctl('start', '--force', '-n')[0],
                 'the survivor is not enough')

        old = replace_volume(cluster, 1)
        wait_for(lambda: 'EMPTY' in cluster.ctl('start', '--force', '-n')[0], 'a plan is shown')
        assert cluster.ctl('print', 'cluster')[0] != 'RUNNING'
        said, status = cluster.ctl('start', '--force', '-y')
        assert status == 0 and 'the cluster is running' in said, said
        assert cluster.ask(DescribeCluster()).cluster_id != lost_id
        assert 'another cluster' in fails(site.folder, *address(cluster))
        succeeds('--restore', site.folder, *address(cluster))
        assert Site(cluster, tmp_path).contents() == saved

        returned = cluster.daemon('neostorage', 'returned', '--database', old / 'storage1.sqlite')
        cluster.others.append(returned)
        returned.start()
        assert returned.wait() == 1
        assert 'belongs to another cluster' in returned.log()
