"""The health checks of real nodes while a restore in place keeps applications out."""
import re
from contextlib import closing

import pytest

from ...backup.source.source import BackupClient
from ...client.tool_storages import WorkerStorage
from ...history.facts import ClusterFacts
from ...protocol.types import BackupPoint, RestorePlan
from ...restoring.in_place.cluster import ReplacedCluster
from ..daemons import Cluster, wait_for
from ..former import Releases
from .test_page import get

PLAN = RestorePlan(BackupPoint('/backup', 1, 5), None, 5, 0)


@pytest.mark.release
@pytest.mark.parametrize('older', ['', 'master', 'admin'])
def test_only_the_admin_node_is_not_ready(older: str) -> None:
    releases = Releases()
    # The previous release creates the cluster: one of this release would refuse its nodes.
    with Cluster(admin=True, spawn=releases) as cluster:
        cluster.wait_running()
        cluster.terminate()
        releases.upgraded.update({'master', 'storage1', 'admin'} - {older})
        urls = []
        for daemon in cluster.master, cluster.storages[0], cluster.admin:
            daemon.arguments += ['--http', '127.0.0.1:0']
            daemon.start()
            cluster.wait_log(daemon, 'http://')
            urls.append(re.findall(r'http://[\d.:]+/', daemon.log())[0] + 'ready')
        master, storage, admin = urls
        wait_for(lambda: get(admin)[0] == 200, 'applications are admitted')

        with closing(WorkerStorage(cluster.masters, cluster.name, **cluster.options)) as worker:
            restore = ReplacedCluster(BackupClient(cluster.name, worker), lambda error: None)
            restore.truncate(PLAN, 0)
            if older != 'admin':
                wait_for(lambda: 'a restore has not finished' in get(admin)[1], 'it says why')
                assert get(admin)[0] == 503
            assert get(master)[0] == get(storage)[0] == 200
            ClusterFacts(worker).mark_restore(False)
        wait_for(lambda: get(admin)[0] == 200, 'applications are admitted again')
